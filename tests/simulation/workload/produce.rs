//! Producers. Each one exists for some time, sends to all partitions, and is replaced by another.

use super::{connect, encode};
use crate::checker::{Process, Promise};
use crate::dice::Dice;
use crate::run_state::{Phase, RunState, partitions};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Acks, Client, Producer, ProducerConfig, ProducerRecord};
use thalweg_types::Timestamp;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Delivery timeout of a record. It is short, so that producers also fail and are replaced.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(25);

/// Produces until the run must finish. The guarantees of each producer are random.
pub async fn produce(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    run_state.working.set(run_state.working.get() + 1);
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while run_state.phase() < Phase::Finish {
        let promise = if dice.chance(80) { Promise::FULL } else { Promise::NONE };
        let life = dice.time(Duration::from_secs(5), Duration::from_secs(60));
        let ended = one_life(&run_state, &client, &mut dice, promise, life).await;
        if let Err(error) = ended {
            tracing::info!(target: "thalweg_simulation", error, "no producer");
            sleep(Duration::from_secs(1)).await;
        }
    }
    run_state.working.set(run_state.working.get() - 1);
}

async fn one_life(
    run_state: &Rc<RunState>,
    client: &Client,
    dice: &mut Dice,
    promise: Promise,
    life: Duration,
) -> Result<(), String> {
    let config = ProducerConfig {
        acks: if promise.durable { Acks::All } else { Acks::Leader },
        linger: Duration::from_millis(*dice.pick(&[0, 5, 20])),
        batch_size: *dice.pick(&[2 << 10, 16 << 10]),
        request_timeout: Duration::from_secs(8),
        delivery_timeout: DELIVERY_TIMEOUT,
        max_block: Duration::from_secs(5),
        check_timestamps: false,
        ..ProducerConfig::default()
    };
    let producer = client.producer(config).await.map_err(|error| error.to_string())?;
    let process = run_state.process();
    let end = Instant::now() + life;
    let mut deliveries = JoinSet::new();
    while Instant::now() < end && run_state.phase() < Phase::Finish {
        for _ in 0..dice.between(1, 6) {
            send(run_state, &producer, process, promise, dice, &mut deliveries).await;
        }
        sleep(dice.time(Duration::from_millis(20), Duration::from_millis(600))).await;
        while deliveries.try_join_next().is_some() {}
    }
    // Half of the producers end without closing, like a killed client.
    if dice.chance(50) {
        drop(producer);
    } else if let Err(error) = producer.close().await {
        tracing::info!(target: "thalweg_simulation", %error, "producer closed");
    }
    while deliveries.join_next().await.is_some() {}
    Ok(())
}

async fn send(
    run_state: &Rc<RunState>,
    producer: &Producer,
    process: Process,
    promise: Promise,
    dice: &mut Dice,
    deliveries: &mut JoinSet<()>,
) {
    let all: Vec<_> = partitions().collect();
    let (partition, topic, index) = *dice.pick(&all);
    let value = run_state.value();
    let padding = *dice.pick(&[0, 60, 900]);
    let bytes = encode(value, padding);
    let id = run_state.history.borrow_mut().invoke(run_state.now(), process, partition, value, promise);
    let record = ProducerRecord {
        topic,
        partition: Some(index),
        key: None,
        value: Some(&bytes),
        headers: &[],
        // Some partitions have imported history, so that only the time of the write keeps their records.
        timestamp: (index == 1).then_some(Timestamp(1)),
    };
    match producer.send(record).await {
        Ok(delivery) => {
            let run_state = Rc::clone(run_state);
            deliveries.spawn_local(async move {
                match delivery.await {
                    Ok(written) => {
                        let offset = Some(written.offset.get()).filter(|offset| *offset >= 0);
                        run_state.history.borrow_mut().ok(id, run_state.now(), offset);
                    }
                    // The record may or may not have been written: the result stays unknown.
                    Err(error) => {
                        tracing::info!(target: "thalweg_simulation", value = value.0, %error, "not delivered");
                    }
                }
            });
        }
        // The record was never sent.
        Err(error) => {
            tracing::info!(target: "thalweg_simulation", value = value.0, %error, "not sent");
            run_state.history.borrow_mut().fail(id, run_state.now());
        }
    }
}
