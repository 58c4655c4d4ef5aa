use super::*;
use crate::{Change, GroupRecord};
use ClassicRefusal::*;
use proptest::prelude::*;
use thalweg_types::group::GroupId;

const LIMITS: Limits = Limits {
    max_members: 10,
    max_bytes: 10_000,
    max_stored_bytes: 5_000,
    initial_delay: Duration::from_secs(3),
};
const SESSION: u64 = 10;
const REBALANCE: u64 = 60;

/// A group with its clock, its log and the responses that it has given.
#[derive(Default)]
struct Rig {
    group: ClassicGroup,
    now: Duration,
    calls: CallNumber,
    stored: Option<Arc<Generation>>,
    responses: BTreeMap<CallNumber, Result<ClassicResponse, ClassicRefusal>>,
}

fn id(text: &str) -> MemberId {
    MemberId::new(text).unwrap()
}

/// The join of a new member with this id.
fn new(name: &str) -> ClassicJoinRequest {
    let millis = |seconds: u64| u32::try_from(seconds * 1_000).unwrap();
    ClassicJoinRequest {
        member_id: String::new(),
        new_member_id: id(name),
        confirms_member_id: false,
        can_skip_assignment: true,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(b"topics"))],
        member: ClassicMember {
            session_timeout_ms: millis(SESSION),
            rebalance_timeout_ms: millis(REBALANCE),
            ..Default::default()
        },
    }
}

fn again(name: &str) -> ClassicJoinRequest {
    ClassicJoinRequest { member_id: name.to_owned(), ..new("unused") }
}

fn with_instance(mut join: ClassicJoinRequest, instance: &str) -> ClassicJoinRequest {
    join.member.instance = Some(InstanceId::new(instance).unwrap());
    join
}

fn with_protocols(join: ClassicJoinRequest, names: &[&str]) -> ClassicJoinRequest {
    ClassicJoinRequest {
        protocols: names.iter().map(|name| ((*name).into(), Bytes::new())).collect(),
        ..join
    }
}

fn sender(member: &str, generation: i32) -> Sender<'_> {
    Sender { member, instance: None, generation }
}

impl Rig {
    fn step<T>(&mut self, step: impl FnOnce(&mut ClassicGroup, Duration, &mut Effects) -> T) -> T {
        let mut effects = Effects::default();
        let result = step(&mut self.group, self.now, &mut effects);
        self.stored = effects.store.unwrap_or(self.stored.take());
        for (call, response) in effects.responses {
            assert!(self.responses.insert(call, response).is_none(), "call {call} is answered twice");
        }
        result
    }

    fn join(&mut self, join: ClassicJoinRequest) -> CallNumber {
        self.calls += 1;
        let call = self.calls;
        self.step(|group, now, effects| group.join(call, join, &LIMITS, now, effects));
        call
    }

    /// A sync. If it is the leader's, each member is assigned its own id.
    fn sync(&mut self, member: &str, generation: i32) -> CallNumber {
        let assignments =
            self.group.members.keys().map(|id| (id.to_string(), id.to_string().into())).collect();
        self.sync_with(member, generation, assignments)
    }

    fn sync_with(&mut self, member: &str, generation: i32, assignments: Vec<(String, Bytes)>) -> CallNumber {
        self.calls += 1;
        let call = self.calls;
        self.step(|group, now, effects| {
            group.sync(call, sender(member, generation), ("", ""), assignments, &LIMITS, now, effects)
        });
        call
    }

    fn heartbeat(&mut self, member: &str, generation: i32) -> Result<(), ClassicRefusal> {
        self.step(|group, now, _| group.heartbeat(sender(member, generation), now))
    }

    fn leave(&mut self, sender: Sender<'_>) -> Result<(), ClassicRefusal> {
        self.step(|group, now, effects| group.leave(sender, &LIMITS, now, effects))
    }

