//! The offsets of topics that are deleted and undeleted.

use super::*;
use thalweg_metadata::deleted::{Deletion, GracePeriod};

/// Deletes "t" with a grace period, and returns its id.
fn delete(rig: &mut Rig) -> TopicId {
    let id = rig.topic_id("t");
    let name = TopicName::new("t").unwrap();
    rig.command(Command::Deletion(Deletion::Begin { name, grace: GracePeriod::default() }));
    id
}

fn undelete(rig: &mut Rig, id: TopicId) {
    rig.command(Command::Deletion(Deletion::Undo { id, accept_loss: false }));
}

/// A group with offsets in both partitions of "t".
fn start(max_offsets: usize) -> Rig {
    let mut rig = Rig::with(2, GroupConfig { max_offsets, ..GroupConfig::default() });
    rig.commit_outside("g", &[(0, 5), (1, 6)]);
    rig
}

#[test]
fn each_topic_with_the_name_gets_its_own_offsets_back_after_a_failover_at_any_record() {
    for written in 0..6 {
        let mut rig = start(100);
        let first = delete(&mut rig);
        rig.create("t", 1);
        assert_eq!(rig.committed("g"), [(0, 0)]);
        rig.commit_outside("g", &[(0, 99)]);
        let second = delete(&mut rig);
        rig.pass(600_000);

        let before = rig.records().len();
        undelete(&mut rig, first);
        rig.fail_over(before + written);
        assert_eq!(rig.committed("g"), [(0, 5), (1, 6)]);
        delete(&mut rig);
        undelete(&mut rig, second);
        assert_eq!(rig.committed("g"), [(0, 99)]);
    }
}

#[test]
fn replaced_offsets_go_with_the_purge() {
    let mut rig = start(100);
    let id = delete(&mut rig);
    rig.create("t", 2);
    assert_eq!(rig.shard.offset_count(), 4);
    rig.command(Command::Deletion(Deletion::Purge(vec![id])));
    rig.pass(600_000);
    assert_eq!(rig.shard.offset_count(), 2);
}

#[test]
fn offsets_stay_unless_the_shard_is_nearly_full() {
    for (max_offsets, kept) in [(3, 2), (2, 0)] {
        let mut rig = start(max_offsets);
        delete(&mut rig);
        rig.pass(600_000);
        assert_eq!(rig.shard.offset_count(), kept);
    }
}
