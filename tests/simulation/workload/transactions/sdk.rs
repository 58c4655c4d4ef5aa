//! Producers and copying members that use the SDK, like an application.

use super::GROUP;
use super::copy::{HANG, POLL, RECORDS, SESSION, TIMEOUT};
use super::write;
use crate::checker::{Partition, Poll, Process, TransactionId, Value};
use crate::dice::Dice;
use crate::run_state::{ORDERS, Phase, RESULTS, RunState, all_partitions, number, partitions_of};
use crate::workload::{decode, encode};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{
    Client, ConsumerConfig, ConsumerRecord, Isolation, OffsetReset, ProducerConfig, Record, Transaction,
    TransactionError, TransactionalProducer, TransactionalProducerConfig,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Time limit for the calls that begin or end a transaction.
const LIMIT: Duration = Duration::from_secs(12);
/// How often an undecided commit is repeated.
const COMMITS: usize = 2;
/// Percentage of transactions that are committed while the next one is filled.
const IN_BACKGROUND: u64 = 30;
/// Size of a batch. A record of this size gets its own batch.
const BATCH_BYTES: usize = 512;
/// Percentage of transactions that end with more batches in flight than a leader remembers.
const MANY_BATCHES: u64 = 15;

/// Returns a new producer and its number in the recorded events.
pub async fn open(
    run_state: &RunState,
    client: &Client,
    id: String,
    timeout: Duration,
) -> Result<(TransactionalProducer, Process), TransactionError> {
    let producer = ProducerConfig {
        linger: Duration::ZERO,
        batch_size: BATCH_BYTES,
        request_timeout: Duration::from_secs(8),
        delivery_timeout: LIMIT,
        max_block: LIMIT,
        ..ProducerConfig::default()
    };
    let config = TransactionalProducerConfig::new(id).timeout(timeout).producer(producer);
    Ok((client.transactional_producer(config).await?, run_state.process()))
}

/// A transaction, and what is recorded of it.
pub struct Recorded<'a> {
    transaction: Transaction<'a>,
    run_state: &'a Rc<RunState>,
    process: Process,
    id: TransactionId,
    deliveries: JoinSet<()>,
    /// The transaction that is being committed in the background, and its deliveries.
    previous: Option<(TransactionId, JoinSet<()>)>,
}

