//! Clients that repeat each other's message ids: with plain calls, with the SDK, and in transactions.

use super::api::{Api, call};
use super::delays::fetch;
use super::transactions::sdk;
use super::{admin, connect, encode};
use crate::checker::Value;
use crate::dice::Dice;
use crate::run_state::{Phase, RunState, Topic};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Delivery, ProducerConfig, Record, SendError, message_id};
use thalweg_proto::{ApiError, v1};
use thalweg_types::Timestamp;
use thalweg_types::message_id::ID_HEADER;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// The topic of the records with message ids.
pub const ONCE: Topic = Topic { name: "once", partitions: 1, min_insync: 2 };
const PAUSE: Duration = Duration::from_millis(500);

/// Creates the topic. Retries until that is done.
pub async fn create(run_state: &RunState, bootstrap: &[String], brokers: usize) {
    let client = connect(bootstrap).await;
    while !admin::create(run_state, &client, ONCE, brokers.min(3) as i32).await {
        sleep(PAUSE).await;
    }
}

/// Starts the clients of one machine. The tasks end when the run must finish.
pub fn start(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    transactions: bool,
    index: usize,
) -> Vec<JoinHandle<()>> {
    let state = || Rc::clone(run_state);
    let mut tasks = vec![spawn_local(state().producing(write(state(), bootstrap.to_vec(), index)))];
    if transactions && index == 1 {
        tasks.push(spawn_local(state().producing(write_in_transactions(state(), bootstrap.to_vec()))));
    }
    if run_state.trims_message_ids && index == 1 {
        tasks.push(spawn_local(state().producing(read_and_trim(state(), bootstrap.to_vec()))));
    }
    tasks
}

/// Deletes records soon after it has noted them. Their ids must stay known.
async fn read_and_trim(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    let api = Api::new(&bootstrap, 0);
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(PAUSE, 20 * PAUSE)).await;
        // This deletes nothing, and shows whether the last trim has survived the faults since then.
        trim(&run_state, &api, 0).await;
        if let Ok(end) = read_on(&run_state, &api).await {
            trim(&run_state, &api, (end - dice.below(4) as i64).max(0)).await;
        }
    }
}

/// Trims, and notes the log start if the trim is confirmed.
async fn trim(run_state: &RunState, api: &Api, before_offset: i64) {
    let partition = v1::DeleteRecordsPartition { topic: ONCE.name.to_owned(), partition: 0, before_offset };
    let request = v1::DeleteRecordsRequest { partitions: vec![partition], ..Default::default() };
    let Ok(answer) = call!(api, admin.delete_records(request)) else { return };
    let mut noted = run_state.message_ids.borrow_mut();
    if !noted.may_undo_trims {
        let confirmed = answer.results.iter().filter(|result| result.error.is_none());
        noted.confirmed_starts.extend(confirmed.map(|result| result.log_start_offset));
    }
}

/// Notes the next committed records, and returns the offset after them.
async fn read_on(run_state: &RunState, api: &Api) -> Result<i64, ApiError> {
    let mut next = run_state.message_ids.borrow().read_end;
    let records = fetch(api, (ONCE, 0), &mut next, 1_000).await?;
    let mut noted = run_state.message_ids.borrow_mut();
    noted.stored.extend(records);
    noted.read_end = next;
    Ok(next)
}

/// Chooses a few ids: new ones, recent ones whose first write may be in progress, and old ones.
fn choose(run_state: &RunState, dice: &mut Dice) -> Vec<Value> {
    let sent = &mut run_state.message_ids.borrow_mut().sent;
    let mut chosen = Vec::new();
    for _ in 0..dice.between(1, 4) {
        let range = match dice.below(4) {
            0 if !sent.is_empty() => sent.len(),
            1 if !sent.is_empty() => sent.len().min(4),
            _ => {
                sent.push(run_state.value());
                1
            }
        };
        chosen.push(sent[sent.len() - 1 - dice.below(range as u64) as usize]);
    }
    chosen
}

