//! Tests of a group with its members, with fixed and with random steps. Every change is encoded and decoded
//! as in the log.

mod late_commits;
mod static_members;
mod topics;
mod transactions;

use super::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::Partitions;
use thalweg_types::group::{GroupId, InstanceId, MemberEpoch, MemberId, Subscription};
use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, PartitionId, Refusal, Timestamp, TopicId, TopicIdPartition, TopicName,
};

/// Topics t1, t2, ... with these partition counts.
#[derive(Default)]
struct World(BTreeMap<TopicName, i32>);

fn id_of(name: &TopicName) -> TopicId {
    let mut id = [0; 16];
    id[0] = name.as_str().as_bytes()[1];
    TopicId(id)
}

impl TopicLookup for World {
    fn topic(&self, name: &TopicName) -> Option<(TopicId, i32)> {
        self.0.get(name).map(|count| (id_of(name), *count))
    }

    fn matching(&self, pattern: &str) -> Arc<BTreeSet<TopicName>> {
        Arc::new(self.0.keys().filter(|name| name.as_str().starts_with(pattern)).cloned().collect())
    }
}

/// The state of one process from its own point of view.
#[derive(Debug, Clone, Default)]
struct Process {
    epoch: MemberEpoch,
    has: Partitions,
    instance: Option<InstanceId>,
}

#[derive(Default)]
struct Driver {
    /// The assignor that joining members prefer.
    assignor: Option<&'static str>,
    world: World,
    group: Group,
    processes: BTreeMap<MemberId, Process>,
    /// The epoch that a leaving member sends.
    leaving: Option<MemberEpoch>,
    /// Whether a static member's process is known to be gone when another one joins.
    replaces: bool,
}

