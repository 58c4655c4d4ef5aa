"""The Python client of Thalweg. Begin with `Client`. `thalweg.aio` has the same API for asyncio."""

from ._admin import Partition, PartitionLag, Topic
from ._avro import AvroRecord
from ._client import Client
from ._consumer import Consumer
from ._dead_records import DeadRecord, Redrive, RefusedLetter
from ._delays import Cancellation, Rescheduling
from ._delivery import Delivery
from ._errors import Error, InvalidRecord, OffsetConflict, PermanentError, Reject, Retry, Snooze
from ._filters import FilterStart
from ._options import ClientOptions, ConsumerOptions, ProducerOptions, ReadOptions, RunOptions, SendOptions
from ._partitioner import partition_for_key
from ._producer import Producer
from ._queues import Queue, QueuePartition, QueueTenant
from ._records import Bookmark, DelayedRecord, Job, Message, Position, Record, TopicPartition
from ._schemas import Schema, SchemaReference
from ._subscription import Health
from ._table import Table
from ._table_copy import Change
from ._transaction import Transaction, TransactionalProducer
from ._worker import Worker

__all__ = [
    "AvroRecord",
    "Bookmark",
    "Cancellation",
    "Change",
    "Client",
    "ClientOptions",
    "Consumer",
    "ConsumerOptions",
    "DeadRecord",
    "DelayedRecord",
    "Delivery",
    "Error",
    "FilterStart",
    "Health",
    "InvalidRecord",
    "Job",
    "Message",
    "OffsetConflict",
    "Partition",
    "PartitionLag",
    "PermanentError",
    "Position",
    "Producer",
    "ProducerOptions",
    "Queue",
    "QueuePartition",
    "QueueTenant",
    "ReadOptions",
    "Record",
    "Redrive",
    "RefusedLetter",
    "Reject",
    "Rescheduling",
    "Retry",
    "RunOptions",
    "Schema",
    "SchemaReference",
    "SendOptions",
    "Snooze",
    "Table",
    "Topic",
    "TopicPartition",
    "Transaction",
    "TransactionalProducer",
    "Worker",
    "partition_for_key",
]
