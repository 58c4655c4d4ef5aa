//! [`Runs`]: recognizes sequential readers by their offsets. Most readers keep no state in the broker.

use crate::Folder;
use crate::cache::READER_TIMEOUT;
use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;
use thalweg_types::Offset;
use tokio::time::Instant;

/// The most runs that are remembered for one partition.
const MAX_RUNS: usize = 16;
/// How often to forget the runs whose readers are gone.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The recent reads of all partitions.
#[derive(Default)]
pub struct Runs {
    /// The run that was continued last is at the end.
    partitions: HashMap<Folder, Vec<Run>>,
    next_sweep: Option<Instant>,
}

/// Reads of which each continues the one before.
struct Run {
    last_read: Range<Offset>,
    /// The bytes that were read, without those of the first read.
    bytes: usize,
    /// Whether the reader has asked for records again, and they were evicted meanwhile.
    is_wasteful: bool,
    read_at: Instant,
}

impl Runs {
    /// The number of partitions that have readers.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Notes that a reader has got these offsets, with this size.
    pub fn note_read(&mut self, partition: &Folder, offsets: Range<Offset>, bytes: usize, now: Instant) {
        if offsets.is_empty() {
            return;
        }
        let runs = self.partitions.entry(partition.clone()).or_default();
        let mut run = Run { last_read: offsets.clone(), bytes: 0, is_wasteful: false, read_at: now };
        let continued =
            runs.iter().rposition(|run| (offsets.start..=offsets.end).contains(&run.last_read.end));
        if let Some(before) = continued.map(|at| runs.remove(at)) {
            let new_offsets = offsets.end.get() - before.last_read.end.get();
            let new_share = new_offsets as f64 / (offsets.end.get() - offsets.start.get()) as f64;
            run.bytes = before.bytes.saturating_add((bytes as f64 * new_share) as usize);
            run.is_wasteful = before.is_wasteful;
        } else if runs.len() == MAX_RUNS {
            runs.remove(0);
        }
        runs.push(run);
    }

    /// Notes that the cache lacks the offset at which a read begins. Returns whether the reader can be trusted
    /// to use as many bytes as it asks for. The first reader of a partition is not trusted yet.
    pub fn note_miss(&mut self, partition: &Folder, from: Offset) -> bool {
        let Some(runs) = self.partitions.get_mut(partition) else { return false };
        if let Some(run) = runs.iter().rfind(|run| run.last_read.end == from) {
            return !run.is_wasteful;
        }
        let Some(run) = runs.iter_mut().rfind(|run| run.last_read.contains(&from)) else { return true };
        run.is_wasteful = true;
        false
    }

    /// How many bytes were read in order up to this offset.
    pub fn bytes_before(&self, partition: &Folder, offset: Offset) -> usize {
        let mut runs = self.partitions.get(partition).into_iter().flatten();
        runs.rfind(|run| run.last_read.end == offset).map_or(0, |run| run.bytes)
    }

    /// Forgets the runs whose readers are gone.
    pub fn expire(&mut self, now: Instant) {
        if self.next_sweep.is_some_and(|due| now < due) {
            return;
        }
        self.next_sweep = Some(now + SWEEP_INTERVAL);
        self.partitions.retain(|_, runs| {
            runs.retain(|run| now - run.read_at < READER_TIMEOUT);
            !runs.is_empty()
        });
    }
}
