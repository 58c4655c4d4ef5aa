//! Tests of topics that change while a group reads them: deleted, created again, extended, or not subscribed
//! any more.

use super::*;
use thalweg_types::topic_changes::KnownTopic;

const DAY: i64 = 24 * 3600 * 1000;

fn known(id: u8, partitions: i32) -> KnownTopic {
    KnownTopic { id: TopicId([id; 16]), partitions }
}

/// A group that committed offset 7 in these partitions of "t1", when the topic had this id.
fn committed(of: Option<u8>, partitions: &[i32], had_members: bool) -> Group {
    let mut group = Group { epoch: MemberEpoch(i32::from(had_members)), ..Group::default() };
    for partition in partitions {
        let mut offset = CommittedOffset::beginning_of(TopicId([0; 16]), Timestamp(5));
        (offset.offset, offset.topic) = (Offset(7), of.map(|id| TopicId([id; 16])));
        group.replay(&Change::Offset(topic("t1"), PartitionId(*partition), Some(offset)));
    }
    group
}

/// The committed offsets after the group has followed the change of the topic.
fn follow(mut group: Group, before: Option<KnownTopic>, now: KnownTopic) -> Vec<(i32, i64)> {
    for change in group.follow_topic(&topic("t1"), before, now, Timestamp(9)) {
        group.replay(&change);
    }
    assert!(group.offsets.values().all(|offset| offset.is_of(now.id)), "{group:?}");
    group.offsets.iter().map(|((_, at), offset)| (at.get(), offset.offset.get())).collect()
}

#[test]
fn a_topic_created_again_is_read_from_its_beginning() {
    let (old, new) = (Some(known(1, 2)), known(2, 2));
    assert_eq!(follow(committed(Some(1), &[0, 1], true), old, new), [(0, 0), (1, 0)]);
    // The topic was deleted some time ago, or while the group was not watched.
    assert_eq!(follow(committed(Some(1), &[0, 1], true), None, new), [(0, 0), (1, 0)]);
    assert_eq!(follow(committed(Some(1), &[0, 1], true), Some(new), new), [(0, 0), (1, 0)]);
    // The new topic has fewer or more partitions, or the group had not committed in all of them.
    assert_eq!(follow(committed(Some(1), &[0, 1, 2], true), None, new), [(0, 0), (1, 0)]);
    assert_eq!(follow(committed(Some(1), &[0, 1], true), None, known(2, 3)), [(0, 0), (1, 0), (2, 0)]);
    assert_eq!(follow(committed(Some(1), &[1], true), None, new), [(0, 0), (1, 0)]);
    // Offsets without a topic id belong to the topic that existed at the time of the commit.
    assert_eq!(follow(committed(None, &[0, 1], true), old, new), [(0, 0), (1, 0)]);
    assert_eq!(follow(committed(None, &[0, 1], true), Some(new), new), [(0, 7), (1, 7)]);
    // Offsets that were committed for the new topic stay.
    assert_eq!(follow(committed(Some(2), &[0, 1], true), old, new), [(0, 7), (1, 7)]);
    // A reader that chooses its partitions itself does not read others.
    assert_eq!(follow(committed(Some(1), &[1], false), None, known(2, 3)), [(1, 0)]);
    assert_eq!(follow(committed(Some(1), &[1], false), None, known(2, 1)), []);
    assert_eq!(follow(committed(Some(1), &[], true), None, new), [], "it never read the topic");
}

#[test]
fn partitions_that_were_added_are_read_from_their_beginning() {
    let (old, new) = (Some(known(1, 1)), known(1, 3));
    assert_eq!(follow(committed(Some(1), &[0], true), old, new), [(0, 7), (1, 0), (2, 0)]);
    assert_eq!(follow(committed(None, &[0], true), old, new), [(0, 7), (1, 0), (2, 0)]);
    assert_eq!(
        follow(committed(Some(1), &[0], false), old, new),
        [(0, 7)],
        "who chose its partitions itself"
    );
    assert_eq!(follow(committed(Some(1), &[], true), old, new), [], "it never read the topic");
}

#[test]
fn offsets_of_deleted_topics_that_no_member_reads_expire() {
    let mut group = Driver::new(1);
    group.join("a").unwrap();
    group.settle();
    let old = CommittedOffset::beginning_of(TopicId([9; 16]), Timestamp(5));
    let new = CommittedOffset { at: Timestamp(3 * DAY), ..old.clone() };
    for (name, offset) in [("t1", &old), ("u1", &old), ("u2", &new), ("v1", &old)] {
        group.replay(vec![Change::Offset(topic(name), PartitionId(0), Some(offset.clone()))]);
    }
    let week = Duration::from_secs(7 * 24 * 3600);
    let expire = |group: &Driver, at| group.group.expire(week, Timestamp(at), &group.world, |_| true);
    assert_eq!(
        group.group.expire(week, Timestamp(99 * DAY), &group.world, |_| false),
        [],
        "the topics exist"
    );
    assert_eq!(expire(&group, 6 * DAY), vec![]);
    let gone = |name| Change::Offset(topic(name), PartitionId(0), None);
    assert_eq!(expire(&group, 8 * DAY), [gone("u1"), gone("v1")]);
    // The group also reads topics that match its pattern.
    group.world.0.insert(topic("v1"), 1);
    let wish = Subscription { pattern: Some("v".into()), ..Subscription::default() };
    group.send("b", MemberEpoch::JOIN, Some(wish)).unwrap();
    assert_eq!(expire(&group, 8 * DAY), [gone("u1")]);
    assert_eq!(expire(&group, 11 * DAY), [gone("u1"), gone("u2")]);
}
