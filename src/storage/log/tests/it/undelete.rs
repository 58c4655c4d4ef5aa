//! The logs of deleted topics are kept until they are purged, or their disk space is needed.

use crate::harness::{EPOCH, NOW, manager_config, open, plain, records_of, small, tp};
use crate::set_aside::{DIR, ID, filled, folders, known};
use std::path::Path;
use std::sync::Arc;
use thalweg_log::storage::Storage;
use thalweg_log::{LogManager, LogToKeep, NewLog};
use thalweg_sim_disk::SimStorage;
use thalweg_types::{Offset, PartitionId, TopicId};

fn start(seed: u64) -> (SimStorage, Arc<dyn Storage>, LogManager) {
    let sim = SimStorage::new(seed);
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = filled(&storage);
    (sim, storage, manager)
}

fn keep(manager: &LogManager) {
    manager.keep_deleted(&[LogToKeep { log: manager.get(&tp("t", 0)).unwrap(), topic: known() }]);
}

#[test]
fn a_power_cut_at_any_step_of_a_deletion_and_an_undelete_changes_no_record() {
    for ops in 0.. {
        let (sim, storage, manager) = start(ops);
        sim.cut_after_ops(ops);
        keep(&manager);
        manager.get_or_create_many(
            &[NewLog { partition: tp("t", 0), topic_id: Some(ID), config: small(), has_backlog: false }],
            Vec::new,
            NOW,
        );
        let was_cut = sim.is_off();
        drop(manager);
        sim.power_cut();

        let manager = open(&storage, Path::new(DIR), &small()).unwrap();
        assert!(manager.set_aside().is_empty() && !manager.is_damaged(), "after {ops} operations");
        let log = manager.get_or_create(&tp("t", 0), Some(ID), small(), NOW).unwrap();
        assert_eq!(
            (log.log_start_offset(), records_of(&log).len()),
            (Offset(10), 10),
            "after {ops} operations"
        );
        if !was_cut {
            return;
        }
    }
}

#[test]
fn the_files_stay_until_the_purge() {
    let (sim, _, manager) = start(1);
    keep(&manager);
    assert!(manager.purge_deleted(|_| true));
    manager.housekeeping(NOW);
    assert!(manager.keeps_deleted(ID, PartitionId(0)));
    assert!(manager.purge_deleted(|_| false));
    manager.housekeeping(NOW);
    assert!(folders(&sim).is_empty());
}

#[test]
fn a_log_that_a_full_disk_has_emptied_knows_its_loss() {
    let (_, storage, manager) = start(1);
    keep(&manager);
    manager.free_disk_space(Path::new(DIR), NOW);
    drop(manager);
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    assert!(!manager.keeps_deleted(ID, PartitionId(0)));
    let log = manager.get_or_create(&tp("t", 0), Some(ID), small(), NOW).unwrap();
    assert!(log.is_incomplete());
    assert_eq!(log.known_end(), Offset(20));
}

#[test]
fn a_kept_folder_does_not_hide_the_loss_of_a_new_topic_with_its_name() {
    const NEW: TopicId = TopicId([2; 16]);
    let (sim, storage, manager) = start(1);
    keep(&manager);
    let log = manager.get_or_create(&tp("t", 0), Some(NEW), small(), NOW).unwrap();
    log.append_as_leader(&plain(1, 1), EPOCH, NOW).unwrap();
    manager.close(None).unwrap();
    sim.remove_dir_all(&log.dir()).unwrap();
    drop((log, manager));

    let mut config = manager_config(&[DIR.into()]);
    config.known_topic_id = Arc::new(|_| Some(NEW));
    assert!(LogManager::open(storage, config, NOW, &|_| small()).unwrap().is_damaged());
}
