//! The rules of deduplication that depend on time and memory. `tests/cluster/message_ids.rs` has the others.

use crate::compacted::{PLENTY, clean, compact, rows};
use crate::harness::{EPOCH, NOW, flush, manager_config, read_from, small, stamp, tp};
use crate::transacted::marker;
use std::sync::Arc;
use thalweg_log::producer_state::SequenceRules;
use thalweg_log::storage::Storage;
use thalweg_log::{AppendError, IdError, Log, LogConfig, LogManager, LogMode, ReadBound, StoredId};
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::batch::{BatchBuilder, BatchIter, Header, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::message_id::{ID_HEADER, Repeat};
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Offset};

const HOUR: i64 = 3_600_000;

fn manager(max_message_ids: u64) -> LogManager {
    let mut config = manager_config(&["/data".into()]);
    config.max_message_ids = max_message_ids;
    LogManager::open(Arc::new(SimStorage::new(1)), config, NOW, &|_| small()).unwrap()
}

fn leader(manager: &LogManager, topic: &str, config: LogConfig) -> Arc<Log> {
    let log = manager.get_or_create(&tp(topic, 0), None, config, NOW).unwrap();
    load(&log, 0);
    log
}

/// Reads the ids from the log, as a new leader does.
fn load(log: &Log, after_ms: i64) {
    let now = NOW.saturating_add_millis(after_ms);
    let mut ids = log.new_message_ids();
    for id in ids_below(log, log.log_start_offset()) {
        ids.replay_deleted(&id, now);
    }
    for batch in BatchIter::new(&read_from(log, log.first_recent_segment(&ids, now), ReadBound::LogEnd)) {
        ids.replay(&batch.unwrap(), now).unwrap();
    }
    assert!(log.install_message_ids(ids, log.log_end_offset(), EPOCH).unwrap().is_none());
}

fn ids_below(log: &Log, before: Offset) -> Vec<StoredId> {
    let mut ids = Vec::new();
    let mut next = Offset::ZERO;
    while next < before {
        let page = log.read_message_ids(next..before).unwrap();
        ids.extend(page.ids);
        next = page.next;
    }
    ids
}

/// Appends one record for each letter, which is its id. Returns the offsets that the writer gets.
fn write_as(log: &Log, producer: ProducerStamp, ids: &str, after_ms: i64) -> Result<Vec<i64>, IdError> {
    let mut builder = BatchBuilder::new(Compression::Lz4, 1 << 10);
    for id in ids.as_bytes().chunks(1) {
        builder.append(NOW, Some(b"key"), Some(id), &[Header { key: ID_HEADER.as_bytes(), value: Some(id) }]);
    }
    let batch = ValidBatch::check(builder.finish(producer), &Limits::default()).unwrap();
    let now = NOW.saturating_add_millis(after_ms);
    match log.append_deduplicated(&batch, SequenceRules::FromZero, None, EPOCH, now.into(), now) {
        Ok((appended, repeats)) => {
            let own = |index: u32| appended.base_offset.advance(index.into());
            let offset = |index| Repeat::find(&repeats, index).unwrap_or(own(index)).get();
            Ok((0..ids.len() as u32).map(offset).collect())
        }
        Err(AppendError::MessageIds(error)) => Err(error),
        Err(error) => panic!("{error}"),
    }
}

fn write(log: &Log, ids: &str, after_ms: i64) -> Result<Vec<i64>, IdError> {
    write_as(log, ProducerStamp::NONE, ids, after_ms)
}

#[test]
fn the_window_counts_from_the_first_write_also_for_a_new_leader() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    assert_eq!(write(&log, "a", 0), Ok(vec![0]));
    assert_eq!(write(&log, "b", 10), Ok(vec![1]));
    load(&log, HOUR - 1);
    assert_eq!(write(&log, "ab", HOUR - 1), Ok(vec![0, 1]));
    assert_eq!(log.log_end_offset(), Offset(2));
    assert_eq!(write(&log, "ab", HOUR), Ok(vec![2, 1]));
    assert_eq!(manager.message_ids().used(), 2);
}

#[test]
fn a_changed_window_applies_to_stored_ids() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    write(&log, "a", 0).unwrap();
    log.update_config(LogConfig { dedup_window_ms: 0, ..small() });
    assert_eq!(write(&log, "bb", 0), Ok(vec![1, 2]));
    assert_eq!(manager.message_ids().used(), 0);
    log.update_config(small());
    assert_eq!(write(&log, "a", 0), Err(IdError::NotLoaded));
    load(&log, 0);
    assert_eq!(write(&log, "a", 0), Ok(vec![0]));
}

#[test]
fn repeats_use_their_sequences_and_a_retry_gets_the_same_offsets() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    for _attempt in 0..2 {
        assert_eq!(write_as(&log, stamp(7, 0, 0), "aba", 0), Ok(vec![0, 1, 0]));
        assert_eq!(write_as(&log, stamp(7, 0, 3), "b", 0), Ok(vec![1]));
        assert_eq!(write_as(&log, stamp(7, 0, 4), "ac", 0), Ok(vec![0, 5]));
        load(&log, 0);
    }
    assert_eq!(manager.message_ids().repeats(), 3);
}

