//! Clients that write to one partition at the same moments, each expecting the offset after the last record.

use super::api::{Api, call};
use super::delays::fetch;
use super::{connect, encode};
use crate::checker::{Known, Value};
use crate::determinism::wall_millis;
use crate::run_state::{Phase, RunState, Topic};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{ProducerConfig, Record};
use thalweg_proto::v1;
use thalweg_types::{ErrorCode, Offset, Timestamp};
use tokio::time::sleep;

/// The topic of the conditional writes.
pub const COUNTER: Topic = Topic { name: "counter", partitions: 1, min_insync: 2 };
/// The time between two rounds, in milliseconds.
const ROUND_MS: i64 = 1_000;
/// How often a write with a `write_id` is sent.
const ATTEMPTS: usize = 6;

/// Moves `end` behind the last committed record, and not behind the markers after it. Returns whether that has worked.
pub(super) async fn read_on(api: &Api, end: &mut i64) -> bool {
    let records = fetch(api, (COUNTER, 0), &mut { *end }, 0).await;
    *end = records.iter().flatten().last().map_or(*end, |(offset, _)| offset + 1);
    records.is_ok()
}

/// Records that a write is about to be sent.
pub(super) fn invoke(run_state: &RunState, expected: i64) -> Value {
    let value = run_state.value();
    run_state.delays.borrow_mut().conditions.insert(value, (expected, Known::Nothing));
    value
}

pub(super) fn note(run_state: &RunState, value: Value, known: Known) {
    run_state.delays.borrow_mut().conditions.entry(value).and_modify(|(_, own)| *own = known);
}

pub(super) fn record(bytes: &[u8]) -> Record<'_> {
    Record::new(COUNTER.name).value(bytes).timestamp(Timestamp(0))
}

/// Writes in each round, with the SDK or with a `write_id`, until the run must finish.
pub async fn compete(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) {
    let (mut dice, api, mut end) = (run_state.dice(), Api::new(&bootstrap, index), 0);
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    let config = ProducerConfig {
        request_timeout: Duration::from_secs(8),
        delivery_timeout: Duration::from_secs(30),
        ..ProducerConfig::default()
    };
    let producer = client.producer(config).await.ok();
    while run_state.phase() < Phase::Finish {
        if !read_on(&api, &mut end).await {
            sleep(Duration::from_millis(200)).await;
            continue;
        }
        sleep(Duration::from_millis((ROUND_MS - wall_millis() % ROUND_MS).unsigned_abs())).await;
        let value = invoke(&run_state, end);
        let bytes = encode(value, 0);
        let outcome = match producer.as_ref().filter(|_| dice.chance(50)) {
            Some(producer) => match producer.send_conditional([record(&bytes)], Offset(end)).await {
                Ok(delivery) => delivery.await.map(drop).map_err(|error| error.end_offset().is_some()),
                Err(_) => Err(false),
            },
            None => write_with_id(&api, value, bytes, end).await,
        };
        match outcome {
            Ok(()) => note(&run_state, value, Known::Counts),
            Err(true) => note(&run_state, value, Known::Void),
            Err(false) => {}
        }
    }
}

/// The error tells whether it is a conflict.
async fn write_with_id(api: &Api, value: Value, bytes: Vec<u8>, expected: i64) -> Result<(), bool> {
    let records = vec![v1::Record { value: Some(bytes.into()), timestamp_ms: Some(0), ..Default::default() }];
    let request = v1::ProduceRequest {
        topic: COUNTER.name.to_owned(),
        partition: Some(0),
        payload: Some(v1::produce_request::Payload::Records(v1::RecordSet { records })),
        expected_offset: Some(expected),
        write_id: value.0.to_string(),
        ..Default::default()
    };
    for _ in 0..ATTEMPTS {
        match call!(api, producer.produce(request.clone())) {
            Ok(_) => return Ok(()),
            Err(error) if error.code == ErrorCode::OffsetConflict => return Err(true),
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
    Err(false)
}
