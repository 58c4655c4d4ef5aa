//! Producers that write to several partitions in one transaction. Each one exists for some time, and is
//! replaced by another with the same transactional id or with one that another machine uses.

use super::kafka::KafkaCalls;
use super::producer::{Producer, plain_write};
use super::{sdk, side};
use crate::checker::{Outcome, Partition, Promise, Send, Value, new_send};
use crate::dice::Dice;
use crate::run_state::{Phase, RunState, TRANSACTION_TOPICS, partitions_of};
use crate::workload::api::{Api, deadline};
use crate::workload::connect;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto::TransactionOutcome;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};

/// Number of transactional ids.
const IDS: u64 = 3;
/// How long a producer exists.
const LIFE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(60));
/// Time between two transactions.
pub const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(1_500));
/// `transaction.timeout.ms`: short enough that transactions time out.
const TIMEOUT: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(20));
/// How long a producer hangs in a transaction.
pub const HANG: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(12));

/// Writes until the run must finish.
pub async fn write(run_state: Rc<RunState>, bootstrap: Vec<String>, kafka: Vec<String>, index: usize) {
    run_state.working.set(run_state.working.get() + 1);
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while run_state.phase() < Phase::Finish {
        let number = if dice.chance(80) { index as u64 } else { dice.below(IDS) };
        let api = Api::new(&bootstrap, dice.next() as usize);
        let timeout = dice.time(TIMEOUT.0, TIMEOUT.1);
        let (end, id) = (Instant::now() + dice.time(LIFE.0, LIFE.1), format!("writer-{number}"));
        let kafka = KafkaCalls::choose(&run_state, &kafka, &mut dice);
        if kafka.is_none() && dice.chance(50) {
            if let Err(error) = sdk::write(&run_state, &client, id, timeout, &mut dice, end).await {
                tracing::info!(target: "thalweg_simulation", index, %error, "a producer of the SDK ends");
                sleep(PAUSE.1).await;
            }
            continue;
        }
        match Producer::open(&run_state, api, kafka, id, timeout).await {
            Ok(mut producer) => {
                while Instant::now() < end && run_state.phase() < Phase::Finish {
                    let ended = transaction(&mut producer, &mut dice).await;
                    let Next::Continue = next(&mut producer, &mut dice, ended, timeout).await else { break };
                    sleep(dice.time(PAUSE.0, PAUSE.1)).await;
                }
            }
            Err(_) => sleep(PAUSE.1).await,
        }
    }
    run_state.working.set(run_state.working.get() - 1);
}

/// Returns the partitions to write to.
pub fn all_partitions() -> Vec<Partition> {
    TRANSACTION_TOPICS.into_iter().flat_map(partitions_of).map(|(partition, ..)| partition).collect()
}

/// What a producer does after a transaction.
enum Next {
    Continue,
    /// The producer ends without a word, like a killed process.
    Die,
}

/// Writes one transaction. `Ok(false)`: the producer was killed in the middle.
async fn transaction(producer: &mut Producer, dice: &mut Dice) -> Result<bool, ErrorCode> {
    let all = all_partitions();
    if dice.chance(10) {
        write_outside(producer, *dice.pick(&all)).await;
    }
    for _ in 0..dice.between(1, 3) {
        let values: Vec<Value> = (0..dice.between(1, 2)).map(|_| producer.run_state.value()).collect();
        producer.write(*dice.pick(&all), &values).await?;
        if dice.chance(4) {
            sleep(dice.time(HANG.0, HANG.1)).await;
        }
    }
    side::write(producer, dice).await?;
    match dice.below(100) {
        0..6 => return Ok(false),
        6..12 => {
            producer.write_and_forget(*dice.pick(&all), producer.run_state.value());
            producer.end(TransactionOutcome::Abort).await?;
        }
        12..22 => producer.end(TransactionOutcome::Abort).await?,
        22..32 => producer.commit_with_late_copies(dice).await?,
        _ => producer.end(TransactionOutcome::Commit).await?,
    }
    Ok(true)
}

/// Reacts to the end of a transaction, as the API describes it.
async fn next(
    producer: &mut Producer,
    dice: &mut Dice,
    ended: Result<bool, ErrorCode>,
    timeout: Duration,
) -> Next {
    let ended = match ended {
        Ok(true) => return Next::Continue,
        Ok(false) | Err(ErrorCode::ProducerFenced) => return Next::Die,
        // If the result of a commit is unknown, the abort tells it: it fails if the transaction is committed.
        Err(_) if dice.chance(60) => producer.end(TransactionOutcome::Abort).await,
        Err(code) => Err(code),
    };
    match ended {
        Ok(()) => Next::Continue,
        Err(_) if dice.chance(50) && producer.init(timeout).await.is_ok() => Next::Continue,
        Err(_) => Next::Die,
    }
}

/// Writes a record that belongs to no transaction.
async fn write_outside(producer: &Producer, partition: Partition) {
    let (run_state, value) = (&producer.run_state, producer.run_state.value());
    let place = {
        let plain = &mut run_state.transactions.borrow_mut().plain;
        // Without a producer id, a repeated request may write twice.
        let promise = Promise { durable: true, once_in_order: false };
        plain.push(Send { promise, ..new_send(run_state.process(), partition, value, run_state.now()) });
        plain.len() - 1
    };
    let (mut service, request) = (producer.api.producer(), plain_write(partition, &[value]));
    let call = async move { service.produce(deadline(request)).await };
    if let Ok(answer) = producer.api.within(Duration::ZERO, call).await {
        let offset = answer.results.first().map(|result| result.base_offset).filter(|offset| *offset >= 0);
        run_state.transactions.borrow_mut().plain[place].outcome =
            Outcome::Ok { at: run_state.now(), offset };
    }
}
