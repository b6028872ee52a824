"""The native object that holds the inputs and the result of one evaluation."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from decimal import Decimal
from typing import TYPE_CHECKING

from ._error import RulesError, check
from ._inputs import player_id
from ._native import Handle, Status, library
from ._values import EPOCH, MILLISECOND, Plain

if TYPE_CHECKING:
    from uuid import UUID


def _plain(value: Plain) -> str:
    """Format a value in the syntax of the rule language."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        return format(value, "f")
    if isinstance(value, dt.timedelta):
        return f"{value // MILLISECOND}ms"
    if isinstance(value, dt.datetime):
        return str((value - EPOCH) // MILLISECOND)
    return str(value)


class Evaluation:
    """Serves one call at a time, and needs no lock once it has begun."""

    raw = Handle()
    # Module globals may be gone when the interpreter finalizes an instance.
    _free = library.cairn_evaluation_free

    def __init__(self) -> None:
        """Create one that has not begun."""
        self.raw = Handle(library.cairn_evaluation_new())

    def __del__(self) -> None:
        """Release its version."""
        self._free(self.raw)

    def begin(self, rules: Handle, on: str) -> None:
        """Take the current version of the rules, and omit every input."""
        # With a null handle, it would stay on its version instead of failing.
        if not rules:
            raise RulesError(Status.REFUSED, "the rules are closed")
        check(library.cairn_evaluation_begin(self.raw, rules, on.encode()))

    def set(
        self,
        fields: Mapping[str, Plain] | None,
        now_ms: int | None,
        seed: int | None,
        player: int | UUID | str | None,
        rates: Mapping[str, int] | None,
        active: Mapping[str, bool] | None,
    ) -> None:
        """Set the inputs that are not None."""
        raw = self.raw
        if now_ms is not None:
            check(library.cairn_evaluation_set_time(raw, now_ms))
        if seed is not None:
            check(library.cairn_evaluation_set_seed(raw, seed))
        if player is not None:
            check(library.cairn_evaluation_set_player(raw, player_id(player)))
        for name, value in fields.items() if fields else ():
            check(library.cairn_evaluation_set_text(raw, name.encode(), _plain(value).encode()))
        for name, count in rates.items() if rates else ():
            check(library.cairn_evaluation_rate(raw, name.encode(), count))
        for name, is_active in active.items() if active else ():
            check(library.cairn_evaluation_active(raw, name.encode(), is_active))
