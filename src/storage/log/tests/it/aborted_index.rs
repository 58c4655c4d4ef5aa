//! Tests of the index of aborted transactions: lost and damaged files, power cuts, copies, and Kafka's files.

use crate::compacted::{clean, compact, keyed, row};
use crate::harness::{EPOCH, NOW, flush, small, stamp, stored};
use crate::transacted::*;
use std::collections::BTreeSet;
use std::path::Path;
use thalweg_log::storage::Storage;
use thalweg_log::{LogConfig, LogMode, ReadBound};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchIter, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Offset};

const DAY: i64 = 86_400_000;

/// Kafka's bug concerned segments on remote storage. Here it is a segment that was copied again from another
/// replica.
#[test]
fn t25_the_aborted_transactions_of_a_copied_segment_are_known() {
    for lose_index in [false, true] {
        let server = Server::new(small());
        for round in 0..40 {
            server.write(1, round, 0, 2).unwrap();
            server.end(1, round, if round % 2 == 0 { Outcome::Abort } else { Outcome::Commit }).unwrap();
        }
        server.commit();
        let whole = Server::on(SimStorage::new(1), small());
        whole.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
        server.replicate_to(&whole);
        let expected = committed(&server.log);
        let Server { sim, config, manager, log } = server;
        manager.close(None).unwrap();
        drop((manager, log));
        let folder = Path::new(DIR).join("t-0");
        let mut names: Vec<_> = sim.list(&folder).unwrap().into_iter().map(|entry| entry.name).collect();
        names.retain(|name| name.ends_with(".log"));
        names.sort();
        let lost = folder.join(&names[2]);
        sim.lose(&lost).unwrap();
        if lose_index {
            sim.lose(&lost.with_extension("txnindex")).unwrap();
        }
        let server = Server::on(sim, config);
        assert_eq!(server.log.damaged().len(), 1);
        if !lose_index {
            // The index of the lost segment still tells which records before it do not count.
            let before = server.log.damaged()[0].from;
            let read = server.log.read(Offset(0), 1 << 20, ReadBound::LastStable, true).unwrap();
            assert!(read.next_offset <= before);
            for batch in BatchIter::new(&read.data) {
                assert!(expected.contains(&batch.unwrap().header.base_offset.get()));
            }
        }
        let mut repair = server.log.begin_repair().unwrap().unwrap();
        while !repair.is_complete() {
            let read = whole.log.read(repair.next_offset(), 500, ReadBound::LogEnd, true).unwrap();
            repair.append(&read.data, read.next_offset).unwrap();
        }
        repair.finish().unwrap();
        assert_eq!(committed(&server.log), expected);
        let server = server.restart(false);
        server.log.set_high_watermark(server.log.log_end_offset());
        assert_eq!(committed(&server.log), expected);
    }
}

/// The file has no checksum. An entry that cannot be right makes the log build the index again.
#[test]
fn a_lost_or_damaged_index_is_built_again() {
    let filled = || {
        let server = Server::new(small());
        for round in 0..30 {
            let outcome = if round % 2 == 0 { Outcome::Abort } else { Outcome::Commit };
            server.write(1, round, 0, 2).unwrap();
            server.end(1, round, outcome).unwrap();
        }
        server.commit();
        server
    };
    let expected: Vec<i64> = (0..15).flat_map(|round| [6 * round + 3, 6 * round + 4]).collect();
    type Harm = fn(&SimStorage, &Path);
    let cases: [(&str, Harm); 5] = [
        ("nothing", |_, _| {}),
        ("cut", |sim, path| sim.cut(path, 17).unwrap()),
        ("another version", |sim, path| sim.flip_bit(path, 1, 2).unwrap()),
        ("a wrong offset", |sim, path| sim.flip_bit(path, 18, 3).unwrap()),
        ("zeros", |sim, path| sim.zero(path, 0, 34).unwrap()),
    ];
    for (what, harm) in cases {
        let server = filled();
        let Server { sim, config, manager, log } = server;
        manager.close(None).unwrap();
        drop((manager, log));
        let folder = Path::new(DIR).join("t-0");
        let names = sim.list(&folder).unwrap().into_iter().map(|entry| entry.name);
        let indexes: Vec<_> = names.filter(|name| name.ends_with(".txnindex")).collect();
        assert!(indexes.len() > 3);
        indexes.iter().for_each(|name| harm(&sim, &folder.join(name)));
        let server = Server::on(sim, config);
        assert!(!server.log.recovery_report().recovered);
        assert_eq!(committed(&server.log), expected, "{what}");
        let server = server.restart(true);
        assert_eq!(committed(&server.log), expected, "{what}, after another start");
    }
}

