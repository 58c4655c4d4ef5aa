//! Counts the elections between two images, for metrics.

use super::image::{MetadataImage, PartitionImage, TopicImage};
use imbl::ordmap::DiffItem;
use std::sync::Arc;

/// The number of elected leaders.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Elections {
    /// All elections.
    pub all: u64,
    /// Elections of a leader that may lack committed records. Records may be lost.
    pub unclean: u64,
}

/// The elections between `before` and `after`, which are one command apart. The first leader of a new
/// partition does not count. Topics that did not change cost nothing.
pub fn elections(before: &MetadataImage, after: &MetadataImage) -> Elections {
    let mut found = Elections::default();
    for difference in before.topics.diff(&after.topics) {
        if let DiffItem::Update { old: (_, old), new: (_, new) } = difference
            && old.id == new.id
        {
            of_topic(old, new, after, &mut found);
        }
    }
    found
}

fn of_topic(before: &TopicImage, after: &TopicImage, image: &MetadataImage, found: &mut Elections) {
    for (old, new) in before.partitions.iter().zip(&after.partitions) {
        if Arc::ptr_eq(old, new) || !new.is_online() {
            continue;
        }
        let elected = new.leader_epoch > old.leader_epoch;
        found.all += u64::from(elected);
        found.unclean += u64::from(elected && is_unclean(old, new, image));
    }
}

/// Whether records may be lost: the old leader could not continue, and the new one was not eligible. If the
/// old leader is still active, the change is the end of a reassignment. The new leader has then joined the
/// ISR in the same command.
fn is_unclean(old: &PartitionImage, new: &PartitionImage, image: &MetadataImage) -> bool {
    let leads_on = image.broker(old.leader).is_some_and(|broker| broker.is_active());
    !leads_on && !old.is_eligible(new.leader)
}
