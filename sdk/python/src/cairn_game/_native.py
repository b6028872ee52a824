"""``cairn.h`` as ctypes: the structures and functions of the library beside this file."""

from __future__ import annotations

import enum
import sys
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

__all__ = ["Handle", "byref", "c_bool", "c_uint64", "decode", "library"]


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
    FULL = 5
    """The publisher's queue is full, and the event was not queued."""
    TIMEOUT = 6
    """A flush ran out of time."""
    ENDED = 7
    """The subscription has ended permanently. The message begins with the problem code."""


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


def decode(text: Text) -> str:
    """Copy a string out of the library."""
    return string_at(text.data, text.length).decode() if text.length else ""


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


class Backend(Structure):
    """The back end that executes the rules."""

    _fields_ = (("name", Text), ("reason", Text))

    name: Text
    reason: Text


class Cell(Structure):
    """A table cell, a text or list parameter, or an item of a list."""

    _fields_ = (("kind", c_int), ("raw", c_int64), ("text", Text), ("opaque", c_void_p * 4))

    kind: int
    raw: int
    text: Text


class Table(Structure):
    """A data table."""

    _fields_ = (
        ("content", c_void_p),
        ("index", c_size_t),
        ("row_count", c_size_t),
        ("column_count", c_size_t),
        ("key_column", c_size_t),
    )

    row_count: int
    column_count: int
    key_column: int


class Column(Structure):
    """The declaration of a column."""

    _fields_ = (("name", Text), ("kind", c_int), ("list", c_bool), ("optional", c_bool))

    name: Text


class Row(Structure):
    """The result of a row lookup."""

    _fields_ = (("found", c_bool), ("opaque", c_void_p * 6))

    found: bool


class File(Structure):
    """A plain file."""

    _fields_ = (("path", Text), ("data", c_void_p), ("length", c_size_t))

    path: Text
    data: int
    length: int


Handle = c_void_p
NO_MISSES = c_size_t(-1).value


def _load() -> CDLL:
    names = {"win32": "cairn.dll", "darwin": "libcairn.dylib"}
    name = names.get(sys.platform, "libcairn.so")
    library = CDLL(str(Path(__file__).with_name(name)))
    text, kept = c_char_p, (POINTER(Misses), c_size_t)
    target, seeded = (c_uint64, c_int64), (POINTER(Answer), POINTER(c_uint64))
    functions = {
        "cairn_open": (text, text, text, text, text, POINTER(Handle)),
        "cairn_open_pinned": (Handle, POINTER(Handle)),
        "cairn_tick": (Handle, POINTER(c_bool)),
        "cairn_update": (Handle, POINTER(c_bool)),
        "cairn_idle": (Handle,),
        "cairn_serve_requests": (Handle, c_uint32, c_bool),
        "cairn_request_begin": (Handle, POINTER(c_bool), POINTER(Handle)),
        "cairn_signal": (Handle, c_bool, text),
        "cairn_live": (Handle, POINTER(Version)),
        "cairn_rules_backend": (Handle, POINTER(Backend)),
        "cairn_param": (Handle, text, POINTER(Value)),
        "cairn_param_for": (Handle, text, *target, POINTER(Value), POINTER(Text)),
        "cairn_player_id": (text, c_size_t, POINTER(c_uint64)),
        "cairn_evaluation_begin": (Handle, Handle, text),
        "cairn_evaluation_set_time": (Handle, c_int64),
        "cairn_evaluation_set_seed": (Handle, c_uint64),
        "cairn_evaluation_set_player": (Handle, c_uint64),
        "cairn_evaluation_set_text": (Handle, text, text),
        "cairn_evaluation_rate": (Handle, text, c_uint32),
        "cairn_evaluation_active": (Handle, text, c_bool),
        "cairn_evaluation_decide": (Handle, *kept, *seeded),
        "cairn_evaluation_roll": (Handle, text, c_uint32, *kept, *seeded),
        "cairn_roll": (Handle, text, c_uint32, c_uint64, *kept, POINTER(Answer)),
        "cairn_pin": (Handle, POINTER(Handle)),
        "cairn_content_param": (Handle, text, text, POINTER(Cell)),
        "cairn_content_param_for": (Handle, text, text, *target, POINTER(Cell), POINTER(Text)),
        "cairn_content_file": (Handle, text, POINTER(File)),
        "cairn_content_table": (Handle, text, text, POINTER(Table)),
        "cairn_table_column": (POINTER(Table), text, text, c_bool, POINTER(c_size_t)),
        "cairn_table_column_at": (POINTER(Table), c_size_t, POINTER(Column)),
        "cairn_table_row": (POINTER(Table), text, c_size_t, POINTER(Row)),
        "cairn_table_row_int": (POINTER(Table), c_int64, POINTER(Row)),
        "cairn_table_row_at": (POINTER(Table), c_size_t, POINTER(Row)),
        "cairn_row_cell": (POINTER(Row), c_size_t, POINTER(Cell)),
    }
    for name, arguments in functions.items():
        function = getattr(library, name)
        function.argtypes = arguments
        function.restype = c_int
    library.cairn_error.restype = c_char_p
    library.cairn_evaluation_new.restype = Handle
    library.cairn_fresh_seed.restype = c_uint64
    for release in (
        library.cairn_close,
        library.cairn_evaluation_free,
        library.cairn_unpin,
        library.cairn_request_long_lived,
    ):
        release.argtypes = (Handle,)
        release.restype = None
    for end in (
        library.cairn_release,
        library.cairn_request_end,
        library.cairn_request_client_left,
    ):
        end.argtypes = (Handle, c_bool)
        end.restype = None
    library.cairn_content_file_at.argtypes = (Handle, c_size_t, POINTER(File))
    library.cairn_content_file_at.restype = c_bool
    library.cairn_list_next.argtypes = (POINTER(Cell), POINTER(Cell))
    library.cairn_list_next.restype = c_bool
    return library


library = _load()
