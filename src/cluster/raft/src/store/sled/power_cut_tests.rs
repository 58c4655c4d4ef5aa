//! Simulates a power failure during every batch. All earlier batches must be there afterwards.
//!
//! sled's threads write several segments at the same time, so the disk may have a mixture of the old and the
//! new content. The tests create such mixtures and open the store from them. One rule limits them: sled's
//! writes are synchronous, so a segment is written only after all that its header calls durable.

use super::SledStore;
use crate::store::{EntryKind, HardState, Identity, LogEntry, RaftStore, Snapshot, SnapshotMeta, WriteBatch};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;
use thalweg_types::NodeId;

/// The size of sled's segments. sled reuses its file in these units.
const SEGMENT: usize = 512 << 10;
/// The page cache writes whole pages of this size.
const PAGE: usize = 4 << 10;

type Hook = Box<dyn FnMut()>;

thread_local! {
    static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

/// Called by the store after each batch is written.
pub(super) fn after_batch() {
    // The hook opens other stores. Their batches must not call the hook.
    let Some(mut hook) = HOOK.take() else { return };
    hook();
    HOOK.set(Some(hook));
}

/// Generates the same numbers in every run.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}

/// The disk under a running store.
struct Disk {
    live: PathBuf,
    cut: PathBuf,
    /// The content of sled's file after the last batch.
    durable: Vec<u8>,
    random: Random,
    /// The last step whose write has returned.
    acknowledged: Rc<Cell<u64>>,
    cuts: Rc<Cell<u64>>,
}

impl Disk {
    /// Simulates two power failures: one that mixes whole segments, and one that mixes single pages.
    fn cut_power(&mut self) {
        let written = fs::read(self.live.join("sled/db")).unwrap();
        let old = self.durable.chunks(SEGMENT).chain(std::iter::repeat(&[][..]));
        let changed = written.chunks(SEGMENT).zip(old).filter(|(new, old)| new != old).count();
        // A write that changes only one segment can lose little, so check only some of these.
        if changed < 2 && self.random.below(2) > 0 {
            self.durable = written;
            return;
        }
        for unit in [SEGMENT, PAGE] {
            let mut left = written.clone();
            for (at, piece) in left.chunks_mut(unit).enumerate() {
                if self.random.below(2) == 0 {
                    continue;
                }
                let old = self.durable.get(at * unit..).unwrap_or_default();
                let there = old.len().min(piece.len());
                piece[..there].copy_from_slice(&old[..there]);
                piece[there..].fill(0);
            }
            self.complete_durable_writes(&written, &mut left);
            // sled shortens its file only after the batch is durable.
            left.extend_from_slice(self.durable.get(left.len()..).unwrap_or_default());
            self.check_cut(&left);
        }
        self.durable = written;
    }

    /// Adds to `left` all that was durable before sled began any of the segments that have reached the disk.
    fn complete_durable_writes(&self, written: &[u8], left: &mut [u8]) {
        let has_begun = |at: usize, segment: &[u8]| {
            let mut old = self.durable.chunks(SEGMENT).nth(at).unwrap_or_default().to_vec();
            old.extend_from_slice(&vec![0; SEGMENT - old.len()]);
            !old.starts_with(segment)
        };
        let segments = left.chunks(SEGMENT).zip(written.chunks(SEGMENT)).enumerate();
        let begun = segments.filter(|(at, (left, _))| has_begun(*at, left));
        let Some(durable) = begun.map(|(_, (_, new))| positions(new).1).max() else { return };
        for (left, new) in left.chunks_mut(SEGMENT).zip(written.chunks(SEGMENT)) {
            let bytes = (durable + 1).saturating_sub(positions(new).0).clamp(0, new.len() as i64) as usize;
            left[..bytes].copy_from_slice(&new[..bytes]);
        }
    }

    /// Opens the store in the state that the next start would find.
    fn check_cut(&self, db: &[u8]) {
        _ = fs::remove_dir_all(&self.cut);
        fs::create_dir_all(self.cut.join("sled")).unwrap();
        for file in fs::read_dir(self.live.join("sled")).unwrap() {
            let file = file.unwrap();
            if file.file_type().unwrap().is_file() && file.file_name() != "db" {
                fs::copy(file.path(), self.cut.join("sled").join(file.file_name())).unwrap();
            }
        }
        fs::write(self.cut.join("sled/db"), db).unwrap();
        let acknowledged = self.acknowledged.get();
        let store = SledStore::open(&self.cut, identity())
            .unwrap_or_else(|error| panic!("after step {acknowledged} the store does not open: {error}"));
        check(&store, acknowledged);
        self.cuts.set(self.cuts.get() + 1);
    }
}

/// Two positions in sled's log from the header of a segment: where the segment starts, and the last byte that
/// was durable when the segment was begun.
fn positions(segment: &[u8]) -> (i64, i64) {
    let position = |at: usize| i64::from_le_bytes(segment[at..at + 8].try_into().unwrap()) ^ i64::MAX;
    // A free segment has a header of zeros.
    if position(4) == i64::MAX { (i64::MAX, -1) } else { (position(4), position(12)) }
}

fn identity() -> Identity {
    Identity { cluster_id: None, node_id: NodeId(1) }
}

/// The data of an entry or snapshot. It is different for each step.
fn content(step: u64, bytes: usize) -> Bytes {
    let mut data = vec![0; bytes];
    for (at, piece) in data.chunks_mut(256).enumerate() {
        piece.fill((step as usize * 7 + at) as u8);
    }
    data.into()
}

fn entry_bytes(step: u64) -> usize {
    [40, 900, 6_000, 70_000][step as usize % 4]
}

fn snapshot_bytes(step: u64) -> usize {
    if step.is_multiple_of(20) { 4 << 20 } else { 100_000 }
}

/// Step `n` appends entry `n` in term `n` with a vote for `n`. Every tenth step also takes a snapshot and
/// compacts the log.
fn take(store: &mut SledStore, step: u64) {
    let entry = LogEntry {
        index: step,
        term: step,
        kind: EntryKind::Command,
        data: content(step, entry_bytes(step)),
    };
    let hard_state = Some(HardState { term: step, vote: step, commit: step });
    store.write(WriteBatch { entries: vec![entry], hard_state, ..WriteBatch::default() }).unwrap();
    if step.is_multiple_of(10) {
        let meta = SnapshotMeta { index: step, term: step, ..SnapshotMeta::default() };
        let snapshot = Some(Snapshot { meta, data: content(step, snapshot_bytes(step)) });
        store.write(WriteBatch { snapshot, ..WriteBatch::default() }).unwrap();
        store.compact(step - 5).unwrap();
    }
}

/// Checks that the last acknowledged step is complete, and that the next one is either complete or missing.
fn check(store: &SledStore, acknowledged: u64) {
    let summary = store.summary().unwrap();
    let HardState { term, vote, commit } = summary.hard_state;
    assert!(term == acknowledged || term == acknowledged + 1, "term {term} after step {acknowledged}");
    assert_eq!((vote, commit, summary.last_index), (term, term, term), "after step {acknowledged}");
    for index in summary.log_start.0 + 1..=summary.last_index {
        let found = store.entries(index, index + 1, u64::MAX).unwrap().remove(0);
        assert_eq!((found.term, &found.data), (index, &content(index, entry_bytes(index))));
    }
    let snapshot = store.snapshot().unwrap();
    let taken = snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.index);
    assert!(taken + 10 > acknowledged, "the snapshot of {taken} after step {acknowledged}");
    if let Some(snapshot) = snapshot {
        assert!(snapshot.data == content(taken, snapshot_bytes(taken)), "the snapshot of {taken} is damaged");
    }
}

#[test]
fn a_power_cut_loses_nothing_that_was_synced() {
    let folder = tempfile::tempdir().unwrap();
    let live = folder.path().join("live");
    let (acknowledged, cuts) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let mut store = SledStore::open(&live, identity()).unwrap();
    // Opening the store makes the whole file durable.
    let watch_disk = |seed| {
        let mut disk = Disk {
            durable: fs::read(live.join("sled/db")).unwrap(),
            cut: folder.path().join("cut"),
            live: live.clone(),
            random: Random(seed),
            acknowledged: Rc::clone(&acknowledged),
            cuts: Rc::clone(&cuts),
        };
        HOOK.set(Some(Box::new(move || disk.cut_power())));
    };
    watch_disk(1);
    let mut reopened = false;
    for step in 1..=45 {
        take(&mut store, step);
        acknowledged.set(step);
        if step == 30 {
            // The new process finds what the old one has left, and sled cleans up.
            drop(store);
            HOOK.set(None);
            store = SledStore::open(&live, identity()).unwrap();
            watch_disk(2);
            check(&store, step);
            reopened = true;
        }
    }
    HOOK.set(None);
    assert!(reopened && cuts.get() > 50, "only {} power cuts", cuts.get());
}
