//! Exports and imports the offsets. The groups have no filters.

use crate::MemoryGroups;
use bytes::Bytes;
use std::future::ready;
use thalweg_cluster_logs::CallFuture;
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Mode, Parts, Replacement, SavedGroup, SavedOffset, TopicCopy, TopicState,
    decode_part, encode_part,
};
use thalweg_types::{LeaderEpoch, Offset, PartitionId};

impl TopicState for MemoryGroups {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        let saved_offset = |((name, partition), offset): ((String, i32), i64)| {
            Some(SavedOffset {
                topic: topics.iter().find(|topic| topic.source_name.as_str() == name)?.source_id,
                partition: PartitionId(partition),
                offset: Offset(offset),
                leader_epoch: LeaderEpoch::NONE,
                metadata: String::new(),
            })
        };
        Box::pin(async move {
            let groups = self.groups.lock().clone();
            for (id, offsets) in groups {
                if cut.has_reader(&id)? {
                    let read = || Ok(offsets.into_iter().filter_map(saved_offset).collect());
                    let offsets = self.serve(&id, read).await?;
                    let saved = SavedGroup { id, filter: String::new(), has_changed_filter: false, offsets };
                    parts.send(encode_part(&vec![saved])).await;
                }
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            if import.mode == Mode::Check {
                return Ok(());
            }
            for SavedGroup { id, offsets, .. } in decode_part::<Vec<SavedGroup>>(&part)? {
                self.serve(&id, || Ok(())).await?;
                for one in offsets {
                    if let Some(topic) = import.topics.iter().find(|topic| topic.source_id == one.topic) {
                        self.set(&id, topic.name.as_str(), one.partition.get(), one.offset.get());
                    }
                }
            }
            Ok(())
        })
    }

    fn replacement<'a>(
        &'a self,
        _: &'a dyn Cut,
        _: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(ready(Ok(None)))
    }
}
