//! Data that is not in the cluster's metadata is kept until a user decides.

use crate::harness::{EPOCH, NOW, manager_config, open, plain, records_of, small, tp};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{KnownTopic, LogManager, LogMode, SET_ASIDE_NOTE, SetAside};
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::{BrokerId, LeaderEpoch, MetadataVersion, Offset, TopicId};

pub const DIR: &str = "/data";
pub const ID: TopicId = TopicId([1; 16]);

pub fn known() -> KnownTopic {
    KnownTopic {
        known_at: MetadataVersion(9),
        is_restoring: false,
        internal: false,
        partitions: 1,
        replicas: vec![BrokerId(1)],
        overrides: [("retention.ms".to_owned(), "77".to_owned())].into(),
    }
}

/// A manager with 20 records in "t-0", of which the first 10 were deleted.
pub fn filled(storage: &Arc<dyn Storage>) -> LogManager {
    let manager = open(storage, Path::new(DIR), &small()).unwrap();
    let log = manager.get_or_create(&tp("t", 0), Some(ID), small(), NOW).unwrap();
    for i in 0..20 {
        log.append_as_leader(&plain(i, 300), EPOCH, NOW).unwrap();
    }
    manager.run_committers();
    log.set_high_watermark(Offset(20));
    log.delete_records(Offset(10)).unwrap();
    manager
}

pub fn folders(sim: &SimStorage) -> Vec<String> {
    let entries = sim.list(Path::new(DIR)).unwrap().into_iter();
    entries.filter(|entry| entry.is_dir).map(|entry| entry.name).collect()
}

#[test]
fn data_that_was_set_aside_survives_everything_and_is_taken_back_whole() {
    let sim = SimStorage::new(5);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = filled(&storage);
    assert!(manager.set_log_aside(&tp("t", 0), Some(known())).unwrap());
    assert!(!manager.set_log_aside(&tp("t", 0), None).unwrap(), "it is gone");
    // A new topic with the same name does not get the data, and a crash does not restore it.
    let new = manager.get_or_create(&tp("t", 0), Some(TopicId([2; 16])), small(), NOW).unwrap();
    assert_eq!(new.log_end_offset(), Offset(0));
    drop(new);
    drop(manager);
    sim.power_cut_strict();
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    manager.housekeeping(NOW);
    manager.housekeeping(NOW.saturating_add_millis(1 << 40));
    let aside = manager.set_aside();
    let [SetAside { partition, topic_id, topic, log_bytes, .. }] = &aside[..] else { panic!("{aside:?}") };
    assert_eq!((partition, *topic_id, topic), (&tp("t", 0), Some(ID), &Some(known())));
    assert!(*log_bytes > 10 * 300 && manager.has_set_aside(Some(ID), &tp("renamed", 0)));
    assert!(manager.delete(&tp("t", 0)).unwrap());

    // The topic exists again with another name.
    let log = manager.get_or_create(&tp("renamed", 0), Some(ID), small(), NOW).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(10), Offset(20)));
    assert_eq!((records_of(&log).len(), log.high_watermark()), (10, Offset(20)));
    assert!(!log.recovery_report().recovered, "{:?}", log.recovery_report());
    assert!(manager.set_aside().is_empty());
    assert!(!sim.exists(&log.dir().join(SET_ASIDE_NOTE)).unwrap());
    log.append_as_leader(&plain(1, 1), EPOCH, NOW).unwrap();
    manager.run_committers();
    drop((log, manager));
    sim.power_cut_strict();
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    assert_eq!(records_of(&manager.get(&tp("renamed", 0)).unwrap()).len(), 11);
}

#[test]
fn only_a_users_word_deletes_it() {
    let sim = SimStorage::new(5);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = filled(&storage);
    manager.set_log_aside(&tp("t", 0), None).unwrap();
    assert_eq!(manager.delete_set_aside(TopicId([9; 16])).unwrap(), 0);
    assert_eq!(manager.delete_set_aside(ID).unwrap(), 1);
    assert!(manager.set_aside().is_empty());
    manager.housekeeping(NOW);
    assert!(folders(&sim).is_empty());
}

