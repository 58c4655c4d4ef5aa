"""The member of a consumer group."""

import inspect
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial

from typing_extensions import Self

from ._connection import Connection
from ._errors import Error
from ._handling import TRANSACTION_RECORDS, TRANSACTION_SECONDS, Retries, check_handler, handler_failed, recover, traced
from ._member import Job
from ._records import Record
from ._subscription import Subscription
from ._transaction import Transaction, TransactionalProducer


class Consumer:
    """Reads topics as a member of a group, and commits only finished records.

    Use it once: in a `for` loop, with `run`, or with `transform`. It leaves the group when that ends.
    """

    def __init__(self, connection: Connection, subscription: Subscription) -> None:
        self._connection, self._subscription = connection, subscription
        # The threads that call a handler.
        self._workers: set[int] = set()

    def __iter__(self) -> Iterator[Record]:
        """Yields records until `stop`. A record is finished when the loop asks for the next one.

        So `break` or an exception leaves the current record uncommitted, and the group gets it again.
        """
        self._subscription.start()
        try:
            job = None
            while job := self._subscription.next(self, job):
                yield from job.records
        finally:
            self.close()

    def run(
        self,
        handler: Callable[[Record], object],
        *,
        concurrency: int = 1,
        attempts: int = 3,
        dead_letter: str | None = None,
    ) -> None:
        """Calls the handler for each record until `stop`. A record is finished when the handler returns.

        Up to `concurrency` threads handle different partitions; the caller's thread is one of them. If the handler
        raises an exception in all `attempts`, the record goes to the topic `dead_letter`. Without that topic, the
        consumer stops at the record and raises HANDLER_FAILED.
        """
        check_handler(handler)
        retries = Retries(self._connection, self._subscription.topics, concurrency, attempts, dead_letter)
        self._subscription.start()
        try:
            for _ in range(concurrency - 1):
                threading.Thread(
                    target=self._work, args=[handler, retries], name="thalweg-handler", daemon=True
                ).start()
            self._work(handler, retries)
            self.close()
        finally:
            retries.sender.close()

    def _work(self, handler: Callable[[Record], object], retries: Retries) -> None:
        worker, job = object(), None
        self._workers.add(threading.get_ident())
        try:
            while job := self._subscription.next(worker, job):
                if job.records and not self._handle(job.records[0], handler, retries):
                    return self._subscription.abandon(worker)
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(worker, failure)
        finally:
            self._workers.remove(threading.get_ident())

    def _handle(self, record: Record, handler: Callable[[Record], object], retries: Retries) -> bool:
        """Returns whether the record is finished. A stop ends its retries."""
        attempt = 1
        while True:
            try:
                with traced(record):
                    result = handler(record)
            except Exception as cause:  # noqa: BLE001 (each failure of the application is retried)
                if (pause := retries.pause(record, cause, attempt)) is None:
                    retries.give_up(record, cause)
                    return True
            else:
                _check_finished(result)
                return True
            time.sleep(pause)
            attempt += 1
            if self._subscription.is_stopping:
                return False

    def transform(self, producer: TransactionalProducer, handler: Callable[[Record, Transaction], object]) -> None:
        """Calls the handler for each record until `stop`, so that the records it sends count exactly once.

        Each transaction commits the sent records together with the offsets of their input. After an aborted
        transaction, the handler gets that input again. If the handler raises an exception, the transaction is
        aborted and the consumer raises HANDLER_FAILED.
        """
        check_handler(handler)
        if not isinstance(producer, TransactionalProducer):
            raise TypeError("the first argument must come from client.transactional_producer")
        # This ends a transaction of an earlier process, which would hold back the offsets.
        with producer._turn:
            producer._prepare()
        self._subscription.start(is_transactional=True)
        job, timeouts = None, 0
        self._workers.add(threading.get_ident())
        try:
            while job := self._subscription.next(handler, job, TRANSACTION_RECORDS):
                try:
                    with producer._transaction(partial(self._subscription.offsets_of, job)) as transaction:
                        self._fill(transaction, job, handler)
                    timeouts = 0
                except Error as error:
                    timeouts = recover(self._subscription, job, error, timeouts)
                    job = None
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(handler, failure)
        self._workers.remove(threading.get_ident())
        self.close()

    def _fill(self, transaction: Transaction, job: Job, handler: Callable[[Record, Transaction], object]) -> None:
        until = time.monotonic() + TRANSACTION_SECONDS
        for handled, record in enumerate(job.records, 1):
            try:
                with traced(record):
                    result = handler(record, transaction)
            except Exception as cause:
                raise handler_failed(record, cause) from cause
            _check_finished(result)
            if time.monotonic() > until:
                return self._subscription.shorten(job, handled)

    def stop(self) -> None:
        """Asks the consumer to finish its current records, commit and leave. A signal handler may call this."""
        self._subscription.is_stopping = True

    def close(self) -> None:
        """Stops the consumer and waits until it has left. A handler must call `stop` instead."""
        if threading.get_ident() in self._workers:
            self.stop()
            raise RuntimeError("a handler or a signal handler cannot wait for its consumer; call consumer.stop()")
        self._subscription.abandon(self)
        self._subscription.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _check_finished(result: object) -> None:
    """Refuses the result of an `async def`. The record would be committed without being handled."""
    if result is not None and inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("the handler is asynchronous; use thalweg.aio")