#[test]
fn a_full_partition_refuses_only_its_own_new_ids() {
    let manager = manager(8);
    let busy = leader(&manager, "busy", small());
    write(&busy, "abcd", 0).unwrap();
    assert_eq!(write(&busy, "e", 0), Err(IdError::Full));
    assert_eq!(write(&busy, "a", 0), Ok(vec![0]));
    assert_eq!(write(&leader(&manager, "quiet", small()), "ab", 0), Ok(vec![0, 1]));
    manager.housekeeping(NOW.saturating_add_millis(HOUR));
    assert_eq!((manager.message_ids().used(), manager.message_ids().refusals()), (0, 1));
    assert_eq!(write(&busy, "e", HOUR), Ok(vec![4]));
}

#[test]
fn compaction_waits_for_the_end_of_the_window() {
    let manager = manager(100);
    let log = leader(&manager, "t", compact());
    for id in 'a'..='z' {
        write(&log, &id.to_string(), 0).unwrap();
    }
    flush(&manager, &log);
    log.set_high_watermark(log.log_end_offset());
    clean(&manager, NOW, PLENTY);
    assert!(manager.next_cleaning(NOW, PLENTY).is_none());
    assert_eq!(rows(&log).len(), 26);
    clean(&manager, NOW.saturating_add_millis(HOUR), PLENTY);
    assert!(rows(&log).len() < 26);
}

fn manager_on(disk: &SimStorage) -> LogManager {
    LogManager::open(Arc::new(disk.clone()), manager_config(&["/data".into()]), NOW, &|_| small()).unwrap()
}

/// Writes and commits a batch with these ids.
fn commit(manager: &LogManager, log: &Log, ids: &str) {
    write(log, ids, 0).unwrap();
    flush(manager, log);
    log.set_high_watermark(log.log_end_offset());
}

fn id_files(disk: &SimStorage, log: &Log) -> usize {
    disk.list(&log.dir()).unwrap().iter().filter(|entry| entry.name.ends_with(".ids")).count()
}

/// After a restart, a leader's high watermark can be its log's start, which a trim has put inside a batch.
#[test]
fn ids_are_saved_while_the_high_watermark_is_inside_their_batch() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    commit(&manager, &log, "a");
    write(&log, "bcd", 0).unwrap();
    flush(&manager, &log);
    log.set_high_watermark(Offset(3));
    assert!(log.raise_log_start(Offset(3)));
    log.finish_raising_log_start();
    log.set_high_watermark(Offset(4));
    log.delete_records(Offset(4)).unwrap();
    load(&log, 0);
    assert_eq!(write(&log, "abcd", 0), Ok(vec![0, 1, 2, 3]));
}

#[test]
fn ids_outlive_each_kind_of_deletion_until_their_window_ends() {
    fn retain(log: &Log, config: LogConfig) {
        log.update_config(config);
        log.apply_retention(NOW.saturating_add_millis(10)).unwrap();
    }
    let deletions: [fn(&Log); 4] = [
        |log| (1..20).for_each(|before| _ = log.delete_records(Offset(before)).unwrap()),
        |log| retain(log, LogConfig { retention_ms: Some(1), ..small() }),
        |log| retain(log, LogConfig { retention_bytes: Some(1), ..small() }),
        |log| {
            assert!(log.raise_log_start(Offset(19)));
            log.finish_raising_log_start();
            retain(log, small());
        },
    ];
    for delete in deletions {
        let disk = SimStorage::new(1);
        let manager = manager_on(&disk);
        let log = leader(&manager, "t", small());
        for id in 'a'..='z' {
            commit(&manager, &log, &format!("{id}{}", id.to_ascii_uppercase()));
        }
        delete(&log);
        assert!(log.log_start_offset() > Offset::ZERO);
        disk.power_cut_strict();
        drop((log, manager));

        let manager = manager_on(&disk);
        let log = leader(&manager, "t", small());
        assert_eq!(manager.message_ids().used(), 52);
        assert_eq!(write(&log, "aAb", HOUR - 1), Ok(vec![0, 1, 2]));
        assert_eq!(id_files(&disk, &log), 1);
        log.apply_retention(NOW.saturating_add_millis(HOUR)).unwrap();
        assert_eq!(id_files(&disk, &log), 0);
    }
}