    /// Lets time pass, and ticks only when the group asks for it.
    fn wait(&mut self, seconds: u64) {
        let until = self.now + Duration::from_secs(seconds);
        while let Some(at) = self.group.next_wake().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            self.step(|group, now, effects| group.tick(&LIMITS, now, effects));
            assert!(self.group.next_wake().is_none_or(|next| next > self.now), "the timer fires for ever");
        }
        self.now = until;
    }

    fn joined(&self, call: CallNumber) -> &Joined {
        match self.responses.get(&call) {
            Some(Ok(ClassicResponse::Joined(joined))) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn refusal(&self, call: CallNumber) -> Option<ClassicRefusal> {
        self.responses.get(&call)?.as_ref().err().copied()
    }

    /// A stable group of generation 1. Its first member leads.
    fn stable(joins: Vec<ClassicJoinRequest>) -> Rig {
        let mut rig = Rig::default();
        let calls = Vec::from_iter(joins.into_iter().map(|join| rig.join(join)));
        rig.wait(3);
        let leader = rig.joined(calls[0]).leader.to_string();
        rig.sync(&leader, 1);
        assert_eq!(rig.group.state(), GroupState::Stable);
        rig
    }
}

#[test]
fn members_that_start_together_need_one_round_and_get_what_the_leader_assigns() {
    let mut rig = Rig::default();
    let a = rig.join(new("a"));
    rig.wait(2);
    let b = rig.join(new("b"));
    rig.wait(2);
    assert!(rig.responses.is_empty(), "the second member has extended the wait");
    rig.wait(1);
    assert_eq!((rig.joined(a).generation, rig.joined(a).members.len()), (1, 2));
    assert_eq!((&rig.joined(b).leader, rig.joined(b).members.len()), (&id("a"), 0));
    let follower = rig.sync("b", 1);
    assert_eq!(rig.group.check_commit(sender("b", 1), rig.now), Err(RebalanceInProgress));
    assert!(!rig.responses.contains_key(&follower) && rig.stored.is_none());
    rig.sync("a", 1);
    assert_eq!(rig.responses[&follower], Ok(ClassicResponse::Assigned("b".into())));
    assert_eq!(rig.stored.as_deref(), Some(&rig.group.current()));
}

#[test]
fn a_member_commits_until_the_next_round_is_complete() {
    let mut rig = Rig::stable(vec![new("a")]);
    rig.join(new("b"));
    assert_eq!(rig.heartbeat("a", 1), Err(RebalanceInProgress));
    assert_eq!(rig.group.check_commit(sender("a", 1), rig.now), Ok(()));
    rig.join(again("a"));
    assert_eq!(rig.group.check_commit(sender("a", 1), rig.now), Err(IllegalGeneration));
    assert_eq!(rig.group.check_commit(sender("c", 2), rig.now), Err(UnknownMember));
}

#[test]
fn a_new_member_confirms_its_id_and_an_unused_id_delays_a_round_only_for_a_session() {
    let mut rig = Rig::stable(vec![new("a")]);
    let asks = |name| ClassicJoinRequest { confirms_member_id: true, ..new(name) };
    let (b, c) = (rig.join(asks("b")), rig.join(asks("c")));
    assert_eq!([rig.refusal(b), rig.refusal(c)], [Some(MemberIdRequired); 2]);
    assert_eq!(rig.heartbeat("a", 1), Ok(()));
    let b = rig.join(again("b"));
    rig.join(again("a"));
    assert!(!rig.responses.contains_key(&b));
    rig.wait(SESSION);
    assert_eq!(rig.joined(b).generation, 2);
    let late = rig.join(again("c"));
    assert_eq!(rig.refusal(late), Some(UnknownMember));
}

#[test]
fn silent_members_go_and_the_last_one_removes_the_stored_generation() {
    let mut rig = Rig::stable(vec![new("a"), new("b")]);
    rig.wait(SESSION - 1);
    assert_eq!(rig.heartbeat("b", 1), Ok(()));
    rig.wait(1);
    assert_eq!(
        (rig.heartbeat("a", 1), rig.heartbeat("b", 1)),
        (Err(UnknownMember), Err(RebalanceInProgress))
    );
    let b = rig.join(again("b"));
    assert_eq!(rig.joined(b).leader, id("b"));
    assert_eq!(rig.leave(sender("b", -1)), Ok(()));
    assert_eq!((rig.group.size(), rig.group.bytes(), rig.stored), (0, 0, None));
}

#[test]
fn a_member_that_only_sends_heartbeats_blocks_neither_the_joins_nor_the_syncs_for_ever() {
    let mut rig = Rig::stable(vec![new("a"), new("b")]);
    let beat_until_the_timeout = |rig: &mut Rig, member, generation| {
        for _ in 0..=REBALANCE {
            let _ = rig.heartbeat(member, generation);
            rig.wait(1);
        }
    };
    let c = rig.join(new("c"));
    rig.join(again("a"));
    beat_until_the_timeout(&mut rig, "b", 1);
    assert_eq!((rig.joined(c).generation, rig.group.member_count()), (2, 2));
    let c = rig.sync("c", 2);
    beat_until_the_timeout(&mut rig, "a", 2);
    assert_eq!((rig.refusal(c), rig.group.member_count()), (Some(RebalanceInProgress), 1));
}

#[test]
fn the_group_uses_the_common_protocol_that_most_members_prefer() {
    let joins = [("a", ["x", "y", "z"]), ("b", ["z", "y", "x"]), ("c", ["w", "y", "x"])];
    let mut rig = Rig::stable(joins.map(|(name, protocols)| with_protocols(new(name), &protocols)).to_vec());
    assert_eq!(rig.group.protocol(), "y");
    let other_type =
        ClassicJoinRequest { protocol_type: "connect".into(), ..with_protocols(new("d"), &["y"]) };
    for join in [with_protocols(new("d"), &["z"]), with_protocols(new("d"), &[]), other_type] {
        let call = rig.join(join);
        assert_eq!(rig.refusal(call), Some(InconsistentProtocol));
    }
    assert_eq!(rig.group.state(), GroupState::Stable);
}

#[test]
fn a_static_member_returns_without_a_round_and_fences_its_former_process() {
    let mut rig = Rig::stable(vec![with_instance(new("a"), "first"), with_instance(new("b"), "second")]);
    let call = rig.join(with_instance(new("a2"), "first"));
    let joined = rig.joined(call);
    assert_eq!((joined.generation, &joined.leader, joined.skip_assignment), (1, &id("a2"), true));
    assert!(rig.stored.as_ref().unwrap().members.contains_key("a2"));
    let call = rig.sync_with("a2", 1, Vec::new());
    assert_eq!(rig.responses[&call], Ok(ClassicResponse::Assigned("a".into())));
    let first = InstanceId::new("first").unwrap();
    assert_eq!(
        rig.group.check_commit(Sender { instance: Some(&first), ..sender("a", 1) }, rig.now),
        Err(FencedInstance)
    );

    let call =
        rig.join(ClassicJoinRequest { can_skip_assignment: false, ..with_instance(new("a3"), "first") });
    assert_eq!((&rig.joined(call).leader, rig.joined(call).members.len()), (&id("a2"), 0));
    assert_eq!(rig.leave(Sender { instance: Some(&first), ..sender("", -1) }), Ok(()));
    assert_eq!(rig.heartbeat("b", 1), Err(RebalanceInProgress));
}

#[test]
fn the_next_coordinator_continues_with_the_stored_generation() {
    let rig = Rig::stable(vec![new("a"), with_instance(new("b"), "second")]);
    let record =
        GroupRecord { group: GroupId::new("g").unwrap(), change: Change::Classic(rig.stored.clone()) };
    let (key, value) = record.encode();
    assert_eq!(GroupRecord::decode(&key, value.as_deref()), Ok(record));
    let stored = rig.stored.unwrap();
    assert!(value.unwrap().len() <= stored.bytes());
    let mut rig = Rig { group: ClassicGroup::load(&stored, Duration::ZERO), ..Rig::default() };
    assert_eq!(rig.heartbeat("a", 1), Ok(()));
    let call = rig.sync("b", 1);
    assert_eq!(rig.responses[&call], Ok(ClassicResponse::Assigned("b".into())));
}

#[test]
fn members_and_assignments_are_limited() {
    let mut rig = Rig::stable((0..10).map(|n| new(&format!("m{n}"))).collect());
    let one_more = rig.join(new("x"));
    let large = rig.join(ClassicJoinRequest {
        protocols: vec![("range".into(), vec![0; 10_000].into())],
        ..again("m1")
    });
    assert_eq!([rig.refusal(one_more), rig.refusal(large)], [Some(GroupFull); 2]);

    let mut rig = Rig::stable(vec![new("a")]);
    rig.join(again("a"));
    let call = rig.sync_with("a", 2, vec![("a".to_owned(), vec![0; 5_000].into())]);
    assert_eq!((rig.refusal(call), rig.stored.unwrap().number), (Some(TooLarge), 1));
}

#[test]
fn the_partitions_of_a_consumer_are_read_from_its_assignment() {
    let bytes = [0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 5, 255, 255, 255, 255];
    let assigned_partitions = |bytes| ConsumerAssignment::decode(bytes).unwrap_or_default().partitions;
    assert_eq!(assigned_partitions(&bytes), [("t", vec![3, 5])]);
    assert!(assigned_partitions(&bytes[..20]).is_empty());
    assert!(assigned_partitions(&[0, 0, 127, 255, 255, 255]).is_empty());
}

proptest! {
    #[test]
    fn every_call_gets_its_response_once_and_only_with_a_stored_assignment(steps in prop::collection::vec((0..9_u8, 0..4_usize), 0..80)) {
        let mut rig = Rig::default();
        for (n, (step, who)) in steps.into_iter().enumerate() {
            let member = rig.group.members.keys().chain(rig.group.offered.keys()).nth(who).map_or("gone".to_owned(), ToString::to_string);
            let fresh = format!("m{n}");
            let generation = rig.group.generation;
            let before = rig.responses.clone();
            match step {
                0 => drop(rig.join(ClassicJoinRequest { confirms_member_id: who > 1, ..new(&fresh) })),
                1 => drop(rig.join(with_instance(new(&fresh), &format!("i{who}")))),
                2 | 3 => drop(rig.join(again(&member))),
                4 | 5 => drop(rig.sync(&member, generation)),
                6 => drop(rig.heartbeat(&member, generation)),
                7 => drop(rig.leave(sender(&member, -1))),
                _ => rig.wait([1, 4, 11, 61][who]),
            }
            let group = &rig.group;
            prop_assert_eq!(group.waiting, group.waiting_members().len());
            prop_assert_eq!(group.waiting + rig.responses.len(), usize::try_from(rig.calls).unwrap());
            prop_assert_eq!(group.bytes, group.members.values().map(Live::bytes).sum::<usize>());
            let is_assigned = |(call, response): (&CallNumber, &Result<ClassicResponse, _>)| !before.contains_key(call) && matches!(response, Ok(ClassicResponse::Assigned(_)));
            if rig.responses.iter().any(is_assigned) {
                prop_assert_eq!(rig.stored.as_deref(), Some(&group.current()));
            }
        }
        rig.wait(10 * REBALANCE);
        prop_assert_eq!((rig.group.size(), rig.responses.len() as u64, rig.stored), (0, rig.calls, None));
    }
}

#[test]
fn a_group_that_was_empty_for_long_asks_for_no_tick_in_the_past() {
    let mut rig = Rig::default();
    rig.join(new("a"));
    rig.leave(sender("a", 0)).unwrap();
    rig.now += Duration::from_secs(1_000);
    rig.join(new("b"));
    assert!(rig.group.next_wake() >= Some(rig.now));
}