#[test]
fn a_disk_that_refuses_leaves_the_data_where_it_is() {
    for (op, nth) in [(OpKind::Rename, 1), (OpKind::Rename, 2), (OpKind::Write, 1)] {
        let sim = SimStorage::new(5);
        let storage: Arc<dyn Storage> = Arc::new(sim.clone());
        let manager = filled(&storage);
        sim.fail_nth(&[op], nth, FaultError::NoSpace);
        let done = manager.set_log_aside(&tp("t", 0), None);
        drop(manager);
        let manager = open(&storage, Path::new(DIR), &small()).unwrap();
        match done {
            Ok(_) => assert_eq!(manager.set_aside().len(), 1),
            Err(_) => assert_eq!(records_of(&manager.get(&tp("t", 0)).unwrap()).len(), 10, "{op:?} {nth}"),
        }
    }
}

#[test]
fn a_folder_that_a_user_made_is_neither_opened_nor_deleted() {
    let sim = SimStorage::new(5);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    drop(filled(&storage));
    let copy = Path::new(DIR).join("backup-20261222");
    sim.create_dir_all(&copy).unwrap();
    let notes = sim.open(&copy.join("00000000000000000000.log"), OpenMode::Create).unwrap();
    notes.write_all_at(&mut [std::io::IoSlice::new(b"mine")], 0).unwrap();
    notes.sync_data().unwrap();
    sim.sync_dir(&copy).unwrap();
    let mut config = manager_config(&[PathBuf::from(DIR)]);
    config.is_foreign =
        Arc::new(|partition, topic_id| partition.topic.as_str() == "backup" && topic_id.is_none());
    let manager = LogManager::open(Arc::clone(&storage), config, NOW, &|_| small()).unwrap();
    assert_eq!(manager.logs().len(), 1);
    manager.housekeeping(NOW.saturating_add_millis(1 << 40));
    assert_eq!(notes.len().unwrap(), 4, "it was not cut as a damaged log would be");

    // A topic with this name gets its own folder, and the user's data is kept.
    let partition = tp("backup", 20_261_222);
    let log = manager.get_or_create(&partition, Some(TopicId([3; 16])), small(), NOW).unwrap();
    assert_eq!(log.log_end_offset(), Offset(0));
    manager.housekeeping(NOW.saturating_add_millis(1 << 41));
    let aside = manager.set_aside();
    assert_eq!((aside.len(), aside[0].log_bytes), (1, 4));
    assert!(sim.exists(&aside[0].path.join("00000000000000000000.log")).unwrap());
}

#[test]
fn committed_records_that_are_cut_off_can_be_taken_back_as_another_topic() {
    let sim = SimStorage::new(6);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = filled(&storage);
    let log = manager.get(&tp("t", 0)).unwrap();
    let (leaders, epoch, id) = ((EPOCH, Offset(14)), LeaderEpoch(EPOCH.get() + 1), TopicId([9; 16]));
    assert_eq!(log.cuts_committed((EPOCH, Offset(20))), None);
    assert_eq!(log.cuts_committed(leaders), Some(Offset(14)));
    for _ in 0..2 {
        manager.set_records_aside(&log, Offset(14), id, Some(known())).unwrap();
    }
    log.begin_epoch(epoch, LogMode::Following).unwrap();
    assert_eq!(log.truncate_by_epoch(leaders, epoch).unwrap(), Offset(14));
    drop((log, manager));
    sim.power_cut_strict();
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    assert_eq!(manager.get(&tp("t", 0)).unwrap().log_end_offset(), Offset(14));
    assert_eq!(manager.set_aside().len(), 1, "it is copied once");
    let lost = manager.get_or_create(&tp("lost", 0), Some(id), small(), NOW).unwrap();
    assert_eq!((lost.log_start_offset(), lost.log_end_offset()), (Offset(14), Offset(20)));
    assert_eq!(records_of(&lost).len(), 6);
}

#[test]
fn a_log_that_was_set_aside_without_its_end_is_repaired_when_it_returns() {
    let storage: Arc<dyn Storage> = Arc::new(SimStorage::new(5));
    let manager = filled(&storage);
    manager.get(&tp("t", 0)).unwrap().mark_end_missing(Offset(25));
    manager.set_log_aside(&tp("t", 0), Some(known())).unwrap();
    manager.forget_repaired();
    assert!(!manager.is_damaged());

    let log = manager.get_or_create(&tp("t", 0), Some(ID), small(), NOW).unwrap();
    assert!(log.is_incomplete() && manager.is_damaged());
}
