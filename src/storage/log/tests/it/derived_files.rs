//! Each kind of file in a partition's folder with each kind of damage, in a log with committed, aborted and open
//! transactions. Afterwards the log must give the same answers as one without damage.

use crate::compacted::{clean, compact, keyed, row};
use crate::harness::{NOW, manager_config, read_from, small, stamp, tp};
use crate::transacted::{DIR, Server, committed};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{Log, LogConfig, LogManager, LogManagerConfig, LogMode, ReadBound};
use thalweg_sim_disk::{DiskCopy, SimStorage};
use thalweg_types::batch::{BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicId};

const TOPIC_ID: TopicId = TopicId([7; 16]);
const ROUNDS: i16 = 24;
/// The producer whose last transaction stays open.
const OPEN: i64 = 9;
const MINUTE: i64 = 60_000;

/// The ends of the names of all files in a partition's folder.
const FILES: [&str; 7] = [
    ".txnindex",
    ".index",
    ".timeindex",
    ".snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    ".log",
];

#[derive(Debug, Clone, Copy)]
enum Damage {
    Missing,
    Empty,
    /// The second half is gone.
    Cut,
    /// The lowest bit of the byte at this distance from the end is flipped.
    Bit(usize),
    /// The file is as it was earlier. If it was written only once, it has the content of another file of its kind.
    OlderCopy,
}

const DAMAGES: [Damage; 8] = [
    Damage::Missing,
    Damage::Empty,
    Damage::Cut,
    Damage::Bit(2),
    Damage::Bit(5),
    Damage::Bit(17),
    Damage::Bit(25),
    Damage::OlderCopy,
];

/// How the process ends before the damage.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Stop {
    Orderly,
    /// A power cut after the periodic checkpoints.
    Crash,
    /// An orderly stop of a release that writes no summaries.
    OfEarlierRelease,
}

/// Opens the log. It has a topic id, and the metadata knows it.
pub fn open(sim: SimStorage, config: &LogConfig) -> Server {
    let known_topic_id = Arc::new(|_: &_| Some(TOPIC_ID));
    let settings = LogManagerConfig { known_topic_id, ..manager_config(&[DIR.into()]) };
    let manager = LogManager::open(Arc::new(sim.clone()), settings, NOW, &|_| config.clone()).unwrap();
    let log = manager.get_or_create(&tp("t", 0), Some(TOPIC_ID), config.clone(), NOW).unwrap();
    Server { sim, config: config.clone(), manager, log }
}

pub fn folder() -> PathBuf {
    Path::new(DIR).join("t-0")
}

/// The names and contents of the log's files.
fn files(server: &Server) -> BTreeMap<String, Vec<u8>> {
    let names = server.sim.list(&folder()).unwrap().into_iter().map(|entry| entry.name);
    names.map(|name| (name.clone(), server.file(&name))).collect()
}

/// A stopped log.
struct Stored {
    config: LogConfig,
    disk: DiskCopy,
    files: BTreeMap<String, Vec<u8>>,
    /// The first content of each file.
    earlier: BTreeMap<String, Vec<u8>>,
}

impl Stored {
    fn new(is_compacted: bool, stop: Stop) -> Stored {
        let config = if is_compacted { compact() } else { small() };
        let server = open(SimStorage::new(3), &config);
        let mut earlier = BTreeMap::new();
        for round in 0..ROUNDS {
            write_round(&server, round);
            server.commit();
            if round == ROUNDS / 2 {
                server.manager.housekeeping(NOW.saturating_add_millis(MINUTE));
                assert_eq!(clean(&server.manager, NOW, 1 << 16).is_some(), is_compacted);
            }
            for (name, content) in files(&server).into_iter().filter(|(_, content)| !content.is_empty()) {
                earlier.entry(name).or_insert(content);
            }
        }
        server.manager.housekeeping(NOW.saturating_add_millis(10 * MINUTE));
        match stop {
            Stop::Crash => server.sim.power_cut(),
            Stop::Orderly | Stop::OfEarlierRelease => server.manager.close(None).unwrap(),
        }
        if stop == Stop::OfEarlierRelease {
            server.sim.lose(&Path::new(DIR).join("segment-summary-checkpoint")).unwrap();
        }
        Stored { config, disk: server.sim.copy(), files: files(&server), earlier }
    }

    fn disk(&self) -> SimStorage {
        let sim = SimStorage::new(4);
        sim.restore(&self.disk);
        sim
    }

