"""Record batches, and the subscriptions and assignments of classic consumers."""

import gzip
import io
import struct
from collections.abc import Sequence

from .wire import Codec, Message, unpack, varint

# A time in the past, so that both brokers get the same bytes.
TIME = 1_700_000_000_000
# The flags of a batch.
GZIP, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 8, 16, 32
# The key, the value and the timestamp.
Record = tuple[bytes | None, bytes | None, int]
ONE: Record = (b"key", b"value", TIME)


def crc32c(data: bytes) -> int:
    """Returns the checksum that batches have."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def signed(number: int) -> bytes:
    """Encodes a signed number of variable length."""
    return varint(number << 1 ^ number >> 63)


def sized(data: bytes | None) -> bytes:
    """Encodes bytes with their length."""
    return signed(-1) if data is None else signed(len(data)) + data


def batch(
    records: Sequence[Record] = (ONE,),
    producer: tuple[int, int, int] = (-1, -1, -1),
    flags: int = 0,
    count: int | None = None,
) -> bytes:
    """Encodes a batch. `producer` has the id, the epoch and the sequence. `count` replaces the number of records."""
    times, count = [time for *_, time in records] or [TIME], len(records) if count is None else count
    body = b"".join(
        sized(b"\0" + signed(time - times[0]) + signed(index) + sized(key) + sized(value) + b"\0")
        for index, (key, value, time) in enumerate(records)
    )
    checked = struct.pack(">hiqqqhii", flags, count - 1, times[0], max(times), *producer, count)
    checked += gzip.compress(body, mtime=0) if flags & 7 == GZIP else body
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def describe(batches: bytes) -> list[str]:
    """Describes stored batches: what a consumer sees of them, without the producer's id and the times of markers."""
    data, found = io.BytesIO(batches), []
    while data.tell() + 12 <= len(batches):
        offset, size = unpack("q", data), unpack("i", data)
        if len(stored := data.read(size)) < size:
            break
        leader_epoch, flags, delta, time, sequence, count = struct.unpack_from(">i5xhi8xq10xii", stored)
        content = stored[49:].hex() if flags & 7 == 0 else "compressed"
        if flags & CONTROL:
            content = "commit" if stored[57] else "abort"
        elif not flags & LOG_APPEND_TIME:
            content += f" at {time}, sequence {sequence}"
        found.append(f"{offset} to {offset + delta}, epoch {leader_epoch}, flags {flags}, {count} records: {content}")
    return found


def subscription(topics: Sequence[str], owned: Message | None = None) -> bytes:
    """Encodes the subscription of a consumer that has the partitions `owned` of each topic."""
    partitions = [{"topic": topic, "partitions": numbers} for topic, numbers in (owned or {}).items()]
    return b"\0\1" + Codec("ConsumerProtocolSubscription", 1).encode({"topics": topics, "owned_partitions": partitions})


def assignment(assigned: Message, user_data: bytes | None = None) -> bytes:
    """Encodes the assignment of these partitions of each topic."""
    partitions = [{"topic": topic, "partitions": numbers} for topic, numbers in assigned.items()]
    message = {"assigned_partitions": partitions, "user_data": user_data}
    return b"\0\1" + Codec("ConsumerProtocolAssignment", 1).encode(message)


def assigned(data: bytes) -> Message:
    """Decodes an assignment. Returns the partitions of each topic."""
    decoded = Codec("ConsumerProtocolAssignment", 0).decode(io.BytesIO(data[2:]))
    return {one["topic"]: sorted(one["partitions"]) for one in decoded["assigned_partitions"]}
