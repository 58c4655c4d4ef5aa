//! Random histories of one transactional id: two processes use it, coordinators are lost, calls and batches
//! arrive late, and markers are repeated. A simple model of the partitions finds what is wrong.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;
use thalweg_types::ProducerEpoch;
use thalweg_types::transaction::EndMarker;

const PARTITIONS: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Op {
    /// A process that waits for nothing makes its next call.
    Call {
        process: usize,
        what: What,
    },
    Write,
    Acknowledge,
    /// A partition takes a marker. The response may be lost.
    Mark {
        order: usize,
        partition: usize,
        is_lost: bool,
    },
    /// A leader appends the batch for which its partition has joined.
    Append {
        index: usize,
    },
    /// Another coordinator takes over. So many of the writes under way are in the log.
    Restart {
        survive: usize,
    },
    Pass {
        seconds: u64,
    },
    /// An earlier call arrives once more.
    Repeat {
        index: usize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum What {
    TakeOver,
    Renew,
    Join(i32),
    End(Outcome),
    /// A commit through a leader through which this many partitions have joined.
    QuickCommit(usize),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let process = || prop::sample::select(vec![0usize, 0, 0, 1]);
    let what = prop_oneof![
        1 => Just(What::TakeOver),
        1 => Just(What::Renew),
        8 => (0..PARTITIONS as i32).prop_map(What::Join),
        6 => prop::sample::select(vec![Outcome::Commit, Outcome::Commit, Outcome::Abort]).prop_map(What::End),
        4 => (1..=2usize).prop_map(What::QuickCommit),
    ];
    let op = prop_oneof![
        12 => (process(), what).prop_map(|(process, what)| Op::Call { process, what }),
        8 => Just(Op::Write),
        8 => Just(Op::Acknowledge),
        8 => (any::<usize>(), any::<usize>(), prop::bool::weighted(0.2))
            .prop_map(|(order, partition, is_lost)| Op::Mark { order, partition, is_lost }),
        8 => any::<usize>().prop_map(|index| Op::Append { index }),
        1 => (0usize..5).prop_map(|survive| Op::Restart { survive }),
        1 => prop::sample::select(vec![1u64, 30, 61]).prop_map(|seconds| Op::Pass { seconds }),
        3 => any::<usize>().prop_map(|index| Op::Repeat { index }),
    ];
    prop::collection::vec(op, 1..150)
}

/// A partition, as far as transactions concern it.
#[derive(Debug, Default)]
struct Partition {
    /// The epoch of the newest marker of each producer id.
    marked: BTreeMap<ProducerId, ProducerEpoch>,
    open: Option<ProducerIdentity>,
    ended: BTreeMap<ProducerIdentity, Outcome>,
}

impl Partition {
    /// Appends a batch, unless its transaction has ended.
    fn append(&mut self, who: ProducerIdentity) {
        if self.marked.get(&who.id).is_some_and(|marked| who.epoch < *marked) {
            return;
        }
        assert!(self.open.is_none_or(|open| open == who), "{who} joins {:?}", self.open);
        self.open = Some(who);
    }

    fn mark(&mut self, marker: &EndMarker) {
        let marked = self.marked.entry(marker.producer_id).or_insert(ProducerEpoch::NONE);
        if marker.producer_epoch < *marked {
            return;
        }
        *marked = marker.producer_epoch;
        let ends =
            |open: &mut ProducerIdentity| open.id == marker.producer_id && open.epoch < marker.producer_epoch;
        if let Some(open) = self.open.take_if(ends) {
            self.ended.insert(open, marker.outcome);
        }
    }
}

#[derive(Debug, Default)]
struct Process {
    held: Option<ProducerIdentity>,
    waiting: Option<(CallId, What)>,
}

struct World {
    server: Server,
    partitions: [Partition; PARTITIONS],
    processes: [Process; 2],
    /// Batches whose partitions have joined, and that the leaders have not appended yet.
    appends: Vec<(ProducerIdentity, usize)>,
    /// What the processes were told of their transactions.
    told: BTreeMap<ProducerIdentity, Outcome>,
    sent: Vec<IdCall>,
    fresh: i64,
}

impl World {
    fn new() -> World {
        World {
            server: Server::new(),
            partitions: Default::default(),
            processes: Default::default(),
            appends: Vec::new(),
            told: BTreeMap::new(),
            sent: Vec::new(),
            fresh: 0,
        }
    }

    fn call(&mut self, process: usize, what: What) {
        let held = self.processes[process].held;
        self.fresh += 1;
        let (timeout_ms, fresh) = (60_000, ProducerId(self.fresh));
        let call = match (what, held) {
            (What::TakeOver, _) | (_, None) => IdCall::Init(Init { named: None, timeout_ms, fresh }),
            (What::Renew, named) => IdCall::Init(Init { named, timeout_ms, fresh }),
            (What::Join(partition), Some(who)) => join(who, partition),
            (What::End(outcome), Some(who)) => end(who, outcome),
            (What::QuickCommit(partitions), Some(who)) => {
                let has_marker = |at: &usize| self.partitions[*at].marked.get(&who.id) == Some(&who.epoch);
                let marked = (0..PARTITIONS).filter(has_marker).map(|at| PartitionId(at as i32));
                let (written, delay) = ([(at(0).topic, marked.collect())].into(), Duration::from_millis(5));
                end_at_leader(who, Outcome::Commit, LeaderMarkers { written, partitions, delay })
            }
        };
        let what = if let What::QuickCommit(_) = what { What::End(Outcome::Commit) } else { what };
        let what = if held.is_none() { What::TakeOver } else { what };
        if !matches!(call, IdCall::Init(Init { named: None, .. })) {
            self.sent.push(call.clone());
        }
        let call = self.server.send("a", call);
        self.processes[process].waiting = Some((call, what));
    }

    fn take_responses(&mut self) {
        for process in 0..self.processes.len() {
            let Some((call, what)) = self.processes[process].waiting else { continue };
            let Some(response) = self.server.response(call) else { continue };
            let held = self.processes[process].held;
            self.processes[process].waiting = None;
            match (response, what, held) {
                (Ok(Reply::JoinTransaction(reply)), What::Join(partition), Some(who)) => {
                    // The leader writes the marker of the previous transaction first.
                    if let Some(previous) = reply.previous {
                        self.partitions[partition as usize].mark(&EndMarker {
                            producer_id: ProducerId(previous.producer_id),
                            producer_epoch: ProducerEpoch(i16::try_from(previous.producer_epoch).unwrap()),
                            outcome: if previous.commit { Outcome::Commit } else { Outcome::Abort },
                            coordinator_epoch: previous.coordinator_epoch,
                            keeps_epoch: false,
                            began_after: None,
                        });
                    }
                    self.appends.push((who, partition as usize));
                }
                (Ok(reply), What::End(outcome), Some(who)) => {
                    let before = self.told.insert(who, outcome);
                    assert!(before.is_none_or(|before| before == outcome), "{who} got another answer");
                    self.processes[process].held = Some(identity(&reply));
                }
                (Ok(reply), ..) => self.processes[process].held = Some(identity(&reply)),
                (Err(ErrorCode::InvalidTransactionState), ..) => {}
                (Err(code), ..) => {
                    let known = [
                        ErrorCode::ProducerFenced,
                        ErrorCode::TransactionTimedOut,
                        ErrorCode::UnknownTransactionalId,
                    ];
                    assert!(known.contains(&code), "{code:?}");
                    self.processes[process].held = None;
                }
            }
        }
        // Responses to late calls go to nobody.
        let waiting: Vec<CallId> =
            self.processes.iter().filter_map(|one| one.waiting).map(|(call, _)| call).collect();
        self.server.shard.replies.retain(|(call, _)| waiting.contains(call));
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Call { process, what } if self.processes[process].waiting.is_none() => {
                self.call(process, what)
            }
            Op::Call { .. } => {}
            Op::Write => self.server.write(),
            Op::Acknowledge => _ = self.server.acknowledge(),
            Op::Mark { order, partition, is_lost } => {
                let count = self.server.orders.len().max(1);
                let Some(order) = self.server.orders.get_mut(order % count) else { return };
                let at = order.partitions[partition % order.partitions.len()].clone();
                self.partitions[at.partition.get() as usize].mark(&order.marker);
                if is_lost {
                    return;
                }
                let order_now = order.clone();
                order.partitions.retain(|left| *left != at);
                self.server.orders.retain(|order| !order.partitions.is_empty());
                self.server.mark(&order_now, &at, false);
            }
            Op::Append { index } if !self.appends.is_empty() => {
                let (who, partition) = self.appends.swap_remove(index % self.appends.len());
                self.partitions[partition].append(who);
            }
            Op::Append { .. } => {}
            Op::Restart { survive } => {
                for (_, records) in self.server.in_flight.drain(..).take(survive).collect::<Vec<_>>() {
                    self.server.log.extend(records);
                }
                self.server.restart();
                // The callers repeat their calls.
                for process in 0..self.processes.len() {
                    if let Some((_, what)) = self.processes[process].waiting.take() {
                        self.call(process, what);
                    }
                }
            }
            Op::Pass { seconds } => self.server.pass(Duration::from_secs(seconds)),
            Op::Repeat { index } if !self.sent.is_empty() => {
                let call = self.sent[index % self.sent.len()].clone();
                // A call of the present transaction would be a new call, not a late one.
                let is_late = |who: ProducerIdentity| self.processes.iter().all(|one| one.held != Some(who));
                let (IdCall::End(End { who, .. }) | IdCall::Join(Join { who, .. })) = &call else { return };
                if is_late(*who) {
                    self.server.send("a", call);
                }
            }
            Op::Repeat { .. } => {}
        }
        self.take_responses();
    }

    /// All faults end, and every timeout passes.
    fn finish(&mut self) {
        for _ in 0..4 {
            // After a takeover, only a leader may know that a transaction has begun.
            while !self.appends.is_empty() {
                self.run(Op::Append { index: 0 });
            }
            for (partition, open) in (0..).zip(self.partitions.iter().map(|partition| partition.open)) {
                open.into_iter().for_each(|who| _ = self.server.ask(who, partition));
            }
            self.server.pass(Duration::from_secs(61));
            self.server.settle();
            while !self.server.orders.is_empty() {
                self.run(Op::Mark { order: 0, partition: 0, is_lost: false });
                self.server.settle();
            }
            self.take_responses();
        }
        while !self.appends.is_empty() {
            self.run(Op::Append { index: 0 });
        }
    }

    fn check(&self) {
        assert!(self.processes.iter().all(|process| process.waiting.is_none()), "every call is answered");
        assert!(self.server.shard.held.is_empty() && self.server.shard.open.is_empty());
        let mut outcomes = self.told.clone();
        for partition in &self.partitions {
            assert_eq!(partition.open, None, "nothing stays open");
            for (who, outcome) in &partition.ended {
                let known = *outcomes.entry(*who).or_insert(*outcome);
                assert_eq!(known, *outcome, "{who} has two outcomes");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn transactions_end_once_and_everywhere_whatever_is_lost(ops in ops()) {
        let mut world = World::new();
        for op in ops {
            world.run(op);
        }
        world.finish();
        world.check();
        // The id can still be used.
        let next = world.server.init("a");
        world.server.join("a", next, 0).unwrap();
        world.server.call("a", commit(next)).unwrap();
    }
}
