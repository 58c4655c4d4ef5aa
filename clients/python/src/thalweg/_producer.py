"""The producer of one topic."""

from typing_extensions import Self

from ._delivery import Delivery
from ._records import Data, Headers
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
    ) -> Delivery:
        """Puts a record in the buffer, and waits only if the buffer is full. The first call looks the topic up.

        Records with the same key go to the same partition. Without `timestamp_ms`, the broker sets the time.
        """
        return self._sender.send(self._topic, value, key, headers, partition, timestamp_ms)

    def flush(self, timeout: float | None = None) -> None:
        """Waits for all earlier records. Raises the first failure that no `Delivery.result` or `flush` has raised.

        After `timeout` seconds it raises WAIT_TIMED_OUT, and the records stay in the buffer.
        """
        if failure := self._sender.flush(deadline_in(timeout)):
            raise failure

    def close(self, timeout: float | None = None) -> None:
        """Flushes, and refuses further records. The records that are left after `timeout` seconds fail."""
        if failure := self._sender.close(deadline_in(timeout)):
            raise failure

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
