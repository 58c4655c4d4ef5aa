"""Batches, and the outcomes of their records."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from opentelemetry.trace import Span

from ._durations import Timeout
from ._errors import Error
from ._records import Position
from ._waiting import Flag, deadline_in, wait
from .v1 import producer_pb2

if TYPE_CHECKING:
    from ._sender import Sender

Outcomes = Sequence[int | Position | Error]
"""The position or the failure of each record of a batch. An ordinary record has only its offset, which is cheaper."""


def outcomes_of(answer: producer_pb2.ProduceResponse, partition: int, count: int) -> Outcomes:
    """Converts the answer to a batch with `count` records."""
    if not answer.positions:
        first = answer.results[0].base_offset
        return range(first, first + count)

    def in_detail(written: producer_pb2.RecordPosition, delay_id: str | None = None) -> Position:
        found = Position(partition, written.offset)
        found.delay_id, found.repeat = delay_id, written.repeat
        return found

    if answer.delay_ids:
        return [in_detail(*pair) for pair in zip(answer.positions, answer.delay_ids, strict=True)]
    return [in_detail(one) if one.repeat else one.offset for one in answer.positions]


def position(partition: int, outcome: int | Position) -> Position:
    """Converts the outcome of a written record."""
    return Position(partition, outcome) if isinstance(outcome, int) else outcome


@dataclass(eq=False)
class Batch:
    """Records of one partition that are written together. The sender's lock guards it."""

    sender: Sender
    # None once it is being written. A Delivery keeps its batch, but not the records.
    request: producer_pb2.ProduceRequest | None
    topic: str
    partition: int
    created: float
    # The monotonic time after which it takes no further records.
    open_until: float
    outcomes: Outcomes | None = None
    # Set when the listeners have been called.
    done: Flag = field(default_factory=Flag)
    size: int = 0
    # The number of deliveries. All records of a conditional write share one.
    count: int = 0
    is_hurried: bool = False
    has_message_ids: bool = False
    # What waits for an outcome, with the index of its record.
    listeners: dict[Callable[[], object], int] = field(default_factory=dict)
    spans: dict[int, Span] = field(default_factory=dict)
    # The failures that no `Delivery.result` has raised, by the index of their record.
    unseen: dict[int, Error] = field(default_factory=dict)


class Delivery:
    """The outcome of one record. If the record fails while nothing waits for it, that is logged."""

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: Batch, index: int) -> None:
        self._batch, self._index = batch, index

    def result(self, timeout: Timeout | None = None) -> Position:
        """Waits for the acknowledgement. Raises `Error` if the record has failed; `flush` then omits that failure.

        After `timeout` it raises WAIT_TIMED_OUT. The record may still be written then.
        """
        batch = self._batch
        if batch.outcomes is None:
            done = Flag()
            self._listen(done.set)
            try:
                wait(done.wait, deadline_in(timeout))
            finally:
                self._stop_listening(done.set)
        if batch.outcomes is None:
            raise batch.sender.timed_out("WAIT_TIMED_OUT", "the record has no acknowledgement yet", True)
        outcome = batch.outcomes[self._index]
        if isinstance(outcome, Error):
            batch.sender.forget_failure(batch, self._index)
            raise outcome
        return position(batch.partition, outcome)

    def done(self) -> bool:
        """Returns whether the record is acknowledged or has failed."""
        return self._batch.outcomes is not None

    def add_done_callback(self, callback: Callable[[Delivery], object]) -> None:
        """Calls the function with this delivery when it is done. It must not wait: the producer's thread runs it."""
        self._listen(lambda: callback(self))

    def _listen(self, listener: Callable[[], object]) -> None:
        with self._batch.sender.lock:
            if self._batch.outcomes is None:
                self._batch.listeners[listener] = self._index
                return
        listener()

    def _stop_listening(self, listener: Callable[[], object]) -> None:
        with self._batch.sender.lock:
            self._batch.listeners.pop(listener, None)
