"""Player ids."""

from __future__ import annotations

from ctypes import byref, c_uint64
from uuid import UUID

from ._error import check
from ._native import library


def player_id(player: int | UUID | str) -> int:
    """Return the id of a number, a UUID or a name, as audiences and the HTTP API derive it."""
    if isinstance(player, str):
        text, found = player.encode(), c_uint64()
        check(library.cairn_player_id(text, len(text), byref(found)))
        return found.value
    if isinstance(player, UUID):
        high, low = divmod(player.int, 1 << 64)
        return high ^ low
    return player
