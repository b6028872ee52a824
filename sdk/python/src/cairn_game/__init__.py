"""Cairn for Python: game rules from local memory.

A :class:`Rules` reads the version that the local agent has activated on one channel. Threads and
tasks may share one. See docs/games.md.
"""

from __future__ import annotations

import contextlib as _contextlib
import datetime as _dt
import inspect as _inspect
import os as _os
import sys as _sys
import threading as _threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, TypeVar

from . import _fork, _native
from ._content import Cell, Content, Row, Table
from ._error import RulesError
from ._error import check as _check
from ._evaluation import Evaluation as _Evaluation
from ._inputs import player_id
from ._native import Agent, Kind, Status
from ._native import decode as _text
from ._request import RequestScope
from ._request import is_failure as _is_failure
from ._values import MILLISECOND, Plain, Resolved, Value

if TYPE_CHECKING:
    from types import TracebackType
    from uuid import UUID

__version__ = "0.12.0"
__all__ = [
    "HOST",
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
    "RequestScope",
    "Resolved",
    "Row",
    "Rules",
    "RulesError",
    "Status",
    "Table",
    "Value",
    "player_id",
]

HOST: Final = "@host"
"""In place of a zone or shard, selects that of the host's agent, as None does."""

_TIMEOUT_MAX: Final = 86_400
_Item = TypeVar("_Item")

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
    seed: int = 0
    """The seed of its draws. Pass it back, with the same inputs, to replay them."""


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


def _answer(answer: _native.Answer, seed: int) -> Answer:
    missed = (answer.misses[at] for at in range(answer.misses_count))
    return Answer(
        [_text(answer.fired[at]) for at in range(answer.fired_count)],
        [_text(answer.off[at]) for at in range(answer.off_count)],
        [_outcome(answer.outcomes[at]) for at in range(answer.outcome_count)],
        _drops(answer.drops, answer.drop_count),
        {(_text(one.table), _text(one.entry)): one.misses for one in missed},
        seed,
    )


def _lend(known: Mapping[tuple[str, str], int] | None) -> tuple[Any, int]:
    if not known:
        return None, _native.NO_MISSES if known is None else 0
    lent: Any = (_native.Misses * len(known))()
    # The structures lead to these bytes.
    lent.kept = [(table.encode(), entry.encode()) for table, entry in known]
    for place, (table, entry), count in zip(lent, lent.kept, known.values(), strict=True):
        place.table = _native.Text.of(table)
        place.entry = _native.Text.of(entry)
        place.misses = count
    return lent, len(known)


def _handled_error() -> BaseException | None:
    """Return the exception that the caller is handling, but not that of code it has interrupted."""
    _, error, trace = _sys.exc_info()
    frame = _sys._getframe(1)
    while trace and frame is not trace.tb_frame and frame.f_back:
        names, rest, _, values = _inspect.getargvalues(frame)
        arguments = [values.get(name) for name in names]
        if rest and isinstance(values.get(rest), tuple):
            arguments += values[rest]
        frame = frame.f_back
        # A signal handler gets the frame that it interrupts as an argument.
        if any(argument is frame for argument in arguments):
            return None
    return error


