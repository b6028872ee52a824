"""Raw values and their Python types."""

from __future__ import annotations

import datetime as _dt
from dataclasses import dataclass
from decimal import Decimal

from ._native import Kind

Plain = bool | int | str | Decimal | _dt.timedelta | _dt.datetime
"""The Python type of a rule value. Enum values and symbols are strings."""

EPOCH = _dt.datetime(1970, 1, 1, tzinfo=_dt.timezone.utc)
MILLISECOND = _dt.timedelta(milliseconds=1)


@dataclass(frozen=True)
class Value:
    """A parameter, or a value of an outcome."""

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
