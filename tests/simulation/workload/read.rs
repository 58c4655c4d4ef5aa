//! Readers start at a random position, read for some time, and start again elsewhere. Most of them are in a rack, and
//! read from its followers.

use super::{connect, connect_in, decode, rack};
use crate::checker::{Partition, Poll, Process, Watermark};
use crate::run_state::{Phase, RunState, TRANSACTION_TOPICS, number, partitions, partitions_of};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Chunk, Client, Isolation, PartitionReader, ReaderConfig, Start};
use thalweg_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep, timeout};

/// What a reader reads, and where its polls are recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum View {
    /// The topics without transactions.
    Plain,
    /// The topics with transactions, with `read_committed`.
    Committed,
    /// The same with `read_uncommitted`.
    Uncommitted,
}

impl View {
    /// Returns the partitions, each with its topic and index.
    pub fn partitions(self) -> Vec<(Partition, &'static str, i32)> {
        match self {
            View::Plain => partitions().collect(),
            View::Committed | View::Uncommitted => {
                TRANSACTION_TOPICS.into_iter().flat_map(partitions_of).collect()
            }
        }
    }

    /// Returns the isolation level of the reader.
    pub fn isolation(self) -> Isolation {
        if self == View::Committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }

    /// Calls `with` with the recorded polls.
    pub fn polls<T>(self, run_state: &RunState, with: impl FnOnce(&mut Vec<Poll>) -> T) -> T {
        match self {
            View::Plain => with(&mut run_state.history.borrow_mut().polls),
            View::Committed => with(&mut run_state.transactions.borrow_mut().committed.polls),
            View::Uncommitted => with(&mut run_state.transactions.borrow_mut().uncommitted.polls),
        }
    }
}

/// Reads until the run must finish.
pub async fn read(run_state: Rc<RunState>, bootstrap: Vec<String>, view: View) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let mut session = 0;
    while run_state.phase() < Phase::Finish {
        let rack = dice.chance(75).then(|| rack(dice.next()));
        let client = connect_in(&bootstrap, Duration::from_secs(300), rack).await;
        let process = run_state.process();
        let config = ReaderConfig { isolation: view.isolation(), ..ReaderConfig::default() };
        let Ok(mut reader) = client.reader(config).await else { return };
        for _ in 0..dice.between(1, 3) {
            session += 1;
            let all = view.partitions();
            let chosen = dice.between(1, all.len() as u64) as usize;
            for (_, topic, index) in &all[..chosen] {
                let start = match dice.below(3) {
                    0 => Start::Earliest,
                    1 => Start::Latest,
                    _ => known_offset(&run_state, view, topic, *index, dice.next()),
                };
                if let Err(error) = reader.assign(topic, PartitionId(*index), start).await {
                    tracing::info!(target: "thalweg_simulation", %error, "not assigned");
                }
            }
            for (_, topic, index) in &all[chosen..] {
                let _ = reader.unassign(topic, PartitionId(*index)).await;
            }
            let end = Instant::now() + dice.time(Duration::from_secs(5), Duration::from_secs(40));
            poll_until(&run_state, view, &mut reader, process, session, end).await;
        }
    }
}

/// Returns a random offset from the history, so that readers also start in the middle of a partition.
fn known_offset(run_state: &RunState, view: View, topic: &str, index: i32, random: u64) -> Start {
    let partition = number(topic, index);
    let last = view.polls(run_state, |polls| {
        let last = polls.iter().rev().find(|poll| Some(poll.partition) == partition);
        last.and_then(|poll| poll.records.last().copied())
    });
    match last {
        Some((offset, _)) => Start::Offset(Offset((random % (offset as u64 + 1)) as i64)),
        None => Start::Earliest,
    }
}

async fn poll_until(
    run_state: &RunState,
    view: View,
    reader: &mut PartitionReader,
    process: Process,
    session: u32,
    end: Instant,
) {
    while Instant::now() < end && run_state.phase() < Phase::Finish {
        match timeout(Duration::from_millis(500), reader.next()).await {
            Ok(Ok(chunk)) => note(run_state, view, process, session, &chunk),
            Ok(Err(error)) => {
                // This partition needs a new `assign`. The others continue.
                tracing::info!(target: "thalweg_simulation", %error, "not read");
            }
            Err(_) => {}
        }
    }
}

/// Returns the records of a chunk.
pub fn records(chunk: &Chunk) -> Vec<(i64, crate::checker::Value)> {
    let mut scratch = Vec::new();
    let mut found = Vec::new();
    let whole = chunk.for_each_record(&mut scratch, |record| {
        found.push((record.offset.get(), decode(record.value)));
    });
    whole.expect("the reader has checked the batches");
    found
}

fn note(run_state: &RunState, view: View, process: Process, session: u32, chunk: &Chunk) {
    let Some(partition) = number(&chunk.topic, chunk.partition.get()) else { return };
    let (at, records) = (run_state.now(), records(chunk));
    view.polls(run_state, |polls| polls.push(Poll { process, session, partition, at, records }));
}

/// Reads the high watermarks of all partitions repeatedly.
pub async fn ask_ends(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    let process = run_state.process();
    while run_state.phase() < Phase::Finish {
        for (partition, topic, index) in partitions() {
            ask(&run_state, &client, process, partition, topic, index).await;
        }
        sleep(dice.time(Duration::from_millis(200), Duration::from_secs(3))).await;
    }
}

async fn ask(
    run_state: &RunState,
    client: &Client,
    process: Process,
    partition: Partition,
    topic: &str,
    index: i32,
) {
    let asked = run_state.now();
    let admin = client.admin();
    let answer = admin.offset_of(topic, PartitionId(index), Start::Latest);
    match timeout(Duration::from_secs(5), answer).await {
        Ok(Ok(offset)) => {
            let (at, offset) = (run_state.now(), offset.get());
            run_state.history.borrow_mut().watermarks.push(Watermark {
                process,
                partition,
                asked,
                at,
                offset,
            });
        }
        Ok(Err(error)) => tracing::debug!(target: "thalweg_simulation", %error, "no high watermark received"),
        Err(_) => {}
    }
}
