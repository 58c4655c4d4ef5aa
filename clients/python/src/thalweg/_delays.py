"""Delayed records: their headers, and the calls that list, count, cancel and reschedule them."""

import math
import time
from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import NamedTuple

from ._admin import _call
from ._connection import Connection
from ._durations import to_milliseconds, to_seconds
from ._errors import Error, from_field
from ._options import SendOptions
from ._records import DelayedRecord, decode_delayed, encode_id
from .v1 import common_pb2, delay_pb2

# A record that is delayed again may still have these.
HEADERS = ("thalweg-delay", "thalweg-deliver-at", "thalweg-delay-id")
_MAX_DELAY_MS = 366 * 86_400_000
_YEAR_2001_MS = 978_307_200_000
# The most ids of a request, and the most records of a page.
_PAGE = 1_000


class Cancellation(NamedTuple):
    """The result of `Client.cancel_delayed`. The numbers can be too low if the client had to repeat the call."""

    cancelled: int
    """The number of records that never appear in the topic."""
    too_late: int
    """The number of records whose delivery has begun. From version 0.12 on, a broker fails the call instead."""


class Rescheduling(NamedTuple):
    """The result of `Client.reschedule_delayed`."""

    rescheduled: int
    """The number of records that have the new time."""
    too_late: int
    """The number of records whose delivery has begun. From version 0.12 on, a broker fails the call instead."""


def _delay_ms(delay: timedelta) -> int:
    """Checks a delay. It rounds up, so that no record is early."""
    seconds = to_seconds("delay", delay)
    if not 0 <= seconds <= _MAX_DELAY_MS / 1000:
        raise Error("INVALID_REQUEST", f"delay must be from 0 to 366 days, not {seconds} s")
    return to_milliseconds(seconds)


def _time_ms(at: datetime | int) -> int:
    """Checks a time of delivery. It rounds up too."""
    ms = to_milliseconds(at.timestamp()) if isinstance(at, datetime) else at
    if not _YEAR_2001_MS <= ms <= time.time() * 1000 + _MAX_DELAY_MS:
        text = "deliver_at must be from the year 2001 to 366 days from now, as a datetime or in milliseconds"
        raise Error("INVALID_REQUEST", f"{text}, not {at}")
    return math.ceil(ms)


def headers(options: SendOptions, has_key: bool) -> list[common_pb2.Header]:
    """Checks the options of a delay, and returns them as headers. The list is empty for an ordinary record."""
    delay, at, delay_id = options.get("delay"), options.get("deliver_at"), options.get("delay_id")
    if delay is None and at is None:
        if delay_id or options.get("replace"):
            raise Error("INVALID_REQUEST", f"{'delay_id' if delay_id else 'replace'} needs delay or deliver_at")
        return []
    if sum(one is not None for one in (delay, at, options.get("expected_offset"))) > 1:
        raise Error("INVALID_REQUEST", "give only one of delay, deliver_at and expected_offset")
    suffix = b""
    if options.get("replace"):
        if not has_key or not (delay_id or options.get("message_id")):
            raise Error("INVALID_REQUEST", "replace needs a key, and delay_id or message_id")
        suffix = b";replace"
    found = []
    if at is not None:
        found.append(common_pb2.Header(key="thalweg-deliver-at", value=b"%d%b" % (_time_ms(at), suffix)))
    if delay is not None:
        found.append(common_pb2.Header(key="thalweg-delay", value=b"%d%b" % (_delay_ms(delay), suffix)))
    if delay_id:
        found.append(common_pb2.Header(key="thalweg-delay-id", value=encode_id("delay_id", delay_id)))
    return found


def cancel(connection: Connection, topic: str, ids: str | Iterable[str]) -> Cancellation:
    """Cancels the records with these ids."""
    ids = [ids] if isinstance(ids, str) else list(ids)
    cancelled = too_late = 0
    failure = None
    for start in range(0, len(ids), _PAGE):
        request = delay_pb2.CancelDelayedRecordsRequest(topic=topic, ids=ids[start : start + _PAGE])
        answer = _call(connection, "DelayService/CancelDelayedRecords", request, delay_pb2.CancelDelayedRecordsResponse)
        cancelled += answer.cancelled
        too_late += answer.too_late
        if answer.HasField("error") and not failure:
            failure = from_field(answer.error)
    if failure:
        raise failure
    return Cancellation(cancelled, too_late)


def reschedule(
    connection: Connection, topic: str, delay_id: str, delay: timedelta | None, at: datetime | int | None
) -> Rescheduling:
    """Gives the records with this id a new time."""
    if (delay is None) == (at is None):
        raise Error("INVALID_REQUEST", "give either delay or deliver_at")
    request = delay_pb2.RescheduleDelayedRecordsRequest(
        topic=topic,
        ids=[delay_id],
        after_ms=None if delay is None else _delay_ms(delay),
        at_ms=None if at is None else _time_ms(at),
    )
    response = delay_pb2.RescheduleDelayedRecordsResponse
    answer = _call(connection, "DelayService/RescheduleDelayedRecords", request, response)
    if answer.HasField("error"):
        raise from_field(answer.error)
    return Rescheduling(answer.rescheduled, answer.too_late)


def list_records(connection: Connection, topic: str, delay_id: str | None, limit: int) -> list[DelayedRecord]:
    """Reads pages of the list until the limit."""
    request = delay_pb2.ListDelayedRecordsRequest(topic=topic, id=delay_id)
    records: list[DelayedRecord] = []
    while len(records) < limit:
        request.limit = min(limit - len(records), _PAGE)
        page = _call(connection, "DelayService/ListDelayedRecords", request, delay_pb2.ListDelayedRecordsResponse)
        records += (decode_delayed(topic, one) for one in page.records)
        if not page.next_page_token:
            break
        request.page_token = page.next_page_token
    return records


def count(connection: Connection, topic: str) -> int:
    """Counts the records that wait."""
    request = delay_pb2.DescribeDelaysRequest(topic=topic)
    answer = _call(connection, "DelayService/DescribeDelays", request, delay_pb2.DescribeDelaysResponse)
    return sum(one.records for one in answer.topics)
