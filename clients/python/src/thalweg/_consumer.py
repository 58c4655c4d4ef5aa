"""The member of a consumer group."""

import itertools
import threading
from collections.abc import Callable, Iterable, Iterator
from datetime import timedelta
from functools import partial
from typing import Self, Unpack

from ._connection import Connection
from ._durations import Timeout
from ._errors import Error
from ._handling import (
    TRANSACTION_RECORDS,
    TRANSACTION_SECONDS,
    Run,
    check_finished,
    check_handlers,
    recover,
    transform_failed,
)
from ._member import Job
from ._options import RunOptions
from ._records import Record
from ._subscription import Health, Subscription
from ._tracing import traced
from ._transaction import Transaction, TransactionalProducer
from ._waiting import deadline_in, now, sleep_until

BatchHandler = Callable[[list[Record]], object]


class Consumer:
    """Reads topics as a member of a group, and commits only finished records.

    Use it once: in a `for` loop, with `run`, `run_batches` or `transform`. It leaves the group when that ends.
    """

    def __init__(self, connection: Connection, subscription: Subscription) -> None:
        self._connection, self._subscription = connection, subscription
        # The threads that call a handler.
        self._workers: set[int] = set()
        # A loop that is left may never go on, so `close` ends its job.
        self._is_loop = False

    def __iter__(self) -> Iterator[Record]:
        """Yields records until `stop`. A record is finished when the loop asks for the next one.

        So `break` or an exception leaves the current record uncommitted, and the group gets it again.
        """
        subscription = self._subscription
        subscription.start()
        self._is_loop = True
        try:
            job = None
            while job := subscription.next(self, job):
                if job.notice:
                    check_finished(job.notice())
                yield from job.records
        finally:
            self.close()

    def run(self, handler: Callable[[Record], object], **options: Unpack[RunOptions]) -> None:
        """Calls the handler for each record until `stop`. A record is finished when the handler returns.

        Up to `concurrency` threads handle different partitions; the caller's thread is one of them. If the handler
        raises an exception in all `attempts`, or a `PermanentError`, the record goes to the topic `dead_letter`.
        Without that topic, the consumer stops at the record and raises HANDLER_FAILED.
        """
        check_handlers(handler, self._subscription)
        self._run(lambda records: handler(records[0]), Run(self._connection, self._subscription, options))

    def run_batches(
        self,
        handler: BatchHandler,
        *,
        max_records: int = 500,
        max_wait: timedelta = timedelta(seconds=1),
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `run`, but the handler gets a list. All its records are finished when the handler returns.

        A list has up to `max_records` of any partitions, and waits up to `max_wait` for more. If it fails in
        all attempts and there is a dead-letter topic, the handler gets each of its records in a list of its own.
        """
        check_handlers(handler, self._subscription)
        self._run(handler, Run(self._connection, self._subscription, options, max_records, max_wait))

    def _run(self, handler: BatchHandler, run: Run) -> None:
        if not run.prepare():
            return
        self._subscription.start()
        try:
            for _ in range(run.concurrency - 1):
                threading.Thread(target=self._work, args=[handler, run], name="thalweg-handler", daemon=True).start()
            self._work(handler, run)
            self.close()
        finally:
            run.close()

    def _work(self, handler: BatchHandler, run: Run) -> None:
        worker, job = object(), None
        self._workers.add(threading.get_ident())
        try:
            while job := self._subscription.next(worker, job, run.max_records, run.max_wait):
                if job.notice:
                    check_finished(job.notice())
                elif job.records and not self._handle(job.records, handler, run):
                    return self._subscription.abandon(worker)
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(worker, failure)
        finally:
            self._workers.remove(threading.get_ident())

    def _handle(self, records: list[Record], handler: BatchHandler, run: Run) -> bool:
        """Returns whether the records are finished. A stop ends their retries."""
        subscription = self._subscription
        for attempt in itertools.count(1):
            try:
                with traced(records, subscription.group, subscription.server):
                    result = handler(records[:])
            except Exception as cause:  # noqa: BLE001 (each failure of the application is retried)
                subscription.undo_seeks(records)
                if (pause := run.pause(records, cause, attempt)) is None:
                    if len(records) == 1 or not run.dead_letter:
                        return run.give_up(records, cause)
                    break
            else:
                check_finished(result)
                return True
            if sleep_until(lambda: subscription.is_stopping, now() + pause):
                return False
        return all(not subscription.is_stopping and self._handle(alone, handler, run) for alone in run.singly(records))

    def transform(self, producer: TransactionalProducer, handler: Callable[[Record, Transaction], object]) -> None:
        """Calls the handler for each record until `stop`, so that the records it sends count exactly once.

        Each transaction commits the sent records together with the offsets of their input. After an aborted
        transaction, the handler gets that input again. If the handler raises an exception, the transaction is
        aborted and the consumer raises HANDLER_FAILED. After a retriable `Error` other than UNKNOWN_TOPIC, it goes on.

        Of two processes with the same ids, one goes on. With an `instance_id`, the later one raises FENCED_INSTANCE.
        Otherwise the earlier one raises PRODUCER_FENCED.
        """
        check_handlers(handler, self._subscription)
        if not isinstance(producer, TransactionalProducer):
            raise TypeError("the first argument must come from client.transactional_producer")
        self._subscription.start(is_transactional=True)
        job, timeouts = None, 0
        self._workers.add(threading.get_ident())
        try:
            # Taking the id over fences its last process, so the group must first have accepted this one.
            self._subscription.prepare(producer._take_over, as_member=True)
            while job := self._subscription.next(handler, job, TRANSACTION_RECORDS):
                if job.notice:
                    check_finished(job.notice())
                    continue
                try:
                    self._transform(producer, job, handler)
                    timeouts = 0
                except Error as error:
                    timeouts = recover(self._subscription, job, error, timeouts)
                    job = None
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(handler, failure)
        self._workers.remove(threading.get_ident())
        self.close()

    def _transform(
        self, producer: TransactionalProducer, job: Job, handler: Callable[[Record, Transaction], object]
    ) -> None:
        subscription = self._subscription
        with subscription.until_stop():
            transaction = producer._begin(threading.get_ident(), now())
        try:
            until = now() + TRANSACTION_SECONDS
            for handled, record in enumerate(job.records, 1):
                try:
                    with traced([record], subscription.group, subscription.server):
                        result = handler(record, transaction)
                except Exception as cause:
                    raise transform_failed(record, cause) from cause
                check_finished(result)
                if now() > until:
                    subscription.shorten(job, handled)
                    break
        except BaseException:
            producer._abort(transaction)
            raise
        with subscription.until_stop():
            producer._commit(transaction, partial(subscription.offsets_of, job))

    def commit(self, records: Record | Iterable[Record] | None = None) -> bool:
        """Commits these records and all before them, or else all records that the application has got.

        It waits for the answer. It logs and returns false if some records may be read again: because the member no
        longer has their partition, or because the cluster does not answer. In that case it goes on trying.
        """
        return self._subscription.commit(records)

    def seek(self, topic: str, partition: int, offset: int) -> None:
        """Lets a partition of this member continue at an offset. Call it in a handler, a loop or `on_assigned`."""
        self._subscription.seek(topic, partition, offset)

    def health(self) -> Health:
        """Returns whether the consumer is a working member of its group. Any thread may call it."""
        return self._subscription.health()

    def stop(self) -> None:
        """Asks the consumer to finish its current records, commit and leave. A signal handler may call this."""
        self._subscription.is_stopping = True

    def close(self, timeout: Timeout | None = None) -> None:
        """Stops the consumer and waits until it has left, at most for `timeout`. A handler must use `stop`."""
        if threading.get_ident() in self._workers:
            self.stop()
            raise RuntimeError("a handler or a signal handler cannot wait for its consumer; call consumer.stop()")
        if self._is_loop:
            self._subscription.abandon(self)
        self._subscription.close(deadline_in(timeout))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
