//! Logs with write caching: the reserved next segment, and the count of unsynced bytes.

use crate::harness::*;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OsStorage, Storage};
use thalweg_log::{Log, LogConfig, LogManager, ReadBound};
use thalweg_sim_disk::SimStorage;
use thalweg_types::{Offset, Timestamp};

const BATCH_BYTES: usize = 1_000_000;

fn cached() -> LogConfig {
    LogConfig { write_caching: true, segment_bytes: 64 << 20, retention_ms: None, ..LogConfig::default() }
}

/// Appends batches with `step_ms` between them, and syncs the log.
fn write(manager: &LogManager, log: &Log, batches: i64, step_ms: i64) {
    let batch = plain(1, BATCH_BYTES);
    for at in 0..batches {
        log.append_as_leader(&batch, EPOCH, NOW.saturating_add_millis(at * step_ms)).unwrap();
    }
    log.request_flush();
    manager.run_committers();
}

fn has_next_segment(storage: &dyn Storage, log: &Log) -> bool {
    storage.exists(&log.dir().join("next-segment.tmp")).unwrap()
}

#[test]
fn a_busy_log_goes_on_in_a_reserved_segment_and_frees_the_space_when_it_rests() {
    let sim = SimStorage::new(1);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new("/data"), &cached()).unwrap();
    let log = open_log(&manager, &cached()).unwrap();
    write(&manager, &log, 9, 1_000);
    assert!(!has_next_segment(&sim, &log), "a slow log reserves nothing");
    write(&manager, &log, 9, 0);
    assert!(has_next_segment(&sim, &log) && log.segment_count() == 1);
    write(&manager, &log, 9, 0);
    assert!(!has_next_segment(&sim, &log) && log.segment_count() == 2, "most of the reservation is left");
    write(&manager, &log, 27, 0);
    assert!(has_next_segment(&sim, &log) && log.segment_count() == 2);
    assert!(sim.used_bytes() > 2 * cached().segment_bytes);

    for minutes in [1, 3] {
        manager.housekeeping(Timestamp(NOW.as_millis() + minutes * 60_000));
    }
    assert!(!has_next_segment(&sim, &log));
    assert!(sim.used_bytes() < log.size_bytes() + (8 << 20));
}

#[test]
fn a_crash_leaves_no_next_segment_and_loses_no_synced_record() {
    let sim = SimStorage::new(1);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new("/data"), &cached()).unwrap();
    let log = open_log(&manager, &cached()).unwrap();
    write(&manager, &log, 9, 0);
    write(&manager, &log, 36, 0);
    assert!(has_next_segment(&sim, &log) && log.segment_count() == 2);
    drop((log, manager));
    let manager = open(&storage, Path::new("/data"), &cached()).unwrap();
    let log = open_log(&manager, &cached()).unwrap();
    assert!(!has_next_segment(&sim, &log));
    assert_eq!((log.log_end_offset(), log.damaged()), (Offset(45), Vec::new()));
}

#[test]
fn unsynced_bytes_count_until_their_sync_and_ask_for_it() {
    let mut config = manager_config(&[PathBuf::from("/data")]);
    config.max_unsynced_bytes = 4_000;
    let manager = LogManager::open(Arc::new(SimStorage::new(1)), config, NOW, &|_| cached()).unwrap();
    let [quiet, busy] =
        [0, 1].map(|index| manager.get_or_create(&tp("t", index), None, cached(), NOW).unwrap());
    quiet.append_as_leader(&plain(1, 700), EPOCH, NOW).unwrap();
    manager.run_committers();
    assert_eq!(manager.unsynced().bytes(), quiet.size_bytes());
    busy.append_as_leader(&plain(1, 700), EPOCH, NOW).unwrap();
    manager.run_committers();
    assert_eq!((manager.unsynced().bytes(), busy.flushed_offset()), (quiet.size_bytes(), Offset(1)));
    manager.housekeeping(NOW);
    manager.run_committers();
    assert_eq!((manager.unsynced().bytes(), quiet.flushed_offset()), (0, Offset(1)));
}

#[test]
fn a_read_that_must_not_wait_returns_the_same_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let storages: [Arc<dyn Storage>; 2] = [Arc::new(OsStorage::new()), Arc::new(SimStorage::new(1))];
    let mut served = 0;
    for storage in storages {
        let manager = open(&storage, dir.path(), &small()).unwrap();
        let log = open_log(&manager, &small()).unwrap();
        for at in 0..40 {
            log.append_as_leader(&plain(at, 50), EPOCH, NOW).unwrap();
        }
        for from in (0..=41).rev().map(Offset) {
            let waited = log.read(from, 300, ReadBound::LogEnd, true).ok().map(|read| read.data);
            let cached = log.read_cached(from, 300, ReadBound::LogEnd, true).map(|read| read.data);
            served += usize::from(cached.is_some());
            assert!(cached.is_none() || cached == waited, "at {from}");
        }
    }
    assert!(served > 10, "{served}");
}
