"""Cairn for Python: game rules from local memory.

A :class:`Rules` reads the version that the local agent has activated on one channel. Calls from
threads that share one are serialized. See docs/games.md.
"""

from __future__ import annotations

import datetime as _dt
import sys as _sys
import threading as _threading
import time as _time
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from . import _fork, _native
from ._content import Cell, Content, Row, Table
from ._error import RulesError
from ._error import check as _check
from ._inputs import default_seed as _default_seed
from ._inputs import player_id
from ._native import Agent, Kind, Status
from ._native import decode as _text
from ._values import EPOCH, MILLISECOND, Plain, Resolved, Value

if TYPE_CHECKING:
    from types import TracebackType
    from uuid import UUID

__version__ = "0.8.0"
__all__ = [
    "Agent",
    "Answer",
    "Backend",
    "Cell",
    "Content",
    "Drop",
    "Kind",
    "Live",
    "Misses",
    "Outcome",
    "Plain",
    "Resolved",
    "Row",
    "Rules",
    "RulesError",
    "Status",
    "Table",
    "Value",
    "player_id",
]

Misses = dict[tuple[str, str], int]
"""One player's pity counters: a map from (table, entry) to misses."""


@dataclass(frozen=True)
class Drop:
    """An item dropped by a loot table."""

    item: str
    count: int


@dataclass(frozen=True)
class Outcome:
    """An outcome emitted by a rule that fired."""

    rule: str
    label: str
    broadcast: bool
    """Whether the rule uses ``broadcast``. This publishes nothing."""
    values: dict[str, Value]
    drops: list[Drop]

    def __getitem__(self, name: str) -> Plain:
        """Return a value by name."""
        return self.values[name].value


@dataclass(frozen=True)
class Answer:
    """The result of an evaluation or a roll."""

    fired: list[str]
    off: list[str]
    """Rules disabled by a kill switch."""
    outcomes: list[Outcome]
    drops: list[Drop]
    """All drops, in outcome order."""
    misses: Misses = field(default_factory=dict)
    """The updated pity counters. Store them with the player in place of the previous ones."""


@dataclass(frozen=True)
class Live:
    """The version in effect, and how stale it may be."""

    generation: int
    ruleset: str
    version: str
    digest: str
    schema: str
    agent: Agent
    agent_run: int
    stale: _dt.timedelta


@dataclass(frozen=True)
class Backend:
    """The back end that executes the rules. Results are identical on all; speed differs."""

    name: str
    """``machine-code``, ``interpreter`` or ``mixed``."""
    reason: str | None
    """The reason for a fallback to the interpreter."""


