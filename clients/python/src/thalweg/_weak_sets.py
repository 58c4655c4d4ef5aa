"""Reads the weak sets that threads share."""

import weakref
from contextlib import suppress


def snapshot[Item](shared: weakref.WeakSet[Item]) -> list[Item]:
    """Copies a set that other threads may change."""
    while True:
        with suppress(RuntimeError):
            return list(shared)