    /// Starts the log after one file was damaged.
    fn damaged(&self, name: &str, kind: &str, damage: Damage) -> Server {
        let (sim, path) = (self.disk(), folder().join(name));
        let mut content = self.files[name].clone();
        match damage {
            Damage::Missing | Damage::Empty => content.clear(),
            Damage::Cut => content.truncate(content.len() / 2),
            Damage::Bit(back) => {
                let at = content.len().saturating_sub(back);
                content.get_mut(at).into_iter().for_each(|byte| *byte ^= 1);
            }
            Damage::OlderCopy => {
                let own = self.earlier.get(name).filter(|earlier| **earlier != content);
                let other =
                    self.files.iter().find(|(other, _)| other.ends_with(kind) && other.as_str() < name);
                content = own.or(other.map(|(_, other)| other)).unwrap_or(&content).clone();
            }
        }
        sim.open(&path, OpenMode::Truncate).unwrap().write_all_at(&mut [IoSlice::new(&content)], 0).unwrap();
        if let Damage::Missing = damage {
            sim.lose(&path).unwrap();
        }
        open(sim, &self.config)
    }
}

/// Producer 1 commits and aborts in turns. Each transaction of producer 2 spans segments. The timestamps are not in
/// order, and there are several leader epochs.
fn write_round(server: &Server, round: i16) {
    let leader_epoch = LeaderEpoch(i32::from(round) / 5);
    server.log.begin_epoch(leader_epoch, LogMode::Leading).unwrap();
    let write = |id: i64, epoch, sequence: i16, key: i16| {
        let stamp = ProducerStamp { transactional: true, ..stamp(id, epoch, sequence.into()) };
        let rows = [row(&format!("k{key}"), Some(&format!("{id}/{round}/{}", "v".repeat(150))))];
        let at = NOW.saturating_add_millis((i64::from(round) * 37 + id * 11) % 50 + i64::from(round));
        server.log.append_as_leader(&keyed(&rows, at, Compression::None, stamp), leader_epoch, NOW).unwrap();
    };
    let outcome = |turn: i16| if turn % 2 == 0 { Outcome::Abort } else { Outcome::Commit };
    write(1, round, 0, round % 7);
    write(2, round / 4, round % 4, 10 + round % 3);
    server.end(1, round, outcome(round)).unwrap();
    if round % 4 == 3 {
        server.end(2, round / 4, outcome(round / 4)).unwrap();
    }
    if round == ROUNDS - 5 {
        write(OPEN, 0, 0, 1);
    }
}

