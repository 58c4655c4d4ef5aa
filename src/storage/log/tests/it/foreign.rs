//! Segment files of another partition or topic, with the same offsets and leader epochs. The log must never
//! serve them, and must never take one of its own files for such a file.

use crate::compacted::{clean, compact, keyed, row};
use crate::damage::{readable, repair};
use crate::harness::{EPOCH, NOW, batch_of, flush, open, plain, read_from, small, stored, tp};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{Log, LogConfig, LogManager, LogMode, ReadBound, ReadError};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{ProducerStamp, TimestampType};
use thalweg_types::compression::Compression;
use thalweg_types::{LeaderEpoch, Offset, TopicId};

const DIR: &str = "/data";
const CHECKPOINT: &str = "/data/first-batch-checkpoint";
/// The topic, its id, the partition, and the number of records. All logs have three segments.
const LOGS: [(&str, u8, i32, i64); 3] = [("t", 1, 0, 20), ("t", 1, 1, 22), ("u", 2, 0, 20)];

fn start(sim: &SimStorage) -> (LogManager, [Arc<Log>; 3]) {
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    let logs = LOGS.map(|(topic, id, partition, _)| {
        manager.get_or_create(&tp(topic, partition), Some(TopicId([id; 16])), small(), NOW).unwrap()
    });
    (manager, logs)
}

/// Appends and commits records whose content depends on `first`.
fn write(manager: &LogManager, log: &Log, first: i64, count: i64) {
    for i in first..first + count {
        log.append_as_leader(&plain(i, 100), EPOCH, NOW).unwrap();
    }
    flush(manager, log);
    log.set_high_watermark(log.log_end_offset());
}

/// A disk with all [`LOGS`], closed cleanly.
fn filled() -> SimStorage {
    let sim = SimStorage::new(7);
    let (manager, logs) = start(&sim);
    for ((log, (.., records)), first) in logs.iter().zip(LOGS).zip([100, 200, 300]) {
        write(&manager, log, first, records);
        assert_eq!(log.segment_count(), 3);
    }
    manager.close(None).unwrap();
    sim
}

fn segment(sim: &SimStorage, log: usize, at: usize) -> PathBuf {
    let folder = Path::new(DIR).join(tp(LOGS[log].0, LOGS[log].2).to_string());
    let mut names: Vec<_> = sim.list(&folder).unwrap().into_iter().map(|entry| entry.name).collect();
    names.retain(|name| name.ends_with(".log"));
    names.sort();
    folder.join(&names[at])
}

