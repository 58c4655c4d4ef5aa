//! Writes, reschedules and cancels delayed records with the SDK, in transactions, and with Kafka's protocol.

use super::api::{Api, call};
use super::conditions::{self, COUNTER};
use super::transactions::sdk;
use super::{admin, connect, decode, encode, kafka, records_of};
use crate::checker::{Delayed, DelaysAtEnd, Known, Process, Value};
use crate::determinism::wall_millis;
use crate::dice::Dice;
use crate::run_state::{Phase, RunState, Topic};
use kafka_wire::InitProducerIdRequest;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Delay, Header, ProducerConfig, Record};
use thalweg_proto::{ApiError, v1};
use thalweg_tests::kafka::produce_request;
use thalweg_tests::kafka_message;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::delay::AFTER_HEADER;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// The topic that gets the delayed records.
pub const LATER: Topic = Topic { name: "later", partitions: 3, min_insync: 2 };
const PAUSE: Duration = Duration::from_millis(500);
/// The longest delay of a record that is delivered during the run, in milliseconds. The others wait for an hour or more.
const SHORT_MS: u64 = 15_000;

/// Creates the topics, and has the cleaner work on the shards. Retries until that is done.
pub async fn create(run_state: &RunState, bootstrap: &[String], brokers: usize) {
    let (client, api) = (connect(bootstrap).await, Api::new(bootstrap, 0));
    for topic in [LATER, COUNTER] {
        while !admin::create(run_state, &client, topic, brokers.min(3) as i32).await {
            sleep(PAUSE).await;
        }
    }
    // The first call creates the shards.
    while cancel(&api, Value(0)).await.is_err() {
        sleep(PAUSE).await;
    }
    let cleaned = [("segment.ms", "10000"), ("min.cleanable.dirty.ratio", "0.01")];
    for (topic, settings) in [(DELAYED_TOPIC, &cleaned[..]), (LATER.name, &[("delay.header.enable", "true")])]
    {
        let set = || settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        while client.admin().alter_configs(topic, set().collect(), Vec::new()).await.is_err() {
            sleep(PAUSE).await;
        }
    }
}

/// Starts the clients of one machine. The tasks end when the run must finish.
pub fn start(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    kafka: Option<&[String]>,
    transactions: bool,
    index: usize,
) -> Vec<JoinHandle<()>> {
    let (state, brokers) = (|| Rc::clone(run_state), || bootstrap.to_vec());
    let mut tasks = vec![
        spawn_local(state().producing(write(state(), brokers(), index))),
        spawn_local(state().producing(conditions::compete(state(), brokers(), index))),
    ];
    if index == 1 {
        tasks.extend(
            (0..LATER.partitions)
                .map(|partition| spawn_local(watch(state(), brokers(), partition.cast_signed()))),
        );
        tasks
            .extend(kafka.map(|brokers| {
                spawn_local(state().producing(write_with_headers(state(), brokers.to_vec())))
            }));
    } else if transactions {
        tasks.push(spawn_local(state().producing(write_in_transactions(state(), brokers(), index))));
    }
    tasks
}

/// A delay in milliseconds. Some are far longer than the run.
fn some_delay(dice: &mut Dice) -> u64 {
    match dice.below(10) {
        0 => dice.between(1, 360 * 24) * 3_600_000,
        1..4 => dice.below(SHORT_MS),
        _ => dice.below(1_500),
    }
}

/// Records that a record is about to be sent.
fn invoke(run_state: &RunState, process: Process, partition: i32, due: i64, is_exact: bool) -> Value {
    let value = run_state.value();
    run_state
        .delays
        .borrow_mut()
        .records
        .insert(value, Delayed { process, partition, due, is_exact, known: Known::Nothing });
    value
}

fn note(run_state: &RunState, value: Value, known: Known) {
    run_state.delays.borrow_mut().records.entry(value).and_modify(|record| record.known = known);
}

/// A record that also a broker with a wrong clock accepts.
fn record(partition: i32, bytes: &[u8]) -> Record<'_> {
    Record::new(LATER.name).partition(partition).value(bytes).timestamp(Timestamp(0))
}

