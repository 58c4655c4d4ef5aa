//! The rules that a shard adds to a queue: durability, failover, waiting calls, retries and limits.

mod budget;
mod claims;
mod job_control;
mod sharing;

use crate::config::GroupConfig;
use crate::shard::tests::{Rig, commit};
use crate::shard::{
    CallId, ClusterTopics, ImageTopics, Now, Output, QueueBudget, QueueResult, Shard, ShardCall,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::deleted::{Deletion, GracePeriod};
use thalweg_metadata::{Command, dry_run};
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{
    LeaveQueue, LockHolder, LockRecords, QueueCall, QueueHeartbeat, QueueReply, SettleRecords,
};
use thalweg_proto::v1;
use thalweg_queue_rules::{CopyOrder, Order, QueueRecord, ScanFrom, ScanOrder, ScanResult, Scanned};
use thalweg_types::group::GroupId;
use thalweg_types::queue::settings::DEAD_LETTER_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, Refusal};

const QUEUE: &str = "q";
const TOPIC: &str = "t";
const LOCK_MS: u32 = 5_000;
const WAIT_MS: u32 = 15_000;
/// The default backoff before the first redelivery.
const BACKOFF_MS: u32 = 1_000;

/// A shard with its log, and the leader of the one partition that the queue reads.
struct Fixture {
    shard: Shard,
    topics: ClusterTopics,
    now: Now,
    /// The durable records of the shard's log.
    log: Vec<QueueRecord>,
    /// If true, writes become durable only in [`Fixture::sync`].
    is_log_stalled: bool,
    /// The end offset of the partition.
    end: i64,
    /// The number of keys that the records have in turn, if they have keys.
    keys: Option<u32>,
    /// The budget of the coordinator that loads the shard next.
    budget: Arc<QueueBudget>,
    /// The scan that waits for new records.
    scan: Option<ScanOrder>,
    copies: Vec<CopyOrder>,
    replies: BTreeMap<CallId, Result<Reply, Refusal>>,
    calls: u64,
}

impl Fixture {
    /// A shard without queues, and a partition with this number of records.
    fn new(records: i64) -> Fixture {
        let rig = Rig::new(1);
        Fixture {
            shard: rig.shard,
            topics: rig.topics,
            now: rig.now,
            log: Vec::new(),
            is_log_stalled: false,
            end: records,
            keys: None,
            budget: Arc::default(),
            scan: None,
            copies: Vec::new(),
            replies: BTreeMap::new(),
            calls: 0,
        }
    }

    fn send(&mut self, call: ShardCall) -> CallId {
        self.calls += 1;
        let id = CallId(self.calls);
        self.handle(id, call);
        id
    }

    fn handle(&mut self, id: CallId, call: ShardCall) {
        let mut out = Output::default();
        self.shard.handle(id, call, &self.topics, self.now, &mut out);
        self.process(out);
    }

    /// Sends a call that must get its response at once.
    fn ask(&mut self, call: ShardCall) -> Result<QueueReply, ErrorCode> {
        let id = self.send(call);
        self.reply(id)
    }

    fn is_waiting(&self, id: CallId) -> bool {
        !self.replies.contains_key(&id)
    }

    fn reply(&self, id: CallId) -> Result<QueueReply, ErrorCode> {
        match self.replies.get(&id) {
            Some(Ok(Reply::Queue(reply))) => Ok(QueueReply::clone(reply)),
            Some(Err(refusal)) => Err(refusal.code),
            other => panic!("expected a queue's reply, got {other:?}"),
        }
    }

    /// The offsets that a call has locked, with their delivery counts.
    fn delivered(&self, id: CallId) -> Vec<(Range<i64>, u32)> {
        let ranges = self.reply(id).unwrap().locked.into_iter().flat_map(|locked| locked.ranges);
        ranges.map(|range| (range.offset..range.end_offset, range.delivery_count)).collect()
    }

    fn process(&mut self, out: Output) {
        for (id, reply) in out.replies {
            assert_eq!(self.replies.insert(id, reply), None, "{id:?} was answered twice");
        }
        if !out.writes.is_empty() && !self.is_log_stalled {
            self.sync();
        }
        for order in out.orders {
            match order.order {
                Order::Scan(scan) => self.run_scan(scan),
                Order::Copy(copy) => self.copies.push(copy),
            }
        }
    }

