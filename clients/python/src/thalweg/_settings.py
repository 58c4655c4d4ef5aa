"""Converts the settings of topics and queues to text."""

from collections.abc import Mapping
from datetime import timedelta

from ._durations import to_milliseconds
from ._errors import log

Setting = str | int | timedelta
"""The value of a setting. A duration is a `timedelta`, text such as "1h30m", or a number of milliseconds."""


def to_set(settings: Mapping[str, Setting | None]) -> dict[str, str]:
    """Returns the settings that have a value."""
    return {name: _text(name, value) for name, value in settings.items() if value is not None}


def to_unset(settings: Mapping[str, Setting | None]) -> list[str]:
    """Returns the names of the settings that go back to their defaults."""
    return [name for name, value in settings.items() if value is None]


def _text(name: str, value: Setting) -> str:
    if isinstance(value, timedelta):
        return f"{to_milliseconds(value)}ms"
    text = str(value)
    if name.endswith(".ms") and _looks_like_seconds(text):
        log.warning("%s=%s means milliseconds; write %ss for seconds, or %sms", name, text, text, text)
    return text


def _looks_like_seconds(text: str) -> bool:
    """Numbers such as 60 or 86400 are round as seconds, but not as milliseconds."""
    return text.isdecimal() and int(text) % 60 == 0 and int(text) % 1000 != 0
