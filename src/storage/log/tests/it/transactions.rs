//! Tests of transactions in one log, with the numbers of the bug catalogue of transactions (`t18` and so on).

use crate::compacted::{clean, compact, keyed, row};
use crate::gated::{Call, GatedStorage, Gates};
use crate::harness::{EPOCH, NOW, open, open_log, plain, read_from, small, stamp};
use crate::transacted::*;
use std::path::Path;
use std::sync::Arc;
use thalweg_log::storage::Storage;
use thalweg_log::{AppendError, Log, LogConfig, LogMode, ReadBound};
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::batch::{BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

const DAY: i64 = 86_400_000;

fn code<T: std::fmt::Debug>(result: Result<T, AppendError>) -> ErrorCode {
    result.unwrap_err().code()
}

#[test]
fn the_last_stable_offset_waits_for_the_oldest_undecided_transaction() {
    let server = Server::new(small());
    server.plain();
    server.write(1, 0, 0, 2).unwrap(); // 1, 2
    server.write(2, 0, 0, 1).unwrap(); // 3
    server.plain(); // 4
    assert_eq!(server.stable(), 0);
    server.commit();
    assert_eq!(server.stable(), 1);
    server.end(2, 0, Outcome::Commit).unwrap(); // 5
    server.end(1, 0, Outcome::Abort).unwrap(); // 6
    assert_eq!(server.stable(), 1, "the markers are not committed");
    server.log.set_high_watermark(Offset(6));
    assert_eq!(server.stable(), 1);
    server.log.set_high_watermark(Offset(7));
    assert_eq!(server.stable(), 7);
    assert_eq!(committed(&server.log), [0, 3, 4]);
    assert_eq!(visible_from(&server.log, Offset(0), ReadBound::HighWatermark), [0, 1, 2, 3, 4]);
    assert_eq!(read_from(&server.log, Offset(0), ReadBound::LogEnd).len() as u64, server.log.size_bytes());
}

#[test]
fn readers_get_the_same_wherever_they_start_and_after_each_kind_of_restart() {
    for clean in [None, Some(true), Some(false)] {
        let mut server = Server::new(small());
        let mut expected = Vec::new();
        for round in 0..30 {
            let outcome = if round % 3 == 0 { Outcome::Abort } else { Outcome::Commit };
            let other = server.write(9, 2 * round, 0, 1).unwrap().base_offset;
            let (first, epoch) = (server.write(8, round, 0, 3).unwrap().base_offset, round);
            server.end(9, 2 * round, Outcome::Abort).unwrap();
            server.end(8, epoch, outcome).unwrap();
            assert!(other < first);
            if outcome == Outcome::Commit {
                expected.extend(first.get()..first.get() + 3);
            }
        }
        assert!(server.log.segment_count() > 5);
        server.commit();
        if let Some(clean) = clean {
            server = server.restart(clean);
            server.log.set_high_watermark(server.log.log_end_offset());
        }
        let end = server.log.log_end_offset().get();
        assert_eq!(server.stable(), end);
        for from in 0..=end {
            let expected: Vec<i64> = expected.iter().copied().filter(|offset| *offset >= from).collect();
            assert_eq!(visible_from(&server.log, Offset(from), ReadBound::LastStable), expected, "{from}");
        }
    }
}

/// A consumer finds out by the leader epoch whether records that it has read are lost. So the epoch must be
/// that of the last batch, whether or not the reader may see it.
#[test]
fn a_read_continues_after_hidden_batches_and_names_their_epoch() {
    let server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    server.log.append_marker(&marker(1, 0, Outcome::Abort), LeaderEpoch(4), NOW).unwrap();
    server.commit();
    for (bound, len) in [(ReadBound::LastStable, 0), (ReadBound::HighWatermark, 1)] {
        let read = server.log.read(Offset(0), 1000, bound, true).unwrap();
        assert_eq!((read.next_offset, read.last_epoch), (Offset(2), LeaderEpoch(4)));
        assert_eq!(BatchIter::new(&read.data).count(), len);
    }
}

#[test]
fn lookups_by_time_find_records_and_not_markers() {
    let server = Server::new(small());
    let at = |time| Timestamp(NOW.as_millis() + time);
    for round in 0..20 {
        server.write(1, round, 0, 1).unwrap();
        server.log.append_marker(&marker(1, round, Outcome::Commit), EPOCH, at(i64::from(round))).unwrap();
    }
    server.plain();
    let check = |log: &Log| {
        assert_eq!(log.max_timestamp_offset().unwrap(), Some((Offset(0), Timestamp(1))));
        assert_eq!(log.offset_for_timestamp(Timestamp(2)).unwrap(), None);
    };
    check(&server.log);
    check(&server.restart(true).log);
}

#[test]
fn a_marker_with_an_old_coordinator_epoch_is_refused() {
    let server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    let old = EndMarker { coordinator_epoch: 2, ..marker(1, 1, Outcome::Commit) };
    server.end(1, 0, Outcome::Commit).unwrap();
    server.write(1, 1, 0, 1).unwrap();
    assert_eq!(code(server.log.append_marker(&old, EPOCH, NOW)), ErrorCode::StaleCoordinatorEpoch);
    server.end(1, 1, Outcome::Commit).unwrap();
    // Another leader may not write either, whatever the marker is.
    server.log.begin_epoch(LeaderEpoch(5), LogMode::Following).unwrap();
    assert_eq!(code(server.log.append_marker(&old, EPOCH, NOW)), ErrorCode::NotLeader);
}

#[test]
fn t02_a_late_batch_after_the_abort_marker_opens_no_transaction() {
    for has_records in [true, false] {
        let server = Server::new(small());
        if has_records {
            server.write(1, 0, 0, 1).unwrap();
        }
        server.end(1, 0, Outcome::Abort).unwrap();
        let late = i32::from(has_records);
        assert_eq!(code(server.write(1, 0, late, 1)), ErrorCode::InvalidProducerEpoch);
        server.commit();
        assert_eq!(server.stable(), server.log.log_end_offset().get());
        // The next start still knows it.
        let server = server.restart(true);
        assert_eq!(code(server.write(1, 0, late, 1)), ErrorCode::InvalidProducerEpoch);
    }
}

#[test]
fn t03_a_batch_of_an_aborted_transaction_does_not_join_the_next_one() {
    let server = Server::new(small());
    // The coordinator has added the partition for epoch 0. The append comes after the abort and the next
    // begin.
    server.end(1, 0, Outcome::Abort).unwrap();
    server.write(1, 1, 0, 1).unwrap();
    assert_eq!(code(server.write(1, 0, 0, 1)), ErrorCode::InvalidProducerEpoch);
    server.end(1, 1, Outcome::Commit).unwrap();
    server.commit();
    assert_eq!(committed(&server.log), [1]);
}

#[test]
fn t04_the_next_transaction_waits_for_the_marker_of_the_one_before() {
    let server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    let next = server.write(1, 1, 0, 1);
    assert_eq!(code(next), ErrorCode::ConcurrentTransactions);
    server.end(1, 0, Outcome::Abort).unwrap();
    server.write(1, 1, 0, 1).unwrap();
    server.end(1, 1, Outcome::Commit).unwrap();
    server.commit();
    assert_eq!(committed(&server.log), [2]);
}

#[test]
fn t05_a_batch_whose_predecessor_was_refused_is_refused_too_and_both_pass_later() {
    let server = Server::new(small());
    // The first batch, with sequence 0, was refused because its transaction did not have the partition yet.
    assert_eq!(code(server.write(1, 0, 1, 1)), ErrorCode::OutOfOrderSequence);
    for sequence in 0..2 {
        server.write(1, 0, sequence, 1).unwrap();
    }
    // The same in a later epoch.
    server.end(1, 0, Outcome::Commit).unwrap();
    assert_eq!(code(server.write(1, 1, 1, 1)), ErrorCode::OutOfOrderSequence);
    server.write(1, 1, 0, 1).unwrap();
    server.write(1, 1, 1, 1).unwrap();
    assert_eq!(server.log.log_end_offset(), Offset(5));
}

#[test]
fn t10_a_repeated_batch_of_a_transaction_is_a_duplicate() {
    let mut server = Server::new(small());
    for sequence in 0..5 {
        server.write(1, 0, sequence, 1).unwrap();
    }
    for clean in [true, false] {
        for sequence in 0..5 {
            let again = server.write(1, 0, sequence, 1).unwrap();
            assert_eq!((again.duplicate, again.base_offset), (true, Offset(sequence.into())));
        }
        server.commit();
        server = server.restart(clean);
    }
    assert_eq!(server.log.log_end_offset(), Offset(5));
}

#[test]
fn t14_a_repeated_marker_succeeds_and_is_written_once() {
    let mut server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    assert!(!server.end(1, 0, Outcome::Commit).unwrap().duplicate);
    server.plain();
    for clean in [true, false] {
        let again = server.end(1, 0, Outcome::Commit).unwrap();
        // When this offset is committed, the first marker is committed too.
        assert_eq!((again.duplicate, again.last_offset), (true, Offset(2)));
        assert_eq!(server.log.log_end_offset(), Offset(3));
        server.commit();
        server = server.restart(clean);
    }
}

#[test]
fn t16_the_coordinator_epoch_is_known_as_long_as_the_producer() {
    let day = LogConfig::default().producer_id_expiration_ms;
    let server = Server::new(small());
    // The records are old, and the abort by timeout comes much later.
    let aborted = NOW.saturating_add_millis(10 * day);
    server.write(1, 0, 0, 1).unwrap();
    server.log.append_marker(&marker(1, 0, Outcome::Abort), EPOCH, aborted).unwrap();
    server.manager.housekeeping(aborted.saturating_add_millis(day - 1));
    let old = EndMarker { coordinator_epoch: 2, ..marker(1, 0, Outcome::Abort) };
    assert_eq!(code(server.log.append_marker(&old, EPOCH, aborted)), ErrorCode::StaleCoordinatorEpoch);
}

#[test]
fn t18_a_read_returns_nothing_above_the_last_stable_offset_at_its_start() {
    let gates = Arc::new(Gates::default());
    let inner: Arc<dyn Storage> = Arc::new(SimStorage::new(1));
    let storage: Arc<dyn Storage> = Arc::new(GatedStorage { inner, gates: Arc::clone(&gates) });
    let manager = open(&storage, Path::new(DIR), &LogConfig::default()).unwrap();
    let log = open_log(&manager, &LogConfig::default()).unwrap();
    let write = |epoch| log.append_as_leader(&in_transaction(1, epoch, 0, 1), EPOCH, NOW).unwrap();
    log.append_as_leader(&plain(1, 20), EPOCH, NOW).unwrap();
    write(0);
    log.set_high_watermark(Offset(2));
    let name = "00000000000000000000.log";
    gates.shut(Call::Read, name);
    let read = std::thread::scope(|scope| {
        let reader = scope.spawn(|| log.read(Offset(0), 10_000, ReadBound::LastStable, true).unwrap());
        gates.wait_for(Call::Read, name);
        // The transaction is committed, and the next one begins.
        log.append_marker(&marker(1, 0, Outcome::Commit), EPOCH, NOW).unwrap();
        write(1);
        log.set_high_watermark(Offset(4));
        gates.open(Call::Read, name);
        reader.join().unwrap()
    });
    assert_eq!((read.next_offset, read.last_stable_offset), (Offset(1), Offset(1)));
    assert_eq!(BatchIter::new(&read.data).count(), 1);
    assert_eq!(log.last_stable_offset(), Offset(3));
}

#[test]
fn t19_a_disk_error_in_the_index_uses_no_offset_twice_and_holds_readers_back() {
    let server = Server::new(small());
    server.write(1, 0, 0, 2).unwrap();
    server.sim.fail_nth_on(".txnindex", &[OpKind::Write, OpKind::Open], 1, FaultError::Io);
    let ended = server.end(1, 0, Outcome::Abort).unwrap();
    assert_eq!((ended.last_offset, server.log.log_end_offset()), (Offset(2), Offset(3)));
    server.commit();
    assert_eq!((server.stable(), committed(&server.log).len()), (0, 0));
    // The next append writes the entry too.
    server.plain();
    assert_eq!(server.log.log_end_offset(), Offset(4));
    server.commit();
    assert_eq!((server.stable(), committed(&server.log)), (4, vec![3]));

    // So does the housekeeping, if nothing is appended. A crash before that loses nothing.
    for crash in [false, true] {
        let server = Server::new(small());
        server.write(1, 0, 0, 2).unwrap();
        server.sim.fail_nth_on(".txnindex", &[OpKind::Write, OpKind::Open], 1, FaultError::NoSpace);
        server.end(1, 0, Outcome::Abort).unwrap();
        server.commit();
        assert_eq!(server.stable(), 0);
        let server = if crash { server.restart(false) } else { server };
        server.manager.housekeeping(NOW);
        server.log.set_high_watermark(server.log.log_end_offset());
        assert_eq!((server.stable(), committed(&server.log).len()), (3, 0));
    }
}

#[test]
fn t20_a_truncated_transaction_no_longer_holds_back_the_last_stable_offset() {
    let server = Server::new(small());
    server.plain();
    server.write(1, 0, 0, 1).unwrap();
    server.end(1, 0, Outcome::Abort).unwrap();
    server.write(1, 1, 0, 1).unwrap();
    server.plain();
    server.commit();
    assert_eq!(server.stable(), 3);
    server.log.begin_epoch(LeaderEpoch(1), LogMode::Following).unwrap();
    // Without the second transaction.
    server.log.truncate_to(Offset(3), LeaderEpoch(1)).unwrap();
    assert_eq!((server.stable(), committed(&server.log)), (3, vec![0]));
    // Without the marker, so that the first one is open again.
    server.log.truncate_to(Offset(2), LeaderEpoch(1)).unwrap();
    assert_eq!(server.stable(), 1);
    // Without its records.
    server.log.truncate_to(Offset(1), LeaderEpoch(1)).unwrap();
    assert_eq!(server.stable(), 1);
    server.log.begin_epoch(LeaderEpoch(2), LogMode::Leading).unwrap();
    // The offsets are used again by a committed transaction. No old index entry hides it.
    server.write(1, 0, 0, 1).unwrap();
    server.end(1, 0, Outcome::Commit).unwrap();
    server.commit();
    assert_eq!((server.stable(), committed(&server.log)), (3, vec![0, 1]));
    let server = server.restart(true);
    assert_eq!(committed(&server.log), [0, 1]);
}

#[test]
fn t21_a_new_leader_does_not_take_the_tail_above_its_high_watermark_for_committed() {
    let (leader, follower) = (Server::new(small()), Server::new(small()));
    follower.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
    leader.plain();
    leader.write(1, 0, 0, 1).unwrap();
    leader.end(1, 0, Outcome::Abort).unwrap();
    leader.write(2, 0, 0, 1).unwrap();
    leader.end(2, 0, Outcome::Commit).unwrap();
    leader.replicate_to(&follower);
    follower.log.set_high_watermark(Offset(1));
    follower.log.begin_epoch(LeaderEpoch(1), LogMode::Leading).unwrap();
    for high_watermark in 1..=5 {
        follower.log.set_high_watermark(Offset(high_watermark));
        // First the aborted transaction, then the committed one.
        let stable = [0, 1, 1, 3, 3, 5][high_watermark as usize];
        assert_eq!(follower.stable(), stable);
        let expected: &[i64] = if stable == 5 { &[0, 3] } else { &[0] };
        assert_eq!(committed(&follower.log), expected);
    }
}

#[test]
fn t22_a_snapshot_with_an_open_transaction_gives_the_right_last_stable_offset() {
    for clean in [true, false] {
        let server = Server::new(small());
        server.plain();
        server.write(1, 0, 0, 1).unwrap();
        server.commit();
        // Nothing follows the snapshot that a clean stop writes.
        let server = server.restart(clean);
        server.log.set_high_watermark(Offset(2));
        assert_eq!(server.stable(), 1);
        // Records of the transaction are deleted, but it stays open.
        server.log.delete_records(Offset(2)).unwrap();
        assert_eq!(server.stable(), 2);
        let server = server.restart(clean);
        server.plain();
        server.commit();
        assert_eq!(server.stable(), 2);
        server.end(1, 0, Outcome::Commit).unwrap();
        server.commit();
        assert_eq!((server.stable(), committed(&server.log)), (4, vec![2]));
    }
}

#[test]
fn t23_a_marker_of_an_earlier_transaction_does_not_end_the_next_one() {
    let server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    server.end(1, 0, Outcome::Abort).unwrap();
    server.write(1, 1, 0, 1).unwrap();
    assert!(server.end(1, 0, Outcome::Abort).unwrap().duplicate);
    assert_eq!(server.log.log_end_offset(), Offset(3));
    server.end(1, 1, Outcome::Commit).unwrap();
    server.commit();
    assert_eq!(committed(&server.log), [2]);
}

/// The records, their marker and the cleanings are in several groups of segments.
#[test]
fn t24_compaction_keeps_a_marker_as_long_as_records_of_its_transaction() {
    let config = LogConfig { delete_retention_ms: DAY, ..compact() };
    let server = Server::new(config);
    let put = |key: &str, value: &str, stamp| {
        let batch = keyed(&[row(key, Some(value))], NOW, Compression::None, stamp);
        server.log.append_as_leader(&batch, EPOCH, NOW).unwrap().base_offset
    };
    let filler = "x".repeat(1_300);
    let fill = |count| {
        for i in 0..count {
            put(&format!("filler-{i}"), &filler, ProducerStamp::NONE);
        }
    };
    let in_transaction = |id, sequence| ProducerStamp { transactional: true, ..stamp(id, 0, sequence) };
    let old = put("b", "from before", ProducerStamp::NONE);
    let first = put("a", "committed", in_transaction(1, 0));
    let aborted = put("b", "aborted", in_transaction(2, 0));
    fill(3);
    let marker = server.end(1, 0, Outcome::Commit).unwrap().last_offset;
    let abort = server.end(2, 0, Outcome::Abort).unwrap().last_offset;
    // These producers write no more, but they are known.
    let later = |day: i64| NOW.saturating_add_millis(day * DAY);
    let markers = || {
        let bytes = read_from(&server.log, Offset(0), ReadBound::LogEnd);
        let headers = BatchIter::new(&bytes).map(|batch| batch.unwrap().header);
        headers
            .filter(|header| header.attributes.is_control())
            .map(|header| header.base_offset)
            .collect::<Vec<_>>()
    };
    let clean_at = |day| {
        fill(2);
        server.commit();
        clean(&server.manager, later(day), 1 << 16).unwrap();
    };
    clean_at(0);
    assert_eq!(markers(), [marker, abort]);
    let left = committed(&server.log);
    assert!(left.contains(&old.get()) && left.contains(&first.get()) && !left.contains(&aborted.get()));
    clean_at(5);
    assert_eq!(markers(), [marker, abort], "the last batch of a known producer stays");
    // The producers are forgotten.
    server.manager.housekeeping(later(10));
    clean_at(10);
    assert_eq!(markers(), [marker], "the records of the other one are gone since day 0");
    put("a", "newer", ProducerStamp::NONE);
    clean_at(11);
    assert!(!committed(&server.log).contains(&first.get()));
    assert_eq!(markers(), [marker], "a reader that has read the record may need the marker");
    clean_at(13);
    assert_eq!(markers(), []);
    assert_eq!(server.stable(), server.log.log_end_offset().get());
}

#[test]
fn t24_a_topic_of_empty_markers_is_cheap() {
    let server = Server::new(LogConfig { delete_retention_ms: DAY, ..compact() });
    for epoch in 0..3_000 {
        server.end(1, epoch, Outcome::Abort).unwrap();
    }
    server.commit();
    assert_eq!((committed(&server.log).len(), server.stable()), (0, 3_000));
    // The first cleaning sets the time until which the markers stay, and the second removes them. The other
    // ones merge the small segments.
    for day in [0, 2, 3, 4] {
        server.plain_with_key();
        server.commit();
        clean(&server.manager, NOW.saturating_add_millis(day * DAY), 1 << 16).unwrap();
    }
    assert!(server.log.size_bytes() < 3_000, "{} bytes", server.log.size_bytes());
    let names = server.sim.list(&Path::new(DIR).join("t-0")).unwrap();
    assert!(names.iter().all(|entry| !entry.name.ends_with(".txnindex")));
    let follower = Server::new(compact());
    follower.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
    server.replicate_to(&follower);
    assert_eq!(follower.log.producers(false, 9)[0].producer_epoch, ProducerEpoch(3_000));
}

#[test]
fn an_abort_marker_holds_readers_back_until_it_is_committed_also_after_a_restart() {
    let server = Server::new(small());
    server.write(1, 0, 0, 2).unwrap();
    server.commit();
    server.end(1, 0, Outcome::Abort).unwrap();
    let server = server.restart(true);
    assert_eq!((server.log.high_watermark(), server.stable()), (Offset(2), 0));
    server.commit();
    assert_eq!((server.stable(), committed(&server.log)), (3, vec![]));
}

#[test]
fn retention_deletes_the_start_of_open_transactions_and_their_ends_still_count() {
    let by_size = LogConfig { retention_bytes: Some(3_000), ..small() };
    let by_age = LogConfig { retention_ms: Some(DAY / 2), segment_ms: 7 * DAY, ..small() };
    let restarts = [None, Some(true), Some(false)];
    for (config, clean) in [by_size, by_age].iter().flat_map(|config| restarts.map(|clean| (config, clean))) {
        let mut server = Server::new(config.clone());
        let (epoch, later) = (server.epoch(), Timestamp(NOW.0 + DAY));
        let mut kept = Vec::new();
        for sequence in 0..60 {
            let now = if sequence < 40 { NOW } else { later };
            for id in [1, 2] {
                let appended = server.log.append_as_leader(&in_transaction(id, 0, sequence, 1), epoch, now);
                kept.extend((id == 2).then_some(appended.unwrap().base_offset.get()));
            }
        }
        server.commit();
        assert!(server.log.apply_retention(later).unwrap() > 0);
        if let Some(clean) = clean {
            server = server.restart(clean);
            server.log.set_high_watermark(server.log.log_end_offset());
        }
        let start = server.log.log_start_offset().get();
        assert!(start > 0 && start < 110, "{start}");
        assert_eq!(server.stable(), start, "both transactions are still open");
        server.end(1, 0, Outcome::Abort).unwrap();
        server.commit();
        assert_eq!(committed(&server.log), [0; 0]);
        server.end(2, 0, Outcome::Commit).unwrap();
        server.commit();
        kept.retain(|offset| *offset >= start);
        assert_eq!(committed(&server.log), kept, "{clean:?}");
    }
}

#[test]
fn an_open_transaction_can_be_aborted_without_its_coordinator() {
    let server = Server::new(small());
    server.plain();
    let first = server.write(1, 6, 0, 1).unwrap().base_offset;
    let abort = |first| server.log.end_transaction(ProducerId(1), first, Outcome::Abort, EPOCH, NOW);
    assert_eq!(code(abort(Offset(0))), ErrorCode::InvalidTransactionState);
    abort(first).unwrap();
    assert_eq!(code(abort(first)), ErrorCode::InvalidTransactionState);
    assert_eq!(code(server.write(1, 6, 1, 1)), ErrorCode::InvalidProducerEpoch);
    // The coordinator's marker comes later.
    assert!(server.end(1, 6, Outcome::Commit).unwrap().duplicate);
    server.commit();
    assert_eq!((server.stable(), committed(&server.log)), (3, vec![0]));
}

#[test]
fn open_transactions_come_first_when_producers_are_listed() {
    let server = Server::new(small());
    for id in 1..=5 {
        server.write(id, 0, 0, 1).unwrap();
    }
    for id in [1, 2, 4] {
        server.end(id, 0, Outcome::Commit).unwrap();
    }
    let ids = |only_open, limit| {
        let found = server.log.producers(only_open, limit);
        found.iter().map(|entry| entry.producer_id.get()).collect::<Vec<_>>()
    };
    assert_eq!(ids(false, 9), [1, 2, 3, 4, 5]);
    assert_eq!((ids(true, 9), ids(false, 3), ids(true, 1)), (vec![3, 5], vec![1, 3, 5], vec![3]));
    assert!(server.log.has_open_transaction(ProducerId(3), ProducerEpoch(0)));
    assert!(!server.log.has_open_transaction(ProducerId(3), ProducerEpoch(1)));
    assert!(!server.log.has_open_transaction(ProducerId(1), ProducerEpoch(0)));
}
