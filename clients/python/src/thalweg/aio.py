"""The client for asyncio. It has the names and the behaviour of `thalweg`, with `await`, `async with` and `async for`.

The network is served by threads, so a busy event loop does not cost a member its partitions.
"""

import asyncio
import contextvars
import inspect
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from typing import Any, ParamSpec, TypeVar

from typing_extensions import Self, Unpack

from . import _client, _consumer, _producer, _sender, _transaction
from ._admin import Topic
from ._errors import Error
from ._handling import TRANSACTION_RECORDS, TRANSACTION_SECONDS, Retries, check_handler, handler_failed, recover, traced
from ._member import Job
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions
from ._reader import Reader
from ._records import Data, Headers, Position, Record

__all__ = ["Client", "Consumer", "Delivery", "Producer", "Transaction", "TransactionalProducer"]

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")

# A task that never has to wait lets other tasks run after this many records.
_YIELD_EVERY = 100


class Delivery:
    """The outcome of one record."""

    __slots__ = ("_delivery",)

    def __init__(self, delivery: _sender.Delivery) -> None:
        self._delivery = delivery

    async def result(self) -> Position:
        """Waits for the acknowledgement. Raises `Error` if the record has failed; `flush` then omits that failure."""
        done = self._delivery._batch.done
        if not done.done():
            await asyncio.wrap_future(done)
        return self._delivery.result()


class _Sending:
    """Sends without blocking the event loop."""

    def __init__(self) -> None:
        # One task at a time waits in a thread.
        self._waiting = asyncio.Lock()

    async def _send(
        self,
        sender: _sender.Sender,
        topic: str,
        value: Data,
        key: Data,
        headers: Headers,
        partition: int | None,
        timestamp_ms: int | None,
        transaction: object = None,
    ) -> Delivery:
        if headers and not isinstance(headers, Mapping):
            # An iterator could not be read a second time.
            headers = list(headers)
        if not self._waiting.locked():
            try:
                return Delivery(
                    sender.send(topic, value, key, headers, partition, timestamp_ms, transaction, block=False)
                )
            except BlockingIOError:
                pass
        async with self._waiting:
            return Delivery(
                await _in_thread(sender.send, topic, value, key, headers, partition, timestamp_ms, transaction)
            )


