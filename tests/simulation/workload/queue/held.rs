//! A topic whose records expire after a second, and whose retention waits for a queue. The queue's workers
//! start late. Each acknowledged record must still be accepted, or have a complete dead letter.

use super::{QueuePlan, queued, workers};
use crate::run_state::{Phase, RunState, Topic};
use crate::workload::api::{Api, call};
use crate::workload::encode;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_client::proto::produce_request::Payload;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// The topic.
pub const TOPIC: Topic = Topic { name: "held", partitions: 1, min_insync: 2 };
/// The queue's id.
pub const QUEUE: &str = "holding";
/// The topic's own settings.
pub const SETTINGS: [(&str, &str); 4] = [
    ("retention.queues", QUEUE),
    ("retention.ms", "1000"),
    ("local.retention.ms", "1000"),
    ("segment.ms", "2000"),
];
/// Retention runs several times before the first worker starts.
const WITHOUT_WORKERS: Duration = Duration::from_secs(20);

pub(super) fn plan() -> QueuePlan {
    QueuePlan { name: QUEUE, is_ordered: false, topics: vec![TOPIC.name.to_owned()], selection: Vec::new() }
}

/// Starts the producer and the worker.
pub(super) fn start(run_state: &Rc<RunState>, bootstrap: &[String]) {
    spawn_local(Rc::clone(run_state).producing(produce(Rc::clone(run_state), bootstrap.to_vec())));
    spawn_local(work(Rc::clone(run_state), bootstrap.to_vec()));
}

async fn work(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    run_state.reached(Phase::Faults).await;
    sleep(WITHOUT_WORKERS).await;
    workers::work(run_state, bootstrap, None, plan()).await;
}

async fn produce(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let api = Api::new(&bootstrap, 0);
    while run_state.phase() < Phase::Finish {
        let value = Some(encode(run_state.value(), 60).into());
        let mut record = proto::Record { value, ..Default::default() };
        let request = proto::ProduceRequest {
            topic: TOPIC.name.to_owned(),
            payload: Some(Payload::Records(proto::RecordSet { records: vec![record.clone()] })),
            acks: proto::Acks::All.into(),
            ..Default::default()
        };
        let results = call!(api, producer.produce(request)).map(|answer| answer.results).unwrap_or_default();
        if let Some(result) = results.first().filter(|result| result.error.is_none()) {
            record.offset = result.base_offset;
            // The checker treats it as a record that the topic still has at the end.
            run_state.queues.borrow_mut().remaining.insert(queued(QUEUE, TOPIC.name, 0, &record));
        }
        sleep(dice.time(Duration::from_millis(200), Duration::from_secs(1))).await;
    }
}