def _plain(value: Plain) -> str:
    """Format a value in the syntax of the rule language."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        return format(value, "f")
    if isinstance(value, _dt.timedelta):
        return f"{value // MILLISECOND}ms"
    if isinstance(value, _dt.datetime):
        return str((value - EPOCH) // MILLISECOND)
    return str(value)


def _value(value: _native.Value) -> Value:
    return Value(_text(value.name), Kind(value.kind), value.raw, _text(value.text))


def _drops(first: Any, count: int) -> list[Drop]:
    return [Drop(_text(first[at].item), first[at].count) for at in range(count)]


def _outcome(outcome: _native.Outcome) -> Outcome:
    values = (_value(outcome.values[at]) for at in range(outcome.value_count))
    return Outcome(
        _text(outcome.rule),
        _text(outcome.label),
        outcome.broadcast,
        {value.name: value for value in values},
        _drops(outcome.drops, outcome.drop_count),
    )


def _answer(answer: _native.Answer) -> Answer:
    missed = (answer.misses[at] for at in range(answer.misses_count))
    return Answer(
        [_text(answer.fired[at]) for at in range(answer.fired_count)],
        [_text(answer.off[at]) for at in range(answer.off_count)],
        [_outcome(answer.outcomes[at]) for at in range(answer.outcome_count)],
        _drops(answer.drops, answer.drop_count),
        {(_text(one.table), _text(one.entry)): one.misses for one in missed},
    )


def _lend(misses: Mapping[tuple[str, str], int] | None) -> tuple[Any, int]:
    known = misses or {}
    lent: Any = (_native.Misses * len(known))()
    # The structures lead to these bytes.
    lent.kept = [(table.encode(), entry.encode()) for table, entry in known]
    for place, (table, entry), count in zip(lent, lent.kept, known.values(), strict=True):
        place.table = _native.Text.of(table)
        place.entry = _native.Text.of(entry)
        place.misses = count
    return lent, len(known)


class Rules:
    """The rules of one channel. Use one per thread for the best performance."""

    def __init__(
        self,
        state: str,
        channel: str,
        *,
        zone: str | None = None,
        shard: str | None = None,
        bundle: str | None = None,
    ) -> None:
        """Open ``RULESET/NAME`` in an agent's state directory.

        ``bundle`` is a fallback file shipped with the game, built by ``cairn build --out``. Its
        rules apply until an agent activates a version.
        """
        texts = (state, channel, zone, shard, bundle)
        handle = _native.Handle()
        encoded = [None if text is None else text.encode() for text in texts]
        _check(_native.library.cairn_open(*encoded, _native.byref(handle)))
        self._adopt(handle, is_pinned=False)

    def _adopt(self, handle: _native.Handle, *, is_pinned: bool) -> None:
        # Held until an answer is copied: the next call writes the next one there.
        self._lock = _threading.Lock()
        self._handle, self._is_pinned = handle, is_pinned
        _fork.rules[id(self)] = self

    def pinned(self) -> Rules:
        """Return rules that stay on the version in effect, for one match.

        Their :meth:`tick` applies only kill switches. Closing them reports neither an exit nor a
        crash.
        """
        handle = _native.Handle()
        with self._lock:
            _check(_native.library.cairn_open_pinned(self._handle, _native.byref(handle)))
        pinned = Rules.__new__(Rules)
        pinned._adopt(handle, is_pinned=True)
        return pinned

    def finish(self) -> None:
        """Close the handle and report an orderly exit, even while an error is being handled.

        Call it in an ``except`` block that ends the game normally, never in a ``finally`` block.
        """
        self._end(None)

    def close(self) -> None:
        """Close the handle. Later calls fail.

        It reports an orderly exit, unless an error is being handled or an exit handler calls it.
        ``KeyboardInterrupt`` is not an error. After recovering from an error, use
        :meth:`finish`: this method cannot tell an ``except`` block from a ``finally`` block.
        """
        self._end(_sys.exc_info()[1])

    def _end(self, error: BaseException | None) -> None:
        failed = bool(error.code) if isinstance(error, SystemExit) else isinstance(error, Exception)
        # The main thread is marked as ended before it runs the exit handlers.
        main = _threading.main_thread()
        is_exiting = _threading.get_ident() == main.ident and not main.is_alive()
        with self._lock:
            self._free(orderly=not (failed or is_exiting), failed=failed)

    def _free(self, *, orderly: bool, failed: bool) -> None:
        handle, self._handle = self._handle, _native.Handle()
        if orderly:
            _native.library.cairn_close(handle)
        else:
            # A server may survive an error that ends one match.
            _native.library.cairn_release(handle, failed and not self._is_pinned)

    def __enter__(self) -> Rules:
        """Close it when the block ends."""
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Close the handle. Only an error that leaves the block counts as a crash."""
        self._end(error)

    def __del__(self) -> None:
        """Close the handle if it is still open, without reporting an orderly exit."""
        if getattr(self, "_handle", None):
            self._free(orderly=False, failed=False)

    def idle(self) -> None:
        """Declare that the game stops ticking on purpose, until the next :meth:`tick`."""
        with self._lock:
            _check(_native.library.cairn_idle(self._handle))

    def tick(self) -> bool:
        """Poll for a new version; call it about once a frame.

        Returns True if the version or the kill switches changed, or a scheduled override may have
        begun or ended.
        """
        changed = _native.c_bool()
        with self._lock:
            _check(_native.library.cairn_tick(self._handle, _native.byref(changed)))
        return changed.value

    def signal(self, ok: bool, reason: str = "") -> None:
        """Report the game's own verdict on the version in effect.

        A failure fails this host's canary, and lasts until this handle signals success or
        another version is live.
        """
        with self._lock:
            _check(_native.library.cairn_signal(self._handle, ok, reason.encode(errors="replace")))

    def live(self) -> Live:
        """Return the version in effect, the agent's liveness and the staleness of the rules."""
        live = _native.Version()
        with self._lock:
            _check(_native.library.cairn_live(self._handle, _native.byref(live)))
            return Live(
                live.generation,
                _text(live.ruleset),
                _text(live.version),
                _text(live.digest),
                _text(live.schema),
                Agent(live.agent),
                live.agent_run,
                live.stale_ms * MILLISECOND,
            )

    def backend(self) -> Backend:
        """Return whether the version in effect runs as machine code, and if not, why."""
        backend = _native.Backend()
        with self._lock:
            _check(_native.library.cairn_rules_backend(self._handle, _native.byref(backend)))
            return Backend(_text(backend.name), _text(backend.reason) or None)

    def pin(self) -> Content:
        """Pin the version in effect, to read its content. Pin again when ``tick`` returns True."""
        pinned = _native.Handle()
        with self._lock:
            _check(_native.library.cairn_pin(self._handle, _native.byref(pinned)))
        return Content(pinned)

    def param(self, name: str) -> Value:
        """Return a parameter's current value in the game's zone and shard, without a player.

        For text and lists, see :meth:`pin`.
        """
        value, call = _native.Value(), _native.library.cairn_param
        with self._lock:
            _check(call(self._handle, name.encode(), _native.byref(value)))
            return _value(value)

    def param_for(self, name: str, player: int | UUID | str, now_ms: int = 0) -> Resolved[Plain]:
        """Return a parameter's Python value and its variant, for a player (0 for none).

        ``now_ms`` is milliseconds since 1970, or 0 for the system clock.
        """
        value, variant, call = _native.Value(), _native.Text(), _native.library.cairn_param_for
        into = (_native.byref(value), _native.byref(variant))
        with self._lock:
            _check(call(self._handle, name.encode(), player_id(player), now_ms, *into))
            return Resolved(_value(value).value, _text(variant))

    def eval(
        self,
        on: str,
        fields: Mapping[str, Plain] | None = None,
        *,
        now_ms: int | None = None,
        seed: int | None = None,
        player: int | UUID | str = 0,
        rates: Mapping[str, int] | None = None,
        active: Mapping[str, bool] | None = None,
        misses: Mapping[tuple[str, str], int] | None = None,
    ) -> Answer:
        """Evaluate the rules on a trigger, or on a timer as ``timer.NAME``.

        Every field of the trigger is required. Unless they are given, timers follow their schedules
        at ``now_ms`` (default: the system clock) and counters are 0.

        ``seed`` determines every draw. Omitting it means 0, and warns once per process.
        """
        seed = _default_seed() if seed is None else seed
        lent, count = _lend(misses)
        answer, call = _native.Answer(), _native.library.cairn_decide
        with self._lock:
            self._begin(on, fields or {}, now_ms, seed, player, rates or {}, active or {})
            _check(call(self._handle, lent, count, _native.byref(answer)))
            return _answer(answer)

    def roll(
        self,
        table: str,
        count: int = 1,
        *,
        seed: int | None = None,
        misses: Mapping[tuple[str, str], int] | None = None,
        on: str | None = None,
        fields: Mapping[str, Plain] | None = None,
        player: int | UUID | str = 0,
        now_ms: int | None = None,
    ) -> Answer:
        """Roll a loot table, by its game id or its name in the rules.

        Conditional entries are evaluated against the trigger ``on`` and its fields. Without ``on``
        they are excluded. ``seed`` and ``player`` are as for :meth:`eval`.
        """
        seed = _default_seed() if seed is None else seed
        lent, given = _lend(misses)
        answer = _native.Answer()
        library, name, into = _native.library, table.encode(), _native.byref(answer)
        with self._lock:
            if on is None:
                status = library.cairn_roll(self._handle, name, count, seed, lent, given, into)
            else:
                self._begin(on, fields or {}, now_ms, seed, player, {}, {})
                status = library.cairn_roll_begun(self._handle, name, count, lent, given, into)
            _check(status)
            return _answer(answer)

    def _begin(
        self,
        on: str,
        fields: Mapping[str, Plain],
        now_ms: int | None,
        seed: int,
        player: int | UUID | str,
        rates: Mapping[str, int],
        active: Mapping[str, bool],
    ) -> None:
        library, handle = _native.library, self._handle
        now = _time.time_ns() // 1_000_000 if now_ms is None else now_ms
        _check(library.cairn_begin(handle, on.encode(), now, seed, player_id(player)))
        for name, value in fields.items():
            _check(library.cairn_set_text(handle, name.encode(), _plain(value).encode()))
        for name, count in rates.items():
            _check(library.cairn_rate(handle, name.encode(), count))
        for name, said in active.items():
            _check(library.cairn_active(handle, name.encode(), said))
