//! A crash after stable records were damaged. The intact records after the damage must not be lost.

use crate::damage::readable;
use crate::harness::{EPOCH, NOW, flush, open, open_log, plain, small};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::Storage;
use thalweg_log::{Log, LogConfig, LogManager, LogMode};
use thalweg_sim_disk::SimStorage;
use thalweg_types::{LeaderEpoch, Offset};

const RECORDS: i64 = 12;
const NEXT_EPOCH: LeaderEpoch = LeaderEpoch(EPOCH.0 + 1);

fn config(segment_bytes: u64, cleanup_compact: bool) -> LogConfig {
    LogConfig { segment_bytes, cleanup_compact, ..small() }
}

fn start(sim: &SimStorage, config: &LogConfig) -> (LogManager, Arc<Log>) {
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new("/data"), config).unwrap();
    let log = open_log(&manager, config).unwrap();
    (manager, log)
}

fn batch_bytes() -> u64 {
    plain(0, 20).bytes().len() as u64
}

fn first_segment() -> PathBuf {
    PathBuf::from("/data/t-0/00000000000000000000.log")
}

/// A disk with committed records, one in each batch, whose broker was killed.
fn killed(config: &LogConfig) -> SimStorage {
    let sim = SimStorage::new(7);
    let (manager, log) = start(&sim, config);
    for _ in 0..RECORDS {
        log.append_as_leader(&plain(0, 20), EPOCH, NOW).unwrap();
    }
    flush(&manager, &log);
    log.set_high_watermark(log.log_end_offset());
    // After a clean stop the journal is empty, so only the segments have the records.
    manager.close(None).unwrap();
    drop((manager, log));
    drop(start(&sim, config));
    sim
}

/// Does what a broker does for a partition without other replicas.
fn complete(log: &Log) {
    log.begin_epoch(NEXT_EPOCH, LogMode::Following).unwrap();
    while log.log_end_offset() < log.known_end() {
        let from = log.log_end_offset();
        match &log.read_cut(from).unwrap()[..] {
            [] => {
                let next = log.next_cut_offset(from).unwrap();
                log.skip_lost(next.unwrap_or(log.known_end()), NEXT_EPOCH).unwrap();
            }
            batches => drop(log.append_as_follower(batches, NEXT_EPOCH, NOW).unwrap()),
        }
    }
    log.lead_when_complete(NEXT_EPOCH).unwrap();
}

/// Gives up the damaged records, and returns their offsets.
fn drop_damaged(log: &Arc<Log>) -> Vec<i64> {
    let mut dropped = Vec::new();
    while let Some(mut repair) = log.begin_repair().unwrap() {
        while !repair.is_complete() {
            let step = repair.continue_alone().unwrap();
            dropped.extend(step.into_iter().flat_map(|range| range.start.get()..range.end.get()));
        }
        repair.finish().unwrap();
    }
    dropped
}

fn all_but(lost: i64) -> Vec<i64> {
    (0..RECORDS).filter(|offset| *offset != lost).collect()
}

#[test]
fn a_flipped_bit_in_the_last_segment_costs_only_its_batch() {
    let config = config(1 << 20, false);
    // No checksum covers the leader epoch. The background scan finds a wrong one.
    let bytes = (0..batch_bytes()).filter(|byte| !(12..16).contains(byte));
    for (byte, lost) in bytes.flat_map(|byte| [(byte, 0), (byte, 5), (byte, RECORDS - 1)]) {
        let sim = killed(&config);
        sim.flip_bit(&first_segment(), lost as u64 * batch_bytes() + byte, (byte % 8) as u8).unwrap();
        let (manager, log) = start(&sim, &config);
        complete(&log);
        let check = |log: &Log| {
            let (found, damaged) = readable(log);
            assert_eq!((Vec::from_iter(found), damaged), (all_but(lost), vec![(lost, lost)]), "byte {byte}");
            assert_eq!((log.log_end_offset(), log.damaged().len()), (Offset(RECORDS), 1), "byte {byte}");
        };
        check(&log);
        flush(&manager, &log);
        manager.close(None).unwrap();
        drop((manager, log));
        let (_manager, log) = start(&sim, &config);
        check(&log);
    }
}

