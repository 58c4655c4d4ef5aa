"""The positions at which a read without a group resumes."""

import operator
from collections.abc import Iterator

from ._errors import Error
from ._fetcher import Chunk
from ._records import Bookmark, Record


def checked(bookmark: Bookmark, topic: str, topic_id: str, partitions: int) -> Bookmark:
    """Returns a copy of a stored bookmark. Refuses one that does not belong to the topic."""
    if bookmark.get("topic_id") != topic_id:
        text = f"the bookmark is not from the present topic {topic}, which may have been created again"
        raise Error("OFFSET_OUT_OF_RANGE", f"{text}; start with a new one")
    offsets = {str(index): operator.index(offset) for index, offset in bookmark.get("offsets", {}).items()}
    epochs = {str(index): operator.index(epoch) for index, epoch in bookmark.get("epochs", {}).items()}
    if unknown := offsets.keys() - map(str, range(partitions)):
        raise Error("UNKNOWN_PARTITION", f"the bookmark names {topic}-{min(unknown)}, which does not exist")
    return Bookmark(topic_id=topic_id, offsets=offsets, epochs=epochs)


def advancing(bookmark: Bookmark, chunks: list[Chunk]) -> Iterator[Record]:
    """Yields the records. Before each one, moves the bookmark past it and the offsets without records that follow."""
    for chunk in chunks:
        if chunk.next == chunk.first:
            continue
        index = str(chunk.partition)
        bookmark["epochs"][index] = chunk.epoch
        if not chunk.records:
            bookmark["offsets"][index] = chunk.next
        for following, record in enumerate(chunk.records, 1):
            is_last = following == len(chunk.records)
            bookmark["offsets"][index] = chunk.next if is_last else chunk.records[following].offset
            yield record