impl<'a> Recorded<'a> {
    /// Begins a transaction.
    pub async fn begin(
        run_state: &'a Rc<RunState>,
        producer: &'a mut TransactionalProducer,
        process: Process,
    ) -> Result<Recorded<'a>, TransactionError> {
        let transaction = producer.begin().await?;
        let id = run_state.transactions.borrow_mut().begin(process);
        Ok(Recorded { transaction, run_state, process, id, deliveries: JoinSet::new(), previous: None })
    }

    /// Sends a record.
    pub async fn send(&mut self, partition: Partition, value: Value) -> Result<(), TransactionError> {
        self.send_sized(partition, value, 40, true).await
    }

    /// Sends a record of `size` bytes. Without `wants_offset`, only the commit tells whether it was written.
    async fn send_sized(
        &mut self,
        partition: Partition,
        value: Value,
        size: usize,
        wants_offset: bool,
    ) -> Result<(), TransactionError> {
        let place = all_partitions().find(|(number, ..)| *number == partition);
        let (_, topic, index) = place.expect("the partition exists");
        let run_state = Rc::clone(self.run_state);
        let write = run_state.transactions.borrow_mut().send(self.id, run_state.now(), partition, value);
        let bytes = encode(value, size);
        let delivery = self.transaction.send(Record::new(topic).partition(index).value(&bytes)).await?;
        if !wants_offset {
            return Ok(());
        }
        self.deliveries.spawn_local(async move {
            // After an error, the record may or may not have been written.
            if let Ok(written) = delivery.await {
                let offset = Some(written.offset.get()).filter(|offset| *offset >= 0);
                run_state.transactions.borrow_mut().written(write, run_state.now(), offset);
            }
        });
        Ok(())
    }

    /// Commits the transaction. An error means that it is aborted, unless it is `Undecided`.
    pub async fn commit(mut self) -> Result<(), TransactionError> {
        self.previous_commit().await?;
        let run_state = self.run_state;
        run_state.transactions.borrow_mut().asks_for_commit(self.id, run_state.now());
        let mut ended = self.transaction.commit().await;
        for _ in 1..COMMITS {
            if let Err(TransactionError::Undecided(_)) = ended {
                ended = self.transaction.commit().await;
            }
        }
        note_end(run_state, self.id, self.deliveries, ended).await
    }

    /// Starts to commit the transaction in the background, and goes on as the next transaction.
    pub async fn commit_and_begin(&mut self) -> Result<(), TransactionError> {
        self.previous_commit().await?;
        self.transaction.commit_and_begin().await?;
        // The commit's task cannot have run yet: the simulation has one thread.
        let events = &mut self.run_state.transactions.borrow_mut();
        events.asks_for_commit(self.id, self.run_state.now());
        let id = std::mem::replace(&mut self.id, events.begin(self.process));
        self.previous = Some((id, std::mem::take(&mut self.deliveries)));
        Ok(())
    }

    /// Waits for the commit in the background, if there is one, and records its result.
    async fn previous_commit(&mut self) -> Result<(), TransactionError> {
        let Some((id, deliveries)) = self.previous.take() else { return Ok(()) };
        let mut ended = self.transaction.previous_commit().await;
        for _ in 1..COMMITS {
            if let Err(TransactionError::PreviousUndecided(_)) = ended {
                ended = self.transaction.previous_commit().await;
            }
        }
        note_end(self.run_state, id, deliveries, ended).await
    }

    /// Ends like a killed process: without an abort.
    pub fn die(self) {
        std::mem::forget(self.transaction);
    }
}

/// Records the result of a commit, and returns it.
async fn note_end(
    run_state: &RunState,
    id: TransactionId,
    mut deliveries: JoinSet<()>,
    ended: Result<(), TransactionError>,
) -> Result<(), TransactionError> {
    while deliveries.join_next().await.is_some() {}
    let events = &mut run_state.transactions.borrow_mut();
    match &ended {
        Ok(()) => events.committed(id, run_state.now()),
        Err(TransactionError::Undecided(_) | TransactionError::PreviousUndecided(_)) => {}
        Err(_) => events.aborted(id),
    }
    ended
}

/// Writes transactions until `end`, or until the first error that does not allow to go on.
pub async fn write(
    run_state: &Rc<RunState>,
    client: &Client,
    id: String,
    timeout: Duration,
    dice: &mut Dice,
    end: Instant,
) -> Result<(), TransactionError> {
    let (mut producer, process) = open(run_state, client, id, timeout).await?;
    while Instant::now() < end && run_state.phase() < Phase::Finish {
        // If short transactions follow each other in one partition, its leader writes their markers by
        // itself.
        let mut partitions = write::all_partitions();
        let count = if dice.chance(20) { dice.between(3, 5) } else { 1 };
        if count > 1 {
            partitions = vec![*dice.pick(&partitions)];
        }
        for _ in 0..count {
            match write_one(run_state, &mut producer, process, &partitions, dice).await {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) if error.retriable() => break,
                Err(error) => return Err(error),
            }
        }
        sleep(dice.time(write::PAUSE.0, write::PAUSE.1)).await;
    }
    if dice.chance(50) {
        producer.close().await?;
    }
    Ok(())
}

