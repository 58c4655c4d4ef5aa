"""The client for asyncio. It has the names and the behaviour of `thalweg`, with `await`, `async with` and `async for`.

The network is served by threads, so a busy event loop does not cost a member its partitions. Several event loops may
share a client and its producers. Cancelling a task ends its wait.
"""

import asyncio
import inspect
import itertools
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable, Mapping, Sequence
from concurrent import futures
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, nullcontext, suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Self, Unpack, cast, overload

from google.protobuf.message import Message

from . import _client, _consumer, _delivery, _producer, _records, _sender, _transaction, _worker
from ._admin import PartitionLag, ResetTarget, Topic
from ._dead_records import DeadRecord, Redrive
from ._delays import Cancellation, Rescheduling
from ._durations import Timeout, timeout_seconds
from ._errors import Error
from ._filters import FilterStart
from ._handling import (
    TRANSACTION_RECORDS,
    TRANSACTION_SECONDS,
    Run,
    check_finished,
    check_handler,
    check_handlers,
    handler_failed,
    recover,
    transform_failed,
)
from ._locks import Lock
from ._member import Job
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions, RunOptions, SendOptions
from ._queues import Queue
from ._reader import Reader
from ._records import Data, DelayedRecord, Headers, Position, Record, to_messages
from ._schemas import Convert, Key, Schema, Step, decoding, encoding
from ._settings import Setting
from ._subscription import Health
from ._table import TableView
from ._table_copy import DEFAULT_MAX_BYTES, Change
from ._table_feed import Feed, Notify
from ._tracing import note_result, traced
from ._waiting import STEP, Line, deadline_in, now, wait

__all__ = ["Client", "Consumer", "Delivery", "Producer", "Table", "Transaction", "TransactionalProducer", "Worker"]

BatchHandler = Callable[[list[Record]], Awaitable[object]]

# A task that never has to wait lets other tasks run after this many records.
_YIELD_EVERY = 100


class Delivery:
    """The outcome of one record. Awaiting it is the same as awaiting `result()`."""

    __slots__ = ("_delivery",)

    def __init__(self, delivery: _delivery.Delivery) -> None:
        self._delivery = delivery

    async def result(self, timeout: Timeout | None = None) -> Position:
        """Waits for the acknowledgement. See `thalweg.Delivery.result`."""
        if not self.done():
            done = asyncio.Event()
            self._delivery._listen(wake := _in_this_loop(done.set))
            loop = asyncio.get_running_loop()
            timer = None if timeout is None else loop.call_later(timeout_seconds(timeout), done.set)
            try:
                await done.wait()
            finally:
                self._delivery._stop_listening(wake)
                if timer:
                    timer.cancel()
        return self._delivery.result(0)

    def __await__(self) -> Generator[Any, None, Position]:
        return self.result().__await__()

    def done(self) -> bool:
        """Returns whether the record is acknowledged or has failed."""
        return self._delivery.done()

    def add_done_callback(self, callback: Callable[[_delivery.Delivery], object]) -> None:
        """Calls the function in this event loop when the record is done. Its argument is a `thalweg.Delivery`."""
        loop = asyncio.get_running_loop()
        self._delivery.add_done_callback(lambda delivery: loop.call_soon_threadsafe(callback, delivery))


async def _send(
    sender: _sender.Sender,
    topic: str,
    value: Data,
    key: Data,
    headers: Headers,
    partition: int | None,
    timestamp_ms: int | None,
    options: SendOptions,
    rest: Sequence[_records.Message] = (),
    transaction: object = None,
) -> Delivery:
    """Sends without blocking the event loop. The calls that must wait keep their order."""
    if headers and not isinstance(headers, Mapping):
        # An iterator could not be read a second time.
        headers = list(headers)
    arguments = topic, value, key, headers, partition, timestamp_ms, options, rest, transaction
    if not sender.line.calls:
        try:
            return Delivery(sender.send(*arguments, None, False))
        except BlockingIOError:
            pass
    return Delivery(await _in_line(sender.line, partial(sender.send, *arguments, now())))


