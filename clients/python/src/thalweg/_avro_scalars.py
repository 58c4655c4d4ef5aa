"""Refuses the Avro values without parts that fastavro would store or read as other values."""

import struct
from datetime import UTC, date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact, InvalidOperation
from typing import Any

# A larger float may have lost digits.
_MAX_SAFE_INTEGER = 2**53 - 1
DURATION = "thalweg-duration"
"""Replaces the logical type `duration`, because fastavro takes a month for 30 days."""


def exact_scalar(value: object, schema: Any) -> object:
    """Returns the value for fastavro, which checks its type. Raises ValueError if it would change."""
    kind, logical = schema["type"], str(schema.get("logicalType", ""))
    if kind in ("float", "double") and isinstance(value, int | float) and not _holds(kind, value):
        raise ValueError(f"a {kind} cannot hold {value}")
    if kind in ("int", "long") and not logical and isinstance(value, float):
        if not value.is_integer() or abs(value) > _MAX_SAFE_INTEGER:
            raise ValueError(f"{value} is not an exact integer")
        return int(value)
    if kind in ("bytes", "fixed") and logical == "decimal":
        if isinstance(value, Decimal):
            return _exact_decimal(value, schema["precision"], schema.get("scale", 0))
        raise ValueError(f"a decimal must be a decimal.Decimal, not {type(value).__name__}")
    if logical == DURATION and isinstance(value, timedelta) and value >= timedelta():
        return struct.pack("<III", 0, value.days, value.seconds * 1000 + value.microseconds // 1000)
    if isinstance(value, date | time):
        _check_time(value, logical)
    if isinstance(value, datetime) and logical.endswith("timestamp-nanos"):
        return _nanoseconds(value)
    return value


def read_duration(data: bytes, *_schemas: object) -> timedelta:
    """Returns the value of a `DURATION`."""
    months, days, milliseconds = struct.unpack("<III", data)
    if months:
        remedy = "to get its bytes, decode with your own schema, in which the type has no logicalType"
        raise ValueError(f"a timedelta cannot hold a duration with months; {remedy}")
    return timedelta(days=days, milliseconds=milliseconds)


def _exact_decimal(value: Decimal, precision: int, scale: int) -> Decimal:
    """Returns the same number with `scale` digits after the point. fastavro would refuse further zeros."""
    if not value.is_finite():
        raise ValueError(f"a decimal must be a finite number, not {value}")
    try:
        return value.quantize(Decimal(f"1e{-scale}"), context=Context(precision, traps=[Inexact, InvalidOperation]))
    except Inexact:
        raise ValueError(f"{value} has more than {scale} digits after the point; round it with quantize()") from None
    except InvalidOperation:
        raise ValueError(f"{value} does not fit a decimal with precision {precision} and scale {scale}") from None


def _nanoseconds(value: datetime) -> int:
    """fastavro does not know this unit. A `Timestamp` of pandas is a datetime with nanoseconds."""
    epoch = datetime(1970, 1, 1, tzinfo=None if value.utcoffset() is None else UTC)
    return (value - epoch) // timedelta(microseconds=1) * 1000 + getattr(value, "nanosecond", 0)


def _holds(kind: str, value: float) -> bool:
    """Returns False for a number that would become infinite, and for a whole one that even a double would change."""
    try:
        struct.pack("<f" if kind == "float" else "<d", float(value))
    except OverflowError:
        return False
    return isinstance(value, float) or float(value) == value


def _check_time(value: date | time, logical: str) -> None:
    """fastavro would assume this machine's time zone, or drop a zone or a time of day."""
    if isinstance(value, datetime):
        has_zone = value.utcoffset() is not None
        if logical == "date":
            raise ValueError("a date has no time of day; use value.date()")
        if logical.startswith("timestamp-") and not has_zone:
            raise ValueError("a timestamp needs a datetime with a time zone, such as datetime.now(UTC)")
        if logical.startswith("local-timestamp-") and has_zone:
            raise ValueError("a local timestamp has no time zone; use value.replace(tzinfo=None)")
    elif isinstance(value, time) and logical.startswith("time-") and value.tzinfo:
        raise ValueError("a time of day has no time zone; use value.replace(tzinfo=None)")
