//! The broker's rules for queues, with logs in memory and a coordinator whose replies each test provides.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod checks;
mod dead_letters;
mod deliveries;
mod redrives;
mod scans;

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::logs::{AppendRequest, NewRecords, PartitionRef};
use thalweg_coordinator_client::testing::from_fn;
use thalweg_memory_logs::MemoryLogs;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LockedRecords, QueueReply, QueuedPartition};
use thalweg_proto::v1;
use thalweg_queues::Queues;
use thalweg_types::PartitionId;

/// A coordinator that grants prepared locks, and accepts all other steps.
#[derive(Default)]
struct Coordinator {
    /// The locks for each of the next requests for records.
    grants: VecDeque<Vec<LockedRecords>>,
    /// The locks that it names in a preview.
    preview: Vec<LockedRecords>,
    /// The steps that it has received.
    steps: Vec<Step>,
}

impl Coordinator {
    fn reply(&mut self, call: Call) -> Reply {
        let Call::Queue(call) = call else { panic!("the call is not about a queue") };
        let step = call.step.unwrap();
        let mut reply = QueueReply {
            lock_ms: 30_000,
            max_deliveries: 3,
            description: Some(Default::default()),
            ..Default::default()
        };
        if let Step::Lock(wanted) = &step
            && wanted.max_records > 0
        {
            reply.lock_id = wanted.lock_id;
            reply.locked = self.grants.pop_front().expect("the test expects a request for records");
        }
        if let Step::PreviewLocks(lock_id) = step {
            reply.lock_id = lock_id;
            reply.locked = std::mem::take(&mut self.preview);
        }
        self.steps.push(step);
        Reply::Queue(Box::new(reply))
    }
}

/// A broker with the topic `jobs`, which has two partitions.
struct Fixture {
    logs: Arc<MemoryLogs>,
    queues: Arc<Queues>,
    coordinator: Arc<Mutex<Coordinator>>,
}

impl Fixture {
    fn new() -> Fixture {
        let logs = MemoryLogs::new();
        logs.create_topic("jobs", 2, &[]);
        let coordinator = Arc::new(Mutex::new(Coordinator::default()));
        let shared = Arc::clone(&coordinator);
        let coordinators = from_fn(logs.context().clone(), move |call| Ok(shared.lock().reply(call)));
        let queues = Arc::new(Queues::new(logs.clone(), coordinators, Default::default()));
        Fixture { logs, queues, coordinator }
    }

    /// Appends one batch.
    async fn append(&self, index: i32, records: Vec<v1::Record>) {
        let partition = PartitionRef::named("jobs", PartitionId(index));
        let request = AppendRequest { partition, records: NewRecords::Plain(records), deadline: None };
        self.logs.append(request).await.unwrap();
    }

    /// Prepares the coordinator's reply to one request for records.
    fn grant(&self, locks: Vec<LockedRecords>) {
        self.coordinator.lock().grants.push_back(locks);
    }

    /// The steps that the coordinator has received since the last call.
    fn take_steps(&self) -> Vec<Step> {
        std::mem::take(&mut self.coordinator.lock().steps)
    }
}

fn partition(index: i32) -> QueuedPartition {
    QueuedPartition { topic: "jobs".into(), partition: index, ..Default::default() }
}

fn receive_request() -> v1::ReceiveRequest {
    v1::ReceiveRequest {
        group_id: "workers".into(),
        topics: vec!["jobs".into()],
        max_records: Some(10),
        max_wait_ms: Some(0),
        ..Default::default()
    }
}

fn settlement() -> v1::Settlement {
    v1::Settlement { topic: "jobs".into(), ..Default::default() }
}

fn values(records: &[v1::Record]) -> Vec<&str> {
    records.iter().map(|record| str::from_utf8(record.value()).unwrap()).collect()
}
