//! Files that are lost, cut, swapped or changed. The log must notice this, must never skip a record silently,
//! and must accept a copy from another replica.

use crate::harness::{
    EPOCH, NOW, batch_of, check_lookups, flush, open, open_log, plain, read_from, small, stamp, tp,
};
use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{Log, LogManager, LogMode, ReadBound, ReadError};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchHeader, BatchIter};
use thalweg_types::compression::Compression;
use thalweg_types::{BrokerEpoch, LeaderEpoch, Offset};

const DIR: &str = "/data";
const RECORDS: i64 = 60;

/// A log with several closed segments of one producer. It is closed cleanly.
fn filled() -> SimStorage {
    let sim = SimStorage::new(7);
    let (manager, log) = start(&sim);
    for i in 0..RECORDS {
        let batch = batch_of(&[i], 100, Compression::None, stamp(1, 0, i as i32));
        log.append_as_leader(&batch, EPOCH, NOW).unwrap();
    }
    flush(&manager, &log);
    log.set_high_watermark(log.log_end_offset());
    assert!(log.segment_count() > 4);
    manager.close(None).unwrap();
    sim
}

fn start(sim: &SimStorage) -> (LogManager, Arc<Log>) {
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = open(&storage, Path::new(DIR), &small()).unwrap();
    let log = open_log(&manager, &small()).unwrap();
    (manager, log)
}

fn segments(sim: &SimStorage) -> Vec<PathBuf> {
    let folder = Path::new(DIR).join("t-0");
    let names: BTreeSet<_> = sim.list(&folder).unwrap().into_iter().map(|entry| entry.name).collect();
    names.into_iter().filter(|name| name.ends_with(".log")).map(|name| folder.join(name)).collect()
}

fn swap(sim: &SimStorage, a: &Path, b: &Path) {
    let aside = Path::new(DIR).join("aside");
    sim.rename(a, &aside).unwrap();
    sim.rename(b, a).unwrap();
    sim.rename(&aside, b).unwrap();
}

/// The offsets that can be read, and the ranges that cannot.
pub fn readable(log: &Log) -> (BTreeSet<i64>, Vec<(i64, i64)>) {
    let (mut found, mut damaged, mut from) = (BTreeSet::new(), Vec::new(), log.log_start_offset());
    while from < log.log_end_offset() {
        match log.read(from, 700, ReadBound::LogEnd, true) {
            Ok(read) => {
                assert!(read.next_offset > from, "a read stands still at {from}");
                for batch in BatchIter::new(&read.data) {
                    let batch = batch.unwrap();
                    batch.verify().unwrap();
                    found.extend(batch.header.base_offset.get()..=batch.header.last_offset().get());
                }
                from = read.next_offset;
            }
            Err(ReadError::Damaged { from: first, to, .. }) => {
                assert!(first == from && to >= from, "{first} to {to} at {from}");
                damaged.push((first.get(), to.get()));
                from = to.advance(1);
            }
            Err(error) => panic!("{error}"),
        }
    }
    (found, damaged)
}

/// Copies all damaged segments from an undamaged log.
pub fn repair(log: &Arc<Log>, intact: &Log) {
    while !log.damaged().is_empty() {
        let mut repair = log.begin_repair().unwrap().expect("nothing else is under way");
        while !repair.is_complete() {
            let read = intact.read(repair.next_offset(), 500, ReadBound::LogEnd, true).unwrap();
            repair.append(&read.data, read.next_offset).unwrap();
        }
        repair.finish().unwrap();
    }
}

