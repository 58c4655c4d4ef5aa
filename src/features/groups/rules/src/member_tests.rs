//! Tests of members against the coordinator's side of the protocol, over a network that loses, delays and
//! repeats messages.

use crate::assignor::TopicSpec;
use crate::{Attempt, Change, Group, GroupState, Heartbeat, TopicLookup};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::Refusal;
use thalweg_types::group::member::{Answer, Event, Outgoing, Timeouts};
use thalweg_types::group::{InstanceId, MemberEpoch, MemberId, Membership, Partitions, Subscription};
use thalweg_types::{ErrorCode, Timestamp, TopicId, TopicIdPartition, TopicName};

const SESSION: u64 = 6_000;
const REBALANCE: u64 = 8_000;
/// One step of the simulation, in milliseconds.
const TICK: u64 = 20;
/// The heartbeat interval that the coordinator requests.
const INTERVAL: Duration = Duration::from_millis(1_000);
/// Long enough for all timeouts to expire, and for a few rebalances.
const SETTLE_TIME: u64 = SESSION + 3 * REBALANCE;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// One topic. Its number of partitions grows.
struct Topics(i32);

impl TopicLookup for Topics {
    fn topic(&self, _: &TopicName) -> Option<(TopicId, i32)> {
        Some((TopicId([1; 16]), self.0))
    }

    fn matching(&self, _: &str) -> Arc<BTreeSet<TopicName>> {
        Arc::default()
    }
}

/// A request on its way to the coordinator.
#[derive(Debug, Clone)]
struct Asked {
    arrives: u64,
    process: usize,
    beat: Outgoing,
    /// The number that the response refers to; 0: nobody waits for the response any more.
    number: u64,
}

/// A response on its way to the member.
#[derive(Debug, Clone)]
struct ResponseInFlight {
    arrives: u64,
    process: usize,
    number: u64,
    outcome: Result<Answer, Refusal>,
}

/// A response that the coordinator holds until there is news.
#[derive(Debug)]
struct Held {
    process: usize,
    number: u64,
    until: u64,
    told: (MemberEpoch, Partitions),
}

/// A process with a member, and the partitions that its application believes it may read.
#[derive(Debug)]
struct Process {
    member: Membership,
    reads: Partitions,
    /// Partitions that must be given back, with the time at which the application will have finished with
    /// them.
    finishing: Vec<(u64, Partitions)>,
    frozen_until: u64,
    revocation_deadlines: u64,
    ended: bool,
    lost_last_ask: u64,
}

struct World {
    now: u64,
    topics: Topics,
    group: Group,
    processes: Vec<Process>,
    asked: Vec<Asked>,
    responses: Vec<ResponseInFlight>,
    held: BTreeMap<MemberId, Held>,
    sessions: BTreeMap<MemberId, u64>,
    /// The deadline for giving back the partitions that are being revoked. Each revocation has its own
    /// deadline.
    revocation_deadlines: BTreeMap<MemberId, (u64, Vec<TopicIdPartition>)>,
    /// The partitions that were not in a member's target at the last check.
    excluded: BTreeSet<(MemberId, TopicIdPartition)>,
    /// Random numbers that decide what the network does.
    random: u64,
    chaos: bool,
    holds: bool,
    revoked: usize,
}

impl World {
    fn new(partitions: i32, seed: u64, holds: bool) -> World {
        World {
            now: 0,
            topics: Topics(partitions),
            group: Group::default(),
            processes: Vec::new(),
            asked: Vec::new(),
            responses: Vec::new(),
            held: BTreeMap::new(),
            sessions: BTreeMap::new(),
            revocation_deadlines: BTreeMap::new(),
            excluded: BTreeSet::new(),
            random: seed | 1,
            chaos: false,
            holds,
            revoked: 0,
        }
    }

    fn chance(&mut self, out_of: u64) -> bool {
        self.draw(out_of) == 0
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % below
    }