/// Sends a few records with the same time or delay, again and again, and cancels or reschedules some.
async fn write(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) {
    let (mut dice, process, api) =
        (run_state.dice(), run_state.process(), Rc::new(Api::new(&bootstrap, index)));
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    let timeouts = ProducerConfig {
        request_timeout: Duration::from_secs(8),
        delivery_timeout: Duration::from_secs(30),
        ..ProducerConfig::default()
    };
    let producer = loop {
        match client.producer(ProducerConfig { batch_size: 300, ..timeouts.clone() }).await {
            Ok(producer) => break producer,
            Err(_) => sleep(PAUSE).await,
        }
    };
    let mut outcomes = tokio::task::JoinSet::new();
    // By then, `sets_aside` has its final value.
    sleep(PAUSE).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::ZERO, 2 * PAUSE)).await;
        let (partition, millis, is_exact) =
            (dice.below(LATER.partitions.into()) as i32, some_delay(&mut dice), dice.chance(50));
        let due = wall_millis() + millis.cast_signed();
        let delay =
            if is_exact { Delay::at(Timestamp(due)) } else { Delay::after(Duration::from_millis(millis)) };
        // A topic that is restored from its data alone has no settings, and would ignore the header.
        if dice.chance(30) && !run_state.sets_aside.get() {
            let value = invoke(&run_state, process, partition, due, false);
            let bytes = encode(value, 40);
            let text = format!("{millis}ms");
            let headers = [Header { key: AFTER_HEADER.as_bytes(), value: Some(text.as_bytes()) }];
            if let Ok(delivery) = producer.send(record(partition, &bytes).headers(&headers)).await {
                let run_state = Rc::clone(&run_state);
                outcomes.spawn_local(async move {
                    if delivery.await.is_ok() {
                        note(&run_state, value, Known::Counts);
                    }
                });
            }
        }
        for _ in 0..dice.between(1, 5) {
            let value = invoke(&run_state, process, partition, due, is_exact);
            let (id, bytes) = (value.0.to_string(), encode(value, 40));
            let Ok(delivery) = producer.send_delayed(record(partition, &bytes), delay.id(&id)).await else {
                continue;
            };
            // Many changes meet the delivery.
            let change_at = match dice.below(10) {
                0 | 1 => Some(0),
                2..6 if millis < SHORT_MS => Some(due + dice.below(60).cast_signed()),
                _ => None,
            };
            let new_delay = dice.chance(60).then(|| some_delay(&mut dice));
            let cancels = new_delay.is_none() || dice.chance(20);
            let (run_state, api) = (Rc::clone(&run_state), Rc::clone(&api));
            outcomes.spawn_local(async move {
                let Ok(_) = delivery.await else { return };
                note(&run_state, value, Known::Counts);
                let Some(at) = change_at else { return };
                sleep(Duration::from_millis((at - wall_millis()).try_into().unwrap_or(0))).await;
                let rescheduling = async {
                    if let Some(millis) = new_delay {
                        reschedule(&run_state, &api, value, millis, cancels).await;
                    }
                };
                let cancellation = async {
                    if cancels {
                        cancel_and_note(&run_state, &api, value).await;
                    }
                };
                tokio::join!(rescheduling, cancellation);
            });
        }
    }
    outcomes.join_all().await;
}

/// Moves a record to so many milliseconds from now, and notes what the answer promises.
async fn reschedule(run_state: &RunState, api: &Api, value: Value, millis: u64, may_be_cancelled: bool) {
    let new_due = wall_millis() + millis.cast_signed();
    // Without an answer, the record may have either time.
    run_state.delays.borrow_mut().records.entry(value).and_modify(|record| {
        record.due = record.due.min(new_due);
        record.is_exact = false;
    });
    let request = v1::RescheduleDelayedRecordsRequest {
        topic: LATER.name.to_owned(),
        ids: vec![value.0.to_string()],
        partition: None,
        due: Some(v1::reschedule_delayed_records_request::Due::AtMs(new_due)),
    };
    let rescheduled = match call!(api, delays.reschedule_delayed_records(request)) {
        Ok(counts) => counts.rescheduled,
        Err(error) if error.code == ErrorCode::RecordNotPending => 0,
        Err(_) => return,
    };
    if rescheduled > 0 {
        let mut delays = run_state.delays.borrow_mut();
        delays.records.entry(value).and_modify(|record| record.due = new_due);
        delays.rescheduled.insert(value, new_due);
    } else if !may_be_cancelled {
        note_not_found(run_state, value);
    }
}

async fn cancel_and_note(run_state: &RunState, api: &Api, value: Value) {
    match cancel(api, value).await {
        Ok(cancelled) if cancelled > 0 => note(run_state, value, Known::Cancelled),
        Ok(_) => note_not_found(run_state, value),
        Err(_) => note(run_state, value, Known::Nothing),
    }
}

