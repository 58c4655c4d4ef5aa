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
    """Yields the records. The bookmark stays at each one, with its epoch, until the caller asks for the next."""
    for chunk in chunks:
        if chunk.next == chunk.first:
            continue
        index = str(chunk.partition)
        bookmark["epochs"][index] = chunk.epoch
        for record in chunk.records:
            bookmark["offsets"][index] = record.offset
            yield record
        bookmark["offsets"][index] = chunk.next
