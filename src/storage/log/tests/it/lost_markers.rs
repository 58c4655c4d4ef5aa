//! Transactions whose markers are lost, and writes beside a transaction.

use crate::derived_files::{folder, open};
use crate::harness::{NOW, produced, small, stamp};
use crate::transacted::{Server, committed};
use std::io::IoSlice;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{ReadBound, ReadError};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchIter, BatchRef, empty_batch};
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, Offset, ProducerId};

#[test]
fn the_marker_of_a_later_transaction_does_not_decide_the_open_one() {
    let server = Server::new(small());
    server.write(1, 0, 0, 2).unwrap();
    assert_eq!(server.write(1, 4, 0, 1).unwrap_err().code(), ErrorCode::ConcurrentTransactions);
    assert!(server.end(1, 4, Outcome::Abort).unwrap().duplicate);
    server.commit();
    assert_eq!(server.stable(), 0);
    server.log.end_transaction(ProducerId(1), Offset(0), Outcome::Commit, server.epoch(), NOW).unwrap();
    server.write(1, 5, 0, 1).unwrap();
    server.end(1, 5, Outcome::Commit).unwrap();
    server.commit();
    assert_eq!(committed(&server.log), [0, 1, 3]);
}

#[test]
fn a_write_in_a_transaction_is_no_duplicate_of_one_outside() {
    for (outside, first_sequence, restarts) in [(1, 0, false), (1, 0, true), (8, 0, false), (2, 2, true)] {
        let mut server = Server::new(small());
        let write_outside = |server: &Server, sequence| {
            server.log.append_as_leader(&produced(1, 1, stamp(1, 0, sequence)), server.epoch(), NOW)
        };
        (0..outside).for_each(|sequence| _ = write_outside(&server, sequence).unwrap());
        if restarts {
            server = server.restart(true);
        }
        let inside = server.write(1, 0, first_sequence, 1).unwrap();
        assert_eq!((inside.base_offset.get(), inside.duplicate), (outside.into(), false));
        assert!(server.write(1, 0, first_sequence, 1).unwrap().duplicate);
        if first_sequence == 0 {
            assert_eq!(write_outside(&server, 0).unwrap_err().code(), ErrorCode::InvalidRequest);
        } else {
            assert_eq!(server.write(1, 0, 0, 1).unwrap_err().code(), ErrorCode::OutOfOrderSequence);
        }
        assert!(!server.write(1, 0, first_sequence + 1, 1).unwrap().duplicate);
    }
}

/// The transactions of producers 1 and 2 begin in the first segment, and their markers are in the second one, which
/// is lost. Producer 1 has aborted. Their next transactions have the other outcomes.
fn without_markers(loses_index: bool) -> Server {
    let server = open(SimStorage::new(1), &small());
    let roll = |count| {
        while server.log.segment_count() < count {
            server.plain();
        }
        server.log.log_end_offset().get() - 1
    };
    server.write(1, 0, 0, 1).unwrap();
    server.write(2, 0, 0, 1).unwrap();
    let lost = folder().join(format!("{:020}.log", roll(2)));
    server.end(1, 0, Outcome::Abort).unwrap();
    server.end(2, 0, Outcome::Commit).unwrap();
    roll(3);
    for (id, outcome) in [(1, Outcome::Commit), (2, Outcome::Abort)] {
        server.write(id, 1, 0, 1).unwrap();
        server.end(id, 1, outcome).unwrap();
    }
    server.commit();
    server.manager.close(None).unwrap();
    let Server { sim, config, manager, log } = server;
    drop((manager, log));
    sim.lose(&lost).unwrap();
    if loses_index {
        sim.lose(&lost.with_extension("txnindex")).unwrap();
    }
    open(sim, &config)
}

#[test]
fn records_whose_outcome_is_lost_are_not_read() {
    let first = |server: Server| {
        server.log.read(Offset(0), 1, ReadBound::LastStable, true).map(|read| read.data.len())
    };
    assert!(matches!(first(without_markers(false)), Ok(0)), "the index knows that they are aborted");
    assert!(matches!(first(without_markers(true)), Err(ReadError::Damaged { .. })));
}

#[test]
fn dropped_markers_are_replaced() {
    for (loses_index, expected) in [(false, [false, true]), (true, [false, false])] {
        let server = without_markers(loses_index);
        let mut repair = server.log.begin_repair().unwrap().unwrap();
        while !repair.is_complete() {
            repair.continue_alone().unwrap();
        }
        repair.finish().unwrap();
        let counts = |server: &Server| {
            let (found, end) = (committed(&server.log), server.log.log_end_offset().get());
            assert_eq!([end - 4, end - 2].map(|offset| found.contains(&offset)), [true, false]);
            [0, 1].map(|offset| found.contains(&offset))
        };
        assert_eq!(counts(&server), expected);
        // A new replica has only the batches.
        let copy = Server::new(small());
        server.replicate_to(&copy);
        copy.commit();
        assert_eq!(counts(&copy), expected);
    }
}

/// An earlier release kept only the index entry of a marker that it gave up.
#[test]
fn an_abort_that_only_an_unchecked_index_knows_stays() {
    let server = Server::new(small());
    server.write(1, 0, 0, 1).unwrap();
    server.write(2, 0, 0, 1).unwrap();
    server.end(1, 0, Outcome::Abort).unwrap();
    server.end(2, 0, Outcome::Commit).unwrap();
    for (id, outcome) in [(1, Outcome::Commit), (2, Outcome::Abort)] {
        server.write(id, 1, 0, 1).unwrap();
        server.end(id, 1, outcome).unwrap();
    }
    server.commit();
    server.manager.close(None).unwrap();
    let stored = server.file("00000000000000000000.log");
    let keep = |batch: BatchRef<'_>| match batch.header.base_offset.get() {
        2 => empty_batch(Offset(2), Offset(3), server.epoch()).to_vec(),
        3 => Vec::new(),
        _ => batch.bytes.to_vec(),
    };
    let changed: Vec<u8> = BatchIter::new(&stored).flatten().flat_map(keep).collect();
    let Server { sim, config, manager, log } = server;
    drop((manager, log));
    let file = sim.open(&folder().join("00000000000000000000.log"), OpenMode::Truncate).unwrap();
    file.write_all_at(&mut [IoSlice::new(&changed)], 0).unwrap();
    assert_eq!(committed(&Server::on(sim, config).log), [1, 4]);
}
