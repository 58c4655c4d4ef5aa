"""Durations as arguments."""

from datetime import timedelta

Duration = float | timedelta
"""A `timedelta`, or a number of seconds."""


def to_seconds(duration: Duration) -> float:
    """Converts a duration."""
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def to_milliseconds(duration: Duration) -> int:
    """Converts a duration, and rounds up. The first rounding removes the error of the float."""
    return -(-round(to_seconds(duration) * 1_000_000) // 1000)