#[test]
fn ids_that_a_full_disk_refuses_stay_known_and_are_saved_later() {
    let occasions: [fn(&LogManager, &Log); 3] = [
        |manager, _| manager.housekeeping(NOW),
        |manager, _| manager.close(None).unwrap(),
        |_, log| _ = log.delete_records(Offset(5)).unwrap(),
    ];
    for save in occasions {
        let disk = SimStorage::new(1);
        let manager = manager_on(&disk);
        let log = leader(&manager, "t", small());
        for id in ["a", "b", "c", "d", "e"] {
            commit(&manager, &log, id);
        }
        log.delete_records(Offset(1)).unwrap();
        for before in [2, 4] {
            disk.fail_nth_on(".ids", &[OpKind::Write], 1, FaultError::NoSpace);
            log.delete_records(Offset(before)).unwrap();
        }
        load(&log, 0);
        assert_eq!(write(&log, "abcde", 0), Ok(vec![0, 1, 2, 3, 4]));
        save(&manager, &log);
        disk.power_cut_strict();
        drop((log, manager));

        let manager = manager_on(&disk);
        let log = leader(&manager, "t", small());
        assert_eq!(write(&log, "abcde", 0), Ok(vec![0, 1, 2, 3, 4]));
    }
}

#[test]
fn a_failed_retry_keeps_the_files_of_ids_that_were_written() {
    let disk = SimStorage::new(1);
    let manager = manager_on(&disk);
    let log = leader(&manager, "t", small());
    let epoch = LeaderEpoch(1);
    let end = Offset(10_000);
    log.begin_epoch(epoch, LogMode::Following).unwrap();
    log.truncate_fully_and_start_at(end, epoch).unwrap();
    let id = |offset: i64| StoredId {
        id: offset.to_be_bytes().into(),
        offset: Offset(offset),
        stored: NOW,
        fingerprint: None,
    };
    let all: Vec<StoredId> = (0..end.get()).map(id).collect();
    log.restore_deleted_ids(all[..100].to_vec(), epoch).unwrap();

    // These ids need three files. The second one fails, and so does the next write.
    disk.fail_nth_on(".ids", &[OpKind::Write], 2, FaultError::NoSpace);
    log.restore_deleted_ids(all[100..].to_vec(), epoch).unwrap();
    disk.fail_nth_on(".ids", &[OpKind::Write], 1, FaultError::NoSpace);
    manager.housekeeping(NOW);
    assert_eq!(id_files(&disk, &log), 1);
    assert!(ids_below(&log, end) == all);

    manager.housekeeping(NOW.saturating_add_millis(HOUR / 2));
    assert_eq!(id_files(&disk, &log), 3);
    assert!(ids_below(&log, end) == all);
}

#[test]
fn truncated_records_leave_no_saved_id() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    commit(&manager, &log, "abc");
    log.delete_records(Offset(3)).unwrap();
    log.truncate_to(Offset(1), EPOCH).unwrap();
    load(&log, 0);
    commit(&manager, &log, "xy");
    log.delete_records(Offset(3)).unwrap();
    load(&log, 0);
    assert_eq!(write(&log, "baxy", 0), Ok(vec![3, 0, 1, 2]));
}

#[test]
fn a_damaged_file_of_ids_stops_no_write() {
    let disk = SimStorage::new(1);
    let manager = manager_on(&disk);
    let log = leader(&manager, "t", small());
    commit(&manager, &log, "a");
    commit(&manager, &log, "b");
    log.delete_records(Offset(1)).unwrap();
    disk.flip_bit(&log.dir().join("00000000000000000000.ids"), 70, 1).unwrap();
    log.delete_records(Offset(2)).unwrap();
    load(&log, 0);
    assert_eq!(write(&log, "ab", 0), Ok(vec![2, 1]));
}

#[test]
fn a_repair_adds_the_ids_of_another_replica_to_the_saved_ones() {
    let manager = manager(100);
    let other = leader(&manager, "other", small());
    commit(&manager, &other, "abcd");
    let all = ids_below(&other, Offset(4));
    let log = leader(&manager, "t", small());
    commit(&manager, &log, "ab");
    log.delete_records(Offset(2)).unwrap();
    let epoch = LeaderEpoch(1);
    log.begin_epoch(epoch, LogMode::Following).unwrap();
    log.truncate_fully_and_start_at(Offset(4), epoch).unwrap();
    for part in [&all[3..], &all[1..3]] {
        log.restore_deleted_ids(part.to_vec(), epoch).unwrap();
    }
    assert_eq!(ids_below(&log, Offset(4)), all);
}

#[test]
fn markers_above_the_high_watermark_decide_which_ids_are_saved() {
    let manager = manager(100);
    let log = leader(&manager, "t", small());
    for (producer, id) in [(1, "o"), (2, "c"), (3, "a")] {
        write_as(&log, ProducerStamp { transactional: true, ..stamp(producer, 0, 0) }, id, 0).unwrap();
    }
    log.append_marker(&marker(2, 0, Outcome::Commit), EPOCH, NOW).unwrap();
    log.append_marker(&marker(3, 0, Outcome::Abort), EPOCH, NOW).unwrap();
    flush(&manager, &log);
    log.set_high_watermark(Offset(3));
    log.delete_records(Offset(3)).unwrap();
    assert_eq!(Vec::from_iter(ids_below(&log, Offset(3)).iter().map(|id| id.offset)), [Offset(1)]);
}