class Producer(_Sending):
    """See `thalweg.Producer`."""

    def __init__(self, producer: _producer.Producer) -> None:
        super().__init__()
        self._producer = producer

    async def send(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> Delivery:
        """Puts a record in the buffer, and waits only if the buffer is full. The first call looks the topic up."""
        producer = self._producer
        return await self._send(producer._sender, producer._topic, value, key, headers, partition, timestamp_ms)

    async def flush(self) -> None:
        """Waits for all earlier records. Raises the first failure that no `Delivery.result` or `flush` has raised."""
        sender = self._producer._sender
        batches = sender.begin_flush()
        for batch in batches:
            await asyncio.wrap_future(batch.done)
        if failure := sender.end_flush(batches):
            raise failure

    async def close(self) -> None:
        """Flushes, and refuses further records."""
        async with self._waiting:
            await _in_thread(self._producer.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Transaction(_Sending):
    """An open transaction."""

    def __init__(self, transaction: _transaction.Transaction) -> None:
        super().__init__()
        self._transaction = transaction
        self._unfinished_sends = 0

    def send(
        self,
        topic: str,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> Coroutine[Any, Any, Delivery]:
        """Adds a record, as `Producer.send` does. Await it. If the broker refuses the record, the commit fails."""

        async def send() -> Delivery:
            inner = self._transaction
            try:
                return await self._send(inner._sender, topic, value, key, headers, partition, timestamp_ms, inner)
            finally:
                self._unfinished_sends -= 1

        # This happens at the call, so that the commit notices a missing `await`.
        self._unfinished_sends += 1
        return send()


class TransactionalProducer:
    """See `thalweg.TransactionalProducer`. Tasks take turns with their transactions."""

    def __init__(self, producer: _transaction.TransactionalProducer) -> None:
        self._producer = producer
        self._turn = asyncio.Lock()

    def transaction(self) -> AbstractAsyncContextManager[Transaction]:
        """Begins a transaction. The end of the `async with` block commits it, and an exception aborts it."""
        return self._transaction(None)

    @asynccontextmanager
    async def _transaction(self, offsets: _transaction.Offsets | None) -> AsyncIterator[Transaction]:
        async with self._turn:
            await _to_its_end(self._producer._prepare)
            transaction = Transaction(self._producer._begin())
            try:
                yield transaction
                if transaction._unfinished_sends:
                    raise RuntimeError("transaction.send was not awaited; the transaction is aborted")
            except BaseException:
                await _to_its_end(self._producer._abort)
                raise
            await _to_its_end(partial(self._producer._commit, offsets))

    async def close(self) -> None:
        """Refuses further records. A transaction ends with its `async with` block."""
        await _in_thread(self._producer.close)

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
        loop = asyncio.get_running_loop()

        def wake() -> None:
            # The loop may be closed already.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self._changed.set)

        self._subscription.on_change = wake
        self._subscription.start(is_transactional)

    async def _next(self, worker: object, finished: Job | None, limit: int = 1) -> Job | None:
        self._taken += 1
        if self._taken % _YIELD_EVERY == 0:
            await asyncio.sleep(0)
        subscription = self._subscription
        while not (job := subscription.next(worker, finished, limit, block=False)) and not subscription.is_stopping:
            finished = None
            self._changed.clear()
            await self._changed.wait()
        if not job:
            # Other workers must notice the stop too.
            self._changed.set()
        return job

    async def __aiter__(self) -> AsyncIterator[Record]:
        """Yields records until `stop`. A record is finished when the loop asks for the next one."""
        self._start()
        try:
            job = None
            while job := await self._next(self._consumer, job):
                for record in job.records:
                    yield record
        finally:
            await self.close()

    async def run(
        self,
        handler: Callable[[Record], Awaitable[object]],
        *,
        concurrency: int = 1,
        attempts: int = 3,
        dead_letter: str | None = None,
    ) -> None:
        """Awaits the handler for each record until `stop`, in up to `concurrency` tasks. See `thalweg.Consumer.run`."""
        check_handler(handler)
        connection, topics = self._consumer._connection, self._subscription.topics
        retries = await _in_thread(Retries, connection, topics, concurrency, attempts, dead_letter)
        self._start()
        self._workers = [asyncio.create_task(self._work(handler, retries)) for _ in range(concurrency)]
        try:
            while not self._subscription.is_stopping:
                await asyncio.wait(self._workers, timeout=0.1)
            # This ends when the workers do, or when a job exceeds its time limit.
            await self.close()
        finally:
            while self._workers:
                self._workers.pop().cancel()
            self.stop()
            await _in_thread(retries.sender.close)

    async def _work(self, handler: Callable[[Record], Awaitable[object]], retries: Retries) -> None:
        worker, job = object(), None
        try:
            while job := await self._next(worker, job):
                if job.records and not await self._handle(job.records[0], handler, retries):
                    break
        except asyncio.CancelledError as cause:
            # Unless `run` has cancelled the workers, the handler has awaited something that was cancelled.
            if self._workers and job and job.records:
                self._subscription.abandon(worker, handler_failed(job.records[0], cause))
            raise
        except Exception as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(worker, failure)
        finally:
            self._subscription.abandon(worker)

    async def _handle(self, record: Record, handler: Callable[[Record], Awaitable[object]], retries: Retries) -> bool:
        """Returns whether the record is finished. A stop ends its retries."""
        attempt = 1
        while True:
            try:
                with traced(record):
                    await _awaited(handler(record))
                return True
            except Exception as cause:  # noqa: BLE001 (each failure of the application is retried)
                if (pause := retries.pause(record, cause, attempt)) is None:
                    await _in_thread(retries.give_up, record, cause)
                    return True
            await asyncio.sleep(pause)
            attempt += 1
            if self._subscription.is_stopping:
                return False

    async def transform(
        self, producer: TransactionalProducer, handler: Callable[[Record, Transaction], Awaitable[object]]
    ) -> None:
        """Awaits the handler for each record until `stop`, so that the records it sends count exactly once.

        See `thalweg.Consumer.transform`.
        """
        check_handler(handler)
        if not isinstance(producer, TransactionalProducer):
            raise TypeError("the first argument must come from client.transactional_producer")
        async with producer._turn:
            await _to_its_end(producer._producer._prepare)
        self._start(is_transactional=True)
        job, timeouts = None, 0
        try:
            while job := await self._next(handler, job, TRANSACTION_RECORDS):
                try:
                    async with producer._transaction(partial(self._subscription.offsets_of, job)) as transaction:
                        await self._fill(transaction, job, handler)
                    timeouts = 0
                except Error as error:
                    timeouts = recover(self._subscription, job, error, timeouts)
                    job = None
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            self._subscription.abandon(handler, failure)
        await self.close()

    async def _fill(
        self, transaction: Transaction, job: Job, handler: Callable[[Record, Transaction], Awaitable[object]]
    ) -> None:
        until = time.monotonic() + TRANSACTION_SECONDS
        for handled, record in enumerate(job.records, 1):
            try:
                with traced(record):
                    await _awaited(handler(record, transaction))
            except Exception as cause:
                raise handler_failed(record, cause) from cause
            if time.monotonic() > until:
                return self._subscription.shorten(job, handled)

    def stop(self) -> None:
        """Asks the consumer to finish its current records, commit and leave."""
        self._consumer.stop()

    async def close(self) -> None:
        """Stops the consumer and waits until it has left. A handler must call `stop` instead."""
        if asyncio.current_task() in self._workers:
            self.stop()
            raise RuntimeError("a handler cannot wait for its consumer; call consumer.stop()")
        await _in_thread(self._consumer.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Client:
    """See `thalweg.Client`. The end of an `async with` block closes it."""

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._client = _client.Client(addresses, **options)

    def producer(self, topic: str, **options: Unpack[ProducerOptions]) -> Producer:
        """Returns a producer for the topic. Keep it for many records."""
        return Producer(self._client.producer(topic, **options))

    def transactional_producer(
        self, transactional_id: str, *, transaction_timeout: float = 60.0, **options: Unpack[ProducerOptions]
    ) -> TransactionalProducer:
        """Returns a producer of transactions. Each process needs its own id, which it keeps through restarts."""
        return TransactionalProducer(
            self._client.transactional_producer(transactional_id, transaction_timeout=transaction_timeout, **options)
        )

    def consumer(self, topics: str | Sequence[str], *, group: str, **options: Unpack[ConsumerOptions]) -> Consumer:
        """Returns a member of the group. The members share the partitions of the topics."""
        return Consumer(self._client.consumer(topics, group=group, **options))

    async def read(self, topic: str, **options: Unpack[ReadOptions]) -> AsyncIterator[Record]:
        """Reads a topic without a group, and commits nothing. Each partition's records come in order."""
        reader = await _in_thread(Reader, self._client._connection, topic, options)
        while (records := await _in_thread(reader.poll)) is not None:
            for record in records:
                yield record

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str] | None = None,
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
        """Deletes a topic with all its records."""
        await _in_thread(self._client.delete_topic, name)

    async def close(self) -> None:
        """Closes the consumers, then the producers, then the connections. Raises the failures of their `close`."""
        await _in_thread(self._client.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _in_thread(
    call: Callable[Arguments, Result], *args: Arguments.args, **kwargs: Arguments.kwargs
) -> "asyncio.Future[Result]":
    """Runs a blocking call in a new thread. Calls that wait long would exhaust the event loop's small pool."""
    pool = ThreadPoolExecutor(1, "thalweg-aio")
    try:
        return asyncio.wrap_future(pool.submit(contextvars.copy_context().run, partial(call, *args, **kwargs)))
    finally:
        pool.shutdown(wait=False)


async def _to_its_end(step: Callable[[], object]) -> None:
    """Runs a step of a transaction to its end, also if the task is cancelled. Two steps must never overlap."""
    running = _in_thread(step)
    try:
        await asyncio.shield(running)
    finally:
        await asyncio.wait([running])


async def _awaited(result: object) -> None:
    """Awaits the result of a handler, which may also be a plain function."""
    if inspect.isawaitable(result):
        await result