fn content(sim: &SimStorage, path: &Path) -> Vec<u8> {
    let file = sim.open(path, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

fn all(log: &Log) -> Vec<u8> {
    read_from(log, Offset::ZERO, ReadBound::LogEnd)
}

fn scan(log: &Log) {
    let mut from = Offset::ZERO;
    while let Some((next, _)) = log.verify(from, 700) {
        from = next;
    }
}

#[track_caller]
fn assert_no_damage(sim: &SimStorage) {
    let (_manager, logs) = start(sim);
    for log in logs {
        scan(&log);
        assert_eq!(log.damaged(), []);
    }
}

#[test]
fn c11_a_foreign_segment_is_never_served_and_stays_until_a_copy_replaces_it() {
    let (_intact_manager, intact) = start(&filled());
    for (other, at) in [(1, 0), (1, 1), (1, 2), (2, 0), (2, 2)] {
        for crashed in [false, true] {
            let what = format!("segment {at} of log {other}, crashed: {crashed}");
            let sim = filled();
            if crashed {
                drop(start(&sim));
                sim.power_cut_strict();
            }
            let paths = [0, other].map(|log| segment(&sim, log, at));
            sim.swap(&paths[0], &paths[1]).unwrap();
            let swapped = paths.clone().map(|path| content(&sim, &path));
            // Neither a clean stop nor a crash makes the log forget the damage.
            start(&sim).0.close(None).unwrap();
            if crashed {
                drop(start(&sim));
            }
            let (manager, logs) = start(&sim);
            assert!(manager.is_damaged(), "{what}");
            assert!(paths.map(|path| content(&sim, &path)) == swapped, "{what}: the files are unchanged");
            for i in [0, other] {
                let (log, end) = (&logs[i], LOGS[i].3);
                assert_eq!(log.log_end_offset(), Offset(end), "{what}");
                let (from, to) = (8 * at as i64, end.min(8 * at as i64 + 8));
                assert_eq!(readable(log).1, [(from, to - 1)], "{what}");
                assert!(log.damaged()[0].reason.contains("another partition"), "{what}");
                assert!(matches!(log.max_timestamp_offset(), Err(ReadError::Damaged { .. })), "{what}");
                repair(log, &intact[i]);
                assert!(all(log) == all(&intact[i]), "{what}: repaired");
            }
            drop((logs, manager));
            sim.power_cut_strict();
            assert_no_damage(&sim);
        }
    }
}

#[test]
fn a_crash_after_a_periodic_checkpoint_keeps_the_first_batches() {
    let sim = SimStorage::new(1);
    let (manager, logs) = start(&sim);
    write(&manager, &logs[0], 100, 20);
    write(&manager, &logs[1], 200, 20);
    // The first round moves the records from the journal to the segments.
    for minutes in 0..3 {
        manager.housekeeping(NOW.saturating_add_millis(minutes * 60_000));
        manager.run_committers();
    }
    drop((logs, manager));
    sim.power_cut_strict();
    sim.swap(&segment(&sim, 0, 2), &segment(&sim, 1, 2)).unwrap();
    let (_manager, logs) = start(&sim);
    assert_eq!(readable(&logs[0]).1, [(16, 19)]);
    assert!(logs[0].is_incomplete(), "the lost file may have had more records");
}

#[test]
fn files_that_are_swapped_back_are_used_again() {
    let sim = filled();
    let (one, other) = (segment(&sim, 0, 2), segment(&sim, 1, 2));
    sim.swap(&one, &other).unwrap();
    start(&sim).0.close(None).unwrap();
    sim.swap(&one, &other).unwrap();
    let ((_manager, logs), (_intact_manager, intact)) = (start(&sim), start(&filled()));
    assert!((0..3).all(|i| logs[i].damaged().is_empty() && all(&logs[i]) == all(&intact[i])));
}

#[test]
fn the_scan_learns_unknown_segments_and_finds_a_swap_in_an_open_log() {
    let sim = filled();
    sim.remove_file(Path::new(CHECKPOINT)).unwrap();
    let (manager, logs) = start(&sim);
    scan(&logs[0]);
    manager.close(None).unwrap();
    drop((logs, manager));
    let (_manager, logs) = start(&sim);
    sim.swap(&segment(&sim, 0, 1), &segment(&sim, 1, 1)).unwrap();
    scan(&logs[0]);
    assert_eq!(readable(&logs[0]).1, [(8, 15)]);
}

#[test]
fn a_follower_truncates_a_foreign_segment_as_a_whole() {
    let sim = filled();
    sim.swap(&segment(&sim, 0, 2), &segment(&sim, 1, 2)).unwrap();
    let ((_manager, [log, ..]), (_intact_manager, [intact, ..])) = (start(&sim), start(&filled()));
    log.begin_epoch(LeaderEpoch(1), LogMode::Following).unwrap();
    assert_eq!(log.truncate_to(Offset(18), LeaderEpoch(1)).unwrap(), Offset(16));
    let rest = read_from(&intact, Offset(16), ReadBound::LogEnd);
    log.append_as_follower(&rest, LeaderEpoch(1), NOW).unwrap();
    assert!(all(&log) == all(&intact));
}

#[test]
fn a_flipped_checksum_damages_only_its_batch() {
    let sim = filled();
    // The checksum follows the base offset, the length, the leader epoch and the magic.
    sim.flip_bit(&segment(&sim, 0, 1), 18, 0).unwrap();
    let (_manager, logs) = start(&sim);
    assert_eq!(readable(&logs[0]).1, [(8, 8)]);
}

#[test]
fn a_damaged_checkpoint_means_that_nothing_is_known() {
    let sim = filled();
    // This is in the checksum of the first batch.
    sim.flip_bit(Path::new(CHECKPOINT), 42, 0).unwrap();
    assert_no_damage(&sim);
}

/// The checkpoint is not written between the change and the crash. The new records even have the old epoch.
#[test]
fn other_records_at_the_same_offsets_are_no_damage() {
    type Change = fn(&SimStorage) -> (LogManager, Arc<Log>);
    let changes: [Change; 4] = [
        |sim| {
            let (manager, [log, ..]) = start(sim);
            log.truncate_to(Offset(8), EPOCH).unwrap();
            (manager, log)
        },
        |sim| {
            let (manager, [log, ..]) = start(sim);
            log.truncate_fully_and_start_at(Offset::ZERO, EPOCH).unwrap();
            (manager, log)
        },
        |sim| {
            sim.remove_file(&segment(sim, 0, 2)).unwrap();
            let (manager, [log, ..]) = start(sim);
            (manager, log)
        },
        |sim| {
            let (manager, _) = start(sim);
            manager.delete(&tp("t", 0)).unwrap();
            let log = manager.get_or_create(&tp("t", 0), Some(TopicId([1; 16])), small(), NOW).unwrap();
            (manager, log)
        },
    ];
    for change in changes {
        let sim = filled();
        let (manager, log) = change(&sim);
        for offset in log.log_end_offset().get()..20 {
            let batch = stored(&plain(900 + offset, 100), Offset(offset), EPOCH);
            log.append_as_follower(&batch, EPOCH, NOW).unwrap();
        }
        flush(&manager, &log);
        drop((log, manager));
        sim.power_cut_strict();
        assert_no_damage(&sim);
        assert_no_damage(&sim);
    }
}

/// A version without the checkpoint leaves the file as it was.
#[test]
fn an_outdated_checkpoint_is_no_damage_after_compaction_or_a_new_topic() {
    let sim = SimStorage::new(2);
    let (manager, logs) = start(&sim);
    for i in 0..60 {
        // Compaction removes one record of a batch, or sets the delete horizon for its tombstone.
        let value = (i % 2 == 0).then_some("value");
        let rows = [row(&format!("key {i}"), value), row("same", Some("value"))];
        for (log, rows) in [(&logs[0], &rows[..]), (&logs[1], &[row(&format!("key {i}"), None)][..])] {
            log.append_as_leader(&keyed(rows, NOW, Compression::None, ProducerStamp::NONE), EPOCH, NOW)
                .unwrap();
        }
    }
    write(&manager, &logs[2], 100, 20);
    manager.close(None).unwrap();
    drop((logs, manager));
    let outdated = Path::new("/data/outdated");
    sim.rename(Path::new(CHECKPOINT), outdated).unwrap();

    let (manager, logs) = start(&sim);
    for log in &logs[..2] {
        let before = all(log);
        log.update_config(compact());
        log.set_high_watermark(log.log_end_offset());
        clean(&manager, NOW, 1 << 20).unwrap();
        assert!(all(log)[..61] != before[..61], "the first batch has changed");
    }
    manager.delete(&tp("u", 0)).unwrap();
    let new = manager.get_or_create(&tp("u", 0), Some(TopicId([3; 16])), small(), NOW).unwrap();
    write(&manager, &new, 200, 20);
    manager.close(None).unwrap();
    drop((logs, new, manager));
    sim.rename(outdated, Path::new(CHECKPOINT)).unwrap();
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    assert!(!open(&storage, Path::new(DIR), &small()).unwrap().is_damaged());
}

#[test]
fn a_batch_with_the_time_of_the_append_is_no_damage() {
    let sim = SimStorage::new(3);
    let (manager, logs) = start(&sim);
    logs[0].update_config(LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..small() });
    let batch = batch_of(&[1, 2], 10, Compression::None, ProducerStamp::NONE);
    logs[0].append_as_leader(&batch, EPOCH, NOW).unwrap();
    manager.close(None).unwrap();
    drop((logs, manager));
    assert_no_damage(&sim);
}