#[test]
fn c11_no_damage_of_a_closed_segment_is_skipped_and_another_copy_repairs_it() {
    type Harm = fn(&SimStorage, &[PathBuf]);
    let cases: [(&str, Harm); 11] = [
        ("removed", |sim, all| sim.remove_file(&all[1]).unwrap()),
        ("two removed", |sim, all| all[1..3].iter().for_each(|path| sim.remove_file(path).unwrap())),
        ("the oldest removed", |sim, all| sim.remove_file(&all[0]).unwrap()),
        ("cut", |sim, all| sim.open(&all[2], OpenMode::ReadWrite).unwrap().set_len(500).unwrap()),
        ("emptied", |sim, all| sim.open(&all[2], OpenMode::ReadWrite).unwrap().set_len(0).unwrap()),
        ("swapped", |sim, all| swap(sim, &all[1], &all[2])),
        ("the oldest swapped", |sim, all| swap(sim, &all[0], &all[1])),
        ("a page without a batch", |sim, all| sim.zero(&all[3], second(sim, &all[3]), 300).unwrap()),
        ("a bit of a value flipped", |sim, all| sim.flip_bit(&all[1], 400, 3).unwrap()),
        ("a high bit of an offset flipped", |sim, all| {
            sim.flip_bit(&all[1], second(sim, &all[1]), 0).unwrap()
        }),
        ("a low bit of an offset flipped", |sim, all| {
            sim.flip_bit(&all[1], second(sim, &all[1]) + 7, 5).unwrap()
        }),
    ];
    let whole = filled();
    let (_intact_manager, intact) = start(&whole);
    for (what, harm) in cases {
        let sim = filled();
        harm(&sim, &segments(&sim));
        let (manager, log) = start(&sim);
        assert_eq!(log.log_end_offset(), Offset(RECORDS), "{what}: what follows stays in use");
        let (found, damaged) = readable(&log);
        let missing: BTreeSet<i64> = (0..RECORDS).filter(|offset| !found.contains(offset)).collect();
        let told: BTreeSet<i64> = damaged.iter().flat_map(|(from, to)| *from..=*to).collect();
        assert!(
            !missing.is_empty() && missing.is_subset(&told),
            "{what}: {missing:?} are missing, {told:?} were told"
        );
        assert!(manager.is_damaged(), "{what}");

        repair(&log, &intact);
        let all = read_from(&log, Offset::ZERO, ReadBound::LogEnd);
        assert!(all == read_from(&intact, Offset::ZERO, ReadBound::LogEnd), "{what}: repaired");
        check_lookups(&log);
        manager.forget_repaired();
        assert!(!manager.is_damaged(), "{what}: nothing is missing any more");
        drop((log, manager));
        sim.power_cut_strict();
        // The crash may restore the damage mark, but not the damage.
        let (_manager, log) = start(&sim);
        assert!(log.damaged().is_empty(), "{what}: the copy is stable");
        assert_eq!(readable(&log).0.len() as i64, RECORDS, "{what}");
    }
}

/// The checksum of a batch does not cover its leader epoch. A follower with a wrong one could truncate too
/// much.
#[test]
fn c11_a_flipped_leader_epoch_is_found_by_the_scan_and_repaired() {
    let whole = filled();
    let (_intact_manager, intact) = start(&whole);
    let sim = filled();
    let path = segments(&sim)[1].clone();
    // The epoch follows the base offset and the length.
    sim.flip_bit(&path, second(&sim, &path) + 15, 2).unwrap();
    let (_manager, log) = start(&sim);
    log.set_high_watermark(Offset(RECORDS));
    let scan = || {
        let mut from = Offset::ZERO;
        while let Some((next, _)) = log.verify(from, 700) {
            from = next;
        }
    };
    scan();
    assert_eq!(log.damaged().len(), 1);
    repair(&log, &intact);
    scan();
    assert!(log.damaged().is_empty());
    assert!(
        read_from(&log, Offset::ZERO, ReadBound::LogEnd)
            == read_from(&intact, Offset::ZERO, ReadBound::LogEnd)
    );
}

#[test]
fn a_segment_that_the_other_replica_has_compacted_away_keeps_its_leader_epochs() {
    let sim = SimStorage::new(7);
    let (manager, log) = start(&sim);
    for i in 0..RECORDS {
        let batch = batch_of(&[i], 100, Compression::None, stamp(1, 0, i as i32));
        log.append_as_leader(&batch, LeaderEpoch(1 + i as i32 / 3), NOW).unwrap();
    }
    flush(&manager, &log);
    log.set_high_watermark(Offset(RECORDS));
    let path = segments(&sim)[1].clone();
    sim.flip_bit(&path, second(&sim, &path) - 1, 2).unwrap();
    let scan = || {
        let mut from = Offset::ZERO;
        while let Some((next, _)) = log.verify(from, 700) {
            from = next;
        }
    };
    scan();
    let mut repair = log.begin_repair().unwrap().unwrap();
    let first = repair.next_offset();
    repair.append(&[], Offset(RECORDS)).unwrap();
    repair.finish().unwrap();
    scan();
    assert!(log.damaged().is_empty());
    let fillers = log.read(first, 10_000, ReadBound::LogEnd, true).unwrap().data;
    for batch in BatchIter::new(&fillers) {
        let header = batch.unwrap().header;
        assert_eq!(header.leader_epoch, LeaderEpoch(1 + header.last_offset().get() as i32 / 3));
    }
}

