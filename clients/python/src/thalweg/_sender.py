"""Collects records in batches, and writes each batch once.

Each partition has a queue of batches, and a second one for delayed records. A queue has its own sequence, and at most
one request under way. A pool of threads serves the queues. By default, a batch waits for more records only while the
producer has a request under way.
The threads live only while there are batches. They are no daemons, so a process that ends waits for them, also a child
of multiprocessing.
"""

import itertools
import math
import queue
import random
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta

from . import _admin, _delays, _tracing
from ._connection import Connection
from ._delivery import Batch, Delivery, Outcomes, outcomes_of, position
from ._durations import to_seconds
from ._environment import before_termination, has_program_ended, is_multiprocessing_child, start_thread
from ._errors import Error, OffsetConflict, copy, log
from ._exit_status import check_at_child_exit
from ._options import ProducerOptions, SendOptions, check_names
from ._partitioner import partition_for_key
from ._records import Data, Headers, Message, Position, check_time, encode, encode_headers, encode_id, to_bytes
from ._waiting import STEP, Cancelled, Line, after_fork, holding, now, sleep_until, wait
from ._weak_sets import snapshot
from .v1 import common_pb2, producer_pb2

Identity = tuple[int, int]
"""A producer id and its epoch."""

_MESSAGE_ID = "thalweg-message-id"
# A batch stays below the 1 MiB that nginx allows for a request by default.
_BATCH_BYTES = 512 << 10
_MAX_RECORD_BYTES = 63 << 20
# Without the option `linger`, a batch waits at most this long for the requests that are under way.
_MAX_ADAPTIVE_LINGER = timedelta(milliseconds=5)
# The bytes that a record and a header count beside their data.
_RECORD_OVERHEAD = 64
_HEADER_OVERHEAD = 16
# How long SIGTERM waits for the buffers of a child of multiprocessing.
_LAST_SECONDS = 3.0
_MAX_THREADS = 32
_MAX_FAILED_BATCHES = 1_000
_MAX_FAILED_SENDERS = 100
# A number of partitions routes keys only for so many seconds after its request. Adding partitions waits as long.
_COUNT_LEASE = 2.0
# The seconds between two lookups for records without a key.
_METADATA_AGE = 30.0
# A partition whose write takes longer gets no further records without a key, in seconds.
_STALL_TIME = 1.0
# With these codes, one record can cause the refusal of its whole batch.
_INVALID_RECORD = {"INVALID_RECORD", "MESSAGE_TOO_LARGE", "INVALID_TIMESTAMP", "INVALID_REQUEST", "POLICY_VIOLATION"}
# With these codes, the broker has forgotten the producer's sequence, for example after a quiet week.
_SEQUENCE_LOST = {"UNKNOWN_PRODUCER_ID", "OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH"}


@dataclass(eq=False)
class _Queue:
    """The waiting batches of one partition."""

    batches: deque[Batch] = field(default_factory=deque)
    is_scheduled: bool = False
    identity: Identity | None = None
    sequence: int = 0
    # Whether the next write needs a new epoch, because the broker's sequence is not known.
    is_in_doubt: bool = False
    # When the write began that is under way.
    writing_since: float = math.inf


@dataclass
class _Topic:
    id: str
    partitions: int
    looked_up_at: float
    # The partitions that have a leader, or all if none has.
    online: list[int]
    # When the answered lookup and the newest lookup began. The lease also runs while the process is frozen, so these
    # are monotonic times.
    leased_at: float = -math.inf
    renewed_at: float = -math.inf
    # Selects the one that gets the records without a key. It changes with each batch.
    sticky: int = field(default_factory=lambda: random.randrange(1 << 30))

    def keyless(self) -> int:
        """Returns the partition for a record without a key."""
        online = self.online
        return online[self.sticky % len(online)]

    def common_partition(self, keys: list[bytes | None]) -> int:
        """Returns the partition for a conditional write that names none."""
        found = {None if key is None else partition_for_key(key, self.partitions) for key in keys}
        partition = 0 if self.partitions == 1 else found.pop() if len(found) == 1 else None
        if partition is None:
            raise Error("INVALID_REQUEST", "expected_offset needs a partition, or keys that all have the same one")
        return partition