async fn write(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) {
    let mut dice = run_state.dice();
    let api = Api::new(&bootstrap, index);
    run_state.reached(Phase::Faults).await;
    let config = ProducerConfig {
        request_timeout: Duration::from_secs(8),
        delivery_timeout: Duration::from_secs(30),
        batch_size: 200,
        ..ProducerConfig::default()
    };
    let producer = connect(&bootstrap).await.producer(config).await.ok();
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::ZERO, 3 * PAUSE)).await;
        let ids = choose(&run_state, &mut dice);
        let acknowledged = match producer.as_ref().filter(|_| dice.chance(50)) {
            Some(producer) => send_all::<SendError>(ids, async |record| producer.send(record).await).await,
            None => produce(&api, ids).await.unwrap_or_default(),
        };
        run_state.message_ids.borrow_mut().acknowledged.extend(acknowledged);
    }
}

async fn write_in_transactions(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while run_state.phase() < Phase::Finish {
        sleep(PAUSE).await;
        let opened = sdk::open(&run_state, &client, ONCE.name.to_owned(), Duration::from_secs(20)).await;
        let Ok((mut producer, _)) = opened else { continue };
        while run_state.phase() < Phase::Finish {
            sleep(dice.time(Duration::ZERO, 6 * PAUSE)).await;
            let Ok(mut transaction) = producer.begin().await else { break };
            let mut acknowledged = Vec::new();
            for _ in 0..2 {
                let ids = choose(&run_state, &mut dice);
                acknowledged.extend(send_all(ids, async |record| transaction.send(record).await).await);
                sleep(dice.time(Duration::ZERO, PAUSE)).await;
            }
            if dice.chance(50) {
                drop(transaction.abort().await);
            } else if transaction.commit().await.is_ok() {
                run_state.message_ids.borrow_mut().acknowledged.extend(acknowledged);
            }
        }
    }
}

/// Sends a record for each id with the SDK. Returns the acknowledged ones with their offsets.
async fn send_all<E>(
    ids: Vec<Value>,
    send: impl AsyncFn(Record<'_>) -> Result<Delivery, E>,
) -> Vec<(i64, Value)> {
    let mut deliveries = Vec::new();
    for id in ids {
        let text = id.0.to_string();
        let headers = [message_id(&text)];
        let value = encode(id, 0);
        let record = Record::new(ONCE.name).value(&value).headers(&headers).timestamp(Timestamp(0));
        deliveries.extend(send(record).await.map(|delivery| (delivery, id)));
    }
    let mut acknowledged = Vec::new();
    for (delivery, id) in deliveries {
        acknowledged.extend(delivery.await.map(|written| (written.offset.get(), id)));
    }
    acknowledged
}

/// The same with one call and without a producer id.
async fn produce(api: &Api, ids: Vec<Value>) -> Result<Vec<(i64, Value)>, ApiError> {
    let record = |id: &Value| v1::Record {
        value: Some(encode(*id, 0).into()),
        headers: vec![v1::Header::new(ID_HEADER.as_bytes(), Some(id.0.to_string().into()))],
        timestamp_ms: Some(0),
        ..Default::default()
    };
    let records = v1::RecordSet { records: ids.iter().map(record).collect() };
    let request = v1::ProduceRequest {
        topic: ONCE.name.to_owned(),
        payload: Some(v1::produce_request::Payload::Records(records)),
        ..Default::default()
    };
    let response = call!(api, producer.produce(request))?;
    Ok(response.positions.iter().map(|position| position.offset).zip(ids).collect())
}

/// Writes a last id, which proves that the leader accepts ids again, and reads everything up to it. Retries
/// until that succeeds.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    let id = run_state.value();
    let last = loop {
        match produce(&api, vec![id]).await {
            Ok(written) => break written[0].0,
            Err(_) => sleep(PAUSE).await,
        }
    };
    while run_state.message_ids.borrow().read_end <= last {
        if read_on(run_state, &api).await.is_err() {
            sleep(PAUSE).await;
        }
    }
    run_state.message_ids.borrow_mut().is_drained = true;
}
