"""What `Consumer` and `aio.Consumer` do around a call of the application's handler."""

from contextlib import AbstractContextManager, nullcontext

from opentelemetry import trace

from ._connection import Connection
from ._errors import Error, log
from ._member import Job
from ._records import Data, Record
from ._sender import Sender
from ._subscription import Subscription
from ._transaction import TransactionalProducer

# The most records of one transaction.
TRANSACTION_RECORDS = 500
# A transaction takes no further record after this many seconds.
TRANSACTION_SECONDS = 1.0
_UNTRACED = nullcontext()


def traced(record: Record) -> AbstractContextManager[object]:
    """Returns a block in which new spans and records continue the record's trace."""
    if not record.headers or not record.header("traceparent"):
        return _UNTRACED
    return trace.use_span(trace.get_current_span(record.trace_context()), record_exception=False)


def handler_failed(record: Record, cause: Exception) -> Error:
    """Returns the error with which a consumer stops at a record."""
    place = f"{record.topic}-{record.partition} at offset {record.offset}"
    error = Error("HANDLER_FAILED", f"{place}: {type(cause).__name__}: {cause}")
    error.__cause__ = cause
    return error


class Retries:
    """Decides about records whose handler has failed."""

    def __init__(self, connection: Connection, concurrency: int, attempts: int, dead_letter: str | None) -> None:
        if concurrency < 1 or attempts < 1:
            raise ValueError("concurrency and attempts must be at least 1")
        self._attempts, self._dead_letter = attempts, dead_letter
        self.sender = Sender(connection, {"linger": 0.0, "buffer_bytes": 64 << 20})
        if dead_letter is not None:
            self.sender.look_up(dead_letter)

    def pause(self, record: Record, cause: Exception, attempt: int) -> float | None:
        """Returns the seconds before the next attempt, or None after the last attempt."""
        log.warning("attempt %d of %d: %s", attempt, self._attempts, handler_failed(record, cause))
        return min(0.1 * 2.0 ** min(attempt, 7), 10.0) if attempt < self._attempts else None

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


def commit_job(subscription: Subscription, producer: TransactionalProducer, job: Job) -> Job | None:
    """Commits the open transaction with the job's offset. Returns the job if it is finished."""
    try:
        producer._commit(subscription.offsets_of(job))
    except Error as error:
        if not error.retriable:
            raise
        log.warning("a transaction has failed; continuing at the committed offsets: %s", error)
        subscription.rewind(job)
        return None
    return job