/// The start of the second batch in a segment.
fn second(sim: &SimStorage, path: &Path) -> u64 {
    let mut header = [0; 61];
    sim.open(path, OpenMode::Read).unwrap().read_exact_at(&mut header, 0).unwrap();
    BatchHeader::parse(&header).unwrap().size() as u64
}

/// Changes a disk as if the log was not closed and only the records below `stable` are known to be stable.
fn crashed(sim: &SimStorage, stable: i64) {
    let dir = Path::new(DIR);
    sim.remove_file(&dir.join(".kafka_cleanshutdown")).unwrap();
    for name in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        let checkpoint = sim.open(&dir.join(name), OpenMode::Truncate).unwrap();
        let text = format!("0\n1\nt 0 {stable}\n");
        checkpoint.write_all_at(&mut [IoSlice::new(text.as_bytes())], 0).unwrap();
    }
}

#[test]
fn c11_the_oldest_segment_of_a_young_log_is_missed_after_a_crash() {
    let sim = filled();
    let (manager, log) = start(&sim);
    drop((manager, log));
    let dir = Path::new(DIR);
    for name in [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
        "log-start-offset-checkpoint",
        "t-0/leader-epoch-checkpoint",
    ] {
        sim.remove_file(&dir.join(name)).unwrap();
    }
    sim.remove_file(&segments(&sim)[0]).unwrap();
    let (manager, log) = start(&sim);
    let (found, damaged) = readable(&log);
    let first = *found.first().unwrap();
    assert_eq!((damaged, manager.is_damaged()), (vec![(0, first - 1)], true));
}

#[test]
fn a_log_that_begins_later_has_lost_nothing() {
    let whole = filled();
    let (_intact_manager, intact) = start(&whole);
    type Change = fn(&Log, &Log);
    let cases: [(&str, Change); 3] = [
        ("started over", |log, intact| {
            log.begin_epoch(LeaderEpoch(5), LogMode::Following).unwrap();
            log.truncate_fully_and_start_at(Offset(30), LeaderEpoch(5)).unwrap();
            let read = intact.read(Offset(30), 900, ReadBound::LogEnd, true).unwrap();
            log.append_as_follower(&read.data, LeaderEpoch(5), NOW).unwrap();
        }),
        ("records deleted", |log, _| assert_eq!(log.delete_records(Offset(35)).unwrap(), Offset(35))),
        ("beyond retention", |log, _| {
            log.update_config(thalweg_log::LogConfig { retention_bytes: Some(1), ..small() });
            assert!(log.apply_retention(NOW).unwrap() > 0);
        }),
    ];
    for (what, change) in cases {
        for is_young in [false, true] {
            let sim = if is_young { SimStorage::new(3) } else { filled() };
            let (manager, log) = start(&sim);
            if is_young && what != "started over" {
                continue;
            }
            change(&log, &intact);
            flush(&manager, &log);
            drop((manager, log));
            for _ in 0..2 {
                sim.power_cut();
                let (manager, log) = start(&sim);
                assert!(log.damaged().is_empty() && !manager.is_damaged(), "{what}");
                assert!(log.log_start_offset() > Offset::ZERO, "{what}");
            }
        }
    }
}

#[test]
fn c11_after_a_crash_no_swapped_or_broken_segment_leaves_a_gap_that_nobody_knows() {
    type Harm = fn(&SimStorage, &[PathBuf]);
    let cases: [(&str, Harm); 4] = [
        ("removed", |sim, all| sim.remove_file(&all[0]).unwrap()),
        ("swapped with the next one", |sim, all| swap(sim, &all[0], &all[1])),
        ("broken behind its first batch", |sim, all| {
            sim.zero(&all[0], second(sim, &all[0]), 300).unwrap();
        }),
        ("broken at its end", |sim, all| {
            let len = sim.open(&all[0], OpenMode::Read).unwrap().len().unwrap();
            sim.zero(&all[0], len - 250, 250).unwrap();
        }),
    ];
    let count = segments(&filled()).len();
    for stable in (5..=RECORDS).step_by(5) {
        for (at, (how, harm)) in (0..count - 1).flat_map(|at| cases.map(|case| (at, case))) {
            let sim = filled();
            harm(&sim, &segments(&sim)[at..]);
            crashed(&sim, stable);
            let (_manager, log) = start(&sim);
            let what = format!("{stable} stable, segment {at} {how}");
            let (found, damaged) = readable(&log);
            let told = |offset: &i64| damaged.iter().any(|(from, to)| (from..=to).contains(&offset));
            let end = log.log_end_offset().get();
            let untold: Vec<i64> =
                (0..end).filter(|offset| !found.contains(offset) && !told(offset)).collect();
            assert_eq!(untold, [0; 0], "{what}: skipped silently");
            assert!(end >= stable || log.is_incomplete(), "{what}: the end {end} is taken for complete");
        }
    }
}