    fn join(&mut self, instance: Option<u8>) {
        let id = MemberId::new(&format!("m{}", self.processes.len())).unwrap();
        let instance = instance.map(|n| InstanceId::new(&format!("i{n}")).unwrap());
        let subscription =
            Subscription { topics: [TopicName::new("t").unwrap()].into(), ..Subscription::default() };
        let timeouts = Timeouts {
            session: ms(SESSION),
            rebalance: ms(REBALANCE),
            hold: if self.holds { ms(1_500) } else { Duration::ZERO },
            answer: ms(1_000),
            leave: ms(2_000),
            ..Timeouts::default()
        };
        self.processes.push(Process {
            member: Membership::new(id, instance, subscription, timeouts, ms(self.now)),
            reads: Partitions::new(),
            finishing: Vec::new(),
            frozen_until: 0,
            revocation_deadlines: 100,
            ended: false,
            lost_last_ask: 0,
        });
    }

    fn replay(&mut self, changes: &[Change]) {
        for change in changes {
            self.group.replay(change);
        }
        for (id, member) in &self.group.members {
            let revoking: Vec<TopicIdPartition> = member.current.revoking.keys().copied().collect();
            if revoking.is_empty() {
                self.revocation_deadlines.remove(id);
            } else if self.revocation_deadlines.get(id).is_none_or(|(_, before)| *before != revoking) {
                self.revocation_deadlines.insert(id.clone(), (self.now + REBALANCE, revoking));
            }
        }
        for change in changes {
            if let Change::Target(id, Some(target)) = change {
                let all = (0..self.topics.0).map(|n| TopicIdPartition {
                    topic: TopicId([1; 16]),
                    partition: thalweg_types::PartitionId(n),
                });
                self.excluded.extend(all.filter(|at| !target.contains(at)).map(|at| (id.clone(), at)));
            }
        }
    }

    /// The coordinator handles a heartbeat.
    fn handle(&mut self, process: usize, beat: &Outgoing, number: u64) {
        let id = self.processes[process].member.id().clone();
        let heartbeat = Heartbeat {
            reader: None,
            member: id.clone(),
            epoch: beat.epoch,
            instance: self.processes[process].member.instance().cloned(),
            subscription: beat.subscription.clone(),
            has: beat.has.clone(),
            heard: beat.heard,
            attempt: Some(Attempt { life: process as u64, number: beat.number }),
            client_id: "c".into(),
            host: "h".into(),
            session_timeout: ms(SESSION),
            rebalance_timeout: ms(REBALANCE),
            leaving: beat.leaving,
        };
        let before = self.group.members.get(&id).map(|member| member.current.clone());
        let outcome = match self.group.heartbeat(&heartbeat, Timestamp(1)) {
            Err(refusal) => Err(refusal),
            Ok((changes, response)) => {
                self.replay(&changes);
                Ok(response)
            }
        };
        // The member has sent a newer request, so the held response to the previous one is not needed.
        if outcome.is_ok()
            && let Some(held) = self.held.remove(&id)
        {
            let response = Answer {
                epoch: held.told.0,
                assignment: None,
                step: None,
                interval: INTERVAL,
                session: None,
            };
            self.reply(held.process, held.number, Ok(response));
        }
        let stays = beat.epoch >= MemberEpoch::JOIN;
        if let Ok(response) = &outcome
            && stays
        {
            let owned = before.map(|current| current.owned.into_keys().collect());
            let told = (beat.epoch, beat.has.clone().or(owned).unwrap_or_default());
            let until = self.now + beat.max_wait.as_millis() as u64;
            if told == (response.epoch, self.owned(&id)) && self.now < until {
                self.sessions.insert(id.clone(), self.now + SESSION + (until - self.now));
                self.held.insert(id, Held { process, number, until, told });
                return;
            }
        }
        let step = self.step(&id);
        let outcome = outcome.map(|response| {
            if stays {
                self.sessions.insert(id.clone(), self.now + SESSION);
            }
            let assignment = response.assignment.or_else(|| stays.then(|| self.owned(&id)));
            Answer { epoch: response.epoch, assignment, step, interval: INTERVAL, session: None }
        });
        self.reply(process, number, outcome);
    }

