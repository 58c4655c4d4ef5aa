"""Durations as arguments."""

from datetime import timedelta

Timeout = float | timedelta
"""The limit of a wait: a `timedelta`, or seconds, as in the standard library."""


def to_seconds(name: str, duration: timedelta) -> float:
    """Converts the argument with this name. Refuses a number other than 0, because it has no unit."""
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if duration == 0:
        return 0.0
    raise TypeError(f"{name} must be a timedelta, such as timedelta(seconds=30), not {duration!r}")


def timeout_seconds(timeout: Timeout) -> float:
    """Converts the limit of a wait."""
    return timeout if isinstance(timeout, int | float) else to_seconds("timeout", timeout)


def to_milliseconds(seconds: float) -> int:
    """Converts seconds, and rounds up. The first rounding removes the error of the float."""
    return -(-round(seconds * 1_000_000) // 1000)