/// Notes that a call could not change a record. That is wrong unless the record is due.
fn note_not_found(run_state: &RunState, value: Value) {
    let mut delays = run_state.delays.borrow_mut();
    if wall_millis() < delays.records[&value].due {
        delays.missed.push(value);
    }
}

/// Returns how many records were cancelled.
async fn cancel(api: &Api, value: Value) -> Result<u64, ApiError> {
    let request = v1::CancelDelayedRecordsRequest {
        topic: LATER.name.to_owned(),
        ids: vec![value.0.to_string()],
        ..Default::default()
    };
    match call!(api, delays.cancel_delayed_records(request)) {
        Ok(counts) => Ok(counts.cancelled),
        Err(error) if error.code == ErrorCode::RecordNotPending => Ok(0),
        Err(error) => Err(error),
    }
}

/// Commits and aborts transactions with delayed records. Some also have a conditional write.
async fn write_in_transactions(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) {
    let (mut dice, api, mut end) = (run_state.dice(), Api::new(&bootstrap, index), 0);
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while run_state.phase() < Phase::Finish {
        sleep(PAUSE).await;
        let Ok((mut producer, process)) =
            sdk::open(&run_state, &client, format!("later-{index}"), Duration::from_secs(20)).await
        else {
            continue;
        };
        while run_state.phase() < Phase::Finish {
            sleep(dice.time(Duration::ZERO, 6 * PAUSE)).await;
            let Ok(mut transaction) = producer.begin().await else { break };
            let (mut values, mut is_complete) = (Vec::new(), true);
            for _ in 0..dice.between(1, 4) {
                let (partition, millis) = (dice.below(LATER.partitions.into()) as i32, some_delay(&mut dice));
                let value =
                    invoke(&run_state, process, partition, wall_millis() + millis.cast_signed(), false);
                let (bytes, delay) = (encode(value, 40), Delay::after(Duration::from_millis(millis)));
                is_complete &= transaction.send_delayed(record(partition, &bytes), delay).await.is_ok();
                values.push(value);
            }
            let mut condition = None;
            if dice.chance(40) && conditions::read_on(&api, &mut end).await {
                let value = *condition.insert(conditions::invoke(&run_state, end));
                is_complete &= transaction
                    .send_conditional([conditions::record(&encode(value, 0))], Offset(end))
                    .await
                    .is_ok();
            }
            // Some records are due while their transaction is open.
            sleep(dice.time(Duration::ZERO, PAUSE)).await;
            let (ended, known) = match is_complete && dice.chance(60) {
                true => (transaction.commit().await, Known::Counts),
                false => (transaction.abort().await, Known::Void),
            };
            // A transaction counts only if its commit was asked for.
            if ended.is_ok() || known == Known::Void {
                values.into_iter().for_each(|value| note(&run_state, value, known));
                condition.into_iter().for_each(|value| conditions::note(&run_state, value, known));
            }
        }
    }
}

/// Sends batches with Kafka's protocol, in which headers delay some or all records. Repeats each until it is written.
async fn write_with_headers(run_state: Rc<RunState>, brokers: Vec<String>) {
    let (mut dice, mut client) = (run_state.dice(), kafka::Client::new(&run_state, &brokers));
    run_state.reached(Phase::Faults).await;
    sleep(PAUSE).await;
    // A topic that is restored from its data alone has no settings.
    'producers: while run_state.phase() < Phase::Finish && !run_state.sets_aside.get() {
        client.disconnect();
        let answer = client.call(5, &kafka_message!(InitProducerIdRequest { transactional_id: None })).await;
        let Some(answer) = answer.filter(|answer| answer.error_code == 0) else { continue };
        let (process, partition, mut sequence) =
            (run_state.process(), dice.below(LATER.partitions.into()) as i32, 0);
        while run_state.phase() < Phase::Finish && sequence < 100 {
            sleep(dice.time(Duration::ZERO, 3 * PAUSE)).await;
            let (mut batch, mut values) = (BatchBuilder::new(Compression::Lz4, 1 << 10), Vec::new());
            for _ in 0..dice.between(1, 4) {
                let millis = dice.chance(70).then(|| some_delay(&mut dice));
                let value = invoke(
                    &run_state,
                    process,
                    partition,
                    wall_millis() + millis.unwrap_or(0).cast_signed(),
                    false,
                );
                let text = millis.map(|millis| format!("{millis}ms"));
                let header = text
                    .as_ref()
                    .map(|text| Header { key: AFTER_HEADER.as_bytes(), value: Some(text.as_bytes()) });
                batch.append(Timestamp(1), None, Some(&encode(value, 40)), header.as_slice());
                values.push(value);
            }
            let (producer_id, base_sequence) = (ProducerId(answer.producer_id), Sequence(sequence));
            let stamp = ProducerStamp {
                producer_id,
                producer_epoch: ProducerEpoch(0),
                base_sequence,
                transactional: false,
            };
            let request = produce_request(LATER.name, partition, -1, batch.finish(stamp));
            for attempt in 0.. {
                if client
                    .call(9, &request)
                    .await
                    .is_some_and(|answer| answer.responses[0].partition_responses[0].error_code == 0)
                {
                    break;
                }
                if attempt == 8 || run_state.phase() >= Phase::Finish {
                    continue 'producers;
                }
                client.find_leader(LATER.name, partition).await;
            }
            sequence += values.len() as i32;
            values.into_iter().for_each(|value| note(&run_state, value, Known::Counts));
        }
    }
}

