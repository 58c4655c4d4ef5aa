"""What `Consumer` and `aio.Consumer` do around a call of the application's handler."""

import inspect
from collections.abc import Iterator, Sequence
from datetime import timedelta

from ._connection import Connection
from ._durations import to_seconds
from ._errors import Error, PermanentError, copy, log
from ._member import Job
from ._options import RunOptions, check_names
from ._records import Headers, Record
from ._sender import Sender
from ._subscription import Subscription
from ._transaction import is_transient
from ._waiting import Cancelled, now, sleep

# The most records of one transaction.
TRANSACTION_RECORDS = 500
# A transaction takes no further record after this many seconds.
TRANSACTION_SECONDS = 1.0
# After so many transactions in a row have timed out, the next one would too.
_MAX_TIMEOUTS = 3
IS_ASYNCHRONOUS = "the handler is asynchronous; use thalweg.aio"
_YIELDS = "the handler has `yield`, so calling it runs none of its code"


def _place(record: Record) -> str:
    return f"{record.topic}-{record.partition} at offset {record.offset}"


def handler_failed(records: Sequence[Record], cause: BaseException) -> Error:
    """Returns the error with which a consumer stops at a record or a batch."""
    more = f" and {len(records) - 1} more" if len(records) > 1 else ""
    error = Error("HANDLER_FAILED", f"{_place(records[0])}{more}: {type(cause).__name__}: {cause}")
    error.__cause__ = cause
    return error


def transform_failed(record: Record, cause: Exception) -> Error:
    """Returns the error of a transaction whose handler has failed. A transient error, as of a `send`, is retried."""
    if isinstance(cause, Error) and is_transient(cause):
        return copy(cause)
    return handler_failed([record], cause)


class Run:
    """The settings of `run` or `run_batches`. It decides about records whose handler has failed."""

    def __init__(
        self,
        connection: Connection,
        subscription: Subscription,
        options: RunOptions,
        max_records: int = 1,
        max_wait: timedelta | None = None,
    ) -> None:
        check_names(options, RunOptions)
        self._subscription, self.max_records = subscription, max_records
        self.max_wait = None if max_wait is None else to_seconds("max_wait", max_wait)
        self.concurrency, self._attempts = options.get("concurrency", 1), options.get("attempts", 3)
        self._first_pause = to_seconds("retry_pause", options.get("retry_pause", timedelta(milliseconds=200)))
        longest = options.get("max_retry_pause", timedelta(seconds=max(10.0, self._first_pause)))
        self._longest_pause = to_seconds("max_retry_pause", longest)
        self.dead_letter = options.get("dead_letter")
        if self.concurrency < 1 or self._attempts < 1:
            raise ValueError("concurrency and attempts must be at least 1")
        if self._attempts == 1 and options.keys() & {"retry_pause", "max_retry_pause"}:
            raise ValueError("retry_pause and max_retry_pause have no effect with attempts=1")
        if max_records < 1 or min(self.max_wait or 0, self._first_pause) < 0:
            raise ValueError("max_records must be at least 1, and max_wait and retry_pause at least 0")
        if self.dead_letter in subscription.topics:
            raise ValueError("the consumer reads its dead-letter topic, so a failed record would come back for ever")
        self._sender = Sender(connection, {"linger": timedelta(), "buffer_bytes": 64 << 20})
        subscription.has_many_workers = self.concurrency > 1

    def prepare(self) -> bool:
        """Checks that the dead-letter topic exists, as soon as the cluster answers. Returns false after a stop."""
        topic = self.dead_letter
        try:
            return topic is None or self._subscription.prepare(lambda: self._sender.look_up(topic, now()))
        except Error as error:
            raise Error(error.code, f"the dead-letter topic: {error.message}", error.retriable) from None

    def pause(self, records: Sequence[Record], cause: Exception, attempt: int) -> float | None:
        """Returns the seconds before the next attempt, or None after the last attempt."""
        is_last = attempt >= self._attempts or isinstance(cause, PermanentError)
        traceback = cause if is_last and self.dead_letter else None
        log.warning("attempt %d of %d: %s", attempt, self._attempts, handler_failed(records, cause), exc_info=traceback)
        return None if is_last else min(self._first_pause * 2.0 ** min(attempt - 1, 64), self._longest_pause)

    def singly(self, records: list[Record]) -> Iterator[list[Record]]:
        """Yields each record of a failed batch alone. Meanwhile, a commit covers only the yielded ones."""
        handed: list[Record] = []
        self._subscription.handed_singly = handed
        for record in records:
            handed.append(record)
            yield [record]
        self._subscription.handed_singly = None

    def give_up(self, records: Sequence[Record], cause: Exception) -> bool:
        """Writes the only record to the dead-letter topic, or fails without that topic. Returns false after a stop."""
        if self.dead_letter is None:
            raise handler_failed(records, cause)
        [record] = records
        text = f"{type(cause).__name__}: {cause}".encode(errors="replace")[:1000].decode(errors="ignore")
        origin = {"topic": record.topic, "partition": record.partition, "offset": record.offset, "error": text}
        headers = [*record.headers, *((f"thalweg-dead-letter-{name}", str(value)) for name, value in origin.items())]
        with self._subscription.until_stop():
            try:
                self._write_letter(self.dead_letter, record, headers)
            except Cancelled:
                return False
        return True

    def _write_letter(self, topic: str, record: Record, headers: Headers) -> None:
        """Waits for the cluster without limit."""
        while True:
            try:
                self._sender.send(topic, record.value, record.key, headers, None, None).result()
                return
            except Error as error:
                if error.code == "MESSAGE_TOO_LARGE":
                    text = f"the dead letter of {_place(record)} does not fit; raise max.message.bytes of {topic}"
                    raise Error(error.code, f"{text}: {error.message}") from None
                if not error.retriable or error.code == "UNKNOWN_TOPIC":
                    raise
                sleep(1)

    def close(self) -> None:
        """Drops the dead letters for which nothing waits any more. Their records are not committed."""
        self._sender.close(now())


def check_handlers(handler: object, subscription: Subscription) -> None:
    """Refuses what cannot run. It would count as a failure of each record, or as a success."""
    for function in (handler, *filter(None, subscription.callbacks)):
        check_handler(function)


def check_handler(function: object) -> None:
    """Refuses one function that cannot run."""
    if not callable(function):
        raise TypeError(f"the handler must be a function, not {type(function).__name__}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(_YIELDS)


def check_finished(result: object, advice: str = IS_ASYNCHRONOUS) -> None:
    """Refuses the result of a handler that has not done its work yet. The record would be committed."""
    if result is None:
        return
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError(advice)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(_YIELDS)


def recover(subscription: Subscription, job: Job, error: Error, timeouts: int) -> int:
    """Continues after a failed transaction, or raises its error. Returns the number of timeouts in a row."""
    timeouts += error.code == "TRANSACTION_TIMED_OUT"
    if not (error.retriable or isinstance(error, Cancelled)) or timeouts >= _MAX_TIMEOUTS:
        raise error
    log.warning("a transaction has failed; continuing at the committed offsets: %s", error)
    subscription.rewind(job)
    return timeouts
