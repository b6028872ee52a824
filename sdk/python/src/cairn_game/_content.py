"""Data tables, plain files, and text and list parameters, read from the mapped version."""

from __future__ import annotations

import operator
import os
import weakref
from collections.abc import Iterator, Mapping
from ctypes import byref, c_ubyte
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, NoReturn

from . import _native
from ._error import check
from ._inputs import player_id
from ._native import Kind, decode, library
from ._values import Plain, Resolved, Value

if TYPE_CHECKING:
    from uuid import UUID

Cell = Plain | list[Plain] | None
"""The Python type of a table cell. An empty optional cell is None."""

# `cairn_cell_type`. The types of single values are those of `Kind`, plus one.
_EMPTY, _LIST = 0, 8
_INT64 = range(-(2**63), 2**63)


def _single(cell: _native.Cell) -> Plain:
    return Value("", Kind(cell.kind - 1), cell.raw, decode(cell.text)).value


def _items(cell: _native.Cell) -> list[Plain]:
    item, items = _native.Cell(), []
    while library.cairn_list_next(byref(cell), byref(item)):
        items.append(_single(item))
    return items


def _key_part(part: int | str) -> str:
    if isinstance(part, str):
        return part.replace("\\", "\\\\").replace(",", "\\,")
    return str(part if isinstance(part, bool) else operator.index(part)).lower()


class Content:
    """The data tables, plain files, and text and list parameters of one version.

    It comes from :meth:`Rules.pin`, never changes, and may be shared by threads. The version stays
    mapped while this object, or any table, row or file view from it, is referenced. An unknown name
    raises :class:`RulesError`.
    """

    def __init__(self, pinned: _native.Handle) -> None:
        """Take ownership of a pin."""
        self._pinned = pinned
        # Not at exit, when other threads and exit handlers may still be reading.
        weakref.finalize(self, library.cairn_unpin, pinned).atexit = False

    def __reduce__(self) -> NoReturn:
        """Refuse to be copied or pickled, because a copy would not hold the pin."""
        raise TypeError("pinned content cannot be copied or pickled")

    def param(self, name: str) -> str | list[Plain]:
        """Return a text or list parameter's current value, without a player."""
        cell = _native.Cell()
        check(library.cairn_content_param(self._pinned, name.encode(), None, byref(cell)))
        return _items(cell) if cell.kind == _LIST else decode(cell.text)

    def param_for(
        self, name: str, player: int | UUID | str, now_ms: int = 0
    ) -> Resolved[str | list[Plain]]:
        """Return a text or list parameter for a player and a time; see :meth:`Rules.param_for`."""
        cell, variant, call = _native.Cell(), _native.Text(), library.cairn_content_param_for
        into = (byref(cell), byref(variant))
        check(call(self._pinned, name.encode(), None, player_id(player), now_ms, *into))
        return Resolved(_items(cell) if cell.kind == _LIST else decode(cell.text), decode(variant))

    def file(self, path: str | os.PathLike[str]) -> memoryview:
        """Return a read-only view of a file, by a path such as ``config/server.yaml``."""
        file = _native.File()
        name = path.as_posix() if isinstance(path, PurePath) else os.fspath(path)
        check(library.cairn_content_file(self._pinned, name.encode(), byref(file)))
        borrowed: Any = (c_ubyte * file.length).from_address(file.data)
        # The view and its slices refer to the array, which keeps the version mapped.
        borrowed.content = self
        return memoryview(borrowed).cast("B").toreadonly()

    def paths(self) -> list[str]:
        """Return the paths of the files, in ascending order."""
        file = _native.File()
        paths: list[str] = []
        while library.cairn_content_file_at(self._pinned, len(paths), byref(file)):
            paths.append(decode(file.path))
        return paths

    def table(self, name: str) -> Table:
        """Return a data table. Keep it for the whole version: this call reads its columns."""
        table = _native.Table()
        check(library.cairn_content_table(self._pinned, name.encode(), None, byref(table)))
        return Table(self, table)


