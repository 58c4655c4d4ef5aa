"""The client, which makes all other objects."""

import atexit
import math
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from datetime import datetime, timedelta
from itertools import islice
from operator import index
from typing import Any, Self, Unpack, cast, overload

from google.protobuf.message import Message

from . import _admin, _dead_records, _delays, _filters, _queues
from ._admin import PartitionLag, ResetTarget, Topic
from ._connection import Connection
from ._consumer import Consumer
from ._dead_records import DeadRecord, Redrive
from ._delays import Cancellation, Rescheduling
from ._durations import Timeout
from ._errors import Error, log
from ._exit_status import fail_at_exit
from ._filters import FilterStart
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions
from ._producer import Producer
from ._queues import Queue
from ._reader import Reader
from ._records import DelayedRecord, Record
from ._schemas import Schema, Schemas, decoding, encoding
from ._sender import Sender
from ._settings import Setting
from ._stubs import StubChannel
from ._subscription import Subscription
from ._table import Table, calling
from ._table_copy import DEFAULT_MAX_BYTES, Change
from ._table_feed import Feed, Notify
from ._transaction import TransactionalProducer
from ._waiting import deadline_in, now
from ._weak_sets import snapshot
from ._work_stream import WorkStream
from ._worker import Worker


class Client:
    """A connection to a cluster. Threads may share it. The end of a `with` block closes it.

    `addresses` has one or more brokers or proxies as HOST:PORT, in a list or separated by commas. The default is
    THALWEG_BOOTSTRAP, or else 127.0.0.1:9292. The client connects at its first call.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._connection = Connection(addresses, options)
        self._connection.owner = self
        self._schemas = Schemas(self._connection)
        # The threads of a sender keep it alive while it has records.
        self._senders: weakref.WeakSet[Sender] = weakref.WeakSet()
        self._transactional: weakref.WeakSet[TransactionalProducer] = weakref.WeakSet()
        self._consumers: weakref.WeakSet[Consumer | Worker] = weakref.WeakSet()
        self._feeds: weakref.WeakSet[Feed] = weakref.WeakSet()
        _clients.add(self)

    def producer(self, topic: str, **options: Unpack[ProducerOptions]) -> Producer:
        """Returns a producer for the topic. Keep it for many records."""
        sender = Sender(self._connection, options)
        self._senders.add(sender)
        return Producer(sender, topic)

    def transactional_producer(
        self,
        transactional_id: str,
        *,
        transaction_timeout: timedelta = timedelta(minutes=1),
        **options: Unpack[ProducerOptions],
    ) -> TransactionalProducer:
        """Returns a producer of transactions. Each process needs its own id, which it keeps through restarts.

        The cluster aborts a transaction that is open for longer than `transaction_timeout`.
        """
        sender = Sender(self._connection, options, transactional_id)
        producer = TransactionalProducer(self._connection, sender, transactional_id, transaction_timeout)
        self._transactional.add(producer)
        return producer

    def consumer(self, topics: str | Sequence[str], *, group: str, **options: Unpack[ConsumerOptions]) -> Consumer:
        """Returns a member of the group. The members share the partitions of the topics."""
        consumer = Consumer(self._connection, Subscription(self._connection, topics, group, options))
        self._consumers.add(consumer)
        return consumer

    def worker(self, group: str, topics: str | Sequence[str], *, lock: timedelta | None = None) -> Worker:
        """Returns a worker of the queue `group`. The workers share the single records of the topics.

        `lock` is the duration of a lock. The records of a worker that has vanished are delivered again after
        that time. Default: the queue's setting.
        """
        worker = Worker(WorkStream(self._connection, group, topics, lock))
        self._consumers.add(worker)
        return worker

    def read(self, topic: str, **options: Unpack[ReadOptions]) -> Iterator[Record]:
        """Reads a topic without a group, and commits nothing. Each partition's records come in order."""
        reader = Reader(self._connection, topic, options)
        return (record for records in iter(reader.poll, None) for record in records)

    def table(
        self, topic: str, *, on_change: Callable[[Change], object] | None = None, max_bytes: int = DEFAULT_MAX_BYTES
    ) -> Table:
        """Loads the latest record of each key into memory, and returns a table that follows the topic.

        `on_change` gets each loaded key and each later change, in the table's thread. If it raises, the table fails
        with HANDLER_FAILED. Above `max_bytes` (default 256 MiB), the table fails with TABLE_FULL.
        """
        return Table(self._open_feed(topic, calling(on_change) if on_change else None, max_bytes))

    def _open_feed(self, topic: str, notify: Notify | None, max_bytes: int) -> Feed:
        feed = Feed(self._connection, topic, notify, max_bytes)
        self._feeds.add(feed)
        feed.open()
        return feed

    def encode(self, subject: str, value: object, schema: Schema | None = None, *, key: bool = False) -> bytes | None:
        """Returns a key or a value that names its schema, in the form of Confluent's serializers. None stays None.

        The subject is usually TOPIC-value or TOPIC-key. A Protobuf message needs no schema, and its file is registered
        with its imports. For other values, `schema` is registered. Without it, they use the version that was the
        latest at the first call. A value that does not fit raises `InvalidRecord`.

        Equal keys get equal bytes. For a key whose subject does not end in `-key`, set `key`.
        """
        return cast("bytes | None", self._schemas.run(encoding(subject, value, schema, key)))

    @overload
    def decode[Kind: Message](self, record: Record, kind: type[Kind], *, key: bool = False) -> Kind | None: ...
    @overload
    def decode(self, record: Record, kind: Schema | None = None, *, key: bool = False) -> Any: ...
    def decode(self, record: Record, kind: type[Message] | Schema | None = None, *, key: bool = False) -> Any:
        """Reads the value of a record, or its key, with the schema that it names. A null is None.

        Protobuf needs the class of the message as `kind`. For Avro, `kind` can be your own `Schema`: records of other
        versions then get its form, with its defaults and aliases. Data that does not fit raises `InvalidRecord`.
        """
        return self._schemas.run(decoding(record, kind, key))

    def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, Setting] | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Creates a topic. The cluster has the defaults. With `exist_ok`, an existing topic stays as it is."""
        _admin.create_topic(self._connection, name, partitions, replication_factor, configs, exist_ok)

    def list_topics(self) -> list[str]:
        """Returns the names of all topics that are not internal, in order."""
        return _admin.list_topics(self._connection)

    def describe_topic(self, name: str) -> Topic:
        """Returns the partitions and the settings of a topic."""
        return _admin.describe_topic(self._connection, name)

    def delete_topic(self, name: str) -> None:
        """Deletes a topic. By default, the cluster keeps its data for a day."""
        _admin.delete_topic(self._connection, name)

    def grow_topic(self, name: str, partitions: int, *, force: bool = False) -> None:
        """Adds partitions until the topic has this many. Keys then go to other partitions than before.

        That breaks their order, deduplication, conditional writes and tombstones. So if the topic may hold records
        that depend on their key's partition, it raises FORCE_REQUIRED, unless `force` is true.
        """
        _admin.grow_topic(self._connection, name, partitions, force)

    def topic_configs(self, name: str) -> dict[str, str]:
        """Returns all settings of a topic, also those that have their defaults."""
        return _admin.topic_configs(self._connection, name)

    def configure_topic(self, name: str, configs: Mapping[str, Setting | None]) -> None:
        """Changes these settings of a topic. None brings a default back."""
        _admin.configure_topic(self._connection, name, configs)

    def group_lag(self, group: str) -> list[PartitionLag]:
        """Returns how far a group has read each of its partitions."""
        return _admin.group_lag(self._connection, group)

    def reset_group(self, group: str, topic: str, to: ResetTarget, *, partitions: Sequence[int] | None = None) -> None:
        """Moves a group without members to "earliest", "latest", an offset or a time. Default: all partitions."""
        _admin.reset_group(self._connection, group, topic, to, partitions)

    def configure_queue(self, group: str, settings: Mapping[str, Setting | None]) -> None:
        """Changes these settings of a queue, and creates the queue if necessary. None brings a default back."""
        _queues.configure_queue(self._connection, group, settings)

    def set_queue_filter(self, group: str, filter: str | None) -> list[FilterStart]:
        """Lets a queue skip the records that fail a filter, and creates the queue if necessary. None removes it.

        Returns the offsets from which the filter applies. In other partitions, it applies to all records.
        """
        return _filters.set_queue_filter(self._connection, group, filter)

    def set_group_filter(self, group: str, filter: str | None) -> list[FilterStart]:
        """Lets a group without members skip the records that fail a filter. None removes it.

        It creates the group if necessary. Returns the committed offsets, from which the filter applies.
        """
        return _filters.set_group_filter(self._connection, group, filter)

    def group_filter(self, group: str) -> str | None:
        """Returns the filter of a group, or None."""
        return _filters.group_filter(self._connection, group)

    def describe_queue(self, group: str) -> Queue:
        """Returns the settings of a queue, and counts its workers and records."""
        return _queues.describe_queue(self._connection, group)

    def retry_dead_records(self, group: str, topic: str | None = None) -> int:
        """Delivers the dead records of a queue again, with a new count. Returns their number. Default: all topics."""
        return _dead_records.retry(self._connection, group, topic)

    def pause_queue(self, group: str) -> None:
        """Stops the deliveries of a queue. Its workers stay connected, and running jobs go on."""
        _queues.set_paused(self._connection, group, True)

    def resume_queue(self, group: str) -> None:
        """Lets a paused queue deliver again."""
        _queues.set_paused(self._connection, group, False)

    def list_dead_records(self, group: str, topic: str | None = None, *, limit: int = 100) -> list[DeadRecord]:
        """Returns the positions and reasons of up to `limit` dead records. Default: all topics."""
        return list(islice(_dead_records.iterate(self._connection, group, topic), limit))

    def get_dead_record(self, group: str, topic: str, partition: int, offset: int) -> DeadRecord:
        """Returns a dead record with its content. Raises OFFSET_OUT_OF_RANGE if the queue does not list it as dead."""
        return _dead_records.get(self._connection, group, topic, partition, offset)

    def retry_dead_record(self, group: str, topic: str, partition: int, offset: int) -> bool:
        """Redelivers one dead record, with a new count. Returns whether the queue listed it as dead."""
        return _dead_records.retry(self._connection, group, topic, index(partition), index(offset)) > 0

    def discard_dead_record(self, group: str, topic: str, partition: int, offset: int) -> bool:
        """Gives up one dead record, so that no retry or redrive delivers it. Returns whether it was dead."""
        return _dead_records.discard(self._connection, group, topic, partition, offset)

    def redrive_dead_letters(self, group: str, topic: str | None = None, *, include_unknown: bool = False) -> Redrive:
        """Writes the letters of jobs that are still dead to their topics again.

        Only this queue gets the copies. All other readers skip them.
        `include_unknown` adds the letters whose jobs the queue does not remember. Those jobs may be done already.
        """
        return _dead_records.redrive(self._connection, group, topic, include_unknown)

    def reschedule_delayed(
        self, topic: str, delay_id: str, *, delay: timedelta | None = None, deliver_at: datetime | int | None = None
    ) -> Rescheduling:
        """Atomically moves the delayed records with this id to a new time, after this client's earlier sends.

        Raises RECORD_NOT_PENDING if no such record waits, or the delivery of one has begun.
        """
        self._wait_for_sends(topic)
        return _delays.reschedule(self._connection, topic, delay_id, delay, deliver_at)

    def cancel_delayed(self, topic: str, ids: str | Iterable[str]) -> Cancellation:
        """Cancels the delayed records that have this id, or one of these ids, after this client's earlier sends.

        Raises RECORD_NOT_PENDING if an id has no waiting record, or the delivery of one has begun. The other records
        are then cancelled.
        """
        self._wait_for_sends(topic)
        return _delays.cancel(self._connection, topic, ids)

    def _wait_for_sends(self, topic: str) -> None:
        deadline = deadline_in(self._connection.timeout)
        for sender in snapshot(self._senders) + [producer._sender for producer in snapshot(self._transactional)]:
            sender.wait_for_topic(topic, deadline)

    def list_delayed(self, topic: str, *, delay_id: str | None = None, limit: int = 100) -> list[DelayedRecord]:
        """Returns up to `limit` records that wait, the next one first. Omits those of open transactions."""
        return _delays.list_records(self._connection, topic, delay_id, limit)

    def count_delayed(self, topic: str) -> int:
        """Returns the number of records that wait, with those of open transactions."""
        return _delays.count(self._connection, topic)

    def stub[Stub](self, kind: Callable[[Any], Stub]) -> Stub:
        """Returns a generated stub, such as `AdminServiceStub`, that uses this client's connection and credentials.

        Its calls are not retried. Unary calls raise `Error`, and streams raise `grpc.RpcError`.
        A call fails if any of its items does. The error's `__cause__` is the gRPC status, with the items' results.
        """
        return kind(StubChannel(self._connection))

    def close(self, timeout: Timeout | None = None) -> None:
        """Closes the consumers and workers, then the producers, then the connections. Raises their failures.

        It aborts open transactions. The records that are left after `timeout` fail. A handler or a signal
        handler must call `Consumer.stop` instead.
        """
        deadline = deadline_in(timeout)

        def close(part: Consumer | Worker | Producer | TransactionalProducer) -> None:
            part.close(None if deadline == math.inf else max(deadline - now(), 0))

        _clients.discard(self)
        consumers = snapshot(self._consumers)
        for consumer in consumers:
            consumer.stop()
        producers = [Producer(sender, "") for sender in snapshot(self._senders)]
        with ExitStack() as stack:
            stack.callback(self._connection.close)
            for feed in snapshot(self._feeds):
                stack.callback(feed.close)
            for parts in (producers, snapshot(self._transactional), consumers):
                for part in parts:
                    stack.callback(close, part)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


_clients: weakref.WeakSet[Client] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    """Ends the clients that the program has not closed. A failure makes the exit status non-zero."""
    for client in snapshot(_clients):
        try:
            client.close()
        except Error as error:
            log.error("closing a client at the end of the program: %s", error)
            fail_at_exit()
