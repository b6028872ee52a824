"""Raw values and their Python types."""

from __future__ import annotations

import datetime as _dt
from dataclasses import dataclass
from decimal import Decimal
from typing import Generic, TypeVar

from ._native import Kind

Plain = bool | int | str | Decimal | _dt.timedelta | _dt.datetime
"""The Python type of a rule value. Enum values and symbols are strings."""

EPOCH = _dt.datetime(1970, 1, 1, tzinfo=_dt.timezone.utc)
MILLISECOND = _dt.timedelta(milliseconds=1)
_T = TypeVar("_T")


@dataclass(frozen=True, eq=False)
class Value:
    """A parameter, or a value of an outcome. Truth, equality and hash are those of ``value``."""

    name: str
    kind: Kind
    raw: int
    """A decimal times 1,000,000, milliseconds, an index, 0 or 1."""
    text: str
    """The name of an enum value or the text of a symbol; otherwise empty."""

    @property
    def value(self) -> Plain:
        """The raw value converted to its Python type."""
        if self.kind is Kind.BOOL:
            return self.raw != 0
        if self.kind is Kind.DECIMAL:
            return Decimal(self.raw).scaleb(-6)
        if self.kind is Kind.DURATION:
            return self.raw * MILLISECOND
        if self.kind is Kind.INSTANT:
            return EPOCH + self.raw * MILLISECOND
        return self.text if self.kind in (Kind.ENUM, Kind.SYMBOL) else self.raw

    def _key(self) -> object:
        try:
            return self.value
        except OverflowError:
            # Python's durations and dates have a smaller range than 64 bits of milliseconds.
            return self.kind, self.raw

    def __bool__(self) -> bool:
        """Return False for false, zero and an empty symbol."""
        return bool(self._key())

    def __eq__(self, other: object) -> bool:
        """Compare with a Python value or another ``Value``. Names are ignored."""
        return self._key() == (other._key() if isinstance(other, Value) else other)

    def __hash__(self) -> int:
        """Hash like the Python value."""
        return hash(self._key())


@dataclass(frozen=True, eq=False)
class Resolved(Generic[_T]):
    """A parameter for one player and time. Truth, equality and hash are those of ``value``."""

    value: _T
    variant: str
    """The override that supplied the value, or ``default``."""

    def __bool__(self) -> bool:
        """Return the truth of the value."""
        return bool(self.value)

    def __eq__(self, other: object) -> bool:
        """Compare the value. Variants are ignored."""
        return self.value == (other.value if isinstance(other, Resolved) else other)

    def __hash__(self) -> int:
        """Hash like the value."""
        return hash(self.value)