class Rules:
    """The rules of one channel.

    Threads, async tasks and signal handlers may share it, and each gets its own answer.
    """

    _is_service = False
    """Whether :meth:`serve_requests` was called."""

    def __init__(
        self,
        state: str | _os.PathLike[str],
        channel: str,
        *,
        zone: str | None = None,
        shard: str | None = None,
        bundle: str | _os.PathLike[str] | None = None,
    ) -> None:
        """Open ``RULESET/NAME`` in an agent's state directory.

        ``zone`` and ``shard`` select parameter overrides; each defaults to the agent's own.
        ``bundle`` is a fallback file shipped with the game, built by ``cairn build --out``. Its
        rules apply until an agent activates a version.
        """
        texts = (state, channel, zone, shard, bundle)
        handle = _native.Handle()
        encoded = [None if text is None else _os.fspath(text).encode() for text in texts]
        _check(_native.library.cairn_open(*encoded, _native.byref(handle)))
        self._handle = _fork.RulesHandle(handle, is_pinned=False)
        self._spares: list[_Evaluation] = []

    def _run(self, function: Callable[..., int], *arguments: object) -> None:
        self._handle.call(lambda handle: _check(function(handle, *arguments)))

    def pinned(self) -> Rules:
        """Return rules that stay on the version in effect, for one match.

        Their :meth:`update` applies only kill switches. Closing them reports neither an exit nor a
        crash.
        """
        handle, call = _native.Handle(), _native.library.cairn_open_pinned
        self._run(call, _native.byref(handle))
        pinned = Rules.__new__(Rules)
        pinned._handle = _fork.RulesHandle(handle, is_pinned=True)
        pinned._spares = []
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

        Any thread or signal handler may call it. If a handler has interrupted a call on these
        rules, the exit is reported when that call ends, also by ``sys.exit`` or ``os._exit``.
        """
        self._end(_handled_error())

    def _end(self, error: BaseException | None) -> None:
        failed = bool(error.code) if isinstance(error, SystemExit) else isinstance(error, Exception)
        # The main thread is marked as ended before it runs the exit handlers.
        main = _threading.main_thread()
        is_exiting = _threading.get_ident() == main.ident and not main.is_alive()
        self._handle.close(orderly=not (failed or is_exiting), failed=failed)
        self._spares.clear()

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
            next(self._handle.end(orderly=False, failed=False), None)

    def idle(self) -> None:
        """Declare that the game stops ticking on purpose, until the next :meth:`update`."""
        self._run(_native.library.cairn_idle)

    def serve_requests(self, *, timeout: float = 10.0, has_frames: bool = False) -> None:
        """Declare a web service, which is judged by its requests and is idle while none is open.

        A request has failed once it is open for ``timeout`` seconds. With ``has_frames``, the calls
        of :meth:`update` stay observed too, and requests do not update. Forked workers inherit it.
        """
        if not 0 < timeout <= _TIMEOUT_MAX:
            message = f"the timeout is {timeout} s; it must be above 0, and at most {_TIMEOUT_MAX}"
            raise ValueError(message)
        self._run(_native.library.cairn_serve_requests, max(1, round(timeout * 1000)), has_frames)
        self._is_service = True

    def _declare_service(self) -> None:
        if not self._is_service:
            self.serve_requests()

    @_contextlib.contextmanager
    def request(self) -> Iterator[RequestScope]:
        """Update the rules, and count the ``with`` block as one request. An error is a failure.

        Werkzeug's and Starlette's ``HTTPException`` below 500 and Django's ``Http404`` are none.
        The first request declares a service, unless :meth:`serve_requests` has.
        """
        scope, raised = self._begin_request(), False
        try:
            yield scope
        except BaseException as error:
            raised = _is_failure(error)
            raise
        finally:
            scope._end(raised=raised)

    def _begin_request(self) -> RequestScope:
        raw, changed = _native.Handle(), _native.c_bool()

        def work(handle: _native.Handle) -> None:
            # An interrupted call still needs its version, so such a request is not counted.
            if self._handle.depth == 1 or not handle:
                begin = _native.library.cairn_request_begin
                _check(begin(handle, _native.byref(changed), _native.byref(raw)))

        self._handle.call(work)
        return RequestScope(raw, changed=self._follow(changed.value))

    def update(self) -> bool:
        """Poll for a new version; call it about once a frame.

        Returns True if the version or the kill switches changed, or a scheduled override may have
        begun or ended. If a version or a kill switch cannot be loaded, the current rules stay in
        effect, while the library logs the cause to standard error, tells the agent and retries.
        """
        return self._poll(_native.library.cairn_update)

    def tick(self) -> bool:
        """Like :meth:`update`, but raise :class:`RulesError` if a lasting fault stops loading."""
        return self._poll(_native.library.cairn_tick)

    def _poll(self, function: Callable[..., int]) -> bool:
        def work(handle: _native.Handle) -> bool:
            changed = _native.c_bool()
            # An interrupted call still needs its version.
            if self._handle.depth == 1 or not handle:
                _check(function(handle, _native.byref(changed)))
            return changed.value

        return self._follow(self._handle.call(work))

    def _follow(self, is_changed: bool) -> bool:
        """Release the previous version, which spare evaluations keep mapped."""
        if is_changed:
            self._spares.clear()
        return is_changed

    def signal(self, ok: bool, reason: str = "") -> None:
        """Report the game's own verdict on the version in effect.

        A failure fails this host's canary, and lasts until this handle signals success or
        another version is live.
        """
        self._run(_native.library.cairn_signal, ok, reason.encode(errors="replace"))

    def live(self) -> Live:
        """Return the version in effect, the agent's liveness and the staleness of the rules."""
        live = _native.Version()

        def work(handle: _native.Handle) -> Live:
            _check(_native.library.cairn_live(handle, _native.byref(live)))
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

        return self._handle.call(work)

    def backend(self) -> Backend:
        """Return whether the version in effect runs as machine code, and if not, why."""
        backend = _native.Backend()

        def work(handle: _native.Handle) -> Backend:
            _check(_native.library.cairn_rules_backend(handle, _native.byref(backend)))
            return Backend(_text(backend.name), _text(backend.reason) or None)

        return self._handle.call(work)

    def pin(self) -> Content:
        """Pin the version in effect, to read its content. Pin again if ``update`` returns True."""
        pinned, call = _native.Handle(), _native.library.cairn_pin
        self._run(call, _native.byref(pinned))
        return Content(pinned)

    def param(self, name: str) -> Value:
        """Return a parameter's current value in the game's zone and shard, without a player.

        For text and lists, see :meth:`pin`.
        """
        value, call = _native.Value(), _native.library.cairn_param

        def work(handle: _native.Handle) -> Value:
            _check(call(handle, name.encode(), _native.byref(value)))
            return _value(value)

        return self._handle.call(work)

    def param_for(self, name: str, player: int | UUID | str, now_ms: int = 0) -> Resolved[Plain]:
        """Return a parameter's Python value and its variant, for a player (0 for none).

        ``now_ms`` is milliseconds since 1970, or 0 for the system clock.
        """
        value, variant, call = _native.Value(), _native.Text(), _native.library.cairn_param_for
        into = (_native.byref(value), _native.byref(variant))

        def work(handle: _native.Handle) -> Resolved[Plain]:
            _check(call(handle, name.encode(), player_id(player), now_ms, *into))
            return Resolved(_value(value).value, _text(variant))

        return self._handle.call(work)

    def eval(
        self,
        on: str,
        fields: Mapping[str, Plain] | None = None,
        *,
        now_ms: int | None = None,
        seed: int | None = None,
        player: int | UUID | str | None = None,
        rates: Mapping[str, int] | None = None,
        active: Mapping[str, bool] | None = None,
        misses: Mapping[tuple[str, str], int] | None = None,
    ) -> Answer:
        """Evaluate the rules on a trigger, or on a timer as ``timer.NAME``.

        Every field of the trigger is required. ``now_ms`` defaults to the system clock, timers to
        their schedules, and ``seed`` to a fresh one, which the answer has. ``player``, each counter
        in ``rates``, and ``misses`` are required if a rule reads them. A new player's misses are
        ``{}``.
        """
        evaluation = self._begin(on)
        evaluation.set(fields, now_ms, seed, player, rates, active)
        return self._ask(evaluation, _native.library.cairn_evaluation_decide, *_lend(misses))

    def roll(
        self,
        table: str,
        count: int = 1,
        *,
        seed: int | None = None,
        misses: Mapping[tuple[str, str], int] | None = None,
        on: str | None = None,
        fields: Mapping[str, Plain] | None = None,
        player: int | UUID | str | None = None,
        now_ms: int | None = None,
        rates: Mapping[str, int] | None = None,
        active: Mapping[str, bool] | None = None,
    ) -> Answer:
        """Roll a loot table, by its game id or its name in the rules.

        A table with conditional entries requires the trigger ``on`` and its fields. The other
        arguments are as for :meth:`eval`.
        """
        name, lent = table.encode(), _lend(misses)
        if on is not None:
            evaluation = self._begin(on)
            evaluation.set(fields, now_ms, seed, player, rates, active)
            return self._ask(evaluation, _native.library.cairn_evaluation_roll, name, count, *lent)
        used = _native.library.cairn_fresh_seed() if seed is None else seed

        def work(handle: _native.Handle) -> Answer:
            if handle and self._handle.depth > 1:
                # An interrupted call still needs its result.
                with self.pinned() as pin:
                    return pin.roll(table, count, seed=used, misses=misses)
            answer, call = _native.Answer(), _native.library.cairn_roll
            _check(call(handle, name, count, used, *lent, _native.byref(answer)))
            return _answer(answer, used)

        return self._handle.call(work)

    def _begin(self, on: str) -> _Evaluation:
        try:
            evaluation = self._spares.pop()
        except IndexError:
            evaluation = _Evaluation()
        self._handle.call(lambda handle: evaluation.begin(handle, on))
        return evaluation

    def _ask(self, evaluation: _Evaluation, call: Callable[..., int], *arguments: object) -> Answer:
        raw, seed = _native.Answer(), _native.c_uint64()
        _check(call(evaluation.raw, *arguments, _native.byref(raw), _native.byref(seed)))
        answer = _answer(raw, seed.value)
        self._spares.append(evaluation)
        return answer