class _Columns(dict[str, int]):
    """The indices of a table's columns, by name."""

    def __init__(self, table: _native.Table) -> None:
        super().__init__()
        self._table = table
        self.unreported: dict[str, str] = {}

    def read(self, name: str) -> int:
        """Return a column's index, and report the first read by name to the agent."""
        # `dict(row)` and loops pass the stored name itself. They say nothing about what is used.
        if self.unreported.get(name, name) is not name:
            self.unreported.pop(name, None)
            library.cairn_table_column(byref(self._table), name.encode(), None, True, None)
        return self[name]

    def __missing__(self, name: str) -> NoReturn:
        # The library counts the failed read.
        library.cairn_table_column(byref(self._table), str(name).encode(), None, True, None)
        raise KeyError(name)


class Table(Mapping[Any, "Row"]):
    """A data table: a read-only mapping from keys, in ascending order, to rows.

    A key of several columns is a tuple, ``stats["mage", 3]``, or the text that iteration yields.
    A missing key raises KeyError, and a key of the wrong type raises :class:`RulesError`.
    """

    def __init__(self, content: Content, table: _native.Table) -> None:
        """Wrap a table of this content."""
        self._content, self._table = content, table
        self._columns = _Columns(table)
        column = _native.Column()
        for index in range(table.column_count):
            check(library.cairn_table_column_at(byref(table), index, byref(column)))
            name = decode(column.name)
            self._columns[name], self._columns.unreported[name] = index, name

    @property
    def columns(self) -> list[str]:
        """The names of the columns, in the order of their declaration."""
        return list(self._columns)

    def __getitem__(self, key: int | str | tuple[int | str, ...]) -> Row:
        """Look up a row in constant time. An enum key is the value's name."""
        row = _native.Row()
        if isinstance(key, str | tuple):
            text = (key if isinstance(key, str) else ",".join(map(_key_part, key))).encode()
            check(library.cairn_table_row(byref(self._table), text, len(text), byref(row)))
        elif operator.index(key) in _INT64:
            check(library.cairn_table_row_int(byref(self._table), operator.index(key), byref(row)))
        if not row.found:
            raise KeyError(key)
        return Row(self._content, self._columns, row)

    def __iter__(self) -> Iterator[int | str]:
        """Iterate over the keys."""
        row, key = _native.Row(), _native.Cell()
        for position in range(len(self)):
            check(library.cairn_table_row_at(byref(self._table), position, byref(row)))
            check(library.cairn_row_cell(byref(row), self._table.key_column, byref(key)))
            yield key.raw if key.kind - 1 == Kind.INT else decode(key.text)

    def __len__(self) -> int:
        """Return the number of rows."""
        return self._table.row_count


class Row(Mapping[str, Cell]):
    """A row: a read-only mapping from column names to cells. An unknown column raises KeyError."""

    def __init__(self, content: Content, columns: _Columns, row: _native.Row) -> None:
        """Wrap a row of this content."""
        self._content, self._columns, self._row = content, columns, row

    def __getitem__(self, column: str) -> Cell:
        """Read a cell."""
        cell = _native.Cell()
        check(library.cairn_row_cell(byref(self._row), self._columns.read(column), byref(cell)))
        if cell.kind == _EMPTY:
            return None
        return _items(cell) if cell.kind == _LIST else _single(cell)

    def __contains__(self, column: object) -> bool:
        """Test for a column, which does not count as a failed read."""
        return column in self._columns

    def __iter__(self) -> Iterator[str]:
        """Iterate over the names of the columns."""
        return iter(self._columns)

    def __len__(self) -> int:
        """Return the number of columns."""
        return len(self._columns)

    def __repr__(self) -> str:
        """Show every cell."""
        return f"Row({dict(self)!r})"
