//! Notices about skipped records that the client has not received yet. The client gets a notice together with
//! the next records or error of the partition, because older clients do not know a message that has neither.

use std::collections::HashMap;
use thalweg_proto::v1;
use thalweg_types::topic_changes::Skipped;

/// The notice for the client.
pub fn skipped_records(topic: &str, partition: i32, skipped: Skipped) -> v1::SkippedRecords {
    v1::SkippedRecords {
        topic: topic.to_owned(),
        partition,
        first_offset: skipped.first.get(),
        next_offset: skipped.next.get(),
    }
}

/// For each partition, the records that were skipped since the last message was sent.
#[derive(Debug, Default)]
pub struct SkipNotices {
    skipped: HashMap<(String, i32), v1::SkippedRecords>,
}

impl SkipNotices {
    /// Takes a message of a relay. Returns the message to send, with the stored notice of its partition.
    /// Stores the notice and returns `None` if the message is only a notice.
    pub fn pass(&mut self, mut data: v1::PartitionData) -> Option<v1::PartitionData> {
        if data.data.is_some() || data.error.is_some() || data.skipped.is_none() {
            if !self.skipped.is_empty() {
                data.skipped = self.skipped.remove(&(data.topic.clone(), data.partition));
            }
            return Some(data);
        }
        if let Some(skipped) = data.skipped {
            let next_offset = skipped.next_offset;
            let known = self.skipped.entry((data.topic, data.partition)).or_insert(skipped);
            known.next_offset = next_offset;
        }
        None
    }

    /// Drops the notice of a partition that the client has stopped reading, or reads from another offset.
    pub fn forget(&mut self, topic: &str, partition: i32) {
        if !self.skipped.is_empty() {
            self.skipped.remove(&(topic.to_owned(), partition));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_proto::v1::partition_data::Data;

    fn skipped(partition: i32, first_offset: i64, next_offset: i64) -> v1::SkippedRecords {
        v1::SkippedRecords { topic: "t".into(), partition, first_offset, next_offset }
    }

    #[test]
    fn a_notice_is_sent_with_the_next_records() {
        let of = |partition| v1::PartitionData { topic: "t".into(), partition, ..Default::default() };
        let notice = |partition, first, next| v1::PartitionData {
            skipped: Some(skipped(partition, first, next)),
            ..of(partition)
        };
        let records =
            |partition| v1::PartitionData { data: Some(Data::Records(Default::default())), ..of(partition) };
        let mut skip_notices = SkipNotices::default();
        assert_eq!(skip_notices.pass(notice(0, 3, 7)), None);
        assert_eq!(skip_notices.pass(notice(0, 7, 9)), None, "more were deleted before any record was sent");
        assert_eq!(skip_notices.pass(notice(1, 1, 2)), None);
        assert_eq!(skip_notices.pass(records(2)).unwrap().skipped, None);
        assert_eq!(skip_notices.pass(records(0)).unwrap().skipped, Some(skipped(0, 3, 9)));
        assert_eq!(skip_notices.pass(records(0)).unwrap().skipped, None, "a notice is sent once");
        skip_notices.forget("t", 1);
        assert_eq!(skip_notices.pass(records(1)).unwrap().skipped, None);
    }
}
