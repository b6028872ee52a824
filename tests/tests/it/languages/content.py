"""Answers the shared cases about content."""

from __future__ import annotations

import datetime as dt
import weakref
from decimal import Decimal
from urllib.parse import unquote

from cairn_game import Cell, Content, Rules, player_id

EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.timezone.utc)


def quoted(data: bytes) -> str:
    """Write bytes as the cases do."""
    escaped = (chr(one) if bytes([one]).isalnum() else f"%{one:02X}" for one in data)
    return f"'{''.join(escaped)}'"


def show(cell: Cell) -> str:
    """Write a cell as the cases do."""
    if isinstance(cell, list):
        return f"[{','.join(map(show, cell))}]"
    if isinstance(cell, str):
        return quoted(cell.encode())
    if isinstance(cell, dt.datetime):
        cell = cell - EPOCH
    if isinstance(cell, dt.timedelta):
        return str(cell // dt.timedelta(milliseconds=1))
    if isinstance(cell, Decimal):
        return str(int(cell.scaleb(6)))
    return "-" if cell is None else str(cell).lower()


def read(content: Content, kind: str, what: str, words: dict[str, str]) -> str:
    """Answer one line."""
    if kind == "value":
        return show(content.param(what))
    if kind == "file":
        return quoted(bytes(content.file(what)))
    if kind == "files":
        return show([*content.paths()])
    table = content.table(what)
    if kind == "keys":
        return show([*table])
    row = table.get(int(words["int"]) if "int" in words else unquote(words["text"]))
    return "none" if row is None else " ".join(f"{name}={show(row[name])}" for name in row)


def read_for(rules: Rules, kind: str, what: str, words: dict[str, str]) -> str:
    """Answer a line about a player."""
    if kind == "player":
        return str(player_id(unquote(words["text"])))
    player, now = unquote(words["player"]), int(words["now"])
    if kind == "value_for":
        cell = rules.pin().param_for(what, player, now)
        return f"{show(cell.value)} variant={cell.variant}"
    found = rules.param_for(what, player, now)
    value = found.value if isinstance(found.value, str) else show(found.value)
    return f"{value} variant={found.variant}"


def check_borrowing(state: str, channel: str) -> None:
    """Check that a slice of a file keeps its content pinned, and that nothing else does."""
    with Rules(state, channel) as rules:
        content = rules.pin()
        name, pinned = content.file("config/server.yaml")[6:11], weakref.ref(content)
        # This key would wrap around to 1 in 64 bits.
        assert 2**64 + 1 not in content.table("levels")
        keys = [("rare", "é,|\\,/%", -3, True), ("rare", "mage", -3, False)]
        assert [content.table("stats")[key]["hp"] for key in keys] == [50, 20]
        assert content.table("stats").get(("rare", "mage", -3)) is None
        assert ("rare,mage", -3, True) not in content.table("stats")
    del content
    assert pinned() is not None
    assert name.readonly
    assert str(name, "utf-8") == "Café"
    del name
    assert pinned() is None
