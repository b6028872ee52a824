"""The event functions of ``cairn.h`` as ctypes, and the lifetime of their handles."""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import (
    POINTER,
    Structure,
    c_bool,
    c_char,
    c_char_p,
    c_int,
    c_int64,
    c_size_t,
    c_uint32,
    c_uint64,
)

from ._error import RulesError
from ._native import Handle, Status, Text, byref, library


class EventsError(RulesError):
    """A call on a publisher or a consumer failed."""


def check(status: int) -> None:
    """Raise the error of this thread's last call, if it failed."""
    if status != Status.OK:
        raise EventsError(Status(status), library.cairn_error().decode())


def encode(text: str | None) -> bytes | None:
    """Encode a C string, which a NUL would truncate."""
    if text is not None and "\0" in text:
        raise EventsError(Status.REFUSED, f"{text!r} contains NUL")
    return None if text is None else text.encode()


def unsigned(what: str, value: int, bits: int) -> int:
    """Check a range, because ctypes wraps integers."""
    if not 0 <= value < 1 << bits:
        raise EventsError(Status.REFUSED, f"{what} is {value}, expected 0 to {(1 << bits) - 1}")
    return value


def millis(seconds: float) -> int:
    """Convert a timeout, saturating at 49 days."""
    return unsigned("the timeout in ms", math.ceil(min(seconds * 1000, 0xFFFF_FFFF)), 32)


def age_millis(seconds: float) -> int:
    """Convert a maximum age."""
    if not seconds > 0:
        raise EventsError(Status.REFUSED, f"the maximum age is {seconds}; it must be positive")
    return math.ceil(min(seconds * 1000, (1 << 64) - 1))


class Event(Structure):
    """An event to publish."""

    _fields_ = (
        *((name, c_char_p) for name in ("topic", "payload", "channel", "key_scope")),
        ("key_n", c_uint64),
        ("after", c_char_p),
    )


class Receipt(Structure):
    """The result of a publish."""

    _fields_ = (
        ("kind", c_int),
        ("ticket", c_uint64),
        *((name, Text) for name in ("id", "code", "detail")),
    )


class Message(Structure):
    """An event, or a notice about the subscription."""

    _fields_ = (
        ("kind", c_int),
        ("new_consumer", c_bool),
        ("sequence", c_uint64),
        *((name, Text) for name in ("cursor", "id", "topic", "channel", "payload", "key_scope")),
        ("key_n", c_uint64),
        ("time_ms", c_uint64),
        ("missed", c_int64),
    )


class Health(Structure):
    """The state of a publisher or a consumer."""

    _fields_ = (("pending", c_uint64), ("problem", c_char * 256))


class SharedHandle:
    """A publisher or a consumer. After ``close``, the last call in progress frees it."""

    def __init__(self, kind: str, opener: str, *arguments: object) -> None:
        """Call ``cairn_KIND_OPENER``."""
        self._kind, self._process = kind, os.getpid()
        # Reentrant, because a signal handler may close the handle.
        self._lock = threading.RLock()
        self._raw, self._users, self._closed = Handle(), 0, False
        check(self.function(opener)(*arguments, byref(self._raw)))
        self._unfreed, self._flushed, self._deadline = iter([self._raw]), False, 0.0

    def function(self, name: str) -> Callable[..., int]:
        """Return ``cairn_KIND_NAME``."""
        found: Callable[..., int] = getattr(library, f"cairn_{self._kind}_{name}")
        return found

    @contextmanager
    def borrow(self, *, closing: bool = False) -> Iterator[Handle]:
        """Keep the handle and its last result allocated. Only ``closing`` admits a closed one."""
        if self._process != os.getpid():
            raise EventsError(Status.REFUSED, f"open a new {self._kind} after a fork")
        with self._lock:
            self._users += 1
        try:
            if self._closed and not closing:
                raise EventsError(Status.REFUSED, f"the {self._kind} is closed")
            yield self._raw
        finally:
            with self._lock:
                self._users -= 1
                is_last = self._closed and not self._users
                if is_last:
                    self._raw = Handle()
            if is_last and (raw := next(self._unfreed, None)):
                # A call that overlapped `close` may have queued something after the flush.
                self.function("close")(raw, millis(max(self._deadline - time.monotonic(), 0)))

    def call(self, name: str, *arguments: object) -> None:
        """Call ``cairn_KIND_NAME`` on the handle."""
        with self.borrow() as raw:
            check(self.function(name)(raw, *arguments))

    def close(self, timeout_ms: int) -> None:
        """Refuse further calls, and flush, also if this interrupts another ``close``."""
        if self._process == os.getpid() and not self._flushed:
            with self.borrow(closing=True) as raw:
                self._deadline, self._closed = time.monotonic() + timeout_ms / 1000, True
                status = self.function("flush")(raw, timeout_ms) if raw else Status.OK
                self._flushed = True
                check(status)


def _declare() -> None:
    texts, handle = (POINTER(c_char_p), c_size_t), POINTER(Handle)
    library.cairn_publisher_open.argtypes = (c_char_p, c_uint32, c_uint32, handle)
    library.cairn_publish.argtypes = (Handle, POINTER(Event), POINTER(c_uint64))
    subscription = (c_char_p, c_char_p, *texts, *texts, c_char_p)
    library.cairn_consumer_open.argtypes = (*subscription, handle)
    library.cairn_consumer_open_max_age.argtypes = (*subscription, c_uint64, handle)
    library.cairn_consumer_ack.argtypes = (Handle, c_uint64)
    for kind, result in (("publisher", Receipt), ("consumer", Message)):
        getattr(library, f"cairn_{kind}_next").argtypes = (Handle, c_uint32, POINTER(result))
        getattr(library, f"cairn_{kind}_health").argtypes = (Handle, POINTER(Health))
        getattr(library, f"cairn_{kind}_flush").argtypes = (Handle, c_uint32)
        getattr(library, f"cairn_{kind}_close").argtypes = (Handle, c_uint32)


_declare()