#[test]
fn a_log_without_aborted_transactions_has_no_index_of_them() {
    let server = Server::new(small());
    for round in 0..20 {
        server.write(1, round, 0, 2).unwrap();
        server.end(1, round, Outcome::Commit).unwrap();
        // An aborted transaction without records here.
        server.end(2, round, Outcome::Abort).unwrap();
    }
    server.commit();
    let server = server.restart(true);
    let names = server.sim.list(&Path::new(DIR).join("t-0")).unwrap();
    assert!(names.iter().all(|entry| !entry.name.ends_with(".txnindex")));
    let server = server.restart(false);
    assert_eq!(committed(&server.log).len(), 40);
}

/// The bytes of a marker in the log are Kafka's, and a follower derives the same state from them.
#[test]
fn a_follower_stores_the_same_bytes_and_knows_the_same_transactions() {
    let (leader, follower) = (Server::new(small()), Server::new(small()));
    follower.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
    for round in 0..20 {
        leader.write(1, round, 0, 2).unwrap();
        leader.write(2, round, 0, 1).unwrap();
        leader.end(1, round, Outcome::Abort).unwrap();
        if round % 4 == 0 {
            leader.replicate_to(&follower);
        }
        leader.end(2, round, Outcome::Commit).unwrap();
    }
    leader.write(7, 0, 0, 1).unwrap();
    leader.replicate_to(&follower);
    let marker = marker(2, 19, Outcome::Commit).encode(NOW);
    let marker = ValidBatch::check_internal(marker, &thalweg_types::batch::Limits::default()).unwrap();
    let at = Offset(leader.log.log_end_offset().get() - 2);
    let read = leader.log.read(at, 78, ReadBound::LogEnd, true).unwrap();
    assert_eq!(read.data[..], stored(&marker, at, EPOCH));
    for server in [&leader, &follower] {
        server.commit();
        assert_eq!(server.stable(), server.log.log_end_offset().get() - 1);
        assert_eq!(committed(&server.log).len(), 20);
    }
    assert_eq!(leader.log.producers(false, 9), follower.log.producers(false, 9));
    let index = |server: &Server| server.file("00000000000000000000.txnindex");
    assert!(!index(&leader).is_empty() && index(&leader) == index(&follower));
}

/// Records of several transactions in closed segments, half of them aborted. The keys repeat.
fn history() -> (Server, BTreeSet<i64>) {
    let server = Server::new(LogConfig { delete_retention_ms: 0, ..compact() });
    let mut aborted = BTreeSet::new();
    for round in 0..24 {
        aborted.extend(transaction(&server, round));
    }
    server.commit();
    (server, aborted)
}

/// Writes two records in a transaction. Returns their offsets if it is aborted.
fn transaction(server: &Server, round: i16) -> Vec<i64> {
    let stamp = ProducerStamp { transactional: true, ..stamp(1, round, 0) };
    let (key, value) = (format!("k{}", round % 5), "v".repeat(150));
    let rows = [row(&key, Some(&value)), row("all", Some("v"))];
    let epoch = server.epoch();
    // The power may be off.
    let written = server.log.append_as_leader(&keyed(&rows, NOW, Compression::None, stamp), epoch, NOW);
    let outcome = if round % 2 == 0 { Outcome::Abort } else { Outcome::Commit };
    let _ = server.end(1, round, outcome);
    let offsets = written.map_or(0..0, |written| written.base_offset.get()..written.last_offset.get() + 1);
    if outcome == Outcome::Abort { offsets.collect() } else { Vec::new() }
}

