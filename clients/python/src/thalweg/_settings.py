"""Converts the settings of topics and queues to text."""

from collections.abc import Mapping
from datetime import timedelta

from ._durations import to_milliseconds

Setting = str | int | timedelta
"""The value of a setting. A duration is a `timedelta`, text such as "1h30m", or a number if the name ends in `.ms`."""


def to_set(settings: Mapping[str, Setting | None]) -> dict[str, str]:
    """Returns the settings that have a value."""
    return {name: _text(value) for name, value in settings.items() if value is not None}


def to_unset(settings: Mapping[str, Setting | None]) -> list[str]:
    """Returns the names of the settings that go back to their defaults."""
    return [name for name, value in settings.items() if value is None]


def _text(value: Setting) -> str:
    return f"{to_milliseconds(value.total_seconds())}ms" if isinstance(value, timedelta) else str(value)
