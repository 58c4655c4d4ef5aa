//! Helpers for tests of transactions: a log on a simulated disk, and what a reader gets from it.

use crate::compacted::{keyed, row};
use crate::harness::{EPOCH, NOW, flush, open, open_log, plain, produced, read_from, stamp};
use std::path::Path;
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{AppendError, Appended, Log, LogConfig, LogManager, ReadBound};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchIter, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

pub const DIR: &str = "/data";

/// A log on a simulated disk, and the committer that syncs it.
pub struct Server {
    pub sim: SimStorage,
    pub config: LogConfig,
    pub manager: LogManager,
    pub log: Arc<Log>,
}

impl Server {
    pub fn new(config: LogConfig) -> Server {
        Server::on(SimStorage::new(5), config)
    }

    pub fn on(sim: SimStorage, config: LogConfig) -> Server {
        let storage: Arc<dyn Storage> = Arc::new(sim.clone());
        let manager = open(&storage, Path::new(DIR), &config).unwrap();
        let log = open_log(&manager, &config).unwrap();
        Server { sim, config, manager, log }
    }

    /// Stops the process, with or without closing the log.
    pub fn restart(self, clean: bool) -> Server {
        let Server { sim, config, manager, log } = self;
        if clean {
            manager.close(None).unwrap();
        }
        drop((manager, log));
        if !clean {
            sim.power_cut();
        }
        Server::on(sim, config)
    }

    /// Appends records of a transaction.
    pub fn write(&self, id: i64, epoch: i16, sequence: i32, records: usize) -> Result<Appended, AppendError> {
        self.log.append_as_leader(&in_transaction(id, epoch, sequence, records), self.epoch(), NOW)
    }

    /// Appends the marker of a transaction of this epoch.
    pub fn end(&self, id: i64, epoch: i16, outcome: Outcome) -> Result<Appended, AppendError> {
        self.log.append_marker(&marker(id, epoch, outcome), self.epoch(), NOW)
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.log.latest_epoch().unwrap_or(EPOCH)
    }

    /// Appends a record of no transaction.
    pub fn plain(&self) {
        self.log.append_as_leader(&plain(1, 20), self.epoch(), NOW).unwrap();
    }

    /// Appends a record with a key that fills a segment, and another one.
    pub fn plain_with_key(&self) {
        for size in [1_300, 1] {
            let batch =
                keyed(&[row("k", Some(&"x".repeat(size)))], NOW, Compression::None, ProducerStamp::NONE);
            self.log.append_as_leader(&batch, self.epoch(), NOW).unwrap();
        }
    }

    /// Syncs the log and raises the high watermark to its end.
    pub fn commit(&self) {
        flush(&self.manager, &self.log);
        self.log.set_high_watermark(self.log.log_end_offset());
    }

    pub fn stable(&self) -> i64 {
        self.log.last_stable_offset().get()
    }

    /// The content of one of the log's files.
    pub fn file(&self, name: &str) -> Vec<u8> {
        let file = self.sim.open(&Path::new(DIR).join("t-0").join(name), OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    }

    /// Copies new batches to another log.
    pub fn replicate_to(&self, follower: &Server) {
        let bytes = read_from(&self.log, follower.log.log_end_offset(), ReadBound::LogEnd);
        follower.log.append_as_follower(&bytes, self.epoch(), NOW).unwrap();
    }
}

pub fn in_transaction(id: i64, epoch: i16, sequence: i32, records: usize) -> ValidBatch {
    produced(1, records, ProducerStamp { transactional: true, ..stamp(id, epoch, sequence) })
}

/// The marker of a transaction of this epoch.
pub fn marker(id: i64, epoch: i16, outcome: Outcome) -> EndMarker {
    EndMarker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch + 1),
        outcome,
        coordinator_epoch: 3,
        keeps_epoch: false,
        began_after: None,
    }
}

/// The offsets of the records that a reader gets from `from` on, read in several calls.
pub fn visible_from(log: &Log, mut from: Offset, bound: ReadBound) -> Vec<i64> {
    let (mut found, start) = (Vec::new(), from);
    loop {
        let read = log.read(from, 300, bound, true).unwrap();
        for batch in BatchIter::new(&read.data) {
            let batch = batch.unwrap();
            batch.verify().unwrap();
            assert!(!batch.header.attributes.is_control(), "consumers get no markers");
            for record in batch.records(&mut Vec::new(), 1 << 20).unwrap() {
                found.extend(Some(record.unwrap().offset).filter(|offset| *offset >= start).map(Offset::get));
            }
        }
        if read.next_offset == from {
            assert!(read.data.is_empty());
            return found;
        }
        from = read.next_offset;
    }
}

/// The offsets of the committed records.
pub fn committed(log: &Log) -> Vec<i64> {
    visible_from(log, log.log_start_offset(), ReadBound::LastStable)
}
