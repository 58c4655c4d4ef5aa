//! Tests of a shard of transactions. A test with a number is about a bug that another system had: see the bug
//! catalogue.

mod leader_markers;
mod outcomes;
mod random;
mod refused_writes;

use super::call::{End, LeaderMarkers};
use super::*;
use crate::shard::Patterns;
use std::collections::VecDeque;
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1;
use thalweg_transaction_rules::{Init, Join, ProducerIdentity, TransactionState};
use thalweg_types::transaction::Outcome;
use thalweg_types::{MetadataVersion, ProducerId, Timestamp, TopicName, TopicPartition};

/// A shard with its log and a clock.
pub(super) struct Server {
    pub(super) shard: TransactionShard,
    pub(super) log: Vec<Encoded>,
    /// Writes that are sent and not acknowledged.
    pub(super) in_flight: VecDeque<(WriteId, Vec<Encoded>)>,
    pub(super) orders: Vec<MarkerOrder>,
    config: TransactionConfig,
    topics: ClusterTopics,
    ms: u64,
    calls: u64,
}

pub(super) fn id(text: &str) -> TransactionalId {
    TransactionalId::new(text).unwrap()
}

pub(super) fn at(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(partition))
}

impl Server {
    pub(super) fn new() -> Server {
        Server::with(TransactionConfig::default())
    }

    pub(super) fn with(config: TransactionConfig) -> Server {
        let topics = ClusterTopics::new(Arc::new(MetadataImage::new()), Patterns::default());
        let shard = TransactionShard::new(PartitionId(0), LeaseEpoch(1), CoordinatorId(7), config.clone());
        let mut server = Server {
            shard,
            log: Vec::new(),
            in_flight: VecDeque::new(),
            orders: Vec::new(),
            config,
            topics,
            ms: 1_000,
            calls: 0,
        };
        server.shard.start(server.now());
        server
    }

    pub(super) fn now(&self) -> Now {
        let wall = Timestamp(1_700_000_000_000 + i64::try_from(self.ms).unwrap());
        Now { mono: Duration::from_millis(self.ms), wall, steady: wall }
    }

    /// Another coordinator loads the shard. Writes that were not acknowledged are lost.
    pub(super) fn restart(&mut self) {
        let lease = LeaseEpoch(self.shard.lease.get() + 1);
        self.in_flight.clear();
        self.orders.clear();
        self.shard = TransactionShard::new(PartitionId(0), lease, CoordinatorId(7), self.config.clone());
        for (key, value) in &self.log {
            self.shard.replay(key, value.as_deref()).unwrap();
        }
        assert_eq!(self.shard.needs_lease_above(), None);
        self.shard.start(self.now());
        self.orders = self.shard.take_orders();
    }

    /// Makes a call. The response may come later.
    pub(super) fn send(&mut self, of: &str, call: IdCall) -> CallId {
        self.calls += 1;
        let (call_id, now) = (CallId(self.calls), self.now());
        self.shard.handle(call_id, TransactionCall::OfId(id(of), call), &self.topics, now);
        self.orders.extend(self.shard.take_orders());
        call_id
    }

    /// Passes the changes to the log.
    pub(super) fn write(&mut self) {
        self.in_flight.extend(self.shard.take_writes());
    }

    /// The oldest write becomes durable.
    pub(super) fn acknowledge(&mut self) -> bool {
        let Some((upto, records)) = self.in_flight.pop_front() else { return false };
        self.log.extend(records);
        self.shard.durable(upto, self.now());
        self.orders.extend(self.shard.take_orders());
        true
    }

