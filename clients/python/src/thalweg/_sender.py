"""Collects records in batches, and writes each batch once.

Each partition has a queue of batches, and at most one request under way. A pool of threads serves the queues.
"""

import queue
import random
import threading
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field

from . import _admin
from ._connection import Connection
from ._errors import Error, log
from ._options import ProducerOptions, check_names
from ._partitioner import partition_for_key
from ._records import Data, Headers, Position, encode_headers, to_bytes
from .v1 import common_pb2, producer_pb2

Identity = tuple[int, int]
"""A producer id and its epoch."""
Outcomes = Sequence[int | Error]
"""The offset or the failure of each record of a batch."""

# A batch stays below the 1 MiB that nginx allows for a request by default.
_BATCH_BYTES = 512 << 10
_MAX_RECORD_BYTES = 63 << 20
# The bytes that a record and a header count beside their data.
_RECORD_OVERHEAD = 64
_HEADER_OVERHEAD = 16
_MAX_THREADS = 32
_MAX_FAILED_BATCHES = 1_000
# The seconds between two lookups of the number of partitions.
_METADATA_AGE = 30.0
# With these codes, one record can cause the refusal of its whole batch.
_INVALID_RECORD = {"MESSAGE_TOO_LARGE", "INVALID_TIMESTAMP", "INVALID_REQUEST", "POLICY_VIOLATION"}
# With these codes, the broker has forgotten the producer's sequence, for example after a quiet week.
_SEQUENCE_LOST = {"UNKNOWN_PRODUCER_ID", "OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH"}


@dataclass(eq=False)
class _Batch:
    sender: "Sender"
    request: producer_pb2.ProduceRequest | None
    partition: int
    created: float
    done: Future[Outcomes] = field(default_factory=Future)
    size: int = 0
    count: int = 0
    is_hurried: bool = False
    # The failures that no `Delivery.result` has raised, by the index of their record.
    unseen: dict[int, Error] = field(default_factory=dict)


@dataclass(eq=False)
class _Queue:
    """The waiting batches of one partition."""

    batches: deque[_Batch] = field(default_factory=deque)
    is_scheduled: bool = False
    identity: Identity | None = None
    sequence: int = 0
    # Whether the next write needs a new epoch, because the broker's sequence is not known.
    is_in_doubt: bool = False


@dataclass
class _Topic:
    partitions: int
    # The partition for records without a key. It changes with each batch.
    sticky: int = field(default_factory=lambda: random.randrange(1 << 30))


class Delivery:
    """The outcome of one record."""

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: _Batch, index: int) -> None:
        self._batch, self._index = batch, index

    def result(self) -> Position:
        """Waits for the acknowledgement. Raises `Error` if the record has failed; `flush` then omits that failure."""
        outcome = self._batch.done.result()[self._index]
        if isinstance(outcome, Error):
            self._batch.sender.forget_failure(self._batch, self._index)
            raise outcome
        return Position(self._batch.partition, outcome)


