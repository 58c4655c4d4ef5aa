"""The client, which makes all other objects."""

import atexit
import os
import weakref
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack

from typing_extensions import Self, Unpack

from . import _admin
from ._admin import Topic
from ._connection import Connection
from ._consumer import Consumer
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions
from ._producer import Producer
from ._reader import Reader
from ._records import Record
from ._sender import Sender
from ._subscription import Subscription
from ._transaction import TransactionalProducer


class Client:
    """A connection to a cluster. Threads may share it. The end of a `with` block closes it.

    `addresses` has one or more brokers or proxies as HOST:PORT, in a list or separated by commas. The default is
    THALWEG_BOOTSTRAP, or else 127.0.0.1:9292. The client connects at its first call.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._connection = Connection(addresses, options)
        # The threads of a sender keep it alive until it is closed.
        self._senders: weakref.WeakSet[Sender] = weakref.WeakSet()
        self._consumers: weakref.WeakSet[Consumer] = weakref.WeakSet()
        atexit.register(self._close_at_exit)

    def producer(self, topic: str, **options: Unpack[ProducerOptions]) -> Producer:
        """Returns a producer for the topic. Keep it for many records."""
        return Producer(self._sender(options), topic)

    def transactional_producer(
        self, transactional_id: str, *, transaction_timeout: float = 60.0, **options: Unpack[ProducerOptions]
    ) -> TransactionalProducer:
        """Returns a producer of transactions. Each process needs its own id, which it keeps through restarts.

        The cluster aborts a transaction that is open for longer than `transaction_timeout` seconds.
        """
        sender = self._sender(options, transactional_id)
        return TransactionalProducer(self._connection, sender, transactional_id, transaction_timeout)

    def _sender(self, options: ProducerOptions, transactional_id: str = "") -> Sender:
        sender = Sender(self._connection, options, transactional_id)
        self._senders.add(sender)
        return sender

    def consumer(self, topics: str | Sequence[str], *, group: str, **options: Unpack[ConsumerOptions]) -> Consumer:
        """Returns a member of the group. The members share the partitions of the topics."""
        consumer = Consumer(self._connection, Subscription(self._connection, topics, group, options))
        self._consumers.add(consumer)
        return consumer

    def read(self, topic: str, **options: Unpack[ReadOptions]) -> Iterator[Record]:
        """Reads a topic without a group, and commits nothing. Each partition's records come in order."""
        reader = Reader(self._connection, topic, options)
        return (record for records in iter(reader.poll, None) for record in records)

    def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str] | None = None,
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
        """Deletes a topic with all its records."""
        _admin.delete_topic(self._connection, name)

    def close(self) -> None:
        """Closes the consumers, then the producers, then the connections. Raises the failures of their `close`.

        A handler or a signal handler must call `Consumer.stop` instead.
        """
        atexit.unregister(self._close_at_exit)
        with ExitStack() as stack:
            stack.callback(self._connection.close)
            for sender in list(self._senders):
                stack.callback(Producer(sender, "").close)
            for consumer in list(self._consumers):
                stack.callback(consumer.close)

    def _close_at_exit(self) -> None:
        """Writes the buffered records of a client that was not closed. A forked process has none of its threads."""
        if self._connection.pid in (None, os.getpid()):
            self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
