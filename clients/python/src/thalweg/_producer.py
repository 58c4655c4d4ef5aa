"""The producer of one topic."""

from collections.abc import Iterable
from typing import Self, Unpack

from ._delivery import Delivery
from ._durations import Timeout
from ._options import SendOptions
from ._records import Data, Headers, Message, to_messages
from ._sender import Sender
from ._waiting import deadline_in


class Producer:
    """Writes records to one topic, each once, and in order within a partition. Threads may share a producer.

    The end of a `with` block closes it.
    """

    def __init__(self, sender: Sender, topic: str) -> None:
        self._sender, self._topic = sender, topic

    def send(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[SendOptions],
    ) -> Delivery:
        """Puts a record in the buffer. It waits only for room, and for the topic's number of partitions.

        That number is looked up at the first call, and for a key or a message id if it is older than 2 s.
        Records with the same key go to the same partition. Without `timestamp_ms`, the broker sets the time.
        `SendOptions` describes `delay`, `deliver_at`, `delay_id`, `replace`, `expected_offset` and `message_id`.
        """
        return self._sender.send(self._topic, value, key, headers, partition, timestamp_ms, options)

    def send_all(
        self, records: Iterable[Data | Message], *, expected_offset: int, key: Data = None, partition: int | None = None
    ) -> Delivery:
        """Writes all records to one partition if it ends at `expected_offset`. Otherwise it writes none.

        Records without a key of their own get `key`. The delivery has the position of the first record, or raises
        `OffsetConflict`. Together the records must fit the topic's `max.message.bytes`.
        """
        (value, key, headers, timestamp_ms), *rest = to_messages(records, key, expected_offset)
        options = SendOptions(expected_offset=expected_offset)
        return self._sender.send(self._topic, value, key, headers, partition, timestamp_ms, options, rest)

    def flush(self, timeout: Timeout | None = None) -> None:
        """Waits for all earlier records. Raises the first failure that no `Delivery.result` or `flush` has raised.

        After `timeout` it raises WAIT_TIMED_OUT, and the records stay in the buffer.
        """
        if failure := self._sender.flush(deadline_in(timeout)):
            raise failure

    def close(self, timeout: Timeout | None = None) -> None:
        """Flushes, and refuses further records. The records that are left after `timeout` fail."""
        if failure := self._sender.close(deadline_in(timeout)):
            raise failure

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
