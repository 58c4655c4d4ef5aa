"""The Python client of Thalweg. Begin with `Client`. `thalweg.aio` has the same API for asyncio."""

from ._admin import Partition, PartitionLag, Topic
from ._client import Client
from ._consumer import Consumer
from ._delivery import Delivery
from ._errors import Error, PermanentError
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions, RunOptions
from ._partitioner import partition_for_key
from ._producer import Producer
from ._records import Position, Record, TopicPartition
from ._subscription import Health
from ._transaction import Transaction, TransactionalProducer

__all__ = [
    "Client",
    "ClientOptions",
    "Consumer",
    "ConsumerOptions",
    "Delivery",
    "Error",
    "Health",
    "Partition",
    "PartitionLag",
    "PermanentError",
    "Position",
    "Producer",
    "ProducerOptions",
    "ReadOptions",
    "Record",
    "RunOptions",
    "Topic",
    "TopicPartition",
    "Transaction",
    "TransactionalProducer",
    "partition_for_key",
]