    /// Makes everything durable.
    pub(super) fn settle(&mut self) {
        self.write();
        while self.acknowledge() {
            self.write();
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.ms += u64::try_from(time.as_millis()).unwrap();
        let now = self.now();
        self.shard.tick(&self.topics, now);
        self.orders.extend(self.shard.take_orders());
    }

    /// One partition responds.
    pub(super) fn mark(&mut self, order: &MarkerOrder, at: &TopicPartition, is_refused: bool) {
        let producer = ProducerIdentity { id: order.marker.producer_id, epoch: order.marker.producer_epoch };
        let marked = Marked { id: order.id.clone(), producer, at: at.clone(), is_refused, number: None };
        let now = self.now();
        self.shard.handle(CallId(0), TransactionCall::Marked(vec![marked]), &self.topics, now);
    }

    /// All partitions get their markers.
    pub(super) fn mark_all(&mut self) {
        self.settle();
        while let Some(order) = self.orders.pop() {
            order.partitions.iter().for_each(|at| self.mark(&order, at, false));
            self.settle();
        }
    }

    /// A leader asks about a transaction that is open in its partition. The response may come later.
    pub(super) fn ask(&mut self, who: ProducerIdentity, partition: i32) -> CallId {
        self.calls += 1;
        let (call, now) = (CallId(self.calls), self.now());
        self.shard.handle(
            call,
            TransactionCall::FindOutcomes(vec![crate::transactions::call::OpenTransaction {
                who,
                at: at(partition),
                last_marker: -1,
            }]),
            &self.topics,
            now,
        );
        call
    }

    pub(super) fn response(&mut self, call: CallId) -> Option<Result<Reply, ErrorCode>> {
        let replies = self.shard.take_replies();
        let (mine, others): (Vec<_>, Vec<_>) = replies.into_iter().partition(|(id, _)| *id == call);
        self.shard.replies = others;
        assert!(mine.len() <= 1, "{call:?} was answered twice");
        mine.into_iter().next().map(|(_, reply)| reply.map_err(|refusal| refusal.code))
    }

    /// Makes a call and waits for its response, with all markers.
    fn call(&mut self, of: &str, call: IdCall) -> Result<Reply, ErrorCode> {
        let call = self.send(of, call);
        self.settle();
        match self.response(call) {
            Some(response) => response,
            None => {
                self.mark_all();
                self.response(call).expect("an answer after the markers")
            }
        }
    }

    fn init(&mut self, of: &str) -> ProducerIdentity {
        self.calls += 1_000;
        let fresh = ProducerId(i64::try_from(self.calls).unwrap());
        let reply = self.call(of, IdCall::Init(Init { named: None, timeout_ms: 60_000, fresh }));
        identity(&reply.unwrap())
    }

    fn join(&mut self, of: &str, who: ProducerIdentity, partition: i32) -> Result<Reply, ErrorCode> {
        self.call(of, join(who, partition))
    }

    fn state(&self, of: &str) -> &thalweg_transaction_rules::TransactionMetadata {
        self.shard.ids[&id(of)].state.as_ref().unwrap()
    }
}

pub(super) fn identity(reply: &Reply) -> ProducerIdentity {
    let (id, epoch) = match reply {
        Reply::InitProducer(response) => (response.producer_id, response.producer_epoch),
        Reply::EndTransaction(response) => (response.producer_id, response.producer_epoch),
        other => panic!("{other:?}"),
    };
    let epoch = thalweg_types::ProducerEpoch(i16::try_from(epoch).unwrap());
    ProducerIdentity { id: ProducerId(id), epoch }
}

pub(super) fn join(who: ProducerIdentity, partition: i32) -> IdCall {
    let at = at(partition);
    let partitions = [(at.topic, [at.partition].into())].into();
    IdCall::Join(Join {
        who,
        partitions,
        topic_ids: Default::default(),
        metadata_version: MetadataVersion(5),
    })
}

pub(super) fn end(who: ProducerIdentity, outcome: Outcome) -> IdCall {
    end_at_leader(who, outcome, LeaderMarkers::default())
}

pub(super) fn end_at_leader(who: ProducerIdentity, outcome: Outcome, leader: LeaderMarkers) -> IdCall {
    IdCall::End(End {
        who,
        outcome,
        fresh: ProducerId::NONE,
        trace_context: None,
        leader,
        open_after: None,
        needs_all_writes: true,
        rules: crate::shard::Rules::Own,
    })
}

fn commit(who: ProducerIdentity) -> IdCall {
    end(who, Outcome::Commit)
}

#[test]
fn a_commit_gets_its_response_when_it_is_durable_and_markers_follow() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.join("a", first, 1).unwrap();
    let committed = server.send("a", commit(first));
    server.write();
    assert!(server.response(committed).is_none() && server.shard.take_orders().is_empty());
    server.settle();
    let second = identity(&server.response(committed).unwrap().unwrap());
    assert_eq!(second.epoch.get(), first.epoch.get() + 1);
    let order = server.orders.pop().unwrap();
    assert_eq!((&order.partitions[..], order.marker.coordinator_epoch), (&[at(0), at(1)][..], 1));
    assert_eq!((order.marker.producer_epoch, order.marker.outcome), (second.epoch, Outcome::Commit));
    assert_eq!(server.shard.unmarked, 2);
    server.mark(&order, &at(0), false);
    assert!(server.state("a").state.decided().is_some(), "one partition lacks its marker");
    server.mark(&order, &at(1), false);
    assert!(server.state("a").state.decided().is_none());
    server.pass(Duration::from_secs(1));
    assert_eq!((server.shard.unmarked, server.shard.partition_bytes), (0, 0));
}

