//! A queue whose worker rejects many jobs. Two operators retry and redrive them at the same time, and delete
//! the records of dead jobs, so that only their letters are left.

use super::api::{Api, deadline};
use super::{admin, connect, decode, encode};
use crate::checker::{JobRun, Value};
use crate::run_state::{Phase, RunState, Topic};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto::produce_request::Payload;
use thalweg_client::proto::{self, Outcome};
use thalweg_proto::ApiError;
use thalweg_types::queue::{REDRIVE_HEADER, settings};
use tokio::task::spawn_local;
use tokio::time::sleep;

const QUEUE: &str = "redrives";
const JOBS: Topic = Topic { name: "redriven", partitions: 2, min_insync: 2 };
const LETTERS: Topic = Topic { name: "redriven-letters", partitions: 1, min_insync: 2 };
const RETRY: Duration = Duration::from_millis(300);

/// Creates the queue and its topics, and starts its clients.
pub async fn start(run_state: &Rc<RunState>, bootstrap: &[String]) {
    let client = connect(bootstrap).await;
    for topic in [JOBS, LETTERS] {
        while !admin::create(run_state, &client, topic, bootstrap.len().min(3) as i32).await {
            sleep(RETRY).await;
        }
    }
    let set = [
        (settings::LOCK_DURATION, "6s"),
        (settings::DEAD_LETTER_TOPIC, LETTERS.name),
        (settings::MAX_DELIVERIES, "100"),
        (settings::FIRST_PAUSE, "0"),
    ];
    while client.admin().configure_queue(QUEUE, set, &[]).await.is_err() {
        sleep(RETRY).await;
    }
    spawn_local(work(Rc::clone(run_state), Api::new(bootstrap, 0)));
    spawn_local(Rc::clone(run_state).producing(produce(Rc::clone(run_state), Api::new(bootstrap, 0))));
    for index in [1, 2] {
        spawn_local(
            Rc::clone(run_state).producing(operate(Rc::clone(run_state), Api::new(bootstrap, index))),
        );
    }
}

async fn produce(run_state: Rc<RunState>, api: Api) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    while run_state.phase() == Phase::Faults {
        let value = run_state.value();
        let record = proto::Record { value: Some(encode(value, 60).into()), ..Default::default() };
        let request = proto::ProduceRequest {
            topic: JOBS.name.to_owned(),
            partition: Some(dice.below(2) as i32),
            payload: Some(Payload::Records(proto::RecordSet { records: vec![record] })),
            acks: proto::Acks::All.into(),
            ..Default::default()
        };
        let written = api.within(Duration::ZERO, api.producer().produce(deadline(request))).await;
        if written.is_ok_and(|answer| answer.results.iter().all(|result| result.error.is_none())) {
            run_state.redrives.borrow_mut().jobs.entry(value).or_default();
        }
        sleep(dice.time(Duration::from_millis(200), Duration::from_secs(2))).await;
    }
}

async fn work(run_state: Rc<RunState>, api: Api) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Done {
        let request = proto::ReceiveRequest {
            group_id: QUEUE.to_owned(),
            topics: vec![JOBS.name.to_owned()],
            max_wait_ms: Some(2_000),
            ..Default::default()
        };
        let Ok(answer) = api.within(Duration::ZERO, api.queues().receive(deadline(request))).await else {
            sleep(RETRY).await;
            continue;
        };
        for delivery in answer.deliveries {
            let is_accepted = run_state.phase() > Phase::Faults || dice.chance(50);
            run_job(&run_state, &api, delivery, is_accepted).await;
        }
    }
}

/// Settles the one record of a delivery.
async fn run_job(run_state: &RunState, api: &Api, delivery: proto::Delivery, is_accepted: bool) {
    let proto::Delivery { topic, partition, lock_id, records, .. } = delivery;
    let offset = records[0].offset;
    let value = decode(records[0].value.as_deref());
    let run = JobRun { partition, offset, is_accepted, is_acknowledged: false };
    run_state.redrives.borrow_mut().jobs.entry(value).or_default().push(run);

    let outcome = if is_accepted { Outcome::Accept } else { Outcome::Reject }.into();
    let settlement = proto::Settlement { topic, partition, offset, lock_id, outcome, ..Default::default() };
    let request = proto::SettleRequest { group_id: QUEUE.to_owned(), settlements: vec![settlement] };
    let settled = api.within(Duration::ZERO, api.queues().settle(deadline(request))).await;
    if let Some(run) = run_state.redrives.borrow_mut().jobs.entry(value).or_default().last_mut() {
        run.is_acknowledged = settled.is_ok();
    }
}