    fn reply(&mut self, process: usize, number: u64, outcome: Result<Answer, Refusal>) {
        if self.chaos && self.chance(8) {
            return;
        }
        let copies = if self.chaos && self.chance(8) { 2 } else { 1 };
        for _ in 0..copies {
            let late = if self.chaos && self.chance(6) { self.draw(3_000) } else { self.draw(60) };
            let response =
                ResponseInFlight { arrives: self.now + late, process, number, outcome: outcome.clone() };
            self.responses.push(response);
        }
    }

    /// The timeouts of the coordinator.
    fn coordinate(&mut self) {
        if self.group.epoch != self.group.target_epoch && self.now.is_multiple_of(60) {
            let racks = vec![BTreeSet::new(); self.topics.0 as usize];
            let spec = TopicSpec { name: "t".into(), racks };
            let changes = self.group.assign(&self.topics, |_| Some(spec.clone()));
            self.replay(&changes);
        }
        let silent = self.sessions.iter().filter(|(_, at)| self.now >= **at).map(|(id, _)| id.clone());
        let slow =
            self.revocation_deadlines.iter().filter(|(_, (at, _))| self.now >= *at).map(|(id, _)| id.clone());
        let out: Vec<MemberId> = silent.chain(slow).collect();
        for id in out {
            let changes = self.group.removal_changes(std::slice::from_ref(&id), Timestamp(1));
            self.sessions.remove(&id);
            self.revocation_deadlines.remove(&id);
            self.replay(&changes);
        }
        self.sessions.retain(|id, _| self.group.members.contains_key(id));
        self.revocation_deadlines.retain(|id, _| self.group.members.contains_key(id));
        for (id, held) in std::mem::take(&mut self.held) {
            if let Some(change) = self.group.next_step(&id) {
                self.replay(&[change]);
            }
            let Some(member) = self.group.members.get(&id) else {
                let refusal = Refusal::new(ErrorCode::UnknownMember, "it is out");
                self.reply(held.process, held.number, Err(refusal));
                continue;
            };
            let (epoch, owned) = (member.current.epoch, self.owned(&id));
            if held.told == (epoch, owned.clone()) && self.now < held.until {
                self.held.insert(id, held);
                continue;
            }
            let step = self.step(&id);
            self.sessions.insert(id, self.now + SESSION);
            let response = Answer { epoch, assignment: Some(owned), step, interval: INTERVAL, session: None };
            self.reply(held.process, held.number, Ok(response));
        }
    }

    fn step(&self, id: &MemberId) -> Option<u64> {
        self.group.members.get(id).map(|member| member.current.step)
    }

    fn owned(&self, id: &MemberId) -> Partitions {
        let member = self.group.members.get(id);
        member.map(|member| member.current.owned.keys().copied().collect()).unwrap_or_default()
    }

    fn tick(&mut self) {
        self.now += TICK;
        let due = |arrives: u64| arrives <= self.now;
        let (asked, later): (Vec<_>, Vec<_>) = self.asked.drain(..).partition(|asked| due(asked.arrives));
        self.asked = later;
        for asked in asked {
            self.handle(asked.process, &asked.beat, asked.number);
        }
        self.coordinate();
        let now = self.now;
        let (ready, later): (Vec<_>, Vec<_>) = self.responses.drain(..).partition(|response| {
            response.arrives <= now && self.processes[response.process].frozen_until <= now
        });
        self.responses = later;
        for response in ready {
            self.processes[response.process].member.answered(response.number, response.outcome, ms(now));
        }
        for index in 0..self.processes.len() {
            if self.processes[index].frozen_until <= now {
                self.run(index);
            }
        }
        self.check_nothing_is_read_twice();
    }