async def _send_all(
    sender: _sender.Sender,
    topic: str,
    records: Iterable[Data | _records.Message],
    expected_offset: int,
    key: Data,
    partition: int | None,
    transaction: object = None,
) -> Delivery:
    (value, key, headers, timestamp_ms), *rest = to_messages(records, key, expected_offset)
    options = SendOptions(expected_offset=expected_offset)
    return await _send(sender, topic, value, key, headers, partition, timestamp_ms, options, rest, transaction)


class Producer:
    """See `thalweg.Producer`."""

    def __init__(self, producer: _producer.Producer) -> None:
        self._producer = producer

    async def send(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[SendOptions],
    ) -> Delivery:
        """Puts a record in the buffer. See `thalweg.Producer.send`."""
        producer = self._producer
        return await _send(producer._sender, producer._topic, value, key, headers, partition, timestamp_ms, options)

    async def send_all(
        self,
        records: Iterable[Data | _records.Message],
        *,
        expected_offset: int,
        key: Data = None,
        partition: int | None = None,
    ) -> Delivery:
        """Writes all records if their partition ends at `expected_offset`. See `thalweg.Producer.send_all`."""
        return await _send_all(self._producer._sender, self._producer._topic, records, expected_offset, key, partition)

    async def flush(self, timeout: Timeout | None = None) -> None:
        """Waits for all earlier records. See `thalweg.Producer.flush`."""
        sender = self._producer._sender
        if failure := await _in_thread(sender.end_flush, sender.begin_flush(), deadline_in(timeout)):
            raise failure

    async def close(self, timeout: Timeout | None = None) -> None:
        """Flushes, and refuses further records. The records that are left after `timeout` fail."""
        await _in_thread(self._producer.close, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Transaction:
    """An open transaction."""

    def __init__(self, transaction: _transaction.Transaction) -> None:
        self._transaction = transaction

    def send(
        self,
        topic: str,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[SendOptions],
    ) -> Coroutine[Any, Any, Delivery]:
        """Adds a record, as `Producer.send` does. Await it. After any error of the record, the commit fails."""
        inner = self._transaction
        arguments = topic, value, key, headers, partition, timestamp_ms, options
        return self._watched(lambda: _send(inner._sender, *arguments, (), inner))

    def send_all(
        self,
        topic: str,
        records: Iterable[Data | _records.Message],
        *,
        expected_offset: int,
        key: Data = None,
        partition: int | None = None,
    ) -> Coroutine[Any, Any, Delivery]:
        """Adds records, as `Producer.send_all` does. Await it. After a conflict, the commit fails."""
        inner = self._transaction
        return self._watched(lambda: _send_all(inner._sender, topic, records, expected_offset, key, partition, inner))

    def _watched(self, call: Callable[[], Awaitable[Delivery]]) -> Coroutine[Any, Any, Delivery]:
        inner = self._transaction

        async def send() -> Delivery:
            try:
                return await call()
            except BaseException as failure:
                inner._note(failure)
                raise
            finally:
                inner._sending.pop()

        # This happens at the call, so that the commit notices a missing `await`.
        inner._sending.append(None)
        return send()


class TransactionalProducer:
    """See `thalweg.TransactionalProducer`. Tasks take turns with their transactions."""

    def __init__(self, producer: _transaction.TransactionalProducer) -> None:
        self._producer = producer
        self._beginning = Line()

    def transaction(self) -> AbstractAsyncContextManager[Transaction]:
        """Begins a transaction. The end of the `async with` block commits it, and an exception aborts it.

        If the task is cancelled during the commit, the outcome is unknown.
        """
        return self._transaction(None, nullcontext)

    @asynccontextmanager
    async def _transaction(
        self, offsets: _transaction.Offsets | None, waiting: Callable[[], AbstractContextManager[None]]
    ) -> AsyncIterator[Transaction]:
        producer, owner, began = self._producer, asyncio.current_task(), now()

        def begin() -> _transaction.Transaction:
            with waiting():
                return producer._begin(owner, began)

        def commit() -> None:
            with waiting():
                producer._commit(transaction, offsets)

        producer._check_usable()
        producer._check_not_nested(owner)
        transaction = await _in_line(self._beginning, begin, undo=producer._abort)
        try:
            yield Transaction(transaction)
            transaction._check_complete()
            await _in_thread(commit)
        except BaseException as failure:
            # This does nothing if the commit has begun.
            aborting = Line().submit(partial(producer._abort, transaction))
            if isinstance(failure, Exception):
                await asyncio.shield(asyncio.wrap_future(aborting))
            raise

    async def close(self, timeout: Timeout | None = None) -> None:
        """Aborts an open transaction, and refuses further ones. Waits up to `timeout` for a running commit."""
        await _in_thread(self._producer.close, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Consumer:
    """See `thalweg.Consumer`. Cancelling its task leaves the current records uncommitted."""

    def __init__(self, consumer: _consumer.Consumer) -> None:
        self._consumer, self._subscription = consumer, consumer._subscription
        self._changed = asyncio.Event()
        self._taken = 0
        self._workers: list[asyncio.Task[None]] = []

    def _start(self, is_transactional: bool = False) -> None:
        self._subscription.on_change = _in_this_loop(self._changed.set)
        self._subscription.start(is_transactional)

    async def _next(
        self, worker: object, finished: Job | None, limit: int = 1, max_wait: float | None = None
    ) -> Job | None:
        """Returns the next job with records. Runs the callbacks before it."""
        self._taken += 1
        if self._taken % _YIELD_EVERY == 0:
            await asyncio.sleep(0)
        subscription = self._subscription
        while True:
            is_last = subscription.is_stopping
            job = finished = subscription.next(worker, finished, limit, max_wait, False)
            if job and job.notice:
                _check_awaited(await _awaited(job.notice()))
            elif job:
                return job
            elif is_last:
                # Other workers must notice the stop too.
                self._changed.set()
                return None
            else:
                await self._wait_for_change()

    async def _wait_for_change(self) -> None:
        self._changed.clear()
        seconds = self._subscription.batch_wait()
        timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, self._changed.set)
        await self._changed.wait()
        if timer:
            timer.cancel()

    async def __aiter__(self) -> AsyncIterator[Record]:
        """Yields records until `stop`. A record is finished when the loop asks for the next one."""
        self._start()
        self._consumer._is_loop = True
        try:
            job = None
            while job := await self._next(self._consumer, job):
                for record in job.records:
                    yield record
        finally:
            await self._end(self._consumer)

    async def _end(self, worker: object) -> None:
        self._subscription.abandon(worker)
        await _in_thread(self._subscription.close, deadline_in(None))

    async def run(self, handler: Callable[[Record], Awaitable[object]], **options: Unpack[RunOptions]) -> None:
        """Awaits the handler for each record until `stop`, in up to `concurrency` tasks. See `thalweg.Consumer.run`."""
        check_handlers(handler, self._subscription)
        run = Run(self._consumer._connection, self._subscription, options)
        await self._run(lambda records: handler(records[0]), run)

    async def run_batches(
        self,
        handler: BatchHandler,
        *,
        max_records: int = 500,
        max_wait: timedelta = timedelta(seconds=1),
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `run`, but the handler gets a list. See `thalweg.Consumer.run_batches`."""
        check_handlers(handler, self._subscription)
        await self._run(handler, Run(self._consumer._connection, self._subscription, options, max_records, max_wait))

    async def _run(self, handler: BatchHandler, run: Run) -> None:
        if not await _in_thread(run.prepare):
            return
        self._start()
        self._workers = [asyncio.create_task(self._work(handler, run)) for _ in range(run.concurrency)]
        try:
            while not self._subscription.is_stopping:
                await asyncio.wait(self._workers, timeout=STEP)
            # This ends when the workers do, or when a job exceeds its time limit.
            await self.close()
        finally:
            while self._workers:
                self._workers.pop().cancel()
            # A task that is cancelled before it runs cannot do this.
            self._subscription.abandon(None)
            run.close()

    async def _work(self, handler: BatchHandler, run: Run) -> None:
        worker, job = object(), None
        try:
            while job := await self._next(worker, job, run.max_records, run.max_wait):
                if job.records and not await self._handle(job.records, handler, run):
                    return self._subscription.abandon(worker)
        except BaseException as failure:
            # Unless `run` has cancelled the workers, the handler has awaited something that was cancelled.
            if isinstance(failure, asyncio.CancelledError) and self._workers and job and job.records:
                self._subscription.abandon(worker, handler_failed(job.records, failure))
            self._subscription.abandon(worker, failure if isinstance(failure, Exception) else None)
            if not isinstance(failure, Exception):
                raise

    async def _handle(self, records: list[Record], handler: BatchHandler, run: Run) -> bool:
        """Returns whether the records are finished. A stop ends their retries."""
        subscription = self._subscription
        for attempt in itertools.count(1):
            try:
                with traced(records, subscription.group, subscription.server):
                    result = await _awaited(handler(records[:]))
            except Exception as cause:  # noqa: BLE001 (each failure of the application is retried)
                subscription.undo_seeks(records)
                if (pause := run.pause(records, cause, attempt)) is None:
                    if len(records) == 1 or not run.dead_letter:
                        return await _in_thread(run.give_up, records, cause)
                    break
            else:
                _check_awaited(result)
                return True
            until = now() + pause
            while not subscription.is_stopping and now() < until:
                await asyncio.sleep(min(until - now(), STEP))
            if subscription.is_stopping:
                return False
        for alone in run.singly(records):
            if subscription.is_stopping or not await self._handle(alone, handler, run):
                return False
        return True

    async def transform(
        self, producer: TransactionalProducer, handler: Callable[[Record, Transaction], Awaitable[object]]
    ) -> None:
        """Awaits the handler for each record until `stop`, so that the records it sends count exactly once.

        See `thalweg.Consumer.transform`.
        """
        check_handlers(handler, self._subscription)
        if not isinstance(producer, TransactionalProducer):
            raise TypeError("the first argument must come from client.transactional_producer")
        subscription = self._subscription
        self._start(is_transactional=True)
        job, timeouts = None, 0
        try:
            # Taking the id over fences its last process, so the group must first have accepted this one.
            await _in_thread(subscription.prepare, producer._producer._take_over, as_member=True)
            while job := await self._next(handler, job, TRANSACTION_RECORDS):
                try:
                    offsets = partial(subscription.offsets_of, job)
                    async with producer._transaction(offsets, subscription.until_stop) as transaction:
                        await self._fill(transaction, job, handler)
                    timeouts = 0
                except Error as error:
                    timeouts = recover(self._subscription, job, error, timeouts)
                    job = None
        except asyncio.CancelledError:
            subscription.abandon(handler)
            raise
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            subscription.abandon(handler, failure)
        await self._end(handler)

    async def _fill(
        self, transaction: Transaction, job: Job, handler: Callable[[Record, Transaction], Awaitable[object]]
    ) -> None:
        until = now() + TRANSACTION_SECONDS
        for handled, record in enumerate(job.records, 1):
            try:
                with traced([record], self._subscription.group, self._subscription.server):
                    result = await _awaited(handler(record, transaction))
            except Exception as cause:
                raise transform_failed(record, cause) from cause
            _check_awaited(result)
            if now() > until:
                return self._subscription.shorten(job, handled)

    async def commit(self, records: Record | Iterable[Record] | None = None) -> bool:
        """Commits these records and all before them, or else all that the application has got.

        See `thalweg.Consumer.commit`.
        """
        return await _in_thread(self._consumer.commit, records)

    def seek(self, topic: str, partition: int, offset: int) -> None:
        """Lets a partition of this member continue at an offset. Call it in a handler, a loop or `on_assigned`."""
        self._consumer.seek(topic, partition, offset)

    def health(self) -> Health:
        """Returns whether the consumer is a working member of its group. It does not wait."""
        return self._consumer.health()

    def stop(self) -> None:
        """Asks the consumer to finish its current records, commit and leave."""
        self._consumer.stop()

    async def close(self, timeout: Timeout | None = None) -> None:
        """Stops the consumer and waits until it has left, at most for `timeout`. A handler must use `stop`."""
        if asyncio.current_task() in self._workers:
            self.stop()
            raise RuntimeError("a handler cannot wait for its consumer; call consumer.stop()")
        await _in_thread(self._consumer.close, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Worker:
    """See `thalweg.Worker`. A handler is cancelled at the job timeout, and if the task of `run` is cancelled.

    Its delivery then counts as failed. Use `stop` to let the running jobs finish.
    """

    def __init__(self, worker: _worker.Worker) -> None:
        self._worker, self._stream = worker, worker._stream
        self._tasks: set[asyncio.Task[None]] = set()

    async def run(self, handler: Callable[[_records.Job], Awaitable[object]], *, concurrency: int = 1) -> None:
        """Awaits the handler for each job until `stop`, in up to `concurrency` tasks. See `thalweg.Worker.run`."""
        check_handler(handler)
        stream, changed = self._stream, asyncio.Event()
        stream.start(concurrency)
        stream.on_change = _in_this_loop(changed.set)
        try:
            while not stream.ended.is_set():
                while lock := stream.take(block=False):
                    task = asyncio.create_task(self._handle(handler, lock))
                    self._tasks.add(task)
                    task.add_done_callback(partial(self._forget, lock))
                    lock.on_timeout = _in_this_loop(task.cancel)
                    # If the handler blocks the event loop, the next jobs have not begun, and can be given back.
                    await asyncio.sleep(0)
                await changed.wait()
                changed.clear()
        except BaseException:
            stream.stop()
            for task in self._tasks:
                task.cancel()
            if self._tasks:
                await asyncio.wait(self._tasks)
            raise
        stream.close()

    async def _handle(self, handler: Callable[[_records.Job], Awaitable[object]], lock: Lock) -> None:
        try:
            try:
                with traced([lock.job], self._stream.group, self._stream.server) as span:
                    result = await _awaited(handler(lock.job))
                    note_result(span, result)
            except (Exception, asyncio.CancelledError) as cause:  # noqa: BLE001 (each failure is an outcome)
                self._stream.finish(lock, cause)
            else:
                _check_awaited(result)
                self._stream.finish(lock, result)
        except BaseException as failure:  # noqa: BLE001 (`run` raises it when the other jobs are finished)
            self._stream.fail(failure, lock)

    def _forget(self, lock: Lock, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        # A task that is cancelled before its first step runs none of its code.
        if task.cancelled():
            self._stream.finish(lock, asyncio.CancelledError())

    def stop(self) -> None:
        """Asks the worker to finish its running jobs, and to give back the others."""
        self._stream.stop()

    async def close(self, timeout: Timeout | None = None) -> None:
        """Stops the worker and waits until it has left, at most for `timeout`. A handler must use `stop`."""
        if asyncio.current_task() in self._tasks:
            self.stop()
            raise RuntimeError("a handler cannot wait for its worker; call worker.stop()")
        await _in_thread(self._worker.close, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Table(TableView):
    """See `thalweg.Table`. Reading it needs no `await`."""

    def __init__(self, feed: Feed, calling: set[object]) -> None:
        super().__init__(feed)
        self._calling = calling

    async def catch_up(self, timeout: Timeout | None = None) -> None:
        """Waits until the table has all writes that were acknowledged before. See `thalweg.Table.catch_up`."""
        await self._wait(None, timeout)

    async def wait_for(self, position: Position, timeout: Timeout | None = None) -> None:
        """Waits until the table has this write. See `thalweg.Table.wait_for`."""
        await self._wait(position, timeout)

    async def _wait(self, position: Position | None, timeout: Timeout | None) -> None:
        if asyncio.current_task() in self._calling:
            raise Error("INVALID_REQUEST", "on_change cannot wait for its own table")
        await _in_thread(self._feed.wait_for, position, timeout)

    async def close(self) -> None:
        """Stops following the topic, and frees the records."""
        self._feed.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _calling_in_this_loop(on_change: Callable[[Change], object], calling: set[object]) -> Notify:
    """Returns a function with which a table's thread lets the running event loop handle changes.

    `calling` has the task that runs the callback.
    """
    check_handler(on_change)
    loop = asyncio.get_running_loop()

    async def call(changes: Iterable[Change]) -> None:
        calling.clear()
        calling.add(asyncio.current_task())
        for count, change in enumerate(changes, 1):
            _check_awaited(await _awaited(on_change(change)))
            if count % _YIELD_EVERY == 0:
                await asyncio.sleep(0)

    def notify(changes: Iterable[Change]) -> None:
        running = asyncio.run_coroutine_threadsafe(call(changes), loop)
        try:
            wait(lambda seconds: futures.wait([running], seconds).done or running.cancelled())
            running.result()
        finally:
            running.cancel()

    return notify


class Client:
    """See `thalweg.Client`. The end of an `async with` block closes it."""

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._client = _client.Client(addresses, **options)
        self._loads: dict[tuple[asyncio.AbstractEventLoop, Key], asyncio.Task[Convert]] = {}

    def producer(self, topic: str, **options: Unpack[ProducerOptions]) -> Producer:
        """Returns a producer for the topic. Keep it for many records."""
        return Producer(self._client.producer(topic, **options))

    def transactional_producer(
        self,
        transactional_id: str,
        *,
        transaction_timeout: timedelta = timedelta(minutes=1),
        **options: Unpack[ProducerOptions],
    ) -> TransactionalProducer:
        """Returns a producer of transactions. Each process needs its own id, which it keeps through restarts."""
        return TransactionalProducer(
            self._client.transactional_producer(transactional_id, transaction_timeout=transaction_timeout, **options)
        )

    def consumer(self, topics: str | Sequence[str], *, group: str, **options: Unpack[ConsumerOptions]) -> Consumer:
        """Returns a member of the group. The members share the partitions of the topics."""
        return Consumer(self._client.consumer(topics, group=group, **options))

    def worker(self, group: str, topics: str | Sequence[str], *, lock: timedelta | None = None) -> Worker:
        """Returns a worker of the queue `group`. See `thalweg.Client.worker`."""
        return Worker(self._client.worker(group, topics, lock=lock))

    async def read(self, topic: str, **options: Unpack[ReadOptions]) -> AsyncIterator[Record]:
        """Reads a topic without a group, and commits nothing. Each partition's records come in order."""
        reader = await _in_thread(Reader, self._client._connection, topic, options)
        while (records := await _in_thread(reader.poll)) is not None:
            for record in records:
                yield record

    async def table(
        self, topic: str, *, on_change: Callable[[Change], object] | None = None, max_bytes: int = DEFAULT_MAX_BYTES
    ) -> Table:
        """Loads a table. See `thalweg.Client.table`. `on_change` runs in this event loop, and may be asynchronous."""
        calling: set[object] = set()
        notify = _calling_in_this_loop(on_change, calling) if on_change else None
        feed = await _in_line(Line(), partial(self._client._open_feed, topic, notify, max_bytes), Feed.close)
        return Table(feed, calling)

    async def encode(
        self, subject: str, value: object, schema: Schema | None = None, *, key: bool = False
    ) -> bytes | None:
        """Returns a key or a value that names its schema. See `thalweg.Client.encode`."""
        return cast("bytes | None", await self._convert(encoding(subject, value, schema, key)))

    @overload
    async def decode[Kind: Message](self, record: Record, kind: type[Kind], *, key: bool = False) -> Kind | None: ...
    @overload
    async def decode(self, record: Record, kind: Schema | None = None, *, key: bool = False) -> Any: ...
    async def decode(self, record: Record, kind: type[Message] | Schema | None = None, *, key: bool = False) -> Any:
        """Reads the value of a record, or its key, with the schema that it names. See `thalweg.Client.decode`."""
        return await self._convert(decoding(record, kind, key))

    async def _convert(self, step: Step | None) -> Any:
        """Uses a thread only to load a schema. The tasks of an event loop share a load."""
        if not step:
            return None
        schemas, (key, arguments) = self._client._schemas, step
        if not (convert := schemas.cache.get(key)):
            shared = asyncio.get_running_loop(), key
            if shared not in self._loads:
                self._loads[shared] = asyncio.create_task(_in_thread(schemas.load, key))
                self._loads[shared].add_done_callback(lambda _: self._loads.pop(shared))
            convert = await asyncio.shield(self._loads[shared])
        return convert(*arguments)

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, Setting] | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Creates a topic. The cluster has the defaults. With `exist_ok`, an existing topic stays as it is."""
        await _in_thread(
            self._client.create_topic,
            name,
            partitions=partitions,
            replication_factor=replication_factor,
            configs=configs,
            exist_ok=exist_ok,
        )

    async def list_topics(self) -> list[str]:
        """Returns the names of all topics that are not internal, in order."""
        return await _in_thread(self._client.list_topics)

    async def describe_topic(self, name: str) -> Topic:
        """Returns the partitions and the settings of a topic."""
        return await _in_thread(self._client.describe_topic, name)

    async def delete_topic(self, name: str) -> None:
        """Deletes a topic. By default, the cluster keeps its data for a day."""
        await _in_thread(self._client.delete_topic, name)

    async def grow_topic(self, name: str, partitions: int, *, force: bool = False) -> None:
        """Adds partitions until the topic has this many. Keys then go to other partitions than before.

        That breaks their order, deduplication, conditional writes and tombstones. So if the topic may hold records
        that depend on their key's partition, it raises FORCE_REQUIRED, unless `force` is true.
        """
        await _in_thread(self._client.grow_topic, name, partitions, force=force)

    async def topic_configs(self, name: str) -> dict[str, str]:
        """Returns all settings of a topic, also those that have their defaults."""
        return await _in_thread(self._client.topic_configs, name)

    async def configure_topic(self, name: str, configs: Mapping[str, Setting | None]) -> None:
        """Changes these settings of a topic. None brings a default back."""
        await _in_thread(self._client.configure_topic, name, configs)

    async def group_lag(self, group: str) -> list[PartitionLag]:
        """Returns how far a group has read each of its partitions."""
        return await _in_thread(self._client.group_lag, group)

    async def reset_group(
        self, group: str, topic: str, to: ResetTarget, *, partitions: Sequence[int] | None = None
    ) -> None:
        """Moves a group without members to "earliest", "latest", an offset or a time. Default: all partitions."""
        await _in_thread(self._client.reset_group, group, topic, to, partitions=partitions)

    async def configure_queue(self, group: str, settings: Mapping[str, Setting | None]) -> None:
        """Changes these settings of a queue, and creates the queue if necessary. None brings a default back."""
        await _in_thread(self._client.configure_queue, group, settings)

    async def set_queue_filter(self, group: str, filter: str | None) -> list[FilterStart]:
        """Lets a queue skip the records that fail a filter, and creates the queue if necessary. None removes it.

        Returns the offsets from which the filter applies. In other partitions, it applies to all records.
        """
        return await _in_thread(self._client.set_queue_filter, group, filter)

    async def set_group_filter(self, group: str, filter: str | None) -> list[FilterStart]:
        """Lets a group without members skip the records that fail a filter. None removes it.

        It creates the group if necessary. Returns the committed offsets, from which the filter applies.
        """
        return await _in_thread(self._client.set_group_filter, group, filter)

    async def group_filter(self, group: str) -> str | None:
        """Returns the filter of a group, or None."""
        return await _in_thread(self._client.group_filter, group)

    async def describe_queue(self, group: str) -> Queue:
        """Returns the settings of a queue, and counts its workers and records."""
        return await _in_thread(self._client.describe_queue, group)

    async def retry_dead_records(self, group: str, topic: str | None = None) -> int:
        """Delivers the dead records of a queue again, with a new count. Returns their number. Default: all topics."""
        return await _in_thread(self._client.retry_dead_records, group, topic)

    async def pause_queue(self, group: str) -> None:
        """Stops the deliveries of a queue. Its workers stay connected, and running jobs go on."""
        await _in_thread(self._client.pause_queue, group)

    async def resume_queue(self, group: str) -> None:
        """Lets a paused queue deliver again."""
        await _in_thread(self._client.resume_queue, group)

    async def list_dead_records(self, group: str, topic: str | None = None, *, limit: int = 100) -> list[DeadRecord]:
        """Returns the positions and reasons of up to `limit` dead records. Default: all topics."""
        return await _in_thread(self._client.list_dead_records, group, topic, limit=limit)

    async def get_dead_record(self, group: str, topic: str, partition: int, offset: int) -> DeadRecord:
        """Returns a dead record with its content. Raises OFFSET_OUT_OF_RANGE if the queue does not list it as dead."""
        return await _in_thread(self._client.get_dead_record, group, topic, partition, offset)

    async def retry_dead_record(self, group: str, topic: str, partition: int, offset: int) -> bool:
        """Redelivers one dead record, with a new count. Returns whether the queue listed it as dead."""
        return await _in_thread(self._client.retry_dead_record, group, topic, partition, offset)

    async def discard_dead_record(self, group: str, topic: str, partition: int, offset: int) -> bool:
        """Gives up one dead record, so that no retry or redrive delivers it. Returns whether it was dead."""
        return await _in_thread(self._client.discard_dead_record, group, topic, partition, offset)

    async def redrive_dead_letters(
        self, group: str, topic: str | None = None, *, include_unknown: bool = False
    ) -> Redrive:
        """Writes the letters of jobs that are still dead to their topics again.

        Only this queue gets the copies. All other readers skip them.
        `include_unknown` adds the letters whose jobs the queue does not remember. Those jobs may be done already.
        """
        return await _in_thread(self._client.redrive_dead_letters, group, topic, include_unknown=include_unknown)

    async def reschedule_delayed(
        self, topic: str, delay_id: str, *, delay: timedelta | None = None, deliver_at: datetime | int | None = None
    ) -> Rescheduling:
        """Atomically moves the delayed records with this id to a new time, after this client's earlier sends."""
        return await _in_thread(self._client.reschedule_delayed, topic, delay_id, delay=delay, deliver_at=deliver_at)

    async def cancel_delayed(self, topic: str, ids: str | Iterable[str]) -> Cancellation:
        """Cancels the delayed records that have this id, or one of these ids, after this client's earlier sends."""
        return await _in_thread(self._client.cancel_delayed, topic, ids)

    async def list_delayed(self, topic: str, *, delay_id: str | None = None, limit: int = 100) -> list[DelayedRecord]:
        """Returns up to `limit` records that wait, the next one first. Omits those of open transactions."""
        return await _in_thread(self._client.list_delayed, topic, delay_id=delay_id, limit=limit)

    async def count_delayed(self, topic: str) -> int:
        """Returns the number of records that wait, with those of open transactions."""
        return await _in_thread(self._client.count_delayed, topic)

    def stub[Stub](self, kind: Callable[[Any], Stub]) -> Stub:
        """Returns a generated stub; see `thalweg.Client.stub`. Its calls block, so use `asyncio.to_thread`."""
        return self._client.stub(kind)

    async def close(self, timeout: Timeout | None = None) -> None:
        """Closes the consumers and workers, then the producers, then the connections. See `thalweg.Client.close`."""
        await _in_thread(self._client.close, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _in_this_loop(callback: Callable[[], object]) -> Callable[[], None]:
    """Returns a function with which any thread lets the running event loop call the callback."""
    loop = asyncio.get_running_loop()

    def schedule() -> None:
        # The loop may be closed already.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(callback)

    return schedule


async def _in_line[Result](
    line: Line, call: Callable[[], Result], undo: Callable[[Result], object] | None = None
) -> Result:
    """Runs a blocking call. If the task is cancelled, the call's waits end, and `undo` gets a late result."""
    cancelled = threading.Event()
    future = line.submit(call, cancelled.is_set)

    def undo_result(_: Future[Result]) -> None:
        if undo and not future.cancelled() and not future.exception():
            Line().submit(partial(undo, future.result()))

    try:
        return await asyncio.wrap_future(future)
    except asyncio.CancelledError:
        cancelled.set()
        future.add_done_callback(undo_result)
        raise


async def _in_thread[**Arguments, Result](
    call: Callable[Arguments, Result], *args: Arguments.args, **kwargs: Arguments.kwargs
) -> Result:
    """Runs a blocking call in a new thread. Calls that wait long would exhaust the event loop's small pool."""
    return await _in_line(Line(), partial(call, *args, **kwargs))


async def _awaited(result: object) -> object:
    """Awaits the result of a handler, which may also be a plain function."""
    return await result if inspect.isawaitable(result) else result


def _check_awaited(result: object) -> None:
    """Refuses a coroutine or a generator. A task or a delivery runs without being awaited."""
    if inspect.iscoroutine(result) or not inspect.isawaitable(result):
        check_finished(result, "the handler has returned a coroutine, which has not run; add `await`")
