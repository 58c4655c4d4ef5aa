//! Requests restore points. Meanwhile, a group and a queue process inputs without transactions: each writes its
//! output, and only then commits the offset or accepts the job.

mod restored;

pub use restored::{Wanted, restore_and_read};

use super::api::{Api, call};
use super::queue::read_topic;
use super::{admin, connect, decode, encode};
use crate::checker::Value;
use crate::run_state::{Phase, RunState, Topic};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use thalweg_types::queue::settings;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// The records that the group and the queue process.
pub const INPUTS: Topic = Topic { name: "inputs", partitions: 1, min_insync: 2 };
/// What they write. The result of a job has the job's value.
pub const OUTPUTS: Topic = Topic { name: "outputs", partitions: 3, min_insync: 2 };
const GROUP: &str = "relay";
const QUEUE: &str = "relay-jobs";
const PAUSE: Duration = Duration::from_millis(300);

/// Creates the topics and the queue. Retries until they exist.
pub async fn create(run_state: &RunState, bootstrap: &[String]) {
    let client = connect(bootstrap).await;
    for topic in [INPUTS, OUTPUTS] {
        while !admin::create(run_state, &client, topic, bootstrap.len().min(3) as i32).await {
            sleep(PAUSE).await;
        }
    }
    let set =
        [(settings::LOCK_DURATION, "3s"), (settings::MAX_DELIVERIES, "100"), (settings::FIRST_PAUSE, "0s")];
    while client.admin().configure_queue(QUEUE, set, &[]).await.is_err() {
        sleep(PAUSE).await;
    }
}

/// Starts the clients. The tasks end when the run must finish.
pub fn start(run_state: &Rc<RunState>, bootstrap: &[String]) -> Vec<JoinHandle<()>> {
    spawn_local(request_points(Rc::clone(run_state), bootstrap.to_vec()));
    let relaying = relay(Rc::clone(run_state), Api::new(bootstrap, 1));
    let working = work(Rc::clone(run_state), Api::new(bootstrap, 2));
    vec![spawn_local(Rc::clone(run_state).producing(relaying)), spawn_local(working)]
}

/// Notes the outputs that the cluster has after all faults.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let outputs = values(&Api::new(bootstrap, 0), OUTPUTS).await;
    run_state.backups.borrow_mut().kept_outputs = outputs;
}

async fn request_points(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let admin = connect(&bootstrap).await.admin();
    while run_state.phase() < Phase::Finish {
        // After a long pause, the schedule comes first.
        sleep(dice.time(Duration::ZERO, Duration::from_secs(20))).await;
        let promised = run_state.with_recorded(|recorded| recorded.promised());
        let created = admin.create_restore_point(|_| {}).await;
        if let Some(point) = created.ok().and_then(|response| response.point) {
            run_state.backups.borrow_mut().promised.insert(point.id, promised);
        }
    }
}

/// Writes an input, then its output, and then commits the offset after the input.
async fn relay(run_state: Rc<RunState>, api: Api) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::ZERO, 2 * PAUSE)).await;
        let Ok(offset) = write(&api, INPUTS, run_state.value(), v1::Acks::All).await else { continue };
        let output = run_state.value();
        if write(&api, OUTPUTS, output, *dice.pick(&[v1::Acks::All, v1::Acks::Leader])).await.is_err() {
            continue;
        }
        run_state.backups.borrow_mut().relayed.insert(offset, output);
        let next =
            v1::OffsetToCommit { topic: INPUTS.name.to_owned(), offset: offset + 1, ..Default::default() };
        let request = v1::CommitOffsetsRequest {
            group_id: GROUP.to_owned(),
            offsets: vec![next],
            ..Default::default()
        };
        // A commit without an answer can arrive after a later one, so the offset may go back to it.
        let committed = call!(api, service.commit_offsets(request));
        if !committed.is_ok_and(|response| response.results.iter().all(|result| result.error.is_none())) {
            sleep(Duration::from_secs(8)).await;
            continue;
        }
        run_state.backups.borrow_mut().committed = offset + 1;
    }
}

/// Writes the result of each job, and then accepts it.
async fn work(run_state: Rc<RunState>, api: Api) {
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        for (job, settlement) in receive(&api, 3).await {
            if write(&api, OUTPUTS, job, v1::Acks::All).await.is_ok() && accept(&api, vec![settlement]).await
            {
                run_state.backups.borrow_mut().finished_jobs.insert(job);
            }
        }
    }
}

/// Writes one record, and returns its offset.
async fn write(api: &Api, topic: Topic, value: Value, acks: v1::Acks) -> Result<i64, ApiError> {
    let records = vec![v1::Record { value: Some(encode(value, 20).into()), ..Default::default() }];
    let request = v1::ProduceRequest {
        topic: topic.name.to_owned(),
        payload: Some(v1::produce_request::Payload::Records(v1::RecordSet { records })),
        acks: acks.into(),
        ..Default::default()
    };
    Ok(call!(api, producer.produce(request))?.positions[0].offset)
}

/// Receives jobs, each with the settlement that accepts it.
async fn receive(api: &Api, max_records: u32) -> Vec<(Value, v1::Settlement)> {
    let request = v1::ReceiveRequest {
        group_id: QUEUE.to_owned(),
        topics: vec![INPUTS.name.to_owned()],
        max_records: Some(max_records),
        max_wait_ms: Some(1_000),
        ..Default::default()
    };
    let Ok(response) = call!(api, queues.receive(request)) else {
        sleep(PAUSE).await;
        return Vec::new();
    };
    let mut jobs = Vec::new();
    for v1::Delivery { topic, records, lock_id, .. } in response.deliveries {
        for record in records {
            let settlement = v1::Settlement {
                topic: topic.clone(),
                offset: record.offset,
                lock_id,
                outcome: v1::Outcome::Accept.into(),
                ..Default::default()
            };
            jobs.push((decode(record.value.as_deref()), settlement));
        }
    }
    jobs
}

/// Returns whether all settlements have worked.
async fn accept(api: &Api, settlements: Vec<v1::Settlement>) -> bool {
    let request = v1::SettleRequest { group_id: QUEUE.to_owned(), settlements };
    call!(api, queues.settle(request)).is_ok_and(|response| response.failures.is_empty())
}

/// The values of a topic's records.
async fn values(api: &Api, topic: Topic) -> BTreeSet<Value> {
    read_topic(api, topic.name).await.iter().map(|(_, record)| decode(record.value.as_deref())).collect()
}
