"""Publishing and consuming events through the local agent. See docs/sdk-events.md.

Background threads do the I/O, so the agent may start later. Timeouts are in seconds.
"""

from __future__ import annotations

import abc
import json
import os
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from ctypes import Array, c_char_p, c_uint64
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Generic, Literal, TypeVar

from . import _events_native as native
from . import _fork
from ._events_native import EventsError, check, encode, millis, unsigned
from ._native import Handle, Status, byref, decode, library

__all__ = [
    "Consumer",
    "Event",
    "EventsError",
    "Gap",
    "Health",
    "Message",
    "Publisher",
    "Receipt",
    "Subscribed",
]

_CLOSE_TIMEOUT = 5.0
# Python runs signal handlers only between native calls.
_WAIT_SLICE = 0.1
_EVENT, _GAP, _SUBSCRIBED = 1, 2, 3
_Outcome = Literal["stored", "failed", "unknown"]
_OUTCOMES: dict[int, _Outcome] = {1: "stored", 2: "failed", 3: "unknown"}
_Item = TypeVar("_Item")
_Self = TypeVar("_Self")


@dataclass(frozen=True)
class Receipt:
    """The final result of one publish."""

    ticket: int
    outcome: _Outcome
    """After ``unknown``, publishing again is safe only if the event has a key."""
    id: str
    """The id of a stored event."""
    code: str
    """The problem code of any other, such as ``unreachable``."""
    detail: str


@dataclass(frozen=True)
class Message:
    """An :class:`Event`, a :class:`Gap` or :class:`Subscribed`."""

    sequence: int
    cursor: str
    """The position after this message, valid at any agent."""
    _owner: object = field(repr=False, compare=False)


@dataclass(frozen=True)
class Event(Message):
    """A delivered event."""

    id: str
    topic: str
    channel: str | None
    payload_json: str
    key: tuple[str, int] | None
    time_ms: int

    @cached_property
    def payload(self) -> Any:
        """The decoded payload."""
        return json.loads(self.payload_json)


@dataclass(frozen=True)
class Gap(Message):
    """Events were skipped: they expired, exceeded the maximum age, or might be repeats."""

    missed: int | None
    """Their number, if it is known. It includes expired events of other topics."""


@dataclass(frozen=True)
class Subscribed(Message):
    """The consumer has connected or reconnected."""

    new_consumer: bool
    """The agent had no cursor under this name."""


@dataclass(frozen=True)
class Health:
    """The state of a publisher or a consumer, for logs and metrics."""

    pending: int
    """Events that have no receipt yet, or that the game has taken and not acknowledged."""
    problem: str | None


