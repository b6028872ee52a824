"""``cairn.h`` as ctypes: the structures and functions of the library beside this file."""

from __future__ import annotations

import enum
from ctypes import (
    CDLL,
    POINTER,
    Structure,
    byref,
    c_bool,
    c_char_p,
    c_int,
    c_int64,
    c_size_t,
    c_uint32,
    c_uint64,
    c_void_p,
    cast,
    string_at,
)
from pathlib import Path

__all__ = ["Handle", "byref", "c_bool", "library", "string_at"]


class Status(enum.IntEnum):
    """The status of a call."""

    OK = 0
    NOT_LIVE = 1
    """The channel has no live version yet. The call can be retried."""
    REFUSED = 2
    """The input is invalid for these rules."""
    FILES = 3
    """The agent's files are unreadable, or writable by other users."""
    FAULT = 4
    """A rule failed, or the library had an internal error."""


class Agent(enum.IntEnum):
    """Liveness of the local agent."""

    UNKNOWN = 0
    RUNNING = 1
    GONE = 2


class Kind(enum.IntEnum):
    """The type of a raw value."""

    BOOL = 0
    INT = 1
    DECIMAL = 2
    DURATION = 3
    INSTANT = 4
    ENUM = 5
    SYMBOL = 6


class Text(Structure):
    """A UTF-8 string that is not NUL-terminated."""

    _fields_ = (("data", c_void_p), ("length", c_size_t))

    data: int
    length: int

    @classmethod
    def of(cls, text: bytes) -> Text:
        """Point to bytes, which the caller must keep alive."""
        return cls(cast(c_char_p(text), c_void_p).value, len(text))


class Value(Structure):
    """A parameter, or a value of an outcome."""

    _fields_ = (("name", Text), ("kind", c_int), ("raw", c_int64), ("text", Text))

    name: Text
    kind: int
    raw: int
    text: Text


class Drop(Structure):
    """A dropped item."""

    _fields_ = (("item", Text), ("count", c_uint32))

    item: Text
    count: int


class Misses(Structure):
    """A pity counter."""

    _fields_ = (("table", Text), ("entry", Text), ("misses", c_uint32))

    table: Text
    entry: Text
    misses: int


class Outcome(Structure):
    """An outcome emitted by a rule that fired."""

    _fields_ = (
        ("rule", Text),
        ("label", Text),
        ("broadcast", c_bool),
        ("values", POINTER(Value)),
        ("value_count", c_size_t),
        ("drops", POINTER(Drop)),
        ("drop_count", c_size_t),
    )

    rule: Text
    label: Text
    broadcast: bool
    values: list[Value]
    value_count: int
    drops: list[Drop]
    drop_count: int


class Answer(Structure):
    """The result of an evaluation or a roll."""

    _fields_ = (
        ("fired", POINTER(Text)),
        ("fired_count", c_size_t),
        ("off", POINTER(Text)),
        ("off_count", c_size_t),
        ("outcomes", POINTER(Outcome)),
        ("outcome_count", c_size_t),
        ("drops", POINTER(Drop)),
        ("drop_count", c_size_t),
        ("misses", POINTER(Misses)),
        ("misses_count", c_size_t),
    )

    fired: list[Text]
    fired_count: int
    off: list[Text]
    off_count: int
    outcomes: list[Outcome]
    outcome_count: int
    drops: list[Drop]
    drop_count: int
    misses: list[Misses]
    misses_count: int


class Version(Structure):
    """The version in effect."""

    _fields_ = (
        ("generation", c_uint64),
        ("ruleset", Text),
        ("version", Text),
        ("digest", Text),
        ("schema", Text),
        ("agent", c_int),
        ("agent_run", c_uint64),
        ("stale_ms", c_uint64),
    )

    generation: int
    ruleset: Text
    version: Text
    digest: Text
    schema: Text
    agent: int
    agent_run: int
    stale_ms: int


Handle = c_void_p


def _load() -> CDLL:
    library = CDLL(str(Path(__file__).with_name("libcairn.so")))
    text, kept = c_char_p, (POINTER(Misses), c_size_t)
    functions = {
        "cairn_open": (text, text, text, text, text, POINTER(Handle)),
        "cairn_tick": (Handle, POINTER(c_bool)),
        "cairn_live": (Handle, POINTER(Version)),
        "cairn_param": (Handle, text, POINTER(Value)),
        "cairn_begin": (Handle, text, c_int64, c_uint64, c_uint64),
        "cairn_set_text": (Handle, text, text),
        "cairn_rate": (Handle, text, c_uint32),
        "cairn_active": (Handle, text, c_bool),
        "cairn_decide": (Handle, *kept, POINTER(Answer)),
        "cairn_roll": (Handle, text, c_uint32, c_uint64, *kept, POINTER(Answer)),
        "cairn_roll_begun": (Handle, text, c_uint32, *kept, POINTER(Answer)),
    }
    for name, arguments in functions.items():
        function = getattr(library, name)
        function.argtypes = arguments
        function.restype = c_int
    library.cairn_error.restype = c_char_p
    library.cairn_close.argtypes = (Handle,)
    library.cairn_close.restype = None
    return library


library = _load()
