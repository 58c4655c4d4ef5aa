"""The parts of the job `table` that the two drivers share."""

import base64
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from events import emit, emit_error

import thalweg
import thalweg.aio


def encode(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def value_of(record: thalweg.Record | None) -> str | None:
    return encode(record.value) if record else None


def on_change(change: thalweg.Change) -> None:
    if change.record and change.record.value == b"fail":
        raise RuntimeError("on purpose")
    emit("change", key=encode(change.key), value=value_of(change.record), previous=value_of(change.previous))


@contextmanager
def answering(table: thalweg.Table | thalweg.aio.Table, command: dict[str, Any]) -> Iterator[Callable[[], Any] | None]:
    """Yields the command's wait, if it has one. Then prints the answer."""
    position = thalweg.Position(command.get("partition", 0), command.get("offset", 0))
    try:
        yield {"catch_up": table.catch_up, "wait_for": partial(table.wait_for, position)}.get(command["command"])
        if command["command"] == "get":
            emit("answer", value=value_of(table.get(base64.b64decode(command["key"]))))
        else:
            is_caught_up = table.is_caught_up
            entries = [[encode(key), value_of(record)] for key, record in table.items()]
            emit("answer", entries=entries, is_caught_up=is_caught_up)
    except thalweg.Error as error:
        emit_error("answer", error)