#[test]
fn calls_of_the_next_transaction_are_held_in_order_and_expire() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let second = identity(&server.call("a", commit(first)).unwrap());
    let joined = server.send("a", join(second, 1));
    let late = server.send("a", join(second, 2));
    let committed = server.send("a", commit(second));
    server.settle();
    assert!([joined, late, committed].into_iter().all(|call| server.response(call).is_none()));
    assert_eq!(
        server.shard.expire(late).map(|refusal| refusal.code),
        Some(ErrorCode::ConcurrentTransactions)
    );
    assert!(server.shard.expire(late).is_none());
    server.mark_all();
    assert!(server.response(joined).unwrap().is_ok());
    assert_eq!(identity(&server.response(committed).unwrap().unwrap()).epoch.get(), second.epoch.get() + 1);
    assert!(server.response(late).is_none() && server.shard.held.is_empty());
}

#[test]
fn the_next_transaction_begins_in_the_same_partitions_without_a_write() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.join("a", first, 1).unwrap();
    let second = identity(&server.call("a", commit(first)).unwrap());
    let order = server.orders.pop().unwrap();
    // Partition 1 may be unable to take its marker. Then the next transaction could not end.
    let waits = server.send("a", join(second, 0));
    server.settle();
    assert!(server.response(waits).is_none());
    assert!(server.shard.expire(waits).is_some());
    server.mark(&order, &at(1), false);
    let writes = server.log.len();
    let previous = |reply: Result<Reply, ErrorCode>| match reply {
        Ok(Reply::JoinTransaction(reply)) => reply.previous,
        other => panic!("{other:?}"),
    };
    // Partition 0 still needs the marker, which its leader writes before the records.
    let marker = previous(server.join("a", second, 0)).unwrap();
    assert_eq!((marker.producer_epoch, marker.commit), (second.epoch.get().into(), true));
    server.mark(&order, &at(0), false);
    assert_eq!(server.state("a").state, TransactionState::Ongoing);
    assert_eq!(previous(server.join("a", second, 1)), None);
    server.pass(Duration::from_secs(1));
    server.settle();
    assert_eq!(server.log.len(), writes);

    // A new owner of the shard knows where the transaction may have begun.
    server.restart();
    server.mark_all();
    let third = identity(&server.call("a", commit(second)).unwrap());
    let order = server.orders.pop().unwrap();
    assert_eq!((&order.partitions[..], order.marker.producer_epoch), (&[at(0), at(1)][..], third.epoch));
    order.partitions.iter().for_each(|at| server.mark(&order, at, false));
    // After a pause, the transaction is written as complete.
    server.pass(Duration::from_secs(1));
    server.settle();
    let writes = server.log.len();
    server.join("a", third, 0).unwrap();
    assert_eq!(server.log.len(), writes + 1);
}

#[test]
fn t12_take_overs_raise_the_epoch_once_while_the_abort_cannot_be_written() {
    for is_write_lost in [false, true] {
        let mut server = Server::new();
        let first = server.init("a");
        server.join("a", first, 0).unwrap();
        let take_over = || IdCall::Init(Init { named: None, timeout_ms: 60_000, fresh: ProducerId(9) });
        for _ in 0..50 {
            let call = server.send("a", take_over());
            server.write();
            server.pass(Duration::from_millis(10));
            assert!(server.response(call).is_none() && server.orders.is_empty(), "nothing is durable");
            assert_eq!(server.state("a").producer.epoch.get(), first.epoch.get() + 1);
            if is_write_lost {
                server.restart();
            }
        }
        if is_write_lost {
            server.send("a", take_over());
        }
        server.settle();
        let epochs: Vec<_> = server.orders.iter().map(|order| order.marker.producer_epoch.get()).collect();
        assert_eq!(epochs, [first.epoch.get() + 1], "one abort");
    }
}