#[test]
fn a_damaged_closed_segment_keeps_its_other_records_over_a_crash() {
    for is_compacted in [false, true] {
        let config = config(batch_bytes() * (RECORDS as u64 - 1), is_compacted);
        let sim = killed(&config);
        sim.flip_bit(&first_segment(), 6 * batch_bytes() - 3, 0).unwrap();
        // Without the recovery point, the scan starts at the first segment.
        sim.remove_file(Path::new("/data/recovery-point-offset-checkpoint")).unwrap();
        let (manager, log) = start(&sim, &config);
        assert_eq!((log.segment_count(), log.damaged().len()), (2, 1));
        let (found, damaged) = readable(&log);
        assert_eq!((Vec::from_iter(found), damaged), (all_but(5), vec![(5, 5)]));

        assert_eq!(drop_damaged(&log), [5]);
        drop((manager, log));
        let (_manager, log) = start(&sim, &config);
        assert_eq!(
            (log.log_end_offset(), readable(&log).1, log.damaged()),
            (Offset(RECORDS), vec![], vec![])
        );
    }
}

#[test]
fn the_cut_records_stay_on_the_disk_but_are_not_used_after_the_repair() {
    let config = config(1 << 20, false);
    let sim = killed(&config);
    sim.flip_bit(&first_segment(), 6 * batch_bytes() - 3, 0).unwrap();
    // The repair need not happen in the first run.
    drop(start(&sim, &config));
    let (_manager, log) = start(&sim, &config);
    assert_eq!(log.known_end(), Offset(RECORDS));
    assert_eq!(log.read_cut(Offset(8)).unwrap().len() as u64, 4 * batch_bytes());
    complete(&log);
    assert!(log.read_cut(Offset(8)).unwrap().is_empty());
    assert!(sim.exists(Path::new("/data/t-0/00000000000000000005.0.damaged")).unwrap());
    assert_eq!(drop_damaged(&log), [5]);
}

/// No checksum covers the offset. With a higher one, the replica would look like the most complete one.
#[test]
fn a_last_batch_whose_offset_was_raised_does_not_move_the_end() {
    let config = config(1 << 20, false);
    let sim = killed(&config);
    sim.flip_bit(&first_segment(), (RECORDS as u64 - 1) * batch_bytes() + 6, 2).unwrap();
    let (_manager, log) = start(&sim, &config);
    assert_eq!((log.log_end_offset(), log.known_end()), (Offset(RECORDS - 1), Offset(RECORDS)));
}

#[test]
fn records_after_a_gap_survive_a_power_cut() {
    let config = config(1 << 20, false);
    for lost in [5, RECORDS - 1] {
        let sim = killed(&config);
        sim.flip_bit(&first_segment(), (lost as u64 + 1) * batch_bytes() - 3, 0).unwrap();
        let (manager, log) = start(&sim, &config);
        complete(&log);
        log.append_as_leader(&plain(0, 20), NEXT_EPOCH, NOW).unwrap();
        manager.run_committers();
        assert_eq!(log.flushed_offset(), Offset(RECORDS + 1));
        drop((manager, log));
        sim.power_cut_strict();
        let (_manager, log) = start(&sim, &config);
        let (found, damaged) = readable(&log);
        assert_eq!(
            (Vec::from_iter(found), damaged),
            ([all_but(lost), vec![RECORDS]].concat(), vec![(lost, lost)])
        );
    }
}

#[test]
fn records_that_only_the_journal_has_survive_damage_before_them() {
    let config = config(1 << 20, false);
    let sim = killed(&config);
    let (manager, log) = start(&sim, &config);
    for _ in 0..3 {
        log.append_as_leader(&plain(0, 20), EPOCH, NOW).unwrap();
        manager.run_committers();
    }
    assert_eq!(log.flushed_offset(), Offset(RECORDS + 3));
    drop((manager, log));
    sim.power_cut_strict();
    sim.cut(&first_segment(), RECORDS as u64 * batch_bytes()).unwrap();
    sim.flip_bit(&first_segment(), 6 * batch_bytes() - 3, 0).unwrap();
    let (_manager, log) = start(&sim, &config);
    complete(&log);
    let (found, damaged) = readable(&log);
    assert_eq!((found.len() as i64, damaged), (RECORDS + 2, vec![(5, 5)]));
}
