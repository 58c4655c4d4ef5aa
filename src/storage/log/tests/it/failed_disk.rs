//! A disk or folder that breaks while the logs are open takes its data directory out of use.

use crate::gated::{Call, GatedStorage, Gates};
use crate::harness::{EPOCH, NOW, flush, manager_config, open, open_log, plain, small, tp};
use std::path::Path;
use std::sync::Arc;
use thalweg_log::storage::Storage;
use thalweg_log::{CommitMode, Log, LogManager};
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::Timestamp;

const DIR: &str = "/data";
const SEGMENT: &str = "00000000000000000000.log";

/// A log with one stable record.
fn start() -> (SimStorage, LogManager, Arc<Log>) {
    let sim = SimStorage::new(31);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    let log = open_log(&manager, &small()).unwrap();
    log.append_as_leader(&plain(0, 100), EPOCH, NOW).unwrap();
    flush(&manager, &log);
    (sim, manager, log)
}

fn failure(manager: &LogManager) -> Option<String> {
    manager.check_disks();
    manager.failed_dir().map(|(_, reason)| reason)
}

#[test]
fn appends_that_keep_failing_fail_the_directory_unless_the_disk_is_full() {
    for error in [FaultError::Io, FaultError::NoSpace] {
        let (sim, manager, log) = start();
        for _ in 0..3 {
            assert_eq!(failure(&manager), None);
            sim.fail_nth_on(".log", &[OpKind::Write], 1, error);
            log.append_as_leader(&plain(1, 100), EPOCH, NOW).unwrap_err();
        }
        let names_the_file = failure(&manager).map(|reason| reason.contains(SEGMENT));
        assert_eq!(names_the_file, (error == FaultError::Io).then_some(true));
    }
}

#[test]
fn a_log_that_takes_no_more_appends_fails_the_directory() {
    let (sim, manager, log) = start();
    sim.fail_nth_on(".log", &[OpKind::Write], 1, FaultError::Io);
    sim.fail_nth_on(".log", &[OpKind::SetLen], 1, FaultError::Io);
    log.append_as_leader(&plain(1, 100), EPOCH, NOW).unwrap_err();
    assert!(failure(&manager).is_some_and(|reason| reason.contains("cannot remove a failed append")));
}

#[test]
fn rolls_that_keep_failing_fail_the_directory() {
    let (sim, manager, log) = start();
    sim.lose(&Path::new(DIR).join("t-0")).unwrap();
    let failed = (0..200).find_map(|_| {
        // The open segment takes appends until it is full.
        let _ = log.append_as_leader(&plain(1, 100), EPOCH, NOW);
        failure(&manager)
    });
    assert!(failed.is_some_and(|reason| reason.contains("writes keep failing") && reason.contains("t-0")));
}

#[test]
fn checkpoints_or_new_logs_that_keep_failing_fail_the_directory() {
    let (sim, manager, _log) = start();
    for round in 1..=3 {
        assert_eq!(failure(&manager), None);
        sim.fail_nth_on("recovery-point", &[OpKind::Write], 1, FaultError::Io);
        manager.housekeeping(Timestamp(NOW.0 + round * 60_000));
    }
    assert!(failure(&manager).is_some_and(|reason| reason.contains("recovery-point")));

    let (sim, manager, _log) = start();
    for _ in 0..3 {
        assert_eq!(failure(&manager), None);
        sim.fail_nth_on("t-1", &[OpKind::CreateDir], 1, FaultError::Io);
        manager.get_or_create(&tp("t", 1), None, small(), NOW).unwrap_err();
    }
    assert!(failure(&manager).is_some_and(|reason| reason.contains("t-1")));
}

#[test]
fn an_active_segment_that_is_deleted_from_outside_is_found_without_an_append() {
    for lost in ["t-0".to_owned(), format!("t-0/{SEGMENT}")] {
        let (sim, manager, _log) = start();
        // A log that the manager deletes is no sign of a failure.
        manager.get_or_create(&tp("t", 1), None, small(), NOW).unwrap();
        manager.delete(&tp("t", 1)).unwrap();
        manager.housekeeping(NOW);
        assert_eq!(failure(&manager), None);
        sim.lose(&Path::new(DIR).join(&lost)).unwrap();
        manager.housekeeping(Timestamp(NOW.0 + 5_000));
        assert_eq!(failure(&manager), Some(format!("{DIR}/t-0/{SEGMENT} was deleted or moved")));
    }
}

#[test]
fn a_sync_that_does_not_return_fails_the_directory() {
    let gates = Arc::new(Gates::default());
    let storage = Arc::new(GatedStorage { inner: Arc::new(SimStorage::new(31)), gates: Arc::clone(&gates) });
    let mut config = manager_config(&[DIR.into()]);
    (config.commit_mode, config.journaled_bytes) = (CommitMode::Threads, 0);
    let manager = LogManager::open(storage, config, NOW, &|_| small()).unwrap();
    let log = open_log(&manager, &small()).unwrap();
    gates.shut(Call::SyncData, SEGMENT);
    log.append_as_leader(&plain(0, 100), EPOCH, NOW).unwrap();
    gates.wait_for(Call::SyncData, SEGMENT);
    let failed = (0..100).find_map(|_| failure(&manager));
    gates.open(Call::SyncData, SEGMENT);
    assert_eq!(failed.as_deref(), Some("no sync has finished for 60 s"));
}