#[test]
fn an_open_transaction_times_out_also_after_a_takeover() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.pass(Duration::from_secs(50));
    server.restart();
    server.pass(Duration::from_secs(9));
    assert_eq!(server.shard.open.len(), 1);
    server.pass(Duration::from_secs(1));
    assert_eq!((server.shard.open.len(), server.shard.timeouts.len()), (0, 0));
    assert_eq!(server.call("a", commit(first)), Err(ErrorCode::TransactionTimedOut));
    assert_eq!(server.shard.counts.timeouts, 1);
    // A clock that was ahead when the transaction began keeps it open for one more timeout only.
    let second = identity(&server.call("a", end(first, Outcome::Abort)).unwrap());
    server.ms += 1 << 40;
    server.join("a", second, 0).unwrap();
    server.ms -= 1 << 40;
    server.restart();
    server.pass(Duration::from_secs(60));
    assert_eq!(server.shard.open.len(), 0);
}

#[test]
fn an_unused_id_expires_and_its_tombstone_is_written() {
    let mut server = Server::new();
    let first = server.init("a");
    server.init("b");
    server.join("a", first, 0).unwrap();
    let day = Duration::from_secs(24 * 3600);
    server.pass(6 * day);
    server.mark_all();
    server.init("c");
    server.pass(day + Duration::from_secs(1));
    server.settle();
    let left: Vec<_> = server.shard.ids.keys().map(TransactionalId::as_str).collect();
    assert_eq!(left, ["a", "c"], "a was aborted a day ago");
    assert_eq!(server.log.last().unwrap().1, None);
    server.restart();
    assert_eq!(server.call("b", IdCall::Abort), Err(ErrorCode::UnknownTransactionalId));
}

#[test]
fn a_full_shard_refuses_more() {
    let config = TransactionConfig { max_ids: 2, max_open: 1, max_held: 1, ..Default::default() };
    let mut server = Server::with(config);
    let (a, b) = (server.init("a"), server.init("b"));
    let call = Init { named: None, timeout_ms: 1, fresh: ProducerId(9) };
    assert_eq!(server.call("c", IdCall::Init(call)), Err(ErrorCode::Throttled));
    server.join("a", a, 0).unwrap();
    assert_eq!(server.join("b", b, 0), Err(ErrorCode::Throttled));
    server.join("a", a, 1).unwrap();
    let next = identity(&server.call("a", commit(a)).unwrap());
    let held = server.send("a", join(next, 2));
    assert_eq!(server.call("a", join(next, 3)), Err(ErrorCode::ConcurrentTransactions));
    server.mark_all();
    assert!(server.response(held).unwrap().is_ok());

    let mut server = Server::with(TransactionConfig { max_partition_bytes: 39, ..Default::default() });
    let a = server.init("a");
    server.join("a", a, 0).unwrap();
    let many = join(a, 1);
    server.call("a", many).unwrap();
    assert_eq!(server.join("a", a, 2), Err(ErrorCode::Throttled));
}

#[test]
fn a_list_continues_after_its_page_token() {
    let mut server = Server::new();
    for id in ["c", "a", "b"] {
        server.init(id);
    }
    let request = v1::ListTransactionsRequest { page_token: "a".into(), ..Default::default() };
    let now = server.now();
    server.shard.handle(CallId(1), TransactionCall::List(request), &server.topics, now);
    let Some(Ok(Reply::ListTransactions(list))) = server.response(CallId(1)) else { panic!("no list") };
    assert_eq!(list.transactions.iter().map(|one| &*one.transactional_id).collect::<Vec<_>>(), ["b", "c"]);
}

