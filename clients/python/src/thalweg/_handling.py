"""What `Consumer` and `aio.Consumer` do around a call of the application's handler."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext

from opentelemetry import trace

from ._connection import Connection
from ._errors import Error, log
from ._member import Job
from ._records import Data, Record
from ._sender import Sender
from ._subscription import Subscription

# The most records of one transaction.
TRANSACTION_RECORDS = 500
# A transaction takes no further record after this many seconds.
TRANSACTION_SECONDS = 1.0
# After so many transactions in a row have timed out, the next one would too.
_MAX_TIMEOUTS = 3
_UNTRACED = nullcontext()


def traced(record: Record) -> AbstractContextManager[object]:
    """Returns a block in which new spans and records continue the record's trace."""
    if not record.headers or not record.header("traceparent"):
        return _UNTRACED
    return trace.use_span(trace.get_current_span(record.trace_context()), record_exception=False)


def handler_failed(record: Record, cause: BaseException) -> Error:
    """Returns the error with which a consumer stops at a record."""
    place = f"{record.topic}-{record.partition} at offset {record.offset}"
    error = Error("HANDLER_FAILED", f"{place}: {type(cause).__name__}: {cause}")
    error.__cause__ = cause
    return error


class Retries:
    """Decides about records whose handler has failed."""

    def __init__(
        self, connection: Connection, topics: Sequence[str], concurrency: int, attempts: int, dead_letter: str | None
    ) -> None:
        if concurrency < 1 or attempts < 1:
            raise ValueError("concurrency and attempts must be at least 1")
        if dead_letter in topics:
            raise ValueError("the consumer reads its dead-letter topic, so a failed record would come back for ever")
        self._attempts, self._dead_letter = attempts, dead_letter
        self.sender = Sender(connection, {"linger": 0.0, "buffer_bytes": 64 << 20})
        if dead_letter is not None:
            try:
                self.sender.look_up(dead_letter)
            except Error as error:
                raise Error(error.code, f"the dead-letter topic: {error.message}", error.retriable) from None

    def pause(self, record: Record, cause: Exception, attempt: int) -> float | None:
        """Returns the seconds before the next attempt, or None after the last attempt."""
        is_last = attempt >= self._attempts
        traceback = cause if is_last and self._dead_letter else None
        log.warning("attempt %d of %d: %s", attempt, self._attempts, handler_failed(record, cause), exc_info=traceback)
        return None if is_last else min(0.1 * 2.0 ** min(attempt, 7), 10.0)

    def give_up(self, record: Record, cause: Exception) -> None:
        """Writes the record to the dead-letter topic and waits for the acknowledgement. Fails without that topic."""
        if self._dead_letter is None:
            raise handler_failed(record, cause)
        origin: dict[str, Data] = {
            "topic": record.topic,
            "partition": str(record.partition),
            "offset": str(record.offset),
            "error": f"{type(cause).__name__}: {cause}"[:1000].encode(errors="replace"),
        }
        headers = [*record.headers, *((f"thalweg-dead-letter-{name}", value) for name, value in origin.items())]
        self.sender.send(self._dead_letter, record.value, record.key, headers, None, None).result()


def check_handler(handler: object) -> None:
    """Refuses what cannot be called. It would count as a failure of each record."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {type(handler).__name__}")


def recover(subscription: Subscription, job: Job, error: Error, timeouts: int) -> int:
    """Continues after a failed transaction, or raises its error. Returns the number of timeouts in a row."""
    timeouts += error.code == "TRANSACTION_TIMED_OUT"
    if not error.retriable or timeouts >= _MAX_TIMEOUTS:
        raise error
    log.warning("a transaction has failed; continuing at the committed offsets: %s", error)
    subscription.rewind(job)
    return timeouts