    fn run(&mut self, index: usize) {
        let now = self.now;
        let process = &mut self.processes[index];
        let (done, rest): (Vec<_>, Vec<_>) = process.finishing.drain(..).partition(|(at, _)| *at <= now);
        process.finishing = rest;
        for (_, partitions) in done {
            // The application stops reading the partitions before the member reports this.
            if partitions.is_subset(process.member.has()) {
                process.reads.retain(|at| !partitions.contains(at));
            }
            process.member.finish_revocation(&partitions, ms(now));
        }
        while let Some(event) = self.processes[index].member.poll(ms(now)) {
            let process = &mut self.processes[index];
            match event {
                Event::Send(beat) => {
                    if self.chaos && self.chance(8) {
                        continue;
                    }
                    let late = if self.chaos { self.draw(400) } else { self.draw(40) };
                    // The member gave up waiting and asked another broker, but the first request still
                    // arrives. Its response is dropped.
                    if self.chaos && self.chance(4) {
                        let arrives = now + late + self.draw(4_000);
                        self.asked.push(Asked { arrives, process: index, beat: beat.clone(), number: 0 });
                    }
                    let process = &mut self.processes[index];
                    // Requests arrive in order, as on one connection.
                    let arrives = (now + late).max(process.lost_last_ask);
                    process.lost_last_ask = arrives;
                    let number = beat.number;
                    self.asked.push(Asked { arrives, process: index, beat, number });
                }
                Event::Assigned(given) => {
                    assert!(process.reads.is_disjoint(&given));
                    process.reads.extend(given);
                }
                Event::Revoke { partitions, until } => {
                    assert!(partitions.is_subset(&process.reads));
                    for at in &partitions {
                        let moved = self.excluded.contains(&(process.member.id().clone(), *at));
                        assert!(moved, "{at:?} was revoked and did not move");
                    }
                    assert!(until <= ms(now + REBALANCE));
                    self.revoked += partitions.len();
                    process.finishing.push((now + process.revocation_deadlines, partitions));
                }
                Event::Lost { partitions, .. } => {
                    process.reads.retain(|at| !partitions.contains(at));
                    process.finishing.retain(|(_, waits)| waits.is_disjoint(&partitions));
                }
                Event::Left => {
                    process.reads.clear();
                    process.ended = true;
                }
                Event::Failed(_) => process.ended = true,
            }
        }
        let process = &self.processes[index];
        assert_eq!(&process.reads, process.member.has(), "{}", process.member.id());
    }

    fn check_nothing_is_read_twice(&self) {
        let mut readers: BTreeMap<TopicIdPartition, usize> = BTreeMap::new();
        for (index, process) in self.processes.iter().enumerate() {
            // The coordinator removes members that are silent or do not give partitions back. A frozen
            // process cannot notice this.
            let out = ms(self.now) >= process.member.earliest_removal();
            if out && process.frozen_until > self.now {
                continue;
            }
            for at in &process.reads {
                let other = readers.insert(*at, index);
                assert_eq!(
                    other, None,
                    "{at:?} is read by {index} too, at {} ms: {:#?}",
                    self.now, self.group
                );
            }
        }
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / TICK {
            self.tick();
        }
    }

