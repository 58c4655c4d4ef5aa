//! Random histories of one transactional id, with repeated calls and losses of the coordinator, compared with
//! a simple model.

use super::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// Two processes use the transactional id.
#[derive(Debug, Clone, Copy)]
enum Op {
    TakeOver {
        process: usize,
    },
    Renew {
        process: usize,
    },
    Join {
        process: usize,
        partition: i32,
    },
    End {
        process: usize,
        outcome: Outcome,
    },
    TimeOut,
    OperatorAborts,
    /// Every partition gets its marker.
    Complete,
    /// Another coordinator loads the id from the log.
    Load,
    /// A call that got its response arrives once more.
    Repeat {
        index: usize,
    },
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let process = || 0usize..2;
    let outcome = prop::sample::select(vec![Outcome::Commit, Outcome::Commit, Outcome::Abort]);
    let op = prop_oneof![
        2 => process().prop_map(|process| Op::TakeOver { process }),
        1 => process().prop_map(|process| Op::Renew { process }),
        8 => (process(), 0i32..4).prop_map(|(process, partition)| Op::Join { process, partition }),
        6 => (process(), outcome).prop_map(|(process, outcome)| Op::End { process, outcome }),
        1 => Just(Op::TimeOut),
        1 => Just(Op::OperatorAborts),
        3 => Just(Op::Complete),
        2 => Just(Op::Load),
        6 => any::<usize>().prop_map(|index| Op::Repeat { index }),
    ];
    prop::collection::vec(op, 1..60)
}

/// A call with the identity that its caller has.
#[derive(Debug, Clone, Copy)]
enum Call {
    Renew(ProducerIdentity),
    Join(ProducerIdentity, i32),
    End(ProducerIdentity, Outcome),
}

#[derive(Debug, Default)]
struct Model {
    id: Id,
    /// What each process uses.
    held: [Option<ProducerIdentity>; 2],
    /// The process that got an identity.
    given: BTreeMap<ProducerIdentity, usize>,
    /// The partitions that have joined each transaction.
    joined: BTreeMap<ProducerIdentity, BTreeSet<i32>>,
    /// The transactions whose outcome is decided.
    decided: BTreeMap<ProducerIdentity, Outcome>,
    responses: Vec<(Call, ProducerIdentity)>,
}

impl Model {
    fn call(&mut self, call: Call) -> Result<ProducerIdentity, ErrorCode> {
        match call {
            Call::Renew(who) => self.id.init(Some(who)),
            Call::Join(who, partition) => self.id.join(who, partition).map(|()| who),
            Call::End(who, outcome) => self.id.end(who, outcome),
        }
    }

    fn give(&mut self, process: usize, identity: ProducerIdentity) {
        let owner = *self.given.entry(identity).or_insert(process);
        assert_eq!(owner, process, "two processes have {identity}");
        self.held[process] = Some(identity);
    }

    /// A process makes a call that nobody has made before.
    fn try_call(&mut self, process: usize, call: Call) {
        let Ok(identity) = self.call(call) else { return };
        match call {
            Call::Join(who, partition) => drop(self.joined.entry(who).or_default().insert(partition)),
            Call::Renew(_) | Call::End(..) => self.give(process, identity),
        }
        if let Call::End(who, outcome) = call {
            let decided = self.decided.get(&who);
            assert!(decided.is_none_or(|decided| *decided == outcome), "{call:?} was told another outcome");
        }
        self.responses.push((call, identity));
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::TakeOver { process } => {
                let identity = self.id.init(None).unwrap();
                assert!(!self.given.contains_key(&identity), "{identity} is not new");
                self.give(process, identity);
            }
            Op::Renew { process } => {
                if let Some(who) = self.held[process] {
                    self.try_call(process, Call::Renew(who));
                }
            }
            Op::Join { process, partition } => {
                if let Some(who) = self.held[process] {
                    self.try_call(process, Call::Join(who, partition));
                }
            }
            Op::End { process, outcome } => {
                if let Some(who) = self.held[process] {
                    self.try_call(process, Call::End(who, outcome));
                }
            }
            Op::TimeOut => {
                let next = self.id.state.as_ref().and_then(|state| state.time_out(NOW));
                self.id.state = next.or(self.id.state.take());
            }
            Op::OperatorAborts => drop(self.id.operator_aborts()),
            Op::Complete if self.id.state.is_some() => drop(self.id.complete()),
            Op::Complete => {}
            Op::Load => {
                let id = TransactionalId::new("a").unwrap();
                let (key, value) = TransactionRecord { id, metadata: self.id.state.take() }.encode();
                self.id.state = TransactionRecord::decode(&key, value.as_deref()).unwrap().metadata;
            }
            Op::Repeat { index } => {
                let Some(&(call, identity)) = self.responses.get(index % self.responses.len().max(1)) else {
                    return;
                };
                // The outcome of the open transaction must not depend on late calls.
                let before = self.id.state.clone().filter(|state| state.state == TransactionState::Ongoing);
                if let Ok(again) = self.call(call) {
                    assert_eq!(again, identity, "{call:?} has another answer now");
                }
                if let Some(before) = before {
                    assert_eq!(self.id.state.as_ref(), Some(&before), "{call:?} has changed something");
                }
            }
        }
    }

    /// Looks at the decision that the state shows.
    fn check(&mut self) {
        let Some(state) = &self.id.state else { return };
        let Some(outcome) = state.state.decided() else { return };
        let known = *self.decided.entry(state.last).or_insert(outcome);
        assert_eq!(known, outcome, "{} is decided twice", state.last);
        let told = state.each_partition().map(|at| at.partition.get()).collect();
        assert_eq!(self.joined.get(&state.last), Some(&told), "each partition that joined gets a marker");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_decided_twice_and_a_repeated_call_gets_the_same_response(ops in ops(), epoch in 0i16..6) {
        let mut model = Model::default();
        model.run(Op::TakeOver { process: 0 });
        // Start shortly before the last epoch, so that many histories change the producer id.
        let producer = &mut model.id.state.as_mut().unwrap().producer;
        producer.epoch = ProducerEpoch(LAST_PRODUCER_EPOCH.get() - epoch);
        let producer = *producer;
        model.given.clear();
        model.give(0, producer);
        for op in ops {
            model.run(op);
            model.check();
        }
        // Nothing stays open: the timeout ends the transaction, and another process can go on.
        model.run(Op::TimeOut);
        model.check();
        model.run(Op::Complete);
        let state = model.id.state().state;
        prop_assert!(state != TransactionState::Ongoing && state.decided().is_none(), "{:?}", state);
        model.run(Op::TakeOver { process: 1 });
        let last = model.held[1].unwrap();
        model.id.join(last, 0).unwrap();
        model.id.commit(last).unwrap();
    }
}
