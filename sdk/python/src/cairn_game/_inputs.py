"""Seeds and player ids."""

from __future__ import annotations

import itertools
import re
import warnings
from uuid import UUID

from ._error import RulesError
from ._native import Status

_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_omitted_seeds = itertools.count()


def player_id(player: int | UUID | str) -> int:
    """Return a player's id. As in the HTTP API, that of a UUID is the XOR of its halves."""
    if isinstance(player, str):
        if not _UUID.fullmatch(player):
            message = f"the player is {player!r}, expected an int or a UUID with hyphens"
            raise RulesError(Status.REFUSED, message)
        player = UUID(player)
    if isinstance(player, UUID):
        high, low = divmod(player.int, 1 << 64)
        return high ^ low
    return player


def default_seed() -> int:
    """Return 0. The first call warns, at the line that called ``eval`` or ``roll``."""
    if next(_omitted_seeds) == 0:
        warnings.warn(
            "no seed was given, so equal inputs always get the same draws and drops; "
            "pass seed=random.getrandbits(64), or seed=0 if that is intended",
            RuntimeWarning,
            stacklevel=3,
        )
    return 0
