//! Segments whose deletion is left to the reclaimer.

use crate::storage::Storage;
use crate::{CommitMode, Log, LogConfig, LogManager, LogManagerConfig};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::{
    BrokerId, ClusterId, LeaderEpoch, Offset, PartitionId, Timestamp, TopicName, TopicPartition,
};

const NOW: Timestamp = Timestamp(1_000);
/// The number of records in a filled log. Each has its own segment.
const RECORDS: usize = 40;
const LAST: Offset = Offset(RECORDS as i64 - 1);

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1_000, ..LogConfig::default() }
}

fn open(sim: &SimStorage) -> (LogManager, Arc<Log>) {
    let mut settings = LogManagerConfig::new(vec!["/data".into()], ClusterId(Arc::from("c")), BrokerId(1));
    settings.commit_mode = CommitMode::Manual;
    let manager = LogManager::open(Arc::new(sim.clone()), settings, NOW, &|_| config()).unwrap();
    let log = log_of(&manager);
    (manager, log)
}

fn log_of(manager: &LogManager) -> Arc<Log> {
    let partition = TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(0));
    manager.get_or_create(&partition, None, config(), NOW).unwrap()
}

fn fill(log: &Log) {
    for _ in 0..RECORDS {
        let mut batch = BatchBuilder::new(Compression::None, 1_000);
        batch.append(NOW, None, Some(&[7; 700]), &[]);
        let batch = ValidBatch::check(batch.finish(ProducerStamp::NONE), &Limits::default()).unwrap();
        log.append_as_leader(&batch, LeaderEpoch(0), NOW).unwrap();
    }
    log.flush().unwrap();
    log.set_high_watermark(log.log_end_offset());
}

fn segment_files(sim: &SimStorage) -> usize {
    sim.list("/data/t-0".as_ref()).unwrap().iter().filter(|entry| entry.name.ends_with(".log")).count()
}

/// Fills a log, and reports a sync. The reclaimer does nothing until the result is dropped.
fn fill_beside_producers(log: &Log) -> mpsc::Sender<()> {
    fill(log);
    let (hold, held) = mpsc::channel();
    log.volume.reclaimer.start();
    log.volume.reclaimer.delete_later(Box::new(move || held.recv().is_ok()));
    log.volume.synced_in(Duration::ZERO);
    hold
}

/// Fills a log, and deletes all its records but the last.
fn delete_beside_producers(log: &Log) -> mpsc::Sender<()> {
    let hold = fill_beside_producers(log);
    assert_eq!(log.delete_records(LAST).unwrap(), LAST);
    hold
}

/// Fills a log, and lets retention remove all its records between two checkpoints.
fn expire_beside_producers(manager: &LogManager, log: &Log) -> mpsc::Sender<()> {
    manager.housekeeping(NOW);
    let hold = fill_beside_producers(log);
    log.update_config(LogConfig { retention_ms: Some(1), ..config() });
    manager.apply_retention_soon();
    manager.housekeeping(NOW.saturating_add_millis(10));
    hold
}

fn wait_for_reclaimer(log: &Log) {
    let (done, is_done) = mpsc::channel();
    log.volume.reclaimer.delete_later(Box::new(move || done.send(()).is_err()));
    is_done.recv().unwrap();
}

#[test]
fn beside_producers_the_files_are_deleted_later() {
    let sim = SimStorage::new(1);
    let (_manager, log) = open(&sim);
    let hold = delete_beside_producers(&log);
    assert_eq!((log.segment_count(), segment_files(&sim)), (1, RECORDS));
    drop(hold);
    wait_for_reclaimer(&log);
    assert_eq!(segment_files(&sim), 1);
}

#[test]
fn with_little_free_space_the_files_are_deleted_at_once() {
    let sim = SimStorage::new(1);
    sim.set_capacity(Some(512 << 20));
    let (_manager, log) = open(&sim);
    let _hold = delete_beside_producers(&log);
    assert_eq!(segment_files(&sim), 1);
}

#[test]
fn a_new_log_with_the_same_name_keeps_its_files() {
    let sim = SimStorage::new(1);
    let (manager, old) = open(&sim);
    let hold = delete_beside_producers(&old);
    assert!(manager.delete(old.topic_partition()).unwrap());
    let new = log_of(&manager);
    fill(&new);
    drop(hold);
    wait_for_reclaimer(&new);
    assert_eq!(segment_files(&sim), RECORDS);
}

#[test]
fn the_start_deletes_files_that_are_left_at_a_stop_or_a_crash() {
    for (is_crash, is_retention) in [(false, false), (true, false), (false, true), (true, true)] {
        let sim = SimStorage::new(1);
        let (manager, log) = open(&sim);
        let hold = if is_retention {
            expire_beside_producers(&manager, &log)
        } else {
            delete_beside_producers(&log)
        };
        let start = log.log_start_offset();
        assert!(start >= LAST && segment_files(&sim) >= RECORDS);
        if is_crash {
            sim.cut_after_ops(0);
        } else {
            manager.close(None).unwrap();
        }
        drop((hold, log, manager));
        sim.restart();
        let (manager, log) = open(&sim);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (start, LAST.advance(1)));
        assert_eq!(segment_files(&sim), 1);
        assert!(!manager.is_damaged());
    }
}