    /// Makes all writes durable.
    fn sync(&mut self) {
        self.log.extend(self.shard.take_queue_records());
        let mut out = Output::default();
        self.shard.durable(self.shard.written(), self.now, &mut out);
        self.process(out);
    }

    fn run_scan(&mut self, scan: ScanOrder) {
        let ScanFrom::Offset(from, _) = scan.from else { panic!("unexpected {scan:?}") };
        if scan.waits && from == self.end {
            self.scan = Some(scan);
            return;
        }
        let mut result = ScanResult { next: self.end, is_at_end: true, ..ScanResult::default() };
        if let Some(keys) = self.keys {
            result.next = self.end.min(from + i64::from(scan.max_records));
            result.is_at_end = result.next == self.end;
            result.records.extend((from..result.next).map(|offset| Scanned {
                offsets: offset..offset + 1,
                key: Some(offset as u32 % keys),
                tenant: offset as u32 % keys,
                timestamp: self.now.wall,
                record_bytes: 100,
            }));
        } else if from < self.end {
            let offsets = from..self.end;
            result.records.push(Scanned {
                offsets,
                key: None,
                tenant: 0,
                timestamp: self.now.wall,
                record_bytes: 100,
            });
        }
        self.send(ShardCall::QueueResult(
            GroupId::new(QUEUE).unwrap(),
            QueueResult::Scan(Box::new(scan), Ok(result)),
        ));
    }

    /// Appends one record to the partition.
    fn produce(&mut self) {
        self.produce_batch(1);
    }

    fn produce_batch(&mut self, records: i64) {
        self.end += records;
        let scan = self.scan.take().expect("a scan waits for records");
        self.run_scan(scan);
    }

    /// Advances the monotonic clock, and fires the shard's timers on the way.
    fn pass(&mut self, millis: u32) {
        let end = self.now.mono + Duration::from_millis(millis.into());
        while let Some(wake) = self.shard.next_wake().filter(|wake| *wake <= end) {
            self.now.mono = self.now.mono.max(wake);
            let mut out = Output::default();
            self.shard.tick(&self.topics, self.now, &mut out);
            self.process(out);
            assert!(self.shard.next_wake().is_none_or(|next| next > self.now.mono), "a busy loop");
        }
        self.now.mono = end;
    }

    fn change_metadata(&mut self, command: &Command) {
        let (_, image) = dry_run(self.topics.image(), command).unwrap();
        self.topics = self.topics.with_image(image.into());
        let mut out = Output::default();
        self.shard.topics_changed(&self.topics, self.now, &mut out);
        self.process(out);
    }

    /// Lets another coordinator load the shard from the durable records.
    fn fail_over(&mut self) {
        self.load();
        self.pass(0);
    }

    /// Like [`Fixture::fail_over`], but the shard does not follow its topics yet.
    fn load(&mut self) {
        self.shard = Shard::new(PartitionId(0), GroupConfig::default()).sharing(Arc::clone(&self.budget));
        for record in &self.log {
            let (key, value) = record.clone().encode();
            self.shard.replay(&key, value.as_deref()).unwrap();
        }
        self.shard.start(self.now);
        self.scan = None;
    }
}

fn call(step: Step) -> ShardCall {
    let request = QueueCall { step: Some(step), ..QueueCall::default() };
    ShardCall::Queue { id: GroupId::new(QUEUE).unwrap(), request, client: "host".into() }
}

/// The same call, as a broker sends it after the response to the first attempt was lost.
fn retried(mut call: ShardCall) -> ShardCall {
    if let ShardCall::Queue { request, .. } = &mut call {
        request.earlier_attempts = 1;
    }
    call
}

fn holder(worker: u64) -> LockHolder {
    LockHolder { worker, session: 0 }
}

/// The id of a worker's lock. Retries use the ids after it.
fn lock_id(worker: u64) -> u64 {
    worker << 32
}

/// Asks for one record.
fn lock(worker: u64) -> ShardCall {
    lock_in(TOPIC, worker, 1)
}

fn lock_in(topic: &str, worker: u64, max_records: u32) -> ShardCall {
    call(Step::Lock(LockRecords {
        holder: Some(holder(worker)),
        topics: vec![v1::TopicPartitions { topic: topic.to_owned(), ..Default::default() }],
        lock_id: lock_id(worker),
        max_records,
        max_bytes: 1 << 20,
        max_wait_ms: WAIT_MS,
        lock_ms: Some(LOCK_MS),
        whole_batches: false,
    }))
}