/// The index changes when a segment is cleaned, rolled, truncated, deleted or closed.
#[test]
fn a_power_cut_at_every_call_shows_no_aborted_records() {
    let work: [fn(&Server) -> BTreeSet<i64>; 3] = [
        |server| {
            clean(&server.manager, NOW, 1 << 16);
            clean(&server.manager, NOW.saturating_add_millis(DAY), 1 << 16);
            BTreeSet::new()
        },
        |server| {
            let mut aborted = BTreeSet::new();
            for round in 24..34 {
                aborted.extend(transaction(server, round));
                flush(&server.manager, &server.log);
            }
            server.manager.housekeeping(NOW.saturating_add_millis(DAY));
            let _ = server.manager.close(None);
            aborted
        },
        |server| {
            let _ = server.log.delete_records(Offset(20));
            let next = LeaderEpoch(server.epoch().get() + 1);
            let _ = server.log.begin_epoch(next, LogMode::Following);
            let _ = server.log.truncate_to(Offset(31), next);
            let _ = server.log.begin_epoch(next, LogMode::Leading);
            server.manager.housekeeping(NOW.saturating_add_millis(DAY));
            BTreeSet::new()
        },
    ];
    for (which, work) in work.into_iter().enumerate() {
        let (whole, _) = history();
        let before = whole.sim.op_count();
        work(&whole);
        let calls = whole.sim.op_count() - before;
        assert!(calls > 10, "{calls} calls of work {which}");
        for cut in 0..=calls {
            let (server, mut aborted) = history();
            let latest = |server: &Server| committed(&server.log).into_iter().max();
            let newest = latest(&server);
            server.sim.cut_after_ops(cut);
            aborted.extend(work(&server));
            let Server { sim, config, manager, log } = server;
            drop((manager, log));
            sim.restart();
            let server = Server::on(sim, config);
            server.log.set_high_watermark(server.log.log_end_offset());
            let found = committed(&server.log);
            let shown: Vec<_> = found.iter().filter(|offset| aborted.contains(offset)).collect();
            assert!(shown.is_empty(), "{shown:?} are aborted, power cut at call {cut} of work {which}");
            assert!(which == 2 || latest(&server) >= newest, "power cut at call {cut} of work {which}");
        }
    }
}

/// The batches of a Kafka log: three producers, of which the second one has a transaction open at the end.
const KAFKA_LOG: &str = "
    0000000000000000 00000040 00000000 02 96e7af7a 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000000 0000 00000000 00000001 1c00000002610e61626f7274656400
    0000000000000001 00000042 00000000 02 cd437d73 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000001 0000 00000000 00000001 20000000026212636f6d6d697474656400
    0000000000000002 00000040 00000000 02 32e4d97c 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000000 0000 00000001 00000001 1c00000002630e61626f7274656400
    0000000000000003 00000040 00000000 02 2581a946 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000002 0000 00000000 00000001 1c00000002640e61626f7274656400
    0000000000000004 00000042 00000000 02 97db7d02 0030 00000000 000001a29efc3cee 000001a29efc3cee
        0000000000000000 0001 ffffffff 00000001 2000000008000000000c00000000000000
    0000000000000005 00000042 00000000 02 d4ad5ed8 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000000 0001 00000000 00000001 20000000026512636f6d6d697474656400
    0000000000000006 00000042 00000000 02 048133e0 0030 00000000 000001a29efc3dd1 000001a29efc3dd1
        0000000000000001 0001 ffffffff 00000001 2000000008000000010c00000000000000
    0000000000000007 00000042 00000000 02 d0dd5972 0030 00000000 000001a29efc3de6 000001a29efc3de6
        0000000000000002 0001 ffffffff 00000001 2000000008000000000c00000000000000
    0000000000000008 00000042 00000000 02 385336b7 0030 00000000 000001a29efc3df6 000001a29efc3df6
        0000000000000000 0002 ffffffff 00000001 2000000008000000010c00000000000000
    0000000000000009 0000003d 00000000 02 4760aa7f 0010 00000000 00000000000003e8 00000000000003e8
        0000000000000001 0001 00000000 00000001 160000000266086f70656e00";

/// Kafka's `.txnindex` for these batches: version, producer, first offset, marker, last stable offset.
const KAFKA_INDEX: &str = "
    0000 0000000000000000 0000000000000000 0000000000000004 0000000000000001
    0000 0000000000000002 0000000000000003 0000000000000007 0000000000000005";

/// Kafka's `.snapshot` after these batches.
const KAFKA_SNAPSHOT: &str = "
    0001 dfa79336 00000003
    0000000000000000 0002 ffffffff ffffffffffffffff 00000000 000001a29efc3df6 00000000 ffffffffffffffff
    0000000000000001 0001 00000000 0000000000000009 00000000 00000000000003e8 00000000 0000000000000009
    0000000000000002 0001 ffffffff ffffffffffffffff 00000000 000001a29efc3de6 00000000 ffffffffffffffff";

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

/// The files were written by Apache Kafka 4.4.
#[test]
fn the_files_of_a_log_with_transactions_are_kafkas() {
    let server = Server::new(LogConfig::default());
    server.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
    server.log.append_as_follower(&hex(KAFKA_LOG), EPOCH, NOW).unwrap();
    server.commit();
    assert_eq!((committed(&server.log), server.stable()), (vec![1, 5], 9));
    server.manager.close(None).unwrap();
    assert_eq!(server.file("00000000000000000000.txnindex"), hex(KAFKA_INDEX));
    assert_eq!(server.file("00000000000000000010.snapshot"), hex(KAFKA_SNAPSHOT));
}
