//! The chunks that a consumer has received and the application has not taken yet.

use super::records::Decoding;
use crate::ReadError;
use crate::reader::{Move, ReaderEvent, Reset};
use std::collections::VecDeque;
use thalweg_types::TopicPartition;

/// Chunks are taken from the reader ahead of the application only below this number of bytes.
const READ_AHEAD_BYTES: usize = 1 << 20;

/// See the [module documentation](self).
#[derive(Default)]
pub(super) struct Received {
    chunks: VecDeque<Decoding>,
    bytes: usize,
    /// What came after the chunks. It must not be handled before the application has them.
    event: Option<Result<ReaderEvent, ReadError>>,
}

impl Received {
    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Whether to take a further chunk from the reader, if the application takes `records` at a time.
    pub(super) fn has_room(&self, records: usize) -> bool {
        self.event.is_none() && self.bytes < READ_AHEAD_BYTES && self.chunks.len() < records
    }

    /// The chunk whose records come next.
    pub(super) fn first(&mut self) -> Option<&mut Decoding> {
        self.chunks.front_mut()
    }

    pub(super) fn take_first(&mut self) -> Option<Decoding> {
        let first = self.chunks.pop_front()?;
        self.bytes -= first.bytes();
        Some(first)
    }

    pub(super) fn push(&mut self, chunk: Decoding) {
        self.bytes += chunk.bytes();
        self.chunks.push_back(chunk);
    }

    /// Puts a chunk before all others.
    pub(super) fn push_first(&mut self, chunk: Decoding) {
        self.bytes += chunk.bytes();
        self.chunks.push_front(chunk);
    }

    /// Keeps an event for later.
    pub(super) fn postpone(&mut self, event: Result<ReaderEvent, ReadError>) {
        self.event = Some(event);
    }

    /// The event that came after the chunks, if the application has taken all of them.
    pub(super) fn take_event(&mut self) -> Option<Result<ReaderEvent, ReadError>> {
        if self.is_empty() { self.event.take() } else { None }
    }

    /// Moves the chunks of the first chunk's partition to the front. Each partition keeps its order.
    pub(super) fn join_partition(&mut self) {
        let Some(at) = self.chunks.front().map(|first| first.at().clone()) else { return };
        if self.chunks.iter().all(|chunk| *chunk.at() == at) {
            return;
        }
        let (same, others): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.chunks).into_iter().partition(|chunk| *chunk.at() == at);
        self.chunks = same;
        self.chunks.extend(others);
    }

    /// Drops everything about a partition.
    pub(super) fn forget(&mut self, at: &TopicPartition) {
        self.chunks.retain(|chunk| chunk.at() != at);
        self.bytes = self.chunks.iter().map(Decoding::bytes).sum();
        let is_about = |event: &Result<ReaderEvent, ReadError>| match event {
            Ok(ReaderEvent::Reset(Reset { at: of, .. }) | ReaderEvent::Move(Move { at: of, .. })) => of == at,
            Ok(ReaderEvent::Chunk(_)) => false,
            Err(error) => error.partition().as_ref() == Some(at),
        };
        if self.event.as_ref().is_some_and(is_about) {
            self.event = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::{Chunk, ChunkTopic};
    use thalweg_types::{Offset, PartitionId, TopicName};

    fn at(partition: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(partition))
    }

    fn chunk(partition: i32, offset: i64) -> Decoding {
        Decoding::new(Chunk {
            topic: ChunkTopic(TopicName::new("t").unwrap()),
            partition: PartitionId(partition),
            data: vec![0; 100].into(),
            first_wanted: Offset(offset),
            next_offset: Offset(offset + 1),
            high_watermark: Offset(9),
        })
    }

    #[test]
    fn the_chunks_of_one_partition_come_together_and_in_order() {
        let mut received = Received::default();
        for offset in 0..3 {
            (0..2).for_each(|partition| received.push(chunk(partition, offset)));
        }
        let moved = Move { at: at(1), from: Offset(3), to: Offset(4) };
        received.postpone(Ok(ReaderEvent::Move(moved)));
        assert!(!received.has_room(500), "the event may change what comes next");
        assert!(received.take_event().is_none());
        received.join_partition();
        let order: Vec<_> =
            received.chunks.iter().map(|one| (one.at().partition.get(), one.next().get())).collect();
        assert_eq!(order, [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)]);

        received.forget(&at(1));
        assert_eq!((received.chunks.len(), received.bytes), (3, 300));
        assert!(received.has_room(500) && !received.has_room(3), "the event of partition 1 is dropped too");
        while received.take_first().is_some() {}
        assert_eq!(received.bytes, 0);
    }
}