    /// Stops all faults. In the end all members have their target.
    fn settle(&mut self) {
        self.chaos = false;
        for process in &mut self.processes {
            process.frozen_until = 0;
            process.revocation_deadlines = 100;
            process.member.waits(ms(self.now));
        }
        self.pass(SETTLE_TIME);
        let living: Vec<&Process> = self.processes.iter().filter(|process| !process.ended).collect();
        for process in &living {
            let id = process.member.id();
            assert!(process.member.is_joined(), "{id}");
            let target = self.group.target.get(id).unwrap_or_else(|| panic!("{id} has no target"));
            assert_eq!((&process.reads, process.member.has()), (&**target, &process.reads), "{id}");
        }
        assert_eq!(self.group.members.len(), living.len());
        let read: usize = living.iter().map(|process| process.reads.len()).sum();
        if living.is_empty() {
            assert_eq!(self.group.state(), GroupState::Empty);
        } else {
            assert_eq!(self.group.state(), GroupState::Stable);
            assert_eq!(read, self.topics.0 as usize);
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Pass(u64),
    Join(Option<u8>),
    Leave(usize, bool),
    Freeze(usize, u64),
    Patience(usize, u64),
    Works(usize),
    Waits(usize),
    Grow,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let who = 0usize..6;
    let step = prop_oneof![
        8 => (1u64..4_000).prop_map(Step::Pass),
        3 => prop::option::weighted(0.3, 0u8..2).prop_map(Step::Join),
        1 => (who.clone(), any::<bool>()).prop_map(|(who, for_now)| Step::Leave(who, for_now)),
        2 => (who.clone(), 500u64..2 * SESSION).prop_map(|(who, time)| Step::Freeze(who, time)),
        1 => (who.clone(), 0u64..2 * REBALANCE).prop_map(|(who, time)| Step::Patience(who, time)),
        1 => who.clone().prop_map(Step::Works),
        1 => who.prop_map(Step::Waits),
        1 => Just(Step::Grow),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]
    #[test]
    #[ignore = "slow"]
    fn partitions_have_one_reader_and_all_members_reach_their_target(
        steps in steps(), seed in any::<u64>(), holds in any::<bool>(), chaos in any::<bool>()
    ) {
        let mut world = World::new(5, seed, holds);
        world.chaos = chaos;
        for step in steps {
            let count = world.processes.len().max(1);
            let now = world.now;
            match step {
                Step::Pass(time) => world.pass(time),
                Step::Join(instance) => {
                    if world.processes.len() < 6 {
                        world.join(instance);
                    }
                }
                Step::Leave(who, for_now) => {
                    if let Some(process) = world.processes.get_mut(who % count) {
                        process.reads.clear();
                        process.finishing.clear();
                        process.member.leave(for_now, ms(now));
                    }
                }
                Step::Freeze(who, time) => {
                    if let Some(process) = world.processes.get_mut(who % count) {
                        process.frozen_until = now + time;
                    }
                }
                Step::Patience(who, time) => {
                    if let Some(process) = world.processes.get_mut(who % count) {
                        process.revocation_deadlines = time;
                    }
                }
                Step::Works(who) => {
                    if let Some(process) = world.processes.get_mut(who % count) {
                        process.member.works(ms(now));
                    }
                }
                Step::Waits(who) => {
                    if let Some(process) = world.processes.get_mut(who % count) {
                        process.member.waits(ms(now));
                    }
                }
                Step::Grow => world.topics.0 = (world.topics.0 + 1).min(9),
            }
            if let Some(change) = world.group.topics_changed(&world.topics) {
                world.replay(&[change]);
            }
        }
        world.settle();
    }
}

#[test]
fn only_moving_partitions_are_revoked_and_they_move_quickly() {
    let mut world = World::new(12, 7, true);
    for count in 1..=4 {
        world.join(None);
        let before = world.revoked;
        // The assignment is computed, partitions are given back and handed to their new owners, all within
        // one heartbeat interval.
        world.pass(600);
        assert_eq!(world.group.state(), GroupState::Stable, "after 600 ms with {count}");
        assert_eq!(world.revoked - before, if count == 1 { 0 } else { 12 / count });
    }
    let before = world.revoked;
    let leaver = &mut world.processes[0];
    leaver.reads.clear();
    leaver.member.leave(false, ms(world.now));
    world.pass(400);
    assert_eq!(
        (world.group.state(), world.revoked),
        (GroupState::Stable, before),
        "nobody else gives anything back"
    );
    world.settle();
}
