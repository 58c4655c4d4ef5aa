//! Batches that are sent from their file. Only Linux can do that.
#![cfg(target_os = "linux")]

use crate::harness::{EPOCH, NOW, batch_of, flush, open, open_log, plain, small, stamp};
use crate::transacted::marker;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use tempfile::TempDir;
use thalweg_core::Offset;
use thalweg_core::batch::ProducerStamp;
use thalweg_core::compression::Compression;
use thalweg_core::stored_read::FileRange;
use thalweg_core::transaction::Outcome;
use thalweg_log::storage::{OpenMode, OsStorage, Storage};
use thalweg_log::{Log, LogConfig, LogManager, ReadBound};

const LARGE: usize = 40_000;

/// The folder is on the disk of the build, because a temporary one may be in memory.
fn folder() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn open_in(dir: &TempDir) -> (LogManager, Arc<Log>) {
    let config = LogConfig { segment_bytes: 1 << 20, write_caching: true, ..small() };
    let manager = open(&(Arc::new(OsStorage::new()) as Arc<dyn Storage>), dir.path(), &config).unwrap();
    let log = open_log(&manager, &config).unwrap();
    (manager, log)
}

fn append(log: &Log, batches: usize, size: usize) {
    for _ in 0..batches {
        log.append_as_leader(&plain(1, size), EPOCH, NOW).unwrap();
    }
    log.set_high_watermark(log.log_end_offset());
}

/// Where a read in place ends. Checks that it sends what a usual read returns.
fn end_of(log: &Log, from: i64, max_bytes: usize, bound: ReadBound) -> Option<i64> {
    let found = log.read_in_place(Offset(from), max_bytes, bound)?;
    let ((to, mut peer), mut got) = (UnixStream::pair().unwrap(), vec![0; found.size()]);
    std::thread::scope(|scope| {
        scope.spawn(|| peer.read_exact(&mut got).unwrap());
        let mut sent = 0;
        while sent < found.size() {
            sent += found.send(sent, to.as_fd()).unwrap();
        }
    });
    let usual = log.read(Offset(from), max_bytes, bound, false).unwrap();
    assert!(got == usual.data && found.next_offset == usual.next_offset);
    Some(found.next_offset.get())
}

#[test]
fn a_read_in_place_keeps_the_limits_of_a_usual_read() {
    let dir = folder();
    let (_manager, log) = open_in(&dir);
    append(&log, 30, LARGE);
    log.append_as_leader(&plain(1, LARGE), EPOCH, NOW).unwrap();
    assert_eq!(end_of(&log, 1, 130_000, ReadBound::Stored), Some(4));
    assert_eq!(end_of(&log, 4, usize::MAX, ReadBound::Stored), Some(26), "the end of the segment");
    assert_eq!(end_of(&log, 26, usize::MAX, ReadBound::Stored), Some(30), "the high watermark");
    assert_eq!(end_of(&log, 29, usize::MAX, ReadBound::Stored), None, "few bytes");
    append(&log, 1_000, 100);
    assert_eq!(end_of(&log, 31, usize::MAX, ReadBound::Stored), None, "small batches");
    log.raise_log_start(Offset(2));
    assert_eq!(end_of(&log, 1, 130_000, ReadBound::Stored), None);
}

#[test]
fn open_and_aborted_transactions_are_left_to_the_usual_read() {
    let dir = folder();
    let (_manager, log) = open_in(&dir);
    for (id, outcome) in [(1, Some(Outcome::Abort)), (2, Some(Outcome::Commit)), (3, None)] {
        let stamp = ProducerStamp { transactional: true, ..stamp(id, 0, 0) };
        log.append_as_leader(&batch_of(&[1], 2 * LARGE, Compression::None, stamp), EPOCH, NOW).unwrap();
        if let Some(outcome) = outcome {
            log.append_marker(&marker(id, 0, outcome), EPOCH, NOW).unwrap();
        }
    }
    log.set_high_watermark(log.log_end_offset());
    assert_eq!(end_of(&log, 0, usize::MAX, ReadBound::Stored), Some(5));
    assert_eq!(end_of(&log, 0, usize::MAX, ReadBound::StoredStable), None);
    assert_eq!(end_of(&log, 2, usize::MAX, ReadBound::StoredStable), Some(4));
}

#[test]
fn batches_that_are_unchecked_or_cut_off_are_not_sent() {
    let dir = folder();
    let (manager, log) = open_in(&dir);
    append(&log, 30, LARGE);
    flush(&manager, &log);
    manager.close(None).unwrap();
    drop((manager, log));
    let (_manager, log) = open_in(&dir);
    log.set_high_watermark(log.log_end_offset());
    assert_eq!(end_of(&log, 0, 130_000, ReadBound::Stored), None);
    log.read(Offset(0), 130_000, ReadBound::Stored, true).unwrap();
    let found = log.read_in_place(Offset(0), usize::MAX, ReadBound::Stored).unwrap();
    assert_eq!(found.next_offset, Offset(3));

    log.truncate_to(Offset(1), EPOCH).unwrap();
    append(&log, 3, LARGE);
    let (to, _peer) = UnixStream::pair().unwrap();
    assert!(found.send(0, to.as_fd()).is_err());
}

#[test]
fn a_file_can_be_shortened_by_its_unit_while_a_socket_has_its_bytes() {
    let dir = folder();
    let file = OsStorage::new().open(&dir.path().join("a"), OpenMode::Create).unwrap();
    file.write_all_at(&mut [std::io::IoSlice::new(&vec![7; 3 << 20])], 0).unwrap();
    let ((to, mut peer), position) = (UnixStream::pair().unwrap(), (2 << 20) + 100);
    let mut got = vec![0; file.send(to.as_fd(), position, 1_000).unwrap()];
    file.set_len(position - position % file.safe_cut_unit()).unwrap();
    peer.read_exact(&mut got).unwrap();
    assert_eq!(got, [7; 1_000]);
}