#[test]
fn transactions_are_listed_and_described() {
    let mut server = Server::new();
    let a = server.init("a");
    server.init("b");
    server.join("a", a, 3).unwrap();
    server.ms += 5_000;
    let list = |server: &mut Server, states: &[v1::TransactionState], min_duration_ms| {
        let states = states.iter().map(|state| *state as i32).collect();
        let request = v1::ListTransactionsRequest { states, min_duration_ms, ..Default::default() };
        let now = server.now();
        server.shard.handle(CallId(1), TransactionCall::List(request), &server.topics, now);
        match server.response(CallId(1)) {
            Some(Ok(Reply::ListTransactions(list))) => {
                list.transactions.into_iter().map(|one| one.transactional_id).collect::<Vec<_>>().join(" ")
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(list(&mut server, &[], 0), "a b");
    assert_eq!(list(&mut server, &[v1::TransactionState::Empty], 0), "b");
    assert_eq!([5_000, 5_001].map(|least| list(&mut server, &[], least)), ["a", ""]);

    let describe = |server: &mut Server, of: &str| match server.call(of, IdCall::Describe) {
        Ok(Reply::DescribeTransaction(mut reply)) => reply.transactions.remove(0),
        other => panic!("{other:?}"),
    };
    let described = describe(&mut server, "a");
    assert_eq!((described.state(), described.coordinator_id), (v1::TransactionState::Ongoing, 7));
    assert_eq!(
        (described.partitions[0].topic.as_str(), &described.partitions[0].partitions[..]),
        ("t", &[3][..])
    );
    assert!(described.started_at_ms > 0 && described.timeout_ms == 60_000);
    server.call("a", commit(a)).unwrap();
    assert_eq!(describe(&mut server, "a").state(), v1::TransactionState::Committing);
    server.mark_all();
    let described = describe(&mut server, "a");
    assert_eq!((described.state(), described.started_at_ms), (v1::TransactionState::Committed, -1));
    assert!(described.partitions.is_empty());
    let unknown = describe(&mut server, "c").error.unwrap();
    assert_eq!(unknown.code, ErrorCode::UnknownTransactionalId as i32);
}

#[test]
fn a_lease_older_than_the_log_is_not_used() {
    let (key, value) = thalweg_types::shard::lease_marker(LeaseEpoch(57), CoordinatorId(1));
    let mut shard =
        TransactionShard::new(PartitionId(0), LeaseEpoch(1), CoordinatorId(7), TransactionConfig::default());
    shard.replay(&key, Some(&value)).unwrap();
    assert_eq!(shard.needs_lease_above(), Some(LeaseEpoch(57)));
}

#[test]
fn a_refused_marker_brings_a_newer_lease_if_this_process_owns_the_shard() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.call("a", commit(first)).unwrap();
    let order = server.orders.pop().unwrap();
    server.mark(&order, &at(0), true);
    server.write();
    let (_, records) = server.in_flight.back().unwrap();
    assert!(records.is_empty(), "it only asks who owns the log");
    assert_eq!(server.shard.needs_lease_above(), None, "another process may own it");
    server.settle();
    assert_eq!(server.shard.needs_lease_above(), Some(LeaseEpoch(1 + LEASE_EPOCH_STEP)));
    // No epoch helps.
    server.restart();
    server.shard.lease = LAST_RAISED_EPOCH;
    let order = server.orders.pop().unwrap();
    server.mark(&order, &at(0), true);
    server.settle();
    assert_eq!(server.shard.needs_lease_above(), None);
    assert!(server.state("a").state.decided().is_none(), "the id is not blocked");
}

#[test]
fn the_steps_of_a_traced_transaction_are_timed() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".to_owned();
    let context = v1::TraceContext { traceparent, ..Default::default() };
    server.send("a", commit(first).traced(Some(context.clone())));
    server.write();
    server.ms += 30;
    server.settle();
    server.ms += 400;
    assert_eq!(server.shard.traced.len(), 1, "the decision is durable");
    server.mark_all();
    let told: Vec<_> =
        server.shard.traced.iter().map(|step| (step.partitions, step.time.as_millis())).collect();
    assert_eq!(told, [(None, 30), (Some(1), 430)]);
    assert!(server.shard.traced.iter().all(|step| step.context == context && step.producer == first));
}

#[test]
fn t14_a_new_owner_sends_the_markers_of_every_decided_transaction_again() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.join("a", first, 1).unwrap();
    let second = identity(&server.call("a", commit(first)).unwrap());
    let before = server.orders[0].clone();
    server.mark(&before, &at(0), false);
    server.restart();
    let mut again = server.orders[0].clone();
    assert_eq!((again.lease, again.marker.coordinator_epoch), (LeaseEpoch(2), 2));
    (again.lease, again.marker.coordinator_epoch) = (LeaseEpoch(1), 1);
    assert_eq!(again, before, "a partition takes the same marker twice");
    server.mark_all();
    server.join("a", second, 0).unwrap();
}

#[test]
fn t15_late_responses_of_markers_do_not_touch_the_next_transaction() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let second = identity(&server.call("a", commit(first)).unwrap());
    let former = server.orders.pop().unwrap();
    let writes = |server: &Server| server.log.len();
    let before = writes(&server);
    server.mark(&former, &at(0), false);
    server.mark(&former, &at(0), false);
    server.pass(Duration::from_secs(1));
    server.settle();
    assert_eq!(writes(&server), before + 1, "it is complete once");
    server.join("a", second, 0).unwrap();
    server.call("a", commit(second)).unwrap();
    server.mark(&former, &at(0), false);
    assert!(server.state("a").state.decided().is_some(), "the partition lacks the second marker");
    server.mark_all();
    assert!(server.state("a").state.decided().is_none());
}
