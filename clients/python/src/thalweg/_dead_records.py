"""Lists, inspects, retries, discards and redrives the dead records of a queue."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from ._admin import _call
from ._connection import Connection
from ._errors import Error, from_field, log
from ._records import Record, decode_records
from .v1 import queue_pb2


@dataclass(frozen=True)
class DeadRecord:
    """A record that a queue no longer delivers."""

    topic: str
    partition: int
    offset: int
    delivery_count: int
    reason: str
    record: Record | None = None
    """The key, value and headers. Only `Client.get_dead_record` sets it, if the topic still has the record."""


@dataclass(frozen=True)
class RefusedLetter:
    """A letter that a redrive could not write, with its position in the dead-letter topic. Its job stays dead."""

    partition: int
    offset: int
    error: Error


@dataclass
class Redrive:
    """The result of `Client.redrive_dead_letters`."""

    records: int = 0
    """The number of letters that were written to their topics."""
    unverified: int = 0
    """The number of written letters that the queue could not check, such as those that a user has changed."""
    skipped: int = 0
    """The number of letters whose jobs are no longer dead."""
    uncopied: int = 0
    """The number of dead jobs that have no letter yet."""
    refused: list[RefusedLetter] = field(default_factory=list)


def _warn_of_letters(group: str, count: int) -> None:
    if count:
        log.warning("queue %s: %d more dead job(s) are only in the dead-letter topic; redrive them", group, count)


def iterate(connection: Connection, group: str, topic: str | None) -> Iterator[DeadRecord]:
    """Reads the pages of the list, and splits their ranges."""
    request = queue_pb2.ListDeadRecordsRequest(group_id=group, topic=topic)
    while True:
        page = _call(connection, "QueueService/ListDeadRecords", request, queue_pb2.ListDeadRecordsResponse)
        _warn_of_letters(group, page.only_in_letters)
        for dead in page.ranges:
            for offset in range(dead.offset, dead.last_offset + 1):
                yield DeadRecord(dead.topic, dead.partition, offset, dead.delivery_count, dead.reason)
        if not (page.has_more and page.ranges):
            return
        request.after.CopyFrom(page.ranges[-1])


def get(connection: Connection, group: str, topic: str, partition: int, offset: int) -> DeadRecord:
    """Reads one dead record."""
    request = queue_pb2.GetDeadRecordRequest(group_id=group, topic=topic, partition=partition, offset=offset)
    answer = _call(connection, "QueueService/GetDeadRecord", request, queue_pb2.GetDeadRecordResponse)
    record = decode_records(topic, partition, [answer.record])[0] if answer.HasField("record") else None
    return DeadRecord(topic, partition, offset, answer.dead.delivery_count, answer.dead.reason, record)


def retry(
    connection: Connection, group: str, topic: str | None, partition: int | None = None, offset: int | None = None
) -> int:
    """Redelivers the selected records. Returns their number."""
    request = queue_pb2.RetryDeadRecordsRequest(group_id=group, topic=topic, partition=partition, offset=offset)
    answer = _call(connection, "QueueService/RetryDeadRecords", request, queue_pb2.RetryDeadRecordsResponse)
    _warn_of_letters(group, answer.only_in_letters)
    return answer.records


def discard(connection: Connection, group: str, topic: str, partition: int, offset: int) -> bool:
    """Discards one record. Returns whether it was dead."""
    request = queue_pb2.DiscardDeadRecordsRequest(group_id=group, topic=topic, partition=partition, offset=offset)
    answer = _call(connection, "QueueService/DiscardDeadRecords", request, queue_pb2.DiscardDeadRecordsResponse)
    return answer.records > 0


def redrive(connection: Connection, group: str, topic: str | None, include_unknown: bool) -> Redrive:
    """Runs all steps of a redrive, and adds up their results."""
    request = queue_pb2.RedriveDeadLettersRequest(group_id=group, topic=topic, include_unknown=include_unknown)
    result = Redrive()
    while True:
        step = _call(connection, "QueueService/RedriveDeadLetters", request, queue_pb2.RedriveDeadLettersResponse)
        result.records += step.records
        result.unverified += step.unverified
        result.skipped += step.skipped
        result.uncopied += step.uncopied
        result.refused += (RefusedLetter(one.partition, one.offset, from_field(one.error)) for one in step.refused)
        if not step.HasField("resume"):
            return result
        request.resume.CopyFrom(step.resume)
