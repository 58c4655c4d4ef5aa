"""The Python client of Thalweg. Begin with `Client`. `thalweg.aio` has the same API for asyncio."""

from ._admin import Partition, Topic
from ._client import Client
from ._consumer import Consumer
from ._errors import Error
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions
from ._partitioner import partition_for_key
from ._producer import Producer
from ._records import Position, Record
from ._sender import Delivery
from ._transaction import Transaction, TransactionalProducer

__all__ = [
    "Client",
    "ClientOptions",
    "Consumer",
    "ConsumerOptions",
    "Delivery",
    "Error",
    "Partition",
    "Position",
    "Producer",
    "ProducerOptions",
    "ReadOptions",
    "Record",
    "Topic",
    "Transaction",
    "TransactionalProducer",
    "partition_for_key",
]