/// Reads the committed records of a partition from `next` on, and moves that behind them.
pub(super) async fn fetch(
    api: &Api,
    (topic, partition): (Topic, i32),
    next: &mut i64,
    wait_ms: u32,
) -> Result<Vec<(i64, Value)>, ApiError> {
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            topic: topic.name.to_owned(),
            partition,
            offset: *next,
            ..Default::default()
        }],
        max_wait_ms: Some(wait_ms),
        isolation_level: v1::IsolationLevel::ReadCommitted.into(),
        ..Default::default()
    };
    let Some(data) = call!(api, consumer.fetch(request))?.partitions.pop() else { return Ok(Vec::new()) };
    *next = data.next_offset.max(*next);
    data.error.as_ref().map_or_else(|| Ok(records_of(&data)), |error| Err(ApiError::from_proto(error)))
}

/// Notes when records appear in a partition.
async fn watch(run_state: Rc<RunState>, bootstrap: Vec<String>, partition: i32) {
    let (api, mut next) = (Api::new(&bootstrap, partition as usize), 0);
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Drain {
        match fetch(&api, (LATER, partition), &mut next, 4_000).await {
            Ok(records) => run_state
                .delays
                .borrow_mut()
                .seen
                .extend(records.into_iter().map(|(_, value)| (value, wall_millis()))),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// Waits until only records with long delays wait, and then reads everything. Retries until that succeeds.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    loop {
        sleep(4 * PAUSE).await;
        if let Ok(Some(end)) = at_end(&api).await {
            let mut delays = run_state.delays.borrow_mut();
            delays.seen.extend(end.delivered.iter().map(|value| (*value, wall_millis())));
            delays.end = Some(end);
            return;
        }
    }
}

/// `None` while records are due soon, or a transaction is open.
pub(super) async fn at_end(api: &Api) -> Result<Option<DelaysAtEnd>, ApiError> {
    let (mut end, topic) = (DelaysAtEnd::default(), || LATER.name.to_owned());
    // Small pages, so that their limits are tested.
    let mut request = v1::ListDelayedRecordsRequest { topic: topic(), limit: 20, ..Default::default() };
    loop {
        let page = call!(api, delays.list_delayed_records(request.clone()))?;
        if page.records.iter().any(|one| one.due_ms < wall_millis() + 2 * SHORT_MS.cast_signed()) {
            return Ok(None);
        }
        for one in &page.records {
            let value = decode(one.record.as_ref().and_then(|record| record.value.as_deref()));
            end.waiting.push(value);
            end.waiting_until.insert(value, one.due_ms);
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    let counts =
        call!(api, delays.describe_delays(v1::DescribeDelaysRequest { topic: topic() }))?.topics.pop();
    if counts.map_or(0, |counts| counts.records) != end.waiting.len() as u64 {
        return Ok(None);
    }
    for (topic, partition) in
        (0..LATER.partitions).map(|partition| (LATER, partition.cast_signed())).chain([(COUNTER, 0)])
    {
        let wanted = v1::ListOffsetsPartition {
            topic: topic.name.to_owned(),
            partition,
            spec: v1::OffsetSpec::Latest.into(),
            ..Default::default()
        };
        let last = call!(
            api,
            consumer.list_offsets(v1::ListOffsetsRequest { partitions: vec![wanted], ..Default::default() })
        )?
        .results[0]
            .offset;
        let (mut next, mut records) = (0, Vec::new());
        while next < last {
            records.extend(fetch(api, (topic, partition), &mut next, 1_000).await?);
        }
        match topic.name == COUNTER.name {
            true => end.written = records,
            false => end.delivered.extend(records.into_iter().map(|(_, value)| value)),
        }
    }
    Ok(Some(end))
}
