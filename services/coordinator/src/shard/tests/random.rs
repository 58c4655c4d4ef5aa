//! Random calls, timers, stuck writes and failovers.
//!
//! Checks after each step: loading the log gives the state in memory. No partition has two owners, and no two
//! clients read the same one. Offsets that were acknowledged or returned never go back after a failover. The
//! offsets of a transaction count together or not at all.

use super::transactions::{Producer, ended};
use super::*;
use proptest::prelude::*;

#[derive(Debug, Clone)]
enum Step {
    Join(usize),
    Beat(usize, bool),
    LoseResponse(usize),
    Leave(usize, bool),
    Commit(usize),
    CommitOutside,
    /// Commits offsets in the client's transaction.
    Add(usize),
    /// Decides the client's transaction, and sends the marker.
    End(usize, bool),
    /// The same, and the log is cut off in the middle of it. The next coordinator loads what is left.
    CutEnd(usize, bool, usize, u8),
    /// Repeats the marker of the client's last transaction, or a late commit of it.
    Repeat(usize, bool),
    Read,
    ReadStable(usize),
    Pass(u64),
    Stuck,
    Durable,
    FailOver(usize, u8),
    Grow,
    Anew,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let who = 0usize..5;
    let step = prop_oneof![
        4 => who.clone().prop_map(Step::Join),
        12 => (who.clone(), any::<bool>()).prop_map(|(who, waits)| Step::Beat(who, waits)),
        2 => who.clone().prop_map(Step::LoseResponse),
        1 => (who.clone(), any::<bool>()).prop_map(|(who, for_now)| Step::Leave(who, for_now)),
        6 => who.clone().prop_map(Step::Commit),
        1 => Just(Step::CommitOutside),
        6 => who.clone().prop_map(Step::Add),
        4 => (who.clone(), any::<bool>()).prop_map(|(who, commits)| Step::End(who, commits)),
        2 => (who.clone(), any::<bool>(), 0usize..12, 0u8..3)
            .prop_map(|(who, commits, lost, form)| Step::CutEnd(who, commits, lost, form)),
        3 => (who.clone(), any::<bool>()).prop_map(|(who, late)| Step::Repeat(who, late)),
        3 => Just(Step::Read),
        2 => who.prop_map(Step::ReadStable),
        8 => prop_oneof![Just(30u64), Just(3_000), Just(20_000)].prop_map(Step::Pass),
        1 => Just(Step::Stuck),
        2 => Just(Step::Durable),
        1 => (0usize..12, 0u8..3).prop_map(|(lost, form)| Step::FailOver(lost, form)),
        1 => Just(Step::Grow),
        1 => Just(Step::Anew),
    ];
    prop::collection::vec(step, 0..120)
}

/// The current transaction of a client, and the last one.
#[derive(Debug, Default)]
struct Transaction {
    epoch: i32,
    /// The acknowledged offsets. Each commit has its own offset for all its partitions.
    offsets: BTreeMap<i32, i64>,
    /// The offsets in this transaction that were sent.
    sent: BTreeSet<i64>,
    /// Whether a response is missing. The transaction can then only be aborted.
    is_unsure: bool,
    /// The outcome. The marker is sent again until it gets its response.
    decided: Option<bool>,
    last_request: Option<v1::CommitOffsetsRequest>,
}

struct World {
    rig: Rig,
    clients: Vec<Client>,
    transactions: Vec<Transaction>,
    adds: BTreeMap<CallId, (usize, Vec<(i32, i64)>)>,
    markers: BTreeMap<CallId, (usize, i32)>,
    late_adds: BTreeSet<CallId>,
    /// The offsets of aborted transactions. They must never count.
    aborted: BTreeSet<i64>,
    waiting: BTreeMap<usize, CallId>,
    commits: BTreeMap<CallId, Vec<(i32, i64)>>,
    reads: Vec<CallId>,
    /// The lowest offsets that must be committed, because they were acknowledged or returned.
    floor: BTreeMap<i32, i64>,
    next_offset: i64,
    partitions: i32,
    /// The number of records that are certainly durable.
    safe: usize,
}