/// Writes one transaction, or several with commits in the background. `Ok(false)`: the producer was killed in
/// the middle.
async fn write_one(
    run_state: &Rc<RunState>,
    producer: &mut TransactionalProducer,
    process: Process,
    partitions: &[Partition],
    dice: &mut Dice,
) -> Result<bool, TransactionError> {
    let mut transaction = Recorded::begin(run_state, producer, process).await?;
    loop {
        for _ in 0..dice.between(1, 6) {
            transaction.send(*dice.pick(partitions), run_state.value()).await?;
            if dice.chance(2) {
                sleep(dice.time(write::HANG.0, write::HANG.1)).await;
            }
        }
        if dice.chance(MANY_BATCHES) {
            let partition = *dice.pick(partitions);
            for _ in 0..dice.between(7, 16) {
                transaction.send_sized(partition, run_state.value(), BATCH_BYTES, false).await?;
            }
        }
        if !dice.chance(IN_BACKGROUND) {
            break;
        }
        transaction.commit_and_begin().await?;
    }
    match dice.below(100) {
        0..6 => {
            transaction.die();
            return Ok(false);
        }
        // Dropping the transaction aborts it.
        6..22 => drop(transaction),
        _ => transaction.commit().await?,
    }
    Ok(true)
}

/// Copies records until its time is over, or until the first error that does not allow to go on.
pub async fn copy(
    run_state: &Rc<RunState>,
    client: &Client,
    index: usize,
    dice: &mut Dice,
    life: Duration,
) -> Result<(), TransactionError> {
    let end = Instant::now() + life;
    let calm = || run_state.phase() >= Phase::Finish;
    let (mut producer, process) = open(run_state, client, format!("copier-{index}"), TIMEOUT).await?;
    let mut config = ConsumerConfig::new(GROUP);
    config.session_timeout = SESSION;
    config.enable_auto_commit = false;
    config.offset_reset = OffsetReset::Earliest;
    config.isolation = Isolation::ReadCommitted;
    config.max_poll_records = RECORDS as usize;
    let mut consumer = client.consumer(config).expect("the settings are valid");
    consumer.subscribe([ORDERS.name]).expect("the name is valid");
    while !run_state.copied.get() && (calm() || Instant::now() < end) {
        let records = match consumer.poll(POLL).await {
            Ok(records) => records,
            Err(error) if error.is_fatal() => break,
            Err(_) => {
                sleep(POLL).await;
                continue;
            }
        };
        if records.is_empty() {
            continue;
        }
        let mut copies = note(run_state, process, &records);
        let mut transaction = Recorded::begin(run_state, &mut producer, process).await?;
        let ended = loop {
            let copied = async {
                for (partition, copy) in copies {
                    transaction.send(partition, copy).await?;
                }
                if !calm() && dice.chance(4) {
                    sleep(dice.time(HANG.0, HANG.1)).await;
                }
                transaction.transaction.send_offsets(&consumer).await
            };
            let copied = copied.await;
            if !calm() && dice.chance(4) {
                transaction.die();
                return Ok(());
            }
            let begun = match copied {
                Ok(()) if dice.chance(IN_BACKGROUND) => transaction.commit_and_begin().await,
                Ok(()) => break transaction.commit().await,
                Err(error) => Err(error),
            };
            if begun.is_err() {
                break begun;
            }
            copies = note(run_state, process, &consumer.poll(POLL).await.unwrap_or_default());
        };
        match ended {
            Ok(()) => {}
            Err(error) if error.retriable() => consumer.seek_to_committed(),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Records what the consumer has returned. Returns the copies to write.
fn note(run_state: &RunState, process: Process, records: &[ConsumerRecord]) -> Vec<(Partition, Value)> {
    let events = &mut run_state.transactions.borrow_mut();
    let mut polled: BTreeMap<Partition, Vec<(i64, Value)>> = BTreeMap::new();
    let mut copies = Vec::new();
    for record in records {
        let (value, copy) = (decode(record.value.as_deref()), run_state.value());
        let from = number(record.topic.as_str(), record.partition.get()).expect("a partition of this topic");
        polled.entry(from).or_default().push((record.offset.get(), value));
        let mut results = partitions_of(RESULTS);
        let to = results.find(|(_, _, index)| *index == record.partition.get());
        copies.push((to.expect("both topics are alike").0, copy));
        events.copies.insert(copy, value);
    }
    for (partition, records) in polled {
        // The consumer may have gone back since the last poll.
        let (session, at) = (run_state.session(), run_state.now());
        events.committed.polls.push(Poll { process, session, partition, at, records });
    }
    copies
}