class _Client(abc.ABC, Generic[_Item]):
    def __init__(
        self, kind: str, opener: str, agent: str | os.PathLike[str] | None, *arguments: object
    ) -> None:
        self._handle = native.SharedHandle(kind, opener, encode(os.fspath(agent or "")), *arguments)
        # Held until a result is copied, because the next poll frees it.
        self._polling, self._is_polling = threading.RLock(), False
        weakref.finalize(self, self._handle.close, millis(_CLOSE_TIMEOUT))
        _fork.clients[id(self)] = self

    @abc.abstractmethod
    def _next(self, handle: Handle, wait_ms: int) -> _Item | None: ...

    def poll(self, timeout: float = 0) -> _Item | None:
        """Take the next item, if one is waiting or arrives within the timeout.

        In a signal handler that has interrupted another poll, it returns None at once.
        """
        deadline = time.monotonic() + timeout
        while True:
            item, wait_ms = None, millis(min(timeout, _WAIT_SLICE))
            # Borrowing fails after a fork, where the lock may never be released.
            with self._handle.borrow() as handle:
                try:
                    if self._polling.acquire(timeout=wait_ms / 1000):
                        if self._is_polling:
                            return None
                        try:
                            self._is_polling = True
                            item = self._next(handle, wait_ms)
                        finally:
                            self._is_polling = False
                finally:
                    # A handler may raise before the result of `acquire` is known.
                    try:  # noqa: SIM105 - it could also interrupt `suppress`
                        self._polling.release()
                    except RuntimeError:
                        pass
            timeout = deadline - time.monotonic()
            if item is not None or timeout <= 0:
                return item

    def drain(self) -> Iterator[_Item]:
        """Iterate over the waiting items without blocking; call it once a frame."""
        while (item := self.poll()) is not None:
            yield item

    def flush(self, timeout: float = _CLOSE_TIMEOUT) -> None:
        """Wait until the events or acknowledgements so far are stored.

        Raises :class:`EventsError` at the timeout, or if an event failed whose receipt the game has
        not taken.
        """
        self._handle.call("flush", millis(timeout))

    def health(self) -> Health:
        """Return the backlog and the current problem."""
        health = native.Health()
        self._handle.call("health", byref(health))
        return Health(health.pending, health.problem.decode() or None)

    def close(self, timeout: float = _CLOSE_TIMEOUT) -> None:
        """Flush, and close even if that fails. This also happens when the process exits.

        Any thread or signal handler may call it.
        """
        self._handle.close(millis(timeout))

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Publisher(_Client[Receipt]):
    """Publishes events in order, with batching, idempotency keys and retries. Thread-safe."""

    def __init__(
        self, agent: str | os.PathLike[str] | None = None, *, replicas: int = 0, timeout: float = 60
    ) -> None:
        """Open a publisher that waits for ``replicas`` other nodes, and retries for ``timeout``.

        ``agent`` is the games directory, ``unix:PATH`` or ``http://HOST:PORT``. It defaults to
        ``CAIRN_ADDR``, then ``CAIRN_GAMES``, then ``http://127.0.0.1:7600``.
        """
        settings = unsigned("replicas", replicas, 8), millis(timeout)
        super().__init__("publisher", "open", agent, *settings)

    def publish(
        self,
        topic: str,
        payload: object = None,
        *,
        channel: str | None = None,
        key: tuple[str, int] | None = None,
        after: str | None = None,
    ) -> int:
        """Queue an event without blocking, and return the ticket of its receipt.

        ``payload`` is encoded as JSON. ``key`` deduplicates the event across games and agents, and
        ``after`` orders it after a cursor. Raises :class:`EventsError` if the event is invalid or
        the queue is full.
        """
        text = json.dumps(payload, ensure_ascii=False, separators=(",", ":"))
        scope, number = key or (None, 0)
        texts = map(encode, (topic, text, channel, scope))
        event = native.Event(*texts, unsigned("the key's number", number, 64), encode(after))
        ticket = c_uint64()
        with self._handle.borrow() as handle:
            check(library.cairn_publish(handle, byref(event), byref(ticket)))
        return ticket.value

    def _next(self, handle: Handle, wait_ms: int) -> Receipt | None:
        raw = native.Receipt()
        check(library.cairn_publisher_next(handle, wait_ms, byref(raw)))
        if not raw.kind:
            return None
        texts = map(decode, (raw.id, raw.code, raw.detail))
        return Receipt(raw.ticket, _OUTCOMES[raw.kind], *texts)


def _array(names: Sequence[str]) -> tuple[Array[c_char_p], int]:
    names = [names] if isinstance(names, str) else names
    return (c_char_p * len(names))(*map(encode, names)), len(names)


class Consumer(_Client[Message]):
    """Receives each event once and in order, across reconnections. Thread-safe.

    Once the subscription has ended permanently, polling raises :class:`EventsError`.
    """

    def __init__(
        self,
        name: str,
        *,
        agent: str | os.PathLike[str] | None = None,
        topics: Sequence[str] = (),
        channels: Sequence[str] = (),
        cursor: str | None = None,
        max_age: float | None = None,
    ) -> None:
        """Subscribe under a name that no other running consumer has at the agent.

        The defaults are all topics, the agent's channels, and the cursor that the agent stores.
        ``agent`` is as for :class:`Publisher`.

        Save the latest message's cursor with the game's state, and pass it as ``cursor``. Otherwise
        a crash loses the events that were acknowledged after the last save.

        Events that are older than ``max_age`` seconds are skipped, and reported as a :class:`Gap`.
        """
        self._id = os.urandom(8).hex()
        subscription = (encode(name), *_array(topics), *_array(channels), encode(cursor))
        if max_age is None:
            super().__init__("consumer", "open", agent, *subscription)
        else:
            max_age_ms = native.age_millis(max_age)
            super().__init__("consumer", "open_max_age", agent, *subscription, max_age_ms)

    def ack(self, message: Message) -> None:
        """Acknowledge a message and all earlier ones, without blocking.

        Delivery pauses at 256 unacknowledged events, also for a game that stores its own cursor.
        """
        if message._owner != self._id:
            raise EventsError(Status.REFUSED, "the message is from another consumer")
        self._handle.call("ack", message.sequence)

    def _next(self, handle: Handle, wait_ms: int) -> Message | None:
        raw = native.Message()
        check(library.cairn_consumer_next(handle, wait_ms, byref(raw)))
        position = raw.sequence, decode(raw.cursor), self._id
        if raw.kind == _GAP:
            return Gap(*position, None if raw.missed < 0 else raw.missed)
        if raw.kind == _SUBSCRIBED:
            return Subscribed(*position, raw.new_consumer)
        if raw.kind != _EVENT:
            return None
        return Event(
            *position,
            decode(raw.id),
            decode(raw.topic),
            decode(raw.channel) or None,
            decode(raw.payload),
            (decode(raw.key_scope), raw.key_n) if raw.key_scope.length else None,
            raw.time_ms,
        )
