//! Tests of offsets that are part of transactions.

use super::*;
use crate::PendingOffset;
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ProducerEpoch, ProducerId};

fn offset_of(id: u8, offset: i64) -> CommittedOffset {
    let beginning = CommittedOffset::beginning_of(TopicId([id; 16]), Timestamp(5));
    CommittedOffset { offset: Offset(offset), ..beginning }
}

fn commit(group: &mut Group, partition: i32, offset: CommittedOffset) {
    group.replay(&Change::Offset(topic("t1"), PartitionId(partition), Some(offset)));
}

/// Adds an offset to the transaction of producer 7 with this epoch.
fn add(group: &mut Group, partition: i32, producer_epoch: i16, offset: CommittedOffset) {
    let pending = PendingOffset {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(producer_epoch),
        offset,
        is_superseded: false,
        last_marker: None,
    };
    group.replay(&Change::Pending(topic("t1"), PartitionId(partition), Some(pending)));
}

/// Ends the transaction of producer 7 with this epoch. Returns the committed offsets.
fn end(group: &mut Group, producer_epoch: i16, outcome: Outcome) -> Vec<(i32, i64)> {
    let marker = EndMarker {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(producer_epoch + 1),
        outcome,
        coordinator_epoch: 1,
        keeps_epoch: false,
        began_after: None,
    };
    for change in group.end_transaction(&marker) {
        group.replay(&change);
    }
    group.offsets.iter().map(|((_, at), offset)| (at.get(), offset.offset.get())).collect()
}

#[test]
fn a_marker_ends_only_its_own_transaction() {
    let mut group = Group::default();
    add(&mut group, 0, 3, offset_of(1, 30));
    add(&mut group, 1, 4, offset_of(1, 40));
    add(&mut group, 2, 5, offset_of(1, 50));
    assert_eq!(end(&mut group, 4, Outcome::Commit), [(1, 40)], "the marker of the oldest one is lost");
    assert_eq!(group.pending.len(), 2);
    assert_eq!(end(&mut group, 4, Outcome::Abort), [(1, 40)]);
    assert_eq!(end(&mut group, 5, Outcome::Commit), [(1, 40), (2, 50)]);
    assert_eq!(end(&mut group, 3, Outcome::Commit), [(0, 30), (1, 40), (2, 50)]);
    assert!(group.pending.is_empty());
}

#[test]
fn a_transaction_in_a_topic_created_again_keeps_its_offsets() {
    let new = KnownTopic { id: TopicId([2; 16]), partitions: 3 };
    for (outcome, wanted) in
        [(Outcome::Commit, [(0, 5), (1, 0), (2, 6)]), (Outcome::Abort, [(0, 0), (1, 0), (2, 0)])]
    {
        // After a failover, the coordinator learns late that these offsets belong to an earlier topic.
        // Members have read the new one by then.
        let mut group = Group { epoch: MemberEpoch(1), ..Group::default() };
        (0..3).for_each(|partition| commit(&mut group, partition, offset_of(1, 9)));
        add(&mut group, 0, 0, offset_of(2, 5));
        add(&mut group, 1, 0, offset_of(1, 8));
        add(&mut group, 2, 0, offset_of(2, 6));
        for _ in 0..2 {
            for change in group.follow_topic(&topic("t1"), Some(new), new, Timestamp(9)) {
                group.replay(&change);
            }
        }
        assert_eq!(end(&mut group, 0, outcome), wanted);
        assert!(group.offsets.values().all(|offset| offset.is_of(new.id)));
    }
}