fn settle(worker: u64, offset: i64, outcome: v1::Outcome) -> ShardCall {
    let settlement = v1::Settlement {
        topic: TOPIC.to_owned(),
        offset,
        lock_id: lock_id(worker),
        outcome: outcome.into(),
        ..Default::default()
    };
    call(Step::Settle(SettleRecords { settlements: vec![settlement], ..Default::default() }))
}

fn heartbeat(worker: &str) -> ShardCall {
    call(Step::Heartbeat(QueueHeartbeat { worker_id: worker.to_owned(), ..Default::default() }))
}

/// The error of a call with one settlement.
fn failure(reply: Result<QueueReply, ErrorCode>) -> Option<ErrorCode> {
    let failure = reply.unwrap().failures.pop()?;
    Some(ErrorCode::from_number(failure.error.unwrap().code).unwrap())
}

#[test]
fn records_are_delivered_only_when_their_lock_is_durable() {
    let mut fixture = Fixture::new(0);
    let poll = fixture.send(lock(1));
    fixture.is_log_stalled = true;
    fixture.produce();
    assert!(fixture.is_waiting(poll));

    // A description does not wait for the log.
    let description = fixture.ask(call(Step::Describe(Default::default()))).unwrap().description.unwrap();
    assert_eq!(description.partitions[0].locked, 1);

    fixture.sync();
    assert_eq!(fixture.delivered(poll), [(0..1, 1)]);
}

#[test]
fn a_preview_names_the_locks_of_its_request_before_they_are_durable() {
    let mut fixture = Fixture::new(3);
    fixture.send(lock(1));
    fixture.is_log_stalled = true;
    let poll = fixture.send(lock_in(TOPIC, 2, 100));
    let mut preview = |worker| fixture.ask(call(Step::PreviewLocks(lock_id(worker)))).unwrap();
    assert_eq!(preview(1), QueueReply::default());
    let expected = preview(2);
    assert!(fixture.is_waiting(poll));

    fixture.sync();
    assert_eq!(fixture.delivered(poll), [(1..3, 1)]);
    assert_eq!(fixture.reply(poll).unwrap(), expected);
}

#[test]
fn the_oldest_call_that_is_not_cancelled_gets_the_next_record() {
    let mut fixture = Fixture::new(0);
    let cancelled = fixture.send(lock(1));
    let older = fixture.send(lock(2));
    let newer = fixture.send(lock(3));
    fixture.handle(cancelled, ShardCall::Cancel);
    fixture.produce();
    assert!(fixture.delivered(cancelled).is_empty());
    assert_eq!(fixture.delivered(older), [(0..1, 1)]);
    assert!(fixture.is_waiting(newer));
}

#[test]
fn a_call_gets_an_empty_reply_when_its_wait_is_over() {
    let mut fixture = Fixture::new(0);
    let poll = fixture.send(lock(1));
    fixture.pass(WAIT_MS - 1);
    assert!(fixture.is_waiting(poll));
    fixture.pass(1);
    assert!(fixture.delivered(poll).is_empty());
}

#[test]
fn an_expired_lock_passes_the_record_to_another_worker() {
    let mut fixture = Fixture::new(1);
    fixture.send(lock(1));
    let poll = fixture.send(lock(2));
    fixture.pass(LOCK_MS - 1);
    assert!(fixture.is_waiting(poll));
    fixture.pass(1 + BACKOFF_MS);
    assert_eq!(fixture.delivered(poll), [(0..1, 2)]);
    assert_eq!(failure(fixture.ask(settle(1, 0, v1::Outcome::Accept))), Some(ErrorCode::LockLost));
}

#[test]
fn a_lock_does_not_expire_while_the_log_is_stalled() {
    let mut fixture = Fixture::new(1);
    fixture.is_log_stalled = true;
    fixture.send(lock(1));
    fixture.pass(10 * LOCK_MS);
    fixture.is_log_stalled = false;
    fixture.sync();

    let poll = fixture.send(lock(2));
    fixture.pass(LOCK_MS / 2);
    assert!(fixture.is_waiting(poll));
}

