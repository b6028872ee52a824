"""Seeds and player ids."""

from __future__ import annotations

import itertools
import logging
import warnings
from ctypes import byref, c_uint64
from uuid import UUID

from ._error import check
from ._native import library

_omitted_seeds = itertools.count()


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


def default_seed() -> int:
    """Return 0. The first call warns, at the line that called ``eval`` or ``roll``."""
    if next(_omitted_seeds) == 0:
        try:
            warnings.warn(
                "no seed was given, so equal inputs always get the same draws and drops; "
                "pass seed=random.getrandbits(64), or seed=0 if that is intended",
                RuntimeWarning,
                stacklevel=3,
            )
        except RuntimeWarning as warning:
            # The call is valid, so it must not fail under `-W error`.
            logging.getLogger("cairn_game").warning("%s", warning)
    return 0