#[test]
fn swapped_segments_are_still_known_after_another_start() {
    for (at, is_clean) in (0..segments(&filled()).len() - 1).flat_map(|at| [(at, true), (at, false)]) {
        let sim = filled();
        let all = segments(&sim);
        swap(&sim, &all[at], &all[at + 1]);
        let (manager, log) = start(&sim);
        let before = (readable(&log), log.log_end_offset());
        if is_clean {
            manager.close(None).unwrap();
        }
        drop((manager, log));
        let (_manager, log) = start(&sim);
        assert!(!log.damaged().is_empty(), "segment {at}");
        assert_eq!((readable(&log), log.log_end_offset()), before, "segment {at}");
    }
}

#[test]
fn c11_a_file_that_is_lost_while_the_log_is_open_is_noticed_by_a_read() {
    let sim = filled();
    let (manager, log) = start(&sim);
    assert!(!manager.is_damaged());
    sim.open(&segments(&sim)[1], OpenMode::ReadWrite).unwrap().set_len(300).unwrap();
    let (found, damaged) = readable(&log);
    assert!(found.len() < RECORDS as usize && !damaged.is_empty() && manager.is_damaged());
}

#[test]
fn a_missing_folder_is_known_until_another_replica_gave_back_its_records() {
    let sim = filled();
    sim.remove_dir_all(&Path::new(DIR).join("t-0")).unwrap();
    let (manager, log) = start(&sim);
    assert!(manager.is_damaged() && log.is_incomplete());
    assert_eq!((log.log_end_offset(), log.known_end()), (Offset::ZERO, Offset(RECORDS)));
    drop((log, manager));
    sim.power_cut_strict();
    let (manager, log) = start(&sim);
    assert!(manager.is_damaged() && log.is_incomplete(), "a restart does not forget it");

    let whole = filled();
    let (_intact_manager, intact) = start(&whole);
    log.begin_epoch(LeaderEpoch(5), LogMode::Following).unwrap();
    while log.log_end_offset() < intact.log_end_offset() {
        let read = intact.read(log.log_end_offset(), 900, ReadBound::LogEnd, true).unwrap();
        log.append_as_follower(&read.data, LeaderEpoch(5), NOW).unwrap();
    }
    assert_eq!(log.lead_when_complete(LeaderEpoch(5)).unwrap(), Offset(RECORDS));
    log.append_as_leader(&plain(1, 100), LeaderEpoch(5), NOW).unwrap();
    manager.forget_repaired();
    assert!(!manager.is_damaged());
}

#[test]
fn a_deleted_partition_is_not_taken_for_a_lost_one() {
    let sim = filled();
    let (manager, log) = start(&sim);
    drop(log);
    manager.delete(&tp("t", 0)).unwrap();
    drop(manager);
    for _ in 0..2 {
        sim.power_cut();
        let storage: Arc<dyn Storage> = Arc::new(sim.clone());
        let manager = open(&storage, Path::new(DIR), &small()).unwrap();
        assert!(!manager.is_damaged() && manager.get(&tp("t", 0)).is_none());
    }
}

#[test]
fn an_older_copy_of_a_data_directory_is_recognised_by_its_registration() {
    let sim = filled();
    let (manager, _log) = start(&sim);
    manager.check_registration(BrokerEpoch(3));
    assert!(!manager.is_damaged(), "an older version noted no registration");
    manager.note_registration(BrokerEpoch(7));
    drop((_log, manager));
    for (registered, is_older) in [(7, false), (9, true)] {
        let (manager, log) = start(&sim);
        manager.check_registration(BrokerEpoch(registered));
        assert_eq!((manager.is_damaged(), log.is_incomplete()), (is_older, is_older), "{registered}");
    }
}