class Sender:
    """The buffer and the threads of one producer."""

    def __init__(self, connection: Connection, options: ProducerOptions, transactional_id: str = "") -> None:
        check_names(options, ProducerOptions)
        self._connection, self._transactional_id = connection, transactional_id
        self._linger = options.get("linger", 0.005)
        self._buffer_bytes = options.get("buffer_bytes", 32 << 20)
        self.timeout = options.get("delivery_timeout", 120.0)
        if not 0 <= self._linger < self.timeout or self._buffer_bytes <= 0:
            raise ValueError("linger must be from 0 to below delivery_timeout, and buffer_bytes above 0")
        self._lock = threading.Lock()
        # Notified when a batch has ended.
        self._room = threading.Condition(self._lock)
        # Notified when a batch should stop waiting for more records.
        self._hurry = threading.Condition(self._lock)
        self._topics: dict[str, _Topic] = {}
        self._queues: dict[tuple[str, int], _Queue] = {}
        # The oldest batch comes first, so that no batch waits for a thread beyond its deadline.
        self._due: queue.PriorityQueue[tuple[float, tuple[str, int] | None]] = queue.PriorityQueue()
        self._unfinished: set[_Batch] = set()
        # The batches with unseen failures since the last flush.
        self._failed: dict[_Batch, None] = {}
        # Identifies the open transaction.
        self._transaction: object = None
        self._used_bytes = self._threads = self._scheduled = 0
        self._identity: Identity | None = None
        self._identity_lock = threading.Lock()
        self._closed = threading.Event()

    def look_up(self, topic: str) -> _Topic:
        """Gets the number of partitions. Fails if the topic does not exist."""
        partitions = len(_admin.metadata(self._connection, topic, time.monotonic() + self.timeout).partitions)
        with self._lock:
            if not self._topics:
                threading.Thread(target=self._watch_topics, name="thalweg-metadata", daemon=True).start()
            known = self._topics.setdefault(topic, _Topic(partitions))
            known.partitions = partitions
            return known

    def _watch_topics(self) -> None:
        while not self._closed.wait(_METADATA_AGE):
            for topic in list(self._topics):
                try:
                    self.look_up(topic)
                except Error as error:
                    log.debug("cannot look up %s: %s", topic, error)

    def send(
        self,
        topic: str,
        value: Data,
        key: Data,
        headers: Headers,
        partition: int | None,
        timestamp_ms: int | None,
        transaction: object = None,
        block: bool = True,
    ) -> Delivery:
        """Adds a record to its batch. Without `block`, raises BlockingIOError if that needs a wait."""
        value, key, encoded = to_bytes(value), to_bytes(key), encode_headers(headers)
        size = _RECORD_OVERHEAD + len(value or b"") + len(key or b"")
        for header in encoded:
            size += _HEADER_OVERHEAD + header.ByteSize()
        if size > self._buffer_bytes or size > _MAX_RECORD_BYTES:
            limit = min(self._buffer_bytes, _MAX_RECORD_BYTES)
            raise Error("MESSAGE_TOO_LARGE", f"the record needs {size} bytes, and this producer's limit is {limit}")
        known = self._topics.get(topic)
        if known is None or (partition is not None and partition >= known.partitions):
            if not block:
                raise BlockingIOError
            known = self.look_up(topic)
        if partition is None:
            partition = known.sticky % known.partitions if key is None else partition_for_key(key, known.partitions)
        elif not 0 <= partition < known.partitions:
            raise Error("UNKNOWN_PARTITION", f"topic {topic} has the partitions 0 to {known.partitions - 1}")
        with self._lock:
            if self._used_bytes + size > self._buffer_bytes:
                self._wait_for_room(size, block)
            if self._closed.is_set():
                raise Error("CLOSED", "the producer is closed")
            if transaction is not self._transaction:
                raise Error("CLOSED", "the transaction has ended")
            waiting = self._queues.get((topic, partition)) or self._queues.setdefault((topic, partition), _Queue())
            batch, now = waiting.batches[-1] if waiting.batches else None, time.monotonic()
            # All records of a batch share its deadline, so an old batch takes no further ones.
            if not batch or batch.size + size > _BATCH_BYTES or now - batch.created > self._linger + self.timeout / 100:
                batch = self._add_batch(topic, partition, waiting, now)
            assert batch.request is not None
            batch.request.records.records.add(key=key, value=value, headers=encoded, timestamp_ms=timestamp_ms)
            batch.size += size
            batch.count += 1
            self._used_bytes += size
            return Delivery(batch, batch.count - 1)

    def _wait_for_room(self, size: int, block: bool) -> None:
        if not block:
            raise BlockingIOError
        self._hurry_all()
        if not self._room.wait_for(lambda: self._used_bytes + size <= self._buffer_bytes, self.timeout):
            raise Error("BUFFER_FULL", f"the buffer had no room for {self.timeout} s", retriable=True)

    def _hurry_all(self) -> None:
        for batch in self._unfinished:
            batch.is_hurried = True
        self._hurry.notify_all()

    def _add_batch(self, topic: str, partition: int, waiting: _Queue, now: float) -> _Batch:
        self._connection.check_usable()
        request = producer_pb2.ProduceRequest(topic=topic, partition=partition, transactional_id=self._transactional_id)
        batch = _Batch(self, request, partition, now)
        # A task of asyncio that is cancelled must not cancel the future of all records.
        batch.done.set_running_or_notify_cancel()
        if waiting.batches:
            self._leave_sticky(topic, partition)
            self._hurry.notify_all()
        waiting.batches.append(batch)
        self._unfinished.add(batch)
        if not waiting.is_scheduled:
            waiting.is_scheduled = True
            self._scheduled += 1
            self._due.put((now, (topic, partition)))
            if self._threads < min(self._scheduled, _MAX_THREADS):
                self._threads += 1
                threading.Thread(target=self._work, name="thalweg-producer", daemon=True).start()
        return batch

    def _leave_sticky(self, topic: str, partition: int) -> None:
        known = self._topics[topic]
        if known.sticky % known.partitions == partition:
            known.sticky += 1

    def _work(self) -> None:
        while place := self._due.get()[1]:
            self._write_next(place)

    def _write_next(self, place: tuple[str, int]) -> None:
        with self._lock:
            waiting = self._queues[place]
            batch = waiting.batches[0]
            linger = batch.created + self._linger - time.monotonic()
            self._hurry.wait_for(lambda: batch.is_hurried or len(waiting.batches) > 1, linger)
            waiting.batches.popleft()
            self._leave_sticky(*place)
        # A Delivery keeps its batch, but not the records.
        request, batch.request = batch.request, None
        assert request is not None
        outcomes = self._write(waiting, request, batch.created + self.timeout) if batch.count else []
        with self._lock:
            batch.unseen = {index: outcome for index, outcome in enumerate(outcomes) if isinstance(outcome, Error)}
            if batch.unseen and len(self._failed) < _MAX_FAILED_BATCHES:
                self._failed[batch] = None
            self._used_bytes -= batch.size
            self._unfinished.remove(batch)
            self._room.notify_all()
            if waiting.batches:
                self._due.put((waiting.batches[0].created, place))
            else:
                waiting.is_scheduled = False
                self._scheduled -= 1
        batch.done.set_result(outcomes)

    def _write(self, waiting: _Queue, request: producer_pb2.ProduceRequest, deadline: float) -> Outcomes:
        """Writes a batch. If the broker refuses a record of it, writes its halves, so that the record fails alone."""
        records = request.records.records
        try:
            return self._write_once(waiting, request, deadline)
        except Error as error:
            if error.code not in _INVALID_RECORD or error.maybe_written or len(records) == 1:
                # The traceback would keep the records in memory.
                return [Error(error.code, error.message, error.retriable, error.maybe_written)] * len(records)
        outcomes: list[int | Error] = []
        for half in records[: len(records) // 2], records[len(records) // 2 :]:
            part = producer_pb2.ProduceRequest(
                topic=request.topic,
                partition=request.partition,
                transactional_id=request.transactional_id,
                records=common_pb2.RecordSet(records=half),
            )
            outcomes += self._write(waiting, part, deadline)
        return outcomes

    def _write_once(self, waiting: _Queue, request: producer_pb2.ProduceRequest, deadline: float) -> Outcomes:
        count = len(request.records.records)
        if time.monotonic() >= deadline:
            raise Error("REQUEST_TIMED_OUT", f"earlier records of the partition took {self.timeout} s", retriable=True)
        if waiting.identity is None or waiting.is_in_doubt:
            waiting.identity = self._next_identity(waiting, deadline)
            waiting.sequence, waiting.is_in_doubt = 0, False
        request.producer.producer_id, request.producer.producer_epoch = waiting.identity
        request.producer.sequence = waiting.sequence
        try:
            answer = self._connection.call("ProducerService/Produce", request, producer_pb2.ProduceResponse, deadline)
            offsets = [position.offset for position in answer.positions]
        except Error as error:
            if error.code != "DUPLICATE_SEQUENCE":
                is_lost = error.code in _SEQUENCE_LOST
                waiting.is_in_doubt = not self._transactional_id and (is_lost or error.maybe_written)
                if waiting.is_in_doubt and not error.maybe_written and waiting.sequence > 0:
                    return self._write_once(waiting, request, deadline)
                raise
            offsets = [-1] * count
        waiting.sequence = (waiting.sequence + count) & 0x7FFFFFFF
        return offsets

    def _next_identity(self, waiting: _Queue, deadline: float) -> Identity:
        """A partition begins with the producer's identity. A higher epoch makes the broker refuse late requests."""
        if waiting.identity:
            return self.init_producer(waiting.identity, deadline)
        with self._identity_lock:
            self._identity = self._identity or self.init_producer(None, deadline)
            return self._identity

    def init_producer(self, current: Identity | None, deadline: float, timeout_ms: int | None = None) -> Identity:
        """Gets a new identity, or the one after `current`."""
        request = producer_pb2.InitProducerRequest(
            transactional_id=self._transactional_id, transaction_timeout_ms=timeout_ms
        )
        if current:
            request.producer_id, request.producer_epoch = current
        try:
            method = "ProducerService/InitProducer"
            answer = self._connection.call(method, request, producer_pb2.InitProducerResponse, deadline)
        except Error as error:
            error.maybe_written = False
            raise
        return answer.producer_id, answer.producer_epoch

    def begin_transaction(self, identity: Identity, transaction: object) -> None:
        """Starts all sequences at 0. No batch may be unfinished."""
        with self._lock:
            self._identity, self._transaction = identity, transaction
            self._queues.clear()
            self._failed.clear()

    def end_transaction(self) -> Error | None:
        """Refuses further records of the transaction, also those that wait for room, and flushes."""
        with self._lock:
            self._transaction = None
        return self.flush()

    def forget_failure(self, batch: _Batch, index: int) -> None:
        """Notes that the application knows a failure. In a transaction it must still prevent the commit."""
        with self._lock:
            if not self._transactional_id:
                batch.unseen.pop(index, None)
            if not batch.unseen:
                self._failed.pop(batch, None)

    def begin_flush(self) -> list[_Batch]:
        """Ends the linger. Returns the batches to wait for."""
        with self._lock:
            self._hurry_all()
            return [*self._failed, *self._unfinished]

    def end_flush(self, batches: list[_Batch]) -> Error | None:
        """Returns the first unseen failure of the batches, also if another flush has returned it meanwhile."""
        with self._lock:
            for batch in batches:
                self._failed.pop(batch, None)
            return next((error for batch in batches for error in batch.unseen.values()), None)

    def flush(self) -> Error | None:
        """Waits for all earlier records. Returns the first failure that the application does not know yet."""
        batches = self.begin_flush()
        wait([batch.done for batch in batches])
        return self.end_flush(batches)

    def close(self) -> Error | None:
        """Refuses further records, flushes, and ends the threads."""
        with self._lock:
            self._closed.set()
        failure = self.flush()
        with self._lock:
            for _ in range(self._threads):
                self._due.put((0.0, None))
            self._threads = 0
        return failure