class Sender:
    """The buffer and the threads of one producer."""

    def __init__(self, connection: Connection, options: ProducerOptions, transactional_id: str = "") -> None:
        check_names(options, ProducerOptions)
        self._connection, self._transactional_id = connection, transactional_id
        self._is_adaptive = "linger" not in options
        self._linger = to_seconds("linger", options.get("linger", _MAX_ADAPTIVE_LINGER))
        self._buffer_bytes = options.get("buffer_bytes", 32 << 20)
        self.timeout = to_seconds("delivery_timeout", options.get("delivery_timeout", timedelta(minutes=2)))
        if not 0 <= self._linger < self.timeout or self._buffer_bytes <= 0:
            raise ValueError("linger must be from 0 to below delivery_timeout, and buffer_bytes above 0")
        self._is_closed = False
        self._topics: dict[str, _Topic] = {}
        self._unfinished: set[Batch] = set()
        self._reset()
        _senders.add(self)

    def _reset(self) -> None:
        """Makes what a forked process cannot inherit. It must not write the parent's records, or use its identity."""
        for batch in self._unfinished:
            batch.outcomes = [Error("CLOSED", "the parent process writes this record", False, True)] * batch.count
        self.lock = threading.Lock()
        # Notified when a batch has ended.
        self._room = threading.Condition(self.lock)
        # Notified when a batch should stop waiting for more records.
        self._hurry = threading.Condition(self.lock)
        # The key is the topic, the partition, and whether the records are delayed.
        self._queues: dict[tuple[str, int, bool], _Queue] = {}
        # The oldest batch comes first, so that no batch waits for a thread beyond its deadline.
        self._due: queue.PriorityQueue[tuple[float, int, _Queue]] = queue.PriorityQueue()
        self._numbers = itertools.count()
        self._unfinished = set()
        # The batches with unseen failures since the last flush.
        self._failed: dict[Batch, None] = {}
        # Identifies the open transaction.
        self._transaction: object = None
        self._used_bytes = self._threads = self._scheduled = 0
        # The number of batches that are being written.
        self._in_flight = 0
        self._identity: Identity | None = None
        self._identity_lock, self._lookup_lock = threading.Lock(), threading.Lock()
        # The topic, the time and the error of the last lookup that failed.
        self._failed_lookup: tuple[str, float, Error] | None = None
        # Why the last attempt to write has failed.
        self._cause: Error | None = None
        self.line = Line()
        """The calls of `send` that wait for asyncio."""

    def look_up(self, topic: str, began: float) -> _Topic:
        """Gets the number of partitions for a call that began at this time. Calls at the same time share one lookup."""
        expired = time.monotonic() - _COUNT_LEASE
        with holding(self._lookup_lock):
            if (known := self._topics.get(topic)) and known.looked_up_at > began and known.leased_at > expired:
                return known
            if (failed := self._failed_lookup) and failed[0] == topic and failed[1] > began:
                raise copy(failed[2])
            try:
                return self._look_up_now(topic, max(began + self.timeout, now() + 1))
            except Error as error:
                self._failed_lookup = None if isinstance(error, Cancelled) else (topic, now(), copy(error))
                raise

    def _look_up_now(self, topic: str, deadline: float) -> _Topic:
        requested_at = time.monotonic()
        answer = _admin.metadata(self._connection, topic, deadline)
        found = answer.partitions
        online = [one.partition for one in found if one.leader_id >= 0] or list(range(len(found)))
        with self.lock:
            known = self._topics.setdefault(topic, _Topic(answer.topic_id, len(found), 0, online))
            if requested_at >= known.leased_at:
                # A topic never loses partitions, so a lower number is outdated.
                if answer.topic_id != known.id or len(found) >= known.partitions:
                    known.id, known.partitions, known.online = answer.topic_id, len(found), online
                known.looked_up_at = now()
                known.leased_at, known.renewed_at = requested_at, max(requested_at, known.renewed_at)
            return known

    def _renew(self, topic: str) -> None:
        """Looks a topic up in the background. After a failure, the lease ends, and a `send` reports the cause."""

        def renew() -> None:
            with suppress(Error):
                self._look_up_now(topic, now() + _COUNT_LEASE / 2)

        self._topics[topic].renewed_at = time.monotonic()
        start_thread("lookup", renew)

    def send(
        self,
        topic: str,
        value: Data,
        key: Data,
        headers: Headers,
        partition: int | None,
        timestamp_ms: int | None,
        options: SendOptions | None = None,
        rest: Sequence[Message] = (),
        transaction: object = None,
        began: float | None = None,
        block: bool = True,
    ) -> Delivery:
        """Adds a record to its batch. Without `block`, raises BlockingIOError if that needs a wait.

        `rest` has the further records of a conditional write.
        """
        span = _tracing.start_send(topic, self._connection.server)
        try:
            # Calls are expensive here, so the usual types need none.
            value = value if type(value) is bytes else to_bytes(value)
            key = None if key is None else to_bytes(key)
            encoded = encode_headers(headers, span)
            size = _RECORD_OVERHEAD + len(value or b"") + len(key or b"")
            is_delayed, expected, message_id = False, None, None
            others: Sequence[common_pb2.Record] = ()
            if options:
                check_names(options, SendOptions)
                if added := _delays.headers(options, key is not None):
                    encoded = [one for one in encoded if one.key not in _delays.HEADERS] + added
                if (given_id := options.get("message_id")) is not None:
                    encoded.append(common_pb2.Header(key=_MESSAGE_ID, value=encode_id("message_id", given_id)))
                is_delayed, expected = bool(added), options.get("expected_offset")
                if expected is not None and (type(expected) is not int or expected < 0):
                    raise Error("INVALID_REQUEST", f"expected_offset must be an integer from 0 on, not {expected!r}")
                others = [encode(one, span) for one in rest]
                size += sum(_RECORD_OVERHEAD + _HEADER_OVERHEAD * len(one.headers) + one.ByteSize() for one in others)
            for header in encoded:
                size += _HEADER_OVERHEAD + header.ByteSize()
                if header.key == _MESSAGE_ID:
                    message_id = header.value
            if size > self._buffer_bytes or size > _MAX_RECORD_BYTES:
                limit = min(self._buffer_bytes, _MAX_RECORD_BYTES)
                raise Error("MESSAGE_TOO_LARGE", f"the record needs {size} bytes, and this producer's limit is {limit}")
            if timestamp_ms is not None:
                check_time("timestamp_ms", timestamp_ms)
            hashed = message_id if key is None else key
            needs_lease = partition is None and (hashed is not None or expected is not None)
            known, called_at = self._topics.get(topic), time.monotonic()
            if (
                known is None
                or (needs_lease and called_at - known.leased_at > _COUNT_LEASE)
                or (partition is not None and partition >= known.partitions)
            ):
                if not block:
                    raise BlockingIOError
                known = self.look_up(topic, began or now())
            elif called_at - known.renewed_at > (_COUNT_LEASE / 2 if needs_lease else _METADATA_AGE):
                self._renew(topic)
            if partition is None and expected is not None:
                partition = known.common_partition([key, *(to_bytes(one.key) for one in rest)])
            elif partition is None:
                partition = known.keyless() if hashed is None else partition_for_key(hashed, known.partitions)
            elif not 0 <= partition < known.partitions:
                raise Error("UNKNOWN_PARTITION", f"topic {topic} has the partitions 0 to {known.partitions - 1}")
            with self.lock:
                if self._used_bytes + size > self._buffer_bytes:
                    self._wait_for_room(size, began or now(), block)
                if self._is_closed:
                    raise Error("CLOSED", "the producer is closed")
                if transaction is not self._transaction:
                    raise Error("CLOSED", "the transaction has ended")
                waiting = self._queues.get((topic, partition, is_delayed))
                batch = waiting.batches[-1] if waiting and waiting.batches and expected is None else None
                # All records of a batch share its deadline, so an old batch takes no further ones.
                if not batch or batch.size + size > _BATCH_BYTES or time.monotonic() > batch.open_until:
                    batch = self._add_batch(topic, partition, is_delayed, expected)
                assert batch.request is not None
                batch.request.records.records.add(key=key, value=value, headers=encoded, timestamp_ms=timestamp_ms)
                if message_id:
                    batch.has_message_ids = True
                if others:
                    batch.request.records.records.extend(others)
                    batch.has_message_ids |= any(header.key == _MESSAGE_ID for one in others for header in one.headers)
                if span:
                    batch.spans[batch.count] = span
                batch.size += size
                batch.count += 1
                self._used_bytes += size
                delivery = Delivery(batch, batch.count - 1)
                if self._threads:
                    return delivery
        except BaseException as failure:
            if span and not isinstance(failure, BlockingIOError):
                _tracing.end_send(span, failure)
            raise
        # No thread can start while the interpreter ends, as in a function of atexit.
        batch.is_hurried = True
        while not self._due.empty():
            self._write_next(self._due.get()[2])
        return delivery

    def _wait_for_room(self, size: int, began: float, block: bool) -> None:
        if not block:
            raise BlockingIOError
        self._hurry_all()

        def has_room() -> bool:
            return self._used_bytes + size <= self._buffer_bytes or self._is_closed

        if not wait(lambda seconds: self._room.wait_for(has_room, seconds), began + self.timeout):
            raise self.timed_out("BUFFER_FULL", f"the buffer had no room for {self.timeout} s")

    def timed_out(self, code: str, text: str, maybe_written: bool = False) -> Error:
        """Returns the error of a wait that ran out of time, with the reason why records are not written."""
        return Error(code, f"{text}; the last failure: {self._cause}" if self._cause else text, True, maybe_written)

    def _hurry_all(self) -> None:
        for batch in self._unfinished:
            batch.is_hurried = True
        self._hurry.notify_all()

    def _add_batch(self, topic: str, partition: int, is_delayed: bool, expected: int | None) -> Batch:
        self._connection.check_usable()
        # A batch of a transaction never gets the identity of a later one.
        fresh = _Queue(identity=self._identity if self._transactional_id else None)
        waiting = self._queues.setdefault((topic, partition, is_delayed), fresh)
        request = producer_pb2.ProduceRequest(
            topic=topic, partition=partition, transactional_id=self._transactional_id, positions_optional=True
        )
        batch = Batch(self, request, topic, partition, now(), time.monotonic() + self._linger + self.timeout / 100)
        if is_delayed:
            request.delay.SetInParent()
        batch.is_hurried = self._is_adaptive and not self._in_flight
        if expected is not None:
            # A conditional write is a batch of its own.
            request.expected_offset, batch.open_until, batch.is_hurried = expected, -math.inf, True
        if waiting.batches:
            self._leave_sticky(topic, partition)
            self._hurry.notify_all()
        waiting.batches.append(batch)
        self._unfinished.add(batch)
        if not waiting.is_scheduled:
            waiting.is_scheduled = True
            self._scheduled += 1
            self._due.put((batch.created, next(self._numbers), waiting))
            if self._threads < min(self._scheduled, _MAX_THREADS):
                if is_multiprocessing_child():
                    before_termination(_write_last_records)
                    check_at_child_exit(_has_unseen_loss)
                self._threads += start_thread("producer", self._work)
        return batch

    def _leave_sticky(self, topic: str, partition: int) -> None:
        known, stalled = self._topics[topic], now() - _STALL_TIME
        if known.keyless() != partition:
            return
        # One step more than a round, so that it also moves on if all partitions are stalled.
        for _ in range(len(known.online) + 1):
            known.sticky += 1
            waiting = self._queues.get((topic, known.keyless(), False))
            if not waiting or waiting.writing_since > stalled:
                return

    def _work(self) -> None:
        ended_at = math.inf
        while True:
            if not threading.current_thread().daemon and has_program_ended():
                # A daemon thread that goes on sending must not keep the process alive.
                ended_at = min(ended_at, now())
                has_earlier = any(batch.created <= ended_at for batch in self._unfinished.copy())
                if not has_earlier and start_thread("producer", self._work):
                    return
            try:
                waiting = self._due.get(timeout=STEP)[2]
            except queue.Empty:
                with self.lock:
                    if self._threads > self._scheduled:
                        self._threads -= 1
                        return
            else:
                self._write_next(waiting)

    def _write_next(self, waiting: _Queue) -> None:
        with self.lock:
            batch = waiting.batches[0]
            while not batch.is_hurried and (linger := batch.created + self._linger - now()) > 0:
                is_due = self._hurry.wait_for(lambda: batch.is_hurried or len(waiting.batches) > 1, min(linger, STEP))
                if is_due or not threading.main_thread().is_alive():
                    break
            waiting.batches.popleft()
            waiting.writing_since = now()
            self._leave_sticky(batch.topic, batch.partition)
            request, batch.request = batch.request, None
            self._in_flight += 1
        outcomes = self._write(waiting, batch, request)[: batch.count] if request and batch.count else []
        # Before the outcomes are told, so that the caller's next record finds the producer idle.
        with self.lock:
            self._in_flight -= 1
            if self._is_adaptive and not self._in_flight and len(self._unfinished) > 1:
                self._hurry_all()
        self._finish(batch, outcomes)
        with self.lock:
            waiting.writing_since = math.inf
            if waiting.batches:
                self._due.put((waiting.batches[0].created, next(self._numbers), waiting))
            else:
                waiting.is_scheduled = False
                self._scheduled -= 1

    def _finish(self, batch: Batch, outcomes: Outcomes) -> None:
        """Gives a batch its outcomes, unless it has some, and tells all that wait for them."""
        with self.lock:
            if batch.outcomes is not None:
                return
            if not isinstance(outcomes, range):
                batch.unseen = {index: outcome for index, outcome in enumerate(outcomes) if isinstance(outcome, Error)}
            if batch.unseen and len(self._failed) < _MAX_FAILED_BATCHES:
                self._failed[batch] = None
                if not self._transactional_id and len(_failed_senders) < _MAX_FAILED_SENDERS:
                    _failed_senders.add(self)
            listeners, batch.listeners, batch.outcomes = batch.listeners, {}, outcomes
            awaited = set(listeners.values())
            unawaited = [error for index, error in batch.unseen.items() if index not in awaited]
            self._used_bytes -= batch.size
            self._room.notify_all()
        # A conflict is a usual answer, and the caller may ask for it later. Otherwise `flush` raises it.
        if unawaited and not self._transactional_id and not isinstance(unawaited[-1], OffsetConflict):
            self._connection.failures.add(len(unawaited), batch.topic, unawaited[-1])
        while batch.spans:
            index, span = batch.spans.popitem()
            outcome = outcomes[index]
            _tracing.end_send(span, outcome if isinstance(outcome, Error) else position(batch.partition, outcome))
        for listener in listeners:
            try:
                listener()
            except BaseException:  # noqa: BLE001 (the thread must go on)
                log.exception("the callback of a delivery has failed")
        with self.lock:
            self._unfinished.discard(batch)
        batch.done.set()

    def give_up(self, error: Error) -> None:
        """Lets all unfinished records fail. A request that is under way is not repeated."""
        with self.lock:
            self._hurry_all()
            batches = [(batch, batch.request is None) for batch in self._unfinished]
            for batch, _ in batches:
                batch.request = None
        for batch, is_sent in batches:
            self._finish(batch, [Error(error.code, error.message, False, is_sent)] * batch.count)

    def _write(self, waiting: _Queue, batch: Batch, request: producer_pb2.ProduceRequest) -> Outcomes:
        """Writes a batch. If the broker refuses a record of it, writes its halves, so that the record fails alone."""
        records = request.records.records
        try:
            return self._write_once(waiting, batch, request)
        except Error as error:
            is_whole = len(records) == 1 or request.HasField("expected_offset")
            if error.code not in _INVALID_RECORD or error.maybe_written or is_whole:
                return [copy(error)] * len(records)
        except Exception as cause:  # noqa: BLE001 (otherwise the records would wait for ever)
            waiting.is_in_doubt = not self._transactional_id
            return [Error("INTERNAL", repr(cause), maybe_written=True)] * len(records)
        outcomes: list[int | Position | Error] = []
        for half in records[: len(records) // 2], records[len(records) // 2 :]:
            part = producer_pb2.ProduceRequest(
                topic=request.topic,
                partition=request.partition,
                transactional_id=request.transactional_id,
                records=common_pb2.RecordSet(records=half),
                delay=request.delay if request.HasField("delay") else None,
            )
            outcomes += self._write(waiting, batch, part)
        return outcomes

    def _write_once(self, waiting: _Queue, batch: Batch, request: producer_pb2.ProduceRequest) -> Outcomes:
        count, deadline = len(request.records.records), batch.created + self.timeout

        def on_retry(cause: Error) -> None:
            self._cause = copy(cause)
            if batch.outcomes is not None:
                raise cause

        if now() >= deadline or batch.outcomes is not None:
            raise self.timed_out("REQUEST_TIMED_OUT", f"earlier records of the partition took {self.timeout} s")
        if waiting.identity is None or waiting.is_in_doubt:
            waiting.identity = self._next_identity(waiting, deadline, on_retry)
            waiting.sequence, waiting.is_in_doubt = 0, False
        request.producer.producer_id, request.producer.producer_epoch = waiting.identity
        request.producer.sequence = waiting.sequence
        if request.HasField("delay") or request.HasField("expected_offset") or batch.has_message_ids:
            # A broker that would ignore these options refuses this routing.
            request.routing = common_pb2.ROUTING_ANY_RECENT_BROKER
        try:
            method = "ProducerService/Produce"
            answer = self._connection.call(method, request, producer_pb2.ProduceResponse, deadline, on_retry)
            offsets = outcomes_of(answer, batch.partition, count)
        except Error as error:
            if error.code != "DUPLICATE_SEQUENCE":
                is_lost = error.code in _SEQUENCE_LOST
                waiting.is_in_doubt = not self._transactional_id and (is_lost or error.maybe_written)
                if waiting.is_in_doubt and not error.maybe_written and waiting.sequence > 0:
                    return self._write_once(waiting, batch, request)
                if isinstance(error, OffsetConflict):
                    if error.maybe_written and error.may_fit_later:
                        text = f"an attempt without an answer may still be written. The last one: {error.message}"
                        raise Error("WRITE_INTERRUPTED", text, True, True) from None
                    # The broker would have recognised an earlier attempt that it has written.
                    error.maybe_written = False
                raise
            offsets = [-1] * count
        waiting.sequence = (waiting.sequence + count) & 0x7FFFFFFF
        self._cause = None
        return offsets

    def _next_identity(self, waiting: _Queue, deadline: float, on_retry: Callable[[Error], None]) -> Identity:
        """A partition begins with the producer's identity. A higher epoch makes the broker refuse late requests."""
        if waiting.identity:
            return self.init_producer(waiting.identity, deadline, on_retry=on_retry)
        with self._identity_lock:
            self._identity = self._identity or self.init_producer(None, deadline, on_retry=on_retry)
            return self._identity

    def init_producer(
        self,
        current: Identity | None,
        deadline: float,
        timeout_ms: int | None = None,
        on_retry: Callable[[Error], None] | None = None,
    ) -> Identity:
        """Gets a new identity, or the one after `current`."""
        request = producer_pb2.InitProducerRequest(
            transactional_id=self._transactional_id, transaction_timeout_ms=timeout_ms
        )
        if current:
            request.producer_id, request.producer_epoch = current
        try:
            method = "ProducerService/InitProducer"
            answer = self._connection.call(method, request, producer_pb2.InitProducerResponse, deadline, on_retry)
        except Error as error:
            error.maybe_written = False
            raise
        return answer.producer_id, answer.producer_epoch

    def begin_transaction(self, identity: Identity, transaction: object) -> None:
        """Starts all sequences at 0. No batch may be unfinished."""
        with self.lock:
            self._identity, self._transaction = identity, transaction
            self._queues.clear()
            self._failed.clear()

    def end_transaction(self) -> None:
        """Refuses further records of the transaction, also those that wait for room."""
        with self.lock:
            self._transaction = None

    def forget_failure(self, batch: Batch, index: int) -> None:
        """Notes that the application knows a failure. In a transaction it must still prevent the commit."""
        with self.lock:
            if not self._transactional_id:
                batch.unseen.pop(index, None)
            if not batch.unseen:
                self._drop_reported([batch])

    def _drop_reported(self, batches: list[Batch]) -> None:
        """Takes batches off the list of failed ones. It needs the lock."""
        for batch in batches:
            self._failed.pop(batch, None)
        if not self._failed:
            _failed_senders.discard(self)

    def wait_for_topic(self, topic: str, deadline: float) -> None:
        """Waits until the earlier records of a topic are written or have failed. `flush` still reports failures."""
        # The calls of asyncio that wait for room or for a lookup are earlier too.
        if not self.line.calls or sleep_until(self.line.submit(lambda: None).done, deadline):
            with self.lock:
                batches = [batch for batch in self._unfinished if batch.topic == topic and batch.outcomes is None]
                if batches:
                    self._hurry_all()
            if all(wait(batch.done.wait, deadline) for batch in batches):
                return
        raise self.timed_out("WAIT_TIMED_OUT", f"earlier records for {topic} have no acknowledgement yet")

    def begin_flush(self) -> list[Batch]:
        """Ends the linger. Returns the batches to wait for."""
        with self.lock:
            self._hurry_all()
            return [*self._failed, *self._unfinished]

    def end_flush(self, batches: list[Batch], deadline: float) -> Error | None:
        """Waits for the batches. Returns their first unseen failure, also if another flush has returned it."""
        if not all(wait(batch.done.wait, deadline) for batch in batches):
            return self.timed_out("WAIT_TIMED_OUT", "some records have no acknowledgement yet", True)
        with self.lock:
            self._drop_reported(batches)
            return next((error for batch in batches for error in batch.unseen.values()), None)

    def flush(self, deadline: float) -> Error | None:
        """Waits for all earlier records. Returns the first failure that the application does not know yet."""
        return self.end_flush(self.begin_flush(), deadline)

    def close(self, deadline: float) -> Error | None:
        """Refuses further records, and flushes. The records that are left at the deadline fail."""
        try:
            sleep_until(lambda: not self.line.calls, deadline)
            with self.lock:
                self._is_closed = True
                self._room.notify_all()
            return self.flush(deadline)
        finally:
            self._is_closed = True
            self.give_up(self.timed_out("CLOSED", "the producer was closed before the acknowledgement"))
            _failed_senders.discard(self)


_senders: weakref.WeakSet[Sender] = weakref.WeakSet()
# Keeps dropped producers and their clients alive, so that `Client.close` can raise their failures.
_failed_senders: set[Sender] = set()


def _write_last_records() -> None:
    """Gives the buffers some seconds, and logs what is left. It takes no lock, because a signal handler calls it."""
    senders = [sender for sender in _senders if not sender._transactional_id]

    def unfinished() -> list[Batch]:
        return [batch for sender in senders for batch in sender._unfinished.copy()]

    for batch in unfinished():
        batch.is_hurried = True
    if not sleep_until(lambda: not unfinished(), now() + _LAST_SECONDS):
        log.error("the process ends before %d record(s) are acknowledged", sum(batch.count for batch in unfinished()))
    for sender in senders:
        sender._connection.failures.flush()


def _has_unseen_loss() -> bool:
    """Waits for the buffers of the open producers. Logs the failures that the program has not seen.

    It does not close the clients, because a forked child shares their consumers and transactions with its parent.
    """
    senders = [sender for sender in snapshot(_senders) if not sender._transactional_id and not sender._is_closed]
    errors = [error for sender in senders if (error := sender.close(math.inf))]
    for error in errors:
        log.error("closing a producer at the end of the process: %s", error)
    return bool(errors)


def _reset_all() -> None:
    _failed_senders.clear()
    for sender in _senders:
        sender._reset()


after_fork(_reset_all)
