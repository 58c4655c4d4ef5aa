"""Kafka's default partitioner for records with a key."""

import struct

_FACTOR = 0x5BD1E995
_MASK = 0xFFFFFFFF


def partition_for_key(key: bytes, partitions: int) -> int:
    """Returns the partition of a key. It is the same as in all other clients of Thalweg, and in Kafka's Java client."""
    # This is the 32-bit murmur2 hash.
    words, rest = divmod(len(key), 4)
    h: int = 0x9747B28C ^ len(key)
    for k in struct.unpack_from(f"<{words}I", key):
        k = k * _FACTOR & _MASK
        h = (h * _FACTOR ^ (k ^ k >> 24) * _FACTOR) & _MASK
    if rest:
        h = (h ^ int.from_bytes(key[-rest:], "little")) * _FACTOR & _MASK
    h = (h ^ h >> 13) * _FACTOR & _MASK
    return ((h ^ h >> 15) & 0x7FFFFFFF) % partitions