fn topic(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

fn member(name: &str) -> MemberId {
    MemberId::new(name).unwrap()
}

impl Driver {
    fn new(partitions: i32) -> Driver {
        Driver { world: World(BTreeMap::from([(topic("t1"), partitions)])), ..Driver::default() }
    }

    fn replay(&mut self, changes: Vec<Change>) {
        for change in changes {
            let record = GroupRecord { group: GroupId::new("g").unwrap(), change };
            let (key, value) = record.encode();
            assert_eq!(GroupRecord::decode(&key, value.as_deref()).as_ref(), Ok(&record));
            self.group.replay(&record.change);
        }
        let holders = self.group.members.iter().flat_map(|(id, member)| {
            member.current.owned.keys().chain(member.current.revoking.keys()).map(move |at| (*at, id.clone()))
        });
        let mut owners = BTreeMap::new();
        for (at, id) in holders {
            assert_eq!(owners.insert(at, id), None, "{at:?} has two owners");
        }
        assert_eq!(owners, self.group.owners);
    }

    fn send(
        &mut self,
        name: &str,
        epoch: MemberEpoch,
        wish: Option<Subscription>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let process = self.processes.entry(member(name)).or_default().clone();
        let beat = Heartbeat {
            reader: None,
            member: member(name),
            epoch,
            instance: process.instance,
            subscription: wish,
            has: Some(process.has),
            heard: None,
            attempt: None,
            client_id: "c".into(),
            host: "h".into(),
            session_timeout: Duration::from_secs(45),
            rebalance_timeout: Duration::from_secs(300),
            leaving: self.leaving,
        };
        let (changes, response) = match self.replaces {
            true => self.group.replace(&beat)?,
            false => self.group.heartbeat(&beat, Timestamp(1))?,
        };
        self.replay(changes);
        if let Some(process) = self.processes.get_mut(&member(name)) {
            process.epoch = response.epoch;
            if let Some(assignment) = &response.assignment {
                process.has = assignment.clone();
            }
        }
        self.check_no_partition_is_shared();
        Ok(response)
    }

    fn join(&mut self, name: &str) -> Result<HeartbeatOutcome, Refusal> {
        let assignor = self.assignor.map(str::to_owned);
        let wish =
            Subscription { topics: BTreeSet::from([topic("t1")]), assignor, ..Subscription::default() };
        if let Some(process) = self.processes.get_mut(&member(name)) {
            process.has.clear();
        }
        self.send(name, MemberEpoch::JOIN, Some(wish))
    }

    fn beat(&mut self, name: &str) -> Result<HeartbeatOutcome, Refusal> {
        let epoch = self.processes[&member(name)].epoch;
        if epoch == MemberEpoch::JOIN { self.join(name) } else { self.send(name, epoch, None) }
    }

    fn leave(&mut self, name: &str, epoch: MemberEpoch) {
        self.send(name, epoch, None).unwrap();
        self.processes.remove(&member(name));
    }

    fn assign(&mut self) {
        let specs: BTreeMap<TopicId, TopicSpec> = self
            .world
            .0
            .iter()
            .map(|(name, count)| {
                let racks = vec![BTreeSet::new(); usize::try_from(*count).unwrap()];
                (id_of(name), TopicSpec { name: name.as_str().into(), racks })
            })
            .collect();
        let changes = self.group.assign(&self.world, |id| specs.get(&id).cloned());
        self.replay(changes);
    }

    /// All members send heartbeats until nothing changes any more.
    fn settle(&mut self) {
        for _ in 0..6 {
            self.assign();
            for name in self.processes.keys().cloned().collect::<Vec<_>>() {
                self.beat(name.as_str()).unwrap();
            }
        }
        assert_eq!(self.group.state(), GroupState::Stable, "{:#?}", self.group);
    }

    fn check_no_partition_is_shared(&self) {
        let mut seen = BTreeMap::new();
        for (id, process) in &self.processes {
            for at in &process.has {
                assert_eq!(seen.insert(*at, id), None, "{at:?} is read twice");
            }
        }
    }

    fn has(&self, name: &str) -> Vec<i32> {
        self.processes[&member(name)].has.iter().map(|at| at.partition.get()).collect()
    }

    fn commit(&self, by: Committer, partition: i32, offset: i64) -> Result<Change, ErrorCode> {
        let committed = CommittedOffset {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "".into(),
            at: Timestamp(5),
            topic: None,
            is_mirrored: false,
        };
        self.group.check_committer(&by).map_err(|refusal| refusal.code)?;
        self.group
            .commit(&by, &topic("t1"), id_of(&topic("t1")), PartitionId(partition), committed)
            .map_err(|refusal| refusal.code)
    }

    fn as_member(&self, name: &str) -> Committer {
        Committer::Member(member(name), self.processes[&member(name)].epoch, None)
    }
}

#[test]
fn partitions_are_shared_and_only_moving_ones_pause() {
    let mut group = Driver::new(6);
    group.join("a").unwrap();
    group.settle();
    assert_eq!(group.has("a").len(), 6);
    group.join("b").unwrap();
    group.assign();
    // b waits, because a has not given its partitions back.
    assert_eq!(group.beat("b").unwrap().assignment, Some(Partitions::new()));
    let kept = group.beat("a").unwrap().assignment.unwrap();
    assert_eq!(kept.len(), 3, "a is told to give back and goes on with the rest");
    assert_eq!(group.beat("b").unwrap().assignment, Some(Partitions::new()), "not before a said so");
    group.beat("a").unwrap();
    assert_eq!(group.beat("b").unwrap().assignment.map(|got| got.len()), Some(3));
    assert_eq!(group.has("a").len(), 3);
    // c joins and gets its share. The others keep two of their partitions.
    let before = (group.has("a"), group.has("b"));
    group.join("c").unwrap();
    group.settle();
    assert_eq!(group.has("c").len(), 2);
    assert!(group.has("a").iter().all(|p| before.0.contains(p)));
    assert!(group.has("b").iter().all(|p| before.1.contains(p)));
    // a leaves, and its partitions go to the others.
    group.leave("a", MemberEpoch::LEAVE);
    group.settle();
    assert_eq!((group.has("b").len(), group.has("c").len()), (3, 3));
}

#[test]
fn a_fenced_member_can_neither_send_heartbeats_nor_commit() {
    let mut group = Driver::new(2);
    group.join("a").unwrap();
    group.join("b").unwrap();
    group.settle();
    let lost = group.has("a")[0];
    assert!(group.commit(group.as_member("a"), lost, 7).is_ok());
    let out = group.group.removal_changes(&[member("a")], Timestamp(9));
    let stale = group.as_member("a");
    let paused = group.processes.remove(&member("a")).unwrap();
    group.replay(out);
    group.settle();
    assert_eq!(group.has("b").len(), 2);
    group.processes.insert(member("a"), Process { has: Partitions::new(), ..paused });
    assert_eq!(group.beat("a").unwrap_err().code, ErrorCode::UnknownMember);
    assert_eq!(group.commit(stale.clone(), lost, 8), Err(ErrorCode::UnknownMember));
    // The member joins again. Its old epoch does not entitle it to commit for its new partitions.
    group.join("a").unwrap();
    group.settle();
    let now = group.has("a")[0];
    assert_eq!(group.commit(stale, now, 8), Err(ErrorCode::StaleMemberEpoch));
    assert!(group.commit(group.as_member("a"), now, 8).is_ok());
}

#[test]
fn requests_of_a_previous_membership_are_refused_after_joining_again() {
    let mut group = Driver::new(4);
    group.join("a").unwrap();
    group.join("b").unwrap();
    group.settle();
    let (former, had, others) = (group.as_member("a"), group.has("a"), group.has("b"));
    let Committer::Member(_, former_epoch, _) = former else { unreachable!("it is a member") };
    assert!(group.commit(former.clone(), had[0], 100).is_ok());
    // The member has crashed and is back, while one of its commits is still on its way.
    let response = group.join("a").unwrap();
    assert_eq!((response.epoch, response.assignment), (MemberEpoch::JOIN, Some(Partitions::new())));
    assert_eq!(group.commit(former.clone(), had[0], 130), Err(ErrorCode::FencedMemberEpoch));
    group.leaving = Some(former_epoch);
    let goodbye = group.send("a", MemberEpoch::LEAVE, None).unwrap_err();
    assert_eq!(
        (goodbye.code, goodbye.field.as_deref()),
        (ErrorCode::FencedMemberEpoch, Some("leaving_epoch"))
    );
    // The response was lost, so the member joins again. This does not delay its assignment.
    let epoch = group.group.epoch;
    group.join("a").unwrap();
    assert_eq!(group.group.epoch, epoch);
    group.assign();
    group.join("a").unwrap();
    assert_eq!(
        (group.has("a"), group.group.epoch),
        (had.clone(), epoch),
        "what it had, with the next target"
    );
    assert_eq!(group.commit(former, had[0], 130), Err(ErrorCode::StaleMemberEpoch));
    assert!(group.commit(group.as_member("a"), had[0], 130).is_ok());
    assert_eq!(group.send("a", MemberEpoch::LEAVE, None).unwrap_err().code, ErrorCode::FencedMemberEpoch);
    // No other member gives partitions back because of this.
    for _ in 0..3 {
        group.beat("b").unwrap();
        assert_eq!(group.has("b"), others);
    }
    assert_eq!(group.group.state(), GroupState::Stable);
    // A member that never reached the target need not wait for another one.
    group.leaving = None;
    group.join("c").unwrap();
    group.assign();
    let epoch = group.group.epoch;
    assert!(group.join("c").unwrap().epoch == epoch && group.group.epoch == epoch);
    group.leave("c", MemberEpoch::LEAVE);
    // The response with the first epoch was lost: the same applies.
    group.join("a").unwrap();
    group.settle();
    assert_eq!((group.has("a"), group.has("b")), (had, others));
    group.leaving = Some(group.processes[&member("a")].epoch);
    group.leave("a", MemberEpoch::LEAVE);
    group.leaving = None;
    group.settle();
    assert_eq!(group.has("b").len(), 4);
}

#[test]
fn a_valid_commit_is_accepted_while_the_epoch_advances() {
    let mut group = Driver::new(2);
    group.join("a").unwrap();
    group.settle();
    let before = group.as_member("a");
    group.join("b").unwrap();
    group.assign();
    // One partition is revoked. The member may still commit both with the epoch that it knows.
    group.beat("a").unwrap();
    assert!(group.commit(before.clone(), 0, 1).is_ok() && group.commit(before.clone(), 1, 1).is_ok());
    group.settle();
    let (kept, gone) = (group.has("a")[0], group.has("b")[0]);
    // The epoch has advanced. With the old epoch the member may commit the partition that it kept, but not
    // the one that another member has.
    assert!(group.commit(before.clone(), kept, 2).is_ok());
    assert_eq!(group.commit(before, gone, 2), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(group.commit(Committer::Outside, kept, 2), Err(ErrorCode::GroupNotEmpty));
    let ahead = Committer::Member(member("a"), MemberEpoch(99), None);
    assert_eq!(group.commit(ahead, kept, 2), Err(ErrorCode::FencedMemberEpoch));
}

#[test]
fn new_topics_and_partitions_are_assigned() {
    let mut group = Driver::new(1);
    let wish = Subscription { pattern: Some("t".into()), ..Subscription::default() };
    group.send("a", MemberEpoch::JOIN, Some(wish)).unwrap();
    group.assign();
    let epoch = group.group.target_epoch;
    group.beat_again("a");
    assert_eq!(group.group.topics_changed(&group.world), None);
    group.world.0.insert(topic("t1"), 2);
    group.world.0.insert(topic("t2"), 1);
    let change = group.group.topics_changed(&group.world).unwrap();
    group.replay(vec![change]);
    group.assign();
    assert!(group.group.target_epoch > epoch);
    group.beat_again("a");
    assert_eq!(group.processes[&member("a")].has.len(), 3);
}

#[test]
fn offsets_of_a_deleted_topic_expire_some_time_after_the_last_member_has_left() {
    let mut group = Driver::new(1);
    group.join("a").unwrap();
    group.settle();
    let change = group.commit(group.as_member("a"), 0, 1).unwrap();
    group.replay(vec![change]);
    let week = Duration::from_secs(7 * 24 * 3600);
    let late = Timestamp(8 * 24 * 3600 * 1000);
    assert_eq!(
        group.group.expire(week, late, &group.world, |_| true),
        vec![],
        "a group with members keeps them"
    );
    assert_eq!(group.group.delete().unwrap_err().code, ErrorCode::GroupNotEmpty);
    group.leave("a", MemberEpoch::LEAVE);
    assert_eq!(group.group.expire(week, Timestamp(1000), &group.world, |_| true), vec![]);
    assert_eq!(group.group.expire(week, late, &group.world, |_| false), vec![], "the topic exists");
    let gone = group.group.expire(week, late, &group.world, |_| true);
    group.replay(gone);
    assert!(group.group.offsets.is_empty());
    assert_eq!(group.group, Group::default());
}

#[test]
fn invalid_subscriptions_are_refused() {
    let mut group = Driver::new(1);
    let code = |group: &mut Driver, wish| group.send("a", MemberEpoch::JOIN, wish).unwrap_err();
    assert_eq!(code(&mut group, None).field.as_deref(), Some("subscription"));
    assert_eq!(code(&mut group, Some(Subscription::default())).field.as_deref(), Some("subscription.topics"));
    let topics = BTreeSet::from([topic("t1")]);
    let wish = Subscription { topics, assignor: Some("best".into()), ..Subscription::default() };
    assert_eq!(code(&mut group, Some(wish)).field.as_deref(), Some("subscription.assignor"));
    assert_eq!(group.send("a", MemberEpoch(3), None).unwrap_err().code, ErrorCode::UnknownMember);
    assert_eq!(group.send("a", MemberEpoch(-7), None).unwrap_err().code, ErrorCode::InvalidRequest);
}

impl Driver {
    fn beat_again(&mut self, name: &str) {
        for _ in 0..3 {
            let wish = Subscription { pattern: Some("t".into()), ..Subscription::default() };
            let epoch = self.processes[&member(name)].epoch;
            self.send(name, epoch, (epoch == MemberEpoch::JOIN).then_some(wish)).unwrap();
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Join(u8),
    Beat(u8),
    LostResponse(u8),
    Leave(u8),
    Expire(u8),
    Assign,
    Grow,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let who = 0u8..4;
    let step = prop_oneof![
        2 => who.clone().prop_map(Step::Join),
        8 => who.clone().prop_map(Step::Beat),
        2 => who.clone().prop_map(Step::LostResponse),
        1 => who.clone().prop_map(Step::Leave),
        1 => who.prop_map(Step::Expire),
        4 => Just(Step::Assign),
        1 => Just(Step::Grow),
    ];
    prop::collection::vec(step, 0..80)
}

proptest! {
    #[test]
    fn partitions_never_have_two_owners_and_all_are_assigned_in_the_end(steps in steps()) {
        let mut group = Driver::new(5);
        for step in steps {
            match step {
                Step::Join(n) => {
                    let name = format!("m{n}");
                    group.processes.entry(member(&name)).or_default();
                    group.join(&name).unwrap();
                }
                Step::Beat(n) | Step::LostResponse(n) => {
                    let name = format!("m{n}");
                    let Some(before) = group.processes.get(&member(&name)).cloned() else { continue };
                    group.beat(&name).unwrap();
                    if matches!(step, Step::LostResponse(_)) {
                        // The member did not receive the response. It continues with its previous partitions,
                        // without those that it must give back anyway.
                        let now = group.processes[&member(&name)].has.clone();
                        let has: BTreeSet<TopicIdPartition> = before.has.intersection(&now).copied().collect();
                        group.processes.insert(member(&name), Process { has, ..before });
                    }
                }
                Step::Leave(n) => {
                    let name = format!("m{n}");
                    if group.group.members.contains_key(&member(&name)) {
                        group.leave(&name, MemberEpoch::LEAVE);
                    }
                }
                Step::Expire(n) => {
                    let out = group.group.removal_changes(&[member(&format!("m{n}"))], Timestamp(2));
                    group.processes.remove(&member(&format!("m{n}")));
                    group.replay(out);
                }
                Step::Assign => group.assign(),
                Step::Grow => {
                    group.world.0.entry(topic("t1")).and_modify(|count| *count = (*count + 1).min(9));
                    let change = group.group.topics_changed(&group.world);
                    group.replay(change.into_iter().collect());
                }
            }
        }
        if group.processes.is_empty() {
            return Ok(());
        }
        group.settle();
        let owned: usize = group.processes.values().map(|process| process.has.len()).sum();
        prop_assert_eq!(owned, usize::try_from(group.world.0[&topic("t1")]).unwrap());
        let sizes: Vec<usize> = group.processes.values().map(|process| process.has.len()).collect();
        prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1);
    }
}

#[test]
fn readers_of_groups_skip_lease_markers() {
    use thalweg_types::shard::{LEASE_MARKER, RecordError, lease_marker};
    let (key, value) = lease_marker(thalweg_types::LeaseEpoch(3), thalweg_types::CoordinatorId(7));
    assert_eq!(GroupRecord::decode(&key, Some(&value)), Err(RecordError::UnknownKind(LEASE_MARKER)));
}