/// All that the derived files can change.
#[derive(Debug, PartialEq)]
struct Answers {
    committed: Vec<i64>,
    last_stable: i64,
    producers: Vec<(i64, i16, Option<Offset>)>,
    epoch_ends: Vec<Option<(LeaderEpoch, Offset)>>,
    by_time: Vec<Option<(Offset, Timestamp)>>,
    /// The last committed value of each key, after the open transaction is aborted and the log is cleaned.
    values: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// With `cleans_first`, the cleaner is the first to use the files.
fn answers(server: &Server, cleans_first: bool) -> Answers {
    let log = &server.log;
    log.set_high_watermark(log.log_end_offset());
    if cleans_first {
        clean(&server.manager, NOW, 1 << 16);
    }
    let producers = log.producers(false, 9);
    let mut answers = Answers {
        committed: committed(log),
        last_stable: server.stable(),
        producers: producers
            .iter()
            .map(|one| (one.producer_id.get(), one.producer_epoch.get(), one.current_txn_first_offset))
            .collect(),
        epoch_ends: (0..6).map(|epoch| log.epoch_end_offset(LeaderEpoch(epoch))).collect(),
        by_time: (0..76).map(|ms| log.offset_for_timestamp(NOW.saturating_add_millis(ms)).unwrap()).collect(),
        values: BTreeMap::new(),
    };
    log.begin_epoch(LeaderEpoch(20), LogMode::Leading).unwrap();
    server.end(OPEN, 0, Outcome::Abort).unwrap();
    server.commit();
    clean(&server.manager, NOW, 1 << 16);
    let mut from = Offset::ZERO;
    while from < log.log_end_offset() {
        let read = log.read(from, 1 << 20, ReadBound::LastStable, true).unwrap();
        for batch in BatchIter::new(&read.data) {
            for record in batch.unwrap().records(&mut Vec::new(), 1 << 20).unwrap() {
                let record = record.unwrap();
                answers.values.insert(record.key.unwrap().to_vec(), record.value.unwrap().to_vec());
            }
        }
        assert!(read.next_offset > from, "no transaction is open");
        from = read.next_offset;
    }
    answers
}

/// The offsets that readers of committed records get from a log with damaged segments. They skip what fails.
fn readable(log: &Log) -> Vec<i64> {
    let read = |from| log.read(Offset(from), 1, ReadBound::LastStable, true).ok();
    let first = |read: thalweg_log::LogRead| {
        Some(BatchIter::new(&read.data).next()?.ok()?.header).filter(|header| header.record_count > 0)
    };
    (0..log.log_end_offset().get())
        .filter_map(read)
        .filter_map(first)
        .map(|header| header.base_offset.get())
        .collect()
}

/// Copies what is damaged or missing from another replica, as the broker does.
fn repair(log: &Arc<Log>, whole: &Log) {
    let mut from = Offset::ZERO;
    while let Some((next, _)) = log.verify(from, 1 << 20) {
        from = next;
    }
    while let Some(mut repair) = log.begin_repair().unwrap() {
        while !repair.is_complete() {
            let read = whole.read(repair.next_offset(), 500, ReadBound::LogEnd, true).unwrap();
            repair.append(&read.data, read.next_offset).unwrap();
        }
        repair.finish().unwrap();
    }
    let epoch = LeaderEpoch(10);
    log.begin_epoch(epoch, LogMode::Following).unwrap();
    log.append_as_follower(&read_from(whole, log.log_end_offset(), ReadBound::LogEnd), epoch, NOW).unwrap();
    log.set_complete();
}

#[test]
fn no_damage_of_any_file_changes_what_readers_and_the_cleaner_see() {
    let mut wrong = Vec::new();
    for (is_compacted, stop) in [false, true]
        .into_iter()
        .flat_map(|is| [Stop::Orderly, Stop::Crash, Stop::OfEarlierRelease].map(|stop| (is, stop)))
    {
        let stored = Stored::new(is_compacted, stop);
        let whole = open(stored.disk(), &stored.config);
        let expected =
            [false, true].map(|cleans_first| answers(&open(stored.disk(), &stored.config), cleans_first));
        assert!(
            expected[0].committed.len() > 8 && expected[0].last_stable < whole.log.log_end_offset().get()
        );
        for kind in FILES {
            let names: Vec<&String> = stored.files.keys().filter(|name| name.ends_with(kind)).collect();
            assert!(!names.is_empty(), "there is no {kind}");
            let mut chosen = vec![names[0], names[names.len() / 2], names[names.len() - 1]];
            chosen.dedup();
            for (turn, (name, damage)) in
                chosen.into_iter().flat_map(|name| DAMAGES.map(|damage| (name, damage))).enumerate()
            {
                // Only a summary tells these intact files from the right ones.
                let needs_summary = matches!(
                    (kind, damage),
                    (".snapshot", Damage::OlderCopy)
                        | ("leader-epoch-checkpoint", Damage::Bit(_) | Damage::OlderCopy)
                );
                if needs_summary && stop == Stop::OfEarlierRelease {
                    continue;
                }
                let case = format!("{name} {damage:?} after {stop:?}, compacted: {is_compacted}");
                println!("{case}");
                let server = stored.damaged(name, kind, damage);
                if kind == ".log" {
                    server.log.set_high_watermark(server.log.log_end_offset());
                    let shown = readable(&server.log);
                    assert!(
                        shown.iter().all(|offset| expected[0].committed.contains(offset)),
                        "{case}: {shown:?}"
                    );
                    repair(&server.log, &whole.log);
                }
                // A repair may close a segment early, so that the cleaner takes other records.
                let cleans_first = turn % 2 == 1 && kind != ".log";
                let (mut found, expected) =
                    (answers(&server, cleans_first), &expected[usize::from(cleans_first)]);
                if is_compacted && matches!((kind, damage), (".log", Damage::OlderCopy)) {
                    // The file has records again that compaction removed, and a lookup by time rightly finds them.
                    found.by_time.clone_from(&expected.by_time);
                }
                if found != *expected || !server.log.damaged().is_empty() {
                    wrong.push(format!("{case}: {found:?} is not {expected:?}"));
                }
            }
        }
        let kinds = |name: &String| FILES.iter().any(|kind| name.ends_with(kind));
        assert!(stored.files.keys().all(kinds), "the table lacks a kind of file: {:?}", stored.files.keys());
    }
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn a_folder_with_an_unreadable_id_of_an_unknown_topic_is_kept_and_counts_as_missing() {
    let stored = Stored::new(false, Stop::Orderly);
    let sim = stored.disk();
    sim.cut(&folder().join("partition.metadata"), 30).unwrap();
    let settings = manager_config(&[DIR.into()]);
    let manager = LogManager::open(Arc::new(sim), settings, NOW, &|_| stored.config.clone()).unwrap();
    let segments = stored.files.iter().filter(|(name, _)| name.ends_with(".log"));
    let kept: Vec<_> = manager.set_aside().iter().map(|folder| folder.log_bytes as usize).collect();
    assert_eq!(kept, [segments.map(|(_, content)| content.len()).sum::<usize>()]);
    let log = manager.get_or_create(&tp("t", 0), Some(TOPIC_ID), stored.config.clone(), NOW).unwrap();
    assert_eq!((log.log_end_offset(), log.is_incomplete()), (Offset::ZERO, true));
}

/// The checksum of a batch does not cover its offset, its length and its leader epoch.
#[test]
fn the_scan_finds_each_flipped_bit_before_the_checksum_of_a_batch() {
    let mut missed = Vec::new();
    // With the short interval, most batches have an entry in the index.
    for (records, index_interval_bytes) in [(1, 50), (1, 4096), (3, 50), (3, 4096)] {
        let config = LogConfig { index_interval_bytes, segment_bytes: 600, ..small() };
        let server = open(SimStorage::new(3), &config);
        server.log.begin_epoch(LeaderEpoch(1), LogMode::Leading).unwrap();
        let rows: Vec<_> = (0..records).map(|_| row("k", Some("v"))).collect();
        for _ in 0..20 {
            let batch = keyed(&rows, NOW, Compression::None, ProducerStamp::NONE);
            server.log.append_as_leader(&batch, LeaderEpoch(1), NOW).unwrap();
        }
        server.commit();
        server.manager.close(None).unwrap();
        let (name, content) = files(&server).into_iter().find(|(name, _)| name.ends_with(".log")).unwrap();
        let mut start = 0;
        for batch in BatchIter::new(&content) {
            for (byte, bit) in (0..17).flat_map(|byte| [0, 1, 7].map(|bit| (byte, bit))) {
                let sim = SimStorage::new(4);
                sim.restore(&server.sim.copy());
                sim.flip_bit(&folder().join(&name), start + byte, bit).unwrap();
                let damaged = open(sim, &config);
                damaged.log.set_high_watermark(damaged.log.log_end_offset());
                let mut from = Offset::ZERO;
                while let Some((next, _)) = damaged.log.verify(from, 1 << 20) {
                    from = next;
                }
                missed.extend(damaged.log.damaged().is_empty().then_some((
                    records,
                    index_interval_bytes,
                    start,
                    byte,
                    bit,
                )));
            }
            start += batch.unwrap().header.size() as u64;
        }
    }
    assert_eq!(missed, []);
}

#[test]
fn an_index_that_changes_under_a_running_log_is_built_again() {
    let stored = Stored::new(false, Stop::Orderly);
    let expected = answers(&open(stored.disk(), &stored.config), false);
    type Harm = fn(&SimStorage, &Path);
    let harms: [Harm; 3] = [
        |sim, path| sim.lose(path).unwrap(),
        |sim, path| sim.cut(path, 0).unwrap(),
        |sim, path| sim.flip_bit(path, 9, 1).unwrap(),
    ];
    for harm in harms {
        let server = open(stored.disk(), &stored.config);
        assert_eq!(committed(&server.log), expected.committed);
        stored
            .files
            .keys()
            .filter(|name| name.ends_with(".txnindex"))
            .for_each(|name| harm(&server.sim, &folder().join(name)));
        // Unused indexes leave the memory.
        (1..4).for_each(|hours| server.manager.housekeeping(NOW.saturating_add_millis(hours * 60 * MINUTE)));
        assert_eq!(answers(&server, false), expected);
    }
}

#[test]
fn a_start_with_summaries_reads_no_closed_segment_for_its_index() {
    let calls = |stop| {
        let stored = Stored::new(false, stop);
        let server = open(stored.disk(), &stored.config);
        let before = server.sim.op_count();
        committed(&server.log);
        server.sim.op_count() - before
    };
    assert!(calls(Stop::Orderly) < calls(Stop::OfEarlierRelease));
}