#[test]
fn locks_and_settlements_survive_a_failover() {
    let mut fixture = Fixture::new(3);
    fixture.send(lock(1));
    fixture.send(lock(2));
    assert_eq!(failure(fixture.ask(settle(1, 0, v1::Outcome::Accept))), None);
    fixture.fail_over();

    let poll = fixture.send(lock(3));
    assert_eq!(fixture.delivered(poll), [(2..3, 1)]);
    assert_eq!(failure(fixture.ask(settle(2, 1, v1::Outcome::Accept))), None);
}

#[test]
fn a_queue_continues_in_an_undeleted_topic() {
    let mut fixture = Fixture::new(2);
    fixture.send(lock(1));
    assert_eq!(failure(fixture.ask(settle(1, 0, v1::Outcome::Accept))), None);
    let topic = fixture.topics.image().topic(TOPIC).cloned().unwrap();
    let delete = Deletion::Begin { name: topic.name.clone(), grace: GracePeriod::default() };
    fixture.change_metadata(&Command::Deletion(delete));
    fixture.pass(3_600_000);
    fixture.change_metadata(&Command::Deletion(Deletion::Undo { id: topic.id, accept_loss: false }));

    let poll = fixture.send(lock(2));
    assert_eq!(fixture.delivered(poll), [(1..2, 1)]);
}

#[test]
fn a_retried_lock_gets_the_same_record_without_counting_a_delivery() {
    let mut fixture = Fixture::new(2);
    fixture.send(lock(1));
    let retry = fixture.send(retried(lock(1)));
    assert_eq!(fixture.delivered(retry), [(0..1, 1)]);
}

#[test]
fn a_second_settlement_succeeds_only_as_a_retry() {
    let mut fixture = Fixture::new(1);
    fixture.send(lock(1));
    let accept = settle(1, 0, v1::Outcome::Accept);
    assert_eq!(failure(fixture.ask(accept.clone())), None);
    assert_eq!(failure(fixture.ask(retried(accept.clone()))), None);
    assert_eq!(failure(fixture.ask(accept)), Some(ErrorCode::LockLost));
}

#[test]
fn closing_a_session_counts_as_a_delivery_but_returning_records_does_not() {
    for (locks, deliveries) in [(Locks::Returned(holder(1)), 1), (Locks::Closed(holder(1)), 2)] {
        let mut fixture = Fixture::new(1);
        fixture.send(lock(1));
        let poll = fixture.send(lock(2));
        fixture.ask(call(Step::Leave(LeaveQueue { locks: Some(locks), ..Default::default() }))).unwrap();
        assert_eq!(fixture.delivered(poll), [(0..1, deliveries)]);
    }
}

#[test]
fn a_dead_letter_is_copied_only_when_its_rejection_is_durable() {
    let mut fixture = Fixture::new(1);
    let set = [(DEAD_LETTER_TOPIC.to_owned(), "dead".to_owned())].into();
    fixture.ask(call(Step::Configure(v1::ConfigureQueueRequest { set, ..Default::default() }))).unwrap();
    fixture.send(lock(1));
    fixture.is_log_stalled = true;
    fixture.send(settle(1, 0, v1::Outcome::Reject));
    assert!(fixture.copies.is_empty());

    fixture.sync();
    assert_eq!(fixture.copies.len(), 1);
    assert_eq!(fixture.copies[0].ranges[0].offsets, 0..1);
}

#[test]
fn a_queue_and_a_consumer_group_cannot_share_an_id() {
    let commit = ShardCall::CommitOffsets(commit(QUEUE, TOPIC, &[(0, 0)]));
    let mut with_queue = Fixture::new(0);
    with_queue.send(lock(1));
    assert_eq!(with_queue.ask(commit.clone()), Err(ErrorCode::WrongGroupKind));

    let mut with_group = Fixture::new(0);
    with_group.send(commit);
    assert_eq!(with_group.ask(lock(1)), Err(ErrorCode::WrongGroupKind));
}

#[test]
fn a_full_queue_admits_a_new_worker_after_a_session_has_expired() {
    let mut fixture = Fixture::new(0);
    fixture.shard.config.max_group_size = 1;
    fixture.ask(heartbeat("a")).unwrap();
    assert_eq!(fixture.ask(heartbeat("b")), Err(ErrorCode::Throttled));
    fixture.ask(heartbeat("a")).unwrap();

    // The default session timeout is 45 s, and the queue checks its sessions every 10 s.
    fixture.pass(55_000);
    fixture.ask(heartbeat("b")).unwrap();
}