/// Does not repeat what fails, so that other calls meet the remains of interrupted redrives.
async fn operate(run_state: Rc<RunState>, api: Api) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    while run_state.phase() == Phase::Faults {
        let _ = match dice.below(4) {
            0 => retry(&api).await,
            1 => trim(&api).await,
            _ => redrive(&api, false).await.map(drop),
        };
        sleep(dice.time(Duration::from_millis(100), Duration::from_secs(6))).await;
    }
}

async fn retry(api: &Api) -> Result<(), ApiError> {
    let request = proto::RetryDeadRecordsRequest { group_id: QUEUE.to_owned(), ..Default::default() };
    api.within(Duration::ZERO, api.queues().retry_dead_records(deadline(request))).await.map(drop)
}

/// Returns the number of letters that were written.
async fn redrive(api: &Api, include_unknown: bool) -> Result<i64, ApiError> {
    let mut request = proto::RedriveDeadLettersRequest {
        group_id: QUEUE.to_owned(),
        include_unknown,
        ..Default::default()
    };
    let mut total = proto::RedriveDeadLettersResponse::default();
    loop {
        let step =
            api.within(Duration::ZERO, api.queues().redrive_dead_letters(deadline(request.clone()))).await?;
        request.resume = total.add_step(step);
        if request.resume.is_none() {
            return Ok(total.records);
        }
    }
}

/// Deletes the records that are accepted or have a letter.
async fn trim(api: &Api) -> Result<(), ApiError> {
    let copied = describe(api).await?.into_iter().filter(|one| one.uncopied == 0);
    let partitions = copied.map(|one| proto::DeleteRecordsPartition {
        before_offset: one.start_offset.unwrap_or(0),
        topic: one.topic,
        partition: one.partition,
    });
    let request = proto::DeleteRecordsRequest { partitions: partitions.collect(), ..Default::default() };
    api.within(Duration::ZERO, api.admin().delete_records(deadline(request))).await.map(drop)
}

async fn describe(api: &Api) -> Result<Vec<proto::QueuePartition>, ApiError> {
    let request = proto::DescribeQueueRequest { group_id: QUEUE.to_owned(), ..Default::default() };
    Ok(api.within(Duration::ZERO, api.queues().describe_queue(deadline(request))).await?.partitions)
}

/// The jobs whose copies a reader of the topic gets.
async fn visible_copies(api: &Api) -> Result<Vec<Value>, ApiError> {
    let request = proto::SearchRequest {
        topic: JOBS.name.to_owned(),
        ranges: Vec::from_iter(
            [0, 1].map(|partition| proto::SearchRange { partition, ..Default::default() }),
        ),
        filter: format!("header.{REDRIVE_HEADER}={QUEUE}"),
        ..Default::default()
    };
    let results = api.within(Duration::ZERO, api.consumer().search(deadline(request))).await?.results;
    let records = results.into_iter().flat_map(|result| result.records).filter_map(|found| found.record);
    Ok(records.map(|record| decode(record.value.as_deref())).collect())
}

/// After all faults have ended: redrives until the queue has nothing to do.
pub async fn settle(run_state: &RunState, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    let is_idle = |one: &proto::QueuePartition| {
        one.log_end_offset.is_some() && one.start_offset == one.log_end_offset && one.dead == 0
    };
    loop {
        let described = describe(&api).await;
        let mut redriven = redrive(&api, false).await;
        // A clock that was wrong by days puts a letter outside the deduplication window. After a trim, the operator
        // must then decide. The checker still finds a job that runs twice.
        if redriven.as_ref().is_err_and(|error| error.message.contains("may have written it already")) {
            redriven = redrive(&api, true).await;
        }
        let was_idle = described.as_ref().is_ok_and(|all| !all.is_empty() && all.iter().all(is_idle));
        if was_idle
            && matches!(redriven, Ok(0))
            && let Ok(leaked) = visible_copies(&api).await
        {
            let mut redrives = run_state.redrives.borrow_mut();
            (redrives.is_settled, redrives.leaked) = (true, leaked);
            return;
        }
        *run_state.unsettled.borrow_mut() = format!("queue {QUEUE}: {described:?}, redrive: {redriven:?}");
        sleep(RETRY).await;
    }
}