impl World {
    fn new() -> World {
        let clients = (0..5).map(|n| {
            let client = Client::new("g", &format!("m{n}"));
            if n == 4 { client.instance("i") } else { client }
        });
        World {
            rig: Rig::new(4),
            clients: clients.collect(),
            transactions: (0..5).map(|_| Transaction::default()).collect(),
            adds: BTreeMap::new(),
            markers: BTreeMap::new(),
            late_adds: BTreeSet::new(),
            aborted: BTreeSet::new(),
            waiting: BTreeMap::new(),
            commits: BTreeMap::new(),
            reads: Vec::new(),
            floor: BTreeMap::new(),
            next_offset: 1,
            partitions: 4,
            safe: 0,
        }
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Join(who) => {
                let client = &mut self.clients[who];
                (client.epoch, client.has) = (0, BTreeSet::new());
                let call = client.send(&mut self.rig, 20_000);
                self.waiting.insert(who, call);
            }
            Step::Beat(who, waits) => {
                let wait = if waits { 20_000 } else { 0 };
                let call = self.clients[who].send(&mut self.rig, wait);
                self.waiting.insert(who, call);
            }
            Step::LoseResponse(who) => {
                self.waiting.remove(&who);
            }
            Step::Leave(who, for_now) => {
                let client = &mut self.clients[who];
                let epoch = if for_now && !client.instance.is_empty() { -2 } else { -1 };
                client.has.clear();
                let request = v1::HeartbeatRequest { member_epoch: epoch, ..client.request(0) };
                self.rig.call(ShardCall::Heartbeat { request, client: "h".into() });
                client.epoch = 0;
                self.waiting.remove(&who);
                if for_now && who == 4 {
                    client.id = format!("m4-{}", self.next_offset);
                    self.next_offset += 1;
                }
            }
            Step::Commit(who) => {
                let offset = self.next_offset;
                self.next_offset += 1;
                let client = &self.clients[who];
                let offsets: Vec<(i32, i64)> = client.partitions().iter().map(|p| (*p, offset)).collect();
                if !offsets.is_empty() {
                    let request = client.commit_request(&offsets);
                    let call = self.rig.call(ShardCall::CommitOffsets(request));
                    self.commits.insert(call, offsets);
                }
            }
            Step::CommitOutside => {
                let offsets: Vec<(i32, i64)> = (0..self.partitions).map(|p| (p, self.next_offset)).collect();
                self.next_offset += 1;
                let call = self.rig.call(ShardCall::CommitOffsets(commit("g", "t", &offsets)));
                self.commits.insert(call, offsets);
            }
            Step::Add(who) => self.add(who),
            Step::End(who, commits) => {
                let transaction = &mut self.transactions[who];
                if transaction.decided.is_none() && !transaction.sent.is_empty() {
                    let has_open = self.adds.values().any(|(of, _)| *of == who);
                    let commits = commits && !has_open && !transaction.is_unsure;
                    transaction.decided = Some(commits);
                    if !commits {
                        self.aborted.extend(&transaction.sent);
                    }
                }
                self.send_marker(who);
            }
            Step::CutEnd(who, commits, lost, form) => {
                self.add(who);
                self.hear();
                self.run(Step::Stuck);
                self.run(Step::End(who, commits));
                self.check();
                self.fail_over(lost, form);
            }
            Step::Repeat(who, false) => self.send_marker(who),
            Step::Repeat(who, true) => {
                let transaction = &self.transactions[who];
                if let Some(request) =
                    transaction.last_request.clone().filter(|_| transaction.sent.is_empty())
                {
                    let last = Producer(who as i64, transaction.epoch - 1);
                    self.late_adds.insert(self.rig.call(last.commit(request)));
                }
            }
            Step::ReadStable(who) => {
                let client = &self.clients[who];
                let request = v1::FetchOffsetsRequest {
                    group_id: "g".to_owned(),
                    member_id: client.id.clone(),
                    member_epoch: client.epoch,
                    ..Default::default()
                };
                let until = Some(self.rig.now.mono + Duration::from_secs(5));
                self.reads.push(self.rig.call(ShardCall::FetchOffsets { request, until }));
            }
            Step::Read => {
                let request = v1::FetchOffsetsRequest { group_id: "g".to_owned(), ..Default::default() };
                self.reads.push(self.rig.call(read(request)));
            }
            Step::Pass(millis) => self.rig.pass(millis),
            Step::Stuck => {
                self.rig.stuck = true;
                self.safe = self.rig.records().len();
            }
            Step::Durable => {
                self.rig.stuck = false;
                self.rig.make_durable();
            }
            Step::FailOver(lost, form) => self.fail_over(lost, form),
            Step::Grow => {
                self.partitions = (self.partitions + 1).min(9);
                if self.partitions > self.count() {
                    self.rig.grow("t", self.partitions);
                }
            }
            Step::Anew => {
                self.partitions = 4;
                self.rig.delete("t");
                self.rig.create("t", 4);
                // The topic is a new one, and its offsets start again.
                self.floor.clear();
                self.commits.clear();
                self.reads.clear();
                self.adds.clear();
                for transaction in &mut self.transactions {
                    transaction.offsets.clear();
                    self.aborted.append(&mut transaction.sent.clone());
                }
            }
        }
    }

    fn add(&mut self, who: usize) {
        let (client, transaction) = (&self.clients[who], &mut self.transactions[who]);
        // The next transaction begins when the last one has ended everywhere.
        if transaction.decided.is_some() || client.has.is_empty() {
            return;
        }
        let offset = self.next_offset;
        self.next_offset += 1;
        let offsets: Vec<(i32, i64)> = client.partitions().iter().map(|p| (*p, offset)).collect();
        let request = client.commit_request(&offsets);
        transaction.sent.insert(offset);
        transaction.last_request = Some(request.clone());
        let call = self.rig.call(Producer(who as i64, transaction.epoch).commit(request));
        self.adds.insert(call, (who, offsets));
    }

    fn send_marker(&mut self, who: usize) {
        let transaction = &self.transactions[who];
        if let Some(commits) = transaction.decided {
            let call = self.rig.call(Producer(who as i64, transaction.epoch).end(commits));
            self.markers.insert(call, (who, transaction.epoch));
        }
    }

    fn count(&self) -> i32 {
        use thalweg_group_rules::TopicLookup;
        self.rig.topics.topic(&TopicName::new("t").unwrap()).unwrap().1
    }

    fn fail_over(&mut self, lost: usize, form: u8) {
        let all = self.rig.records();
        let keep = if self.rig.stuck { all.len().saturating_sub(lost).max(self.safe) } else { all.len() };
        let records = match form {
            0 => all[..keep].to_vec(),
            1 => compacted(&all[..keep], true),
            _ => compacted(&all[..keep], false),
        };
        if records.len() < keep {
            let (short, long) = (
                load(&records, &self.rig.config, self.rig.now),
                load(&all[..keep], &self.rig.config, self.rig.now),
            );
            assert!(short.groups().eq(long.groups()), "a compacted log is the same state");
        }
        self.rig.older = records;
        self.rig.log.clear();
        self.rig.stuck = false;
        self.rig.fail_over(usize::MAX);
        self.safe = 0;
        self.waiting.clear();
        self.commits.clear();
        self.reads.clear();
        self.markers.clear();
        self.late_adds.clear();
        for (who, _) in std::mem::take(&mut self.adds).into_values() {
            self.transactions[who].is_unsure = true;
        }
        let committed =
            &self.rig.shard.groups().next().map(|(_, group)| group.offsets.clone()).unwrap_or_default();
        for (partition, least) in &self.floor {
            let at = (TopicName::new("t").unwrap(), PartitionId(*partition));
            let found = committed.get(&at).map_or(-1, |offset| offset.offset.get());
            assert!(found >= *least, "partition {partition} went back from {least} to {found}");
        }
    }

    /// Clients handle their responses.
    fn hear(&mut self) {
        for who in 0..self.clients.len() {
            let Some(call) = self.waiting.get(&who).copied() else { continue };
            match self.clients[who].hear(&mut self.rig, call) {
                None => continue,
                Some(Ok(_)) => {}
                Some(Err(_)) => {
                    let client = &mut self.clients[who];
                    (client.epoch, client.has) = (0, BTreeSet::new());
                }
            }
            self.waiting.remove(&who);
        }
        for (call, offsets) in std::mem::take(&mut self.commits) {
            match self.rig.take(call) {
                None => {
                    self.commits.insert(call, offsets);
                }
                Some(reply) => {
                    let codes = results(reply).unwrap_or_else(|code| vec![Some(code); offsets.len()]);
                    for ((partition, offset), code) in offsets.into_iter().zip(codes) {
                        if code.is_none() {
                            let floor = self.floor.entry(partition).or_default();
                            *floor = offset.max(*floor);
                        }
                    }
                }
            }
        }
        self.hear_transactions();
        for call in std::mem::take(&mut self.reads) {
            match self.rig.take(call) {
                None => self.reads.push(call),
                // The topic was created again, and the records that removed its old offsets were lost. Or the
                // reader is a member.
                Some(Err(refusal)) => {
                    use ErrorCode::*;
                    let known = [CoordinatorNotAvailable, UnstableOffsets, UnknownMember, FencedMemberEpoch];
                    assert!(known.contains(&refusal.code) || refusal.code == FencedInstance, "{refusal:?}");
                }
                Some(Ok(reply)) => {
                    for (partition, offset) in offsets(reply) {
                        let floor = self.floor.entry(partition).or_default();
                        *floor = offset.max(*floor);
                    }
                }
            }
        }
    }

    fn hear_transactions(&mut self) {
        for (call, (who, offsets)) in std::mem::take(&mut self.adds) {
            let Some(reply) = self.rig.take(call) else {
                self.adds.insert(call, (who, offsets));
                continue;
            };
            let codes = results(reply).unwrap_or_else(|code| vec![Some(code); offsets.len()]);
            let transaction = &mut self.transactions[who];
            for ((partition, offset), code) in offsets.into_iter().zip(codes) {
                assert_ne!(code, Some(ErrorCode::ProducerFenced));
                if code.is_none() {
                    transaction.offsets.insert(partition, offset);
                }
            }
        }
        for (call, (who, epoch)) in std::mem::take(&mut self.markers) {
            let Some(reply) = self.rig.take(call) else {
                self.markers.insert(call, (who, epoch));
                continue;
            };
            assert_eq!(ended(reply), [None]);
            let transaction = &mut self.transactions[who];
            if transaction.epoch != epoch {
                continue;
            }
            let last = std::mem::take(transaction);
            (transaction.epoch, transaction.last_request) = (epoch + 1, last.last_request);
            // From now on, all its offsets count.
            for (partition, offset) in last.offsets.into_iter().filter(|_| last.decided == Some(true)) {
                let floor = self.floor.entry(partition).or_default();
                *floor = offset.max(*floor);
            }
        }
        for call in std::mem::take(&mut self.late_adds) {
            match self.rig.take(call) {
                None => drop(self.late_adds.insert(call)),
                Some(reply) => assert_eq!(results(reply), Err(ErrorCode::ProducerFenced)),
            }
        }
    }

    /// The offsets of a transaction count together or not at all, and only if it is committed.
    fn check_transactions(&self) {
        let Some((_, group)) = self.rig.shard.groups().next() else { return };
        let offset = |partition: i32| {
            let at = (TopicName::new("t").unwrap(), PartitionId(partition));
            group.offsets.get(&at).map_or(-1, |offset| offset.offset.get())
        };
        // After a failover, offsets of an earlier topic are there for a while. No reader gets them.
        let topic = self.rig.topic_id("t");
        for (at, committed) in group.offsets.iter().filter(|(_, committed)| committed.is_of(topic)) {
            assert!(!self.aborted.contains(&committed.offset.get()), "{at:?} has an aborted offset");
        }
        for transaction in &self.transactions {
            let counts = |(partition, wanted): (&i32, &i64)| offset(*partition) == *wanted;
            if transaction.offsets.iter().any(counts) {
                assert_eq!(transaction.decided, Some(true));
                let all = transaction.offsets.iter().all(|(partition, wanted)| offset(*partition) >= *wanted);
                assert!(all, "{transaction:?} counts only in part: {:?}", group.offsets);
            }
        }
    }

    fn check(&mut self) {
        self.check_transactions();
        // Loading the log must give the state in memory.
        let loaded = load(&self.rig.records(), &self.rig.config, self.rig.now);
        assert!(loaded.groups().eq(self.rig.shard.groups()));
        assert_eq!(loaded.transactions, self.rig.shard.transactions);
        assert_eq!(
            (loaded.member_count(), loaded.offset_count()),
            (self.rig.shard.member_count(), self.rig.shard.offset_count())
        );
        for (_, group) in self.rig.shard.groups() {
            let mut owners = BTreeMap::new();
            for (id, member) in &group.members {
                for at in member.current.owned.keys().chain(member.current.revoking.keys()) {
                    assert_eq!(owners.insert(*at, id.clone()), None, "{at:?} has two owners");
                }
            }
            assert_eq!(owners, group.owners);
        }
        // No two clients whose members are in the group may read the same partition.
        let mut readers = BTreeMap::new();
        for client in self.clients.iter().filter(|client| client.epoch > 0) {
            let known = self.rig.shard.groups().any(|(_, group)| {
                let member = group.members.get(client.id.as_str());
                member.is_some_and(|member| {
                    member.current.epoch.0 == client.epoch || member.current.previous_epoch.0 == client.epoch
                })
            });
            for at in client.has.iter().filter(|_| known) {
                assert_eq!(readers.insert(*at, &client.id), None, "{at:?} is read twice");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]
    #[test]
    #[ignore = "slow"]
    fn no_offset_is_lost_and_no_partition_is_shared(steps in steps()) {
        let mut world = World::new();
        for step in steps {
            world.run(step);
            world.hear();
            world.check();
        }
        // When nothing changes any more, every remaining member has its share, and all committed offsets
        // exist.
        world.rig.stuck = false;
        world.rig.make_durable();
        world.hear();
        world.waiting.clear();
        for who in 0..world.clients.len() {
            world.run(Step::End(who, true));
            world.hear();
            prop_assert!(world.transactions[who].decided.is_none());
        }
        world.check();
        prop_assert!(world.rig.shard.groups().all(|(_, group)| group.pending.is_empty()));
        prop_assert!(world.reads.is_empty(), "nobody waits any more");
        for _ in 0..40 {
            world.rig.pass(3_000);
            for client in &mut world.clients {
                if client.epoch > 0 && client.beat(&mut world.rig).is_err() {
                    (client.epoch, client.has) = (0, BTreeSet::new());
                }
            }
        }
        let read: Vec<_> = world.clients.iter().flat_map(|client| client.has.iter().copied()).collect();
        if world.clients.iter().any(|client| client.epoch > 0) {
            prop_assert_eq!(read.len(), usize::try_from(world.count()).unwrap());
            prop_assert_eq!(read.iter().collect::<BTreeSet<_>>().len(), read.len());
            prop_assert_eq!(world.rig.state("g"), v1::GroupState::Stable);
        }
        // Then a single new member gets all partitions.
        world.rig.pass(200_000);
        let mut last = Client::new("g", "last");
        last.join(&mut world.rig).unwrap();
        client::settle(&mut world.rig, &mut [&mut last]);
        prop_assert_eq!(last.has.len(), usize::try_from(world.count()).unwrap());
        prop_assert_eq!(world.rig.state("g"), v1::GroupState::Stable);
    }
}
