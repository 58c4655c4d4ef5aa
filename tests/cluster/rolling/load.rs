//! Idempotent producers that write at an even rate with acks=all, and measure the time of every record.

use super::times::Times;
use super::{PARTITIONS, TOPIC};
use crate::harness::{IS_OPTIMISED, Reading};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use thalweg_client::{Client, ClientConfig, Producer, ProducerConfig, ProducerRecord};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// Number of producers, each with its own connections.
const PRODUCERS: usize = 3;
/// Number of different keys of each producer.
const KEYS: u64 = 13;
/// Time between two records of one producer. Each is a request of its own, and unoptimised servers must be
/// able to keep up.
const PACE: Duration = Duration::from_millis(if IS_OPTIMISED { 5 } else { 40 });
/// Padding of each record in bytes.
const PADDING: usize = 200;

/// An acknowledged record.
struct Written {
    producer: usize,
    nth: u64,
    partition: i32,
    offset: i64,
    phase: String,
    took: Duration,
}

/// Running producers.
pub struct Load {
    stop: watch::Sender<bool>,
    phase: Arc<Mutex<String>>,
    thread: Option<JoinHandle<Vec<Written>>>,
}

/// All records that the producers have written.
pub struct Record {
    written: Vec<Written>,
}

impl Load {
    /// Starts the producers.
    pub fn start(bootstrap: &str) -> Load {
        Load::start_with(ClientConfig::from(bootstrap))
    }

    /// The same with these settings of the clients.
    pub fn start_with(config: ClientConfig) -> Load {
        let stop = watch::Sender::new(false);
        let phase = Arc::new(Mutex::new("before it".to_owned()));
        let (stopped, told) = (stop.subscribe(), Arc::clone(&phase));
        let thread = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
            runtime.block_on(async {
                let producers: Vec<_> = (0..PRODUCERS)
                    .map(|id| tokio::spawn(produce(id, config.clone(), stopped.clone(), Arc::clone(&told))))
                    .collect();
                let mut written = Vec::new();
                for producer in producers {
                    match producer.await {
                        Ok(of_one) => written.extend(of_one),
                        Err(why) => std::panic::resume_unwind(why.into_panic()),
                    }
                }
                written
            })
        });
        Load { stop, phase, thread: Some(thread) }
    }

    /// Starts a phase, which groups the measured times.
    #[track_caller]
    pub fn begin(&mut self, phase: &str) {
        assert!(!self.thread.as_ref().is_some_and(JoinHandle::is_finished), "the producers have failed");
        *self.phase.lock().unwrap_or_else(PoisonError::into_inner) = phase.to_owned();
    }

    /// Stops the producers. Fails if a record was not acknowledged.
    #[track_caller]
    pub fn finish(mut self) -> Record {
        self.stop.send_replace(true);
        let thread = self.thread.take().expect("it is ended once");
        let written = thread.join().unwrap_or_else(|why| std::panic::resume_unwind(why));
        Record { written }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

async fn produce(
    id: usize,
    config: ClientConfig,
    stopped: watch::Receiver<bool>,
    phase: Arc<Mutex<String>>,
) -> Vec<Written> {
    let client = Client::connect(config).await.expect("the cluster is reachable");
    let config = ProducerConfig { linger: Duration::ZERO, ..ProducerConfig::default() };
    let producer: Producer = client.producer(config).await.expect("a producer");
    let padding = "x".repeat(PADDING);
    let mut deliveries = Vec::new();
    let mut pace = interval(PACE);
    // Keep the schedule even if an earlier record was late.
    pace.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for nth in 0u64.. {
        let due = pace.tick().await;
        if *stopped.borrow() {
            break;
        }
        let (key, value) = (format!("{id}-{}", nth % KEYS), format!("{id}-{nth}-{padding}"));
        let phase = phase.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let record = ProducerRecord::new(TOPIC).key(key.as_bytes()).value(value.as_bytes());
        let delivery =
            producer.send(record).await.unwrap_or_else(|error| panic!("record {id}-{nth}: {error}"));
        deliveries.push(tokio::spawn(async move {
            let metadata = delivery.await.unwrap_or_else(|error| panic!("record {id}-{nth}: {error}"));
            Written {
                producer: id,
                nth,
                partition: metadata.partition.get(),
                offset: metadata.offset.get(),
                phase,
                took: Instant::now() - due,
            }
        }));
    }
    producer.close().await.expect("everything is written");
    let mut written = Vec::new();
    for delivery in deliveries {
        match delivery.await {
            Ok(one) => written.push(one),
            Err(why) => std::panic::resume_unwind(why.into_panic()),
        }
    }
    written
}

impl Record {
    /// Returns the number of written records.
    pub fn count(&self) -> usize {
        self.written.len()
    }

    /// Checks that each record is stored once, at its acknowledged offset and in its producer's order, and
    /// that no other records exist.
    #[track_caller]
    pub fn check(&self, stored: &Reading) {
        let count: usize = stored.values().map(Vec::len).sum();
        assert_eq!(count, self.written.len(), "records stored and records written");
        let mut last: BTreeMap<(usize, i32), i64> = BTreeMap::new();
        for one in &self.written {
            let (id, nth) = (one.producer, one.nth);
            assert!((0..PARTITIONS.cast_signed()).contains(&one.partition));
            let value = stored[&one.partition].get(usize::try_from(one.offset).expect("its offset is known"));
            let value = value.unwrap_or_else(|| panic!("record {id}-{nth} is lost"));
            assert!(value.starts_with(&format!("{id}-{nth}-")), "record {id}-{nth}: found {value} instead");
            let before = last.insert((id, one.partition), one.offset);
            assert!(before < Some(one.offset), "record {id}-{nth} is not after the previous record");
        }
    }

    /// Returns the measured times, by phase.
    pub fn times(&self) -> Times {
        Times::of(self.written.iter().map(|one| (one.phase.clone(), one.took)))
    }
}
