//! [`Status`]: what one broker knows about a mirror's progress. It is only in memory.

use crate::chain;
use crate::problem::{Findings, Problem, shortened};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::Phase;
use thalweg_proto::internal::v1::GetMirrorStatusResponse;
use thalweg_proto::v1;
use thalweg_types::{Offset, PartitionId, Timestamp, TopicId};
use tokio::time::Instant;

/// A problem that may pass by itself is shown when it has lasted this long. Most changes of a leader are quicker.
const PATIENCE: Duration = Duration::from_secs(5);

/// Names a partition of this cluster.
pub type PartitionKey = (TopicId, PartitionId);

/// One broker's part of a mirror.
#[derive(Default)]
pub struct Status {
    /// The unpromoted partitions that this broker leads.
    pub led: Mutex<BTreeMap<PartitionKey, Arc<Led>>>,
    /// Set while this is the elected broker.
    pub following: Mutex<Option<Following>>,
    /// The bytes that this broker has appended.
    pub copied_bytes: AtomicU64,
}

/// A mirrored partition that this broker leads.
pub struct Led {
    pub partition: Arc<Partition>,
    pub progress: Mutex<CopyProgress>,
}

/// How far the copy of a partition is.
pub struct CopyProgress {
    /// The source's log start at the last contact.
    pub source_start: Offset,
    /// The source's high watermark at the last contact.
    pub source_end: Option<Offset>,
    /// When the log last had all records of the source, or when this broker began to lead.
    pub caught_up: Instant,
    /// How long the log may have lacked records when this broker began to lead. Zero once it has had all.
    behind_before: Duration,
    /// By the wall clock: when the log last had all records of the source, or had none at all.
    pub complete_at: Option<Timestamp>,
    /// An end that the source had, and when. The log has not reached it yet.
    target: Option<(Offset, Instant)>,
    /// Why the last attempt has failed, and since when attempts fail.
    problem: Option<(Problem, Instant)>,
}

/// The state of the work that only the elected broker does.
pub struct Following {
    /// When this broker began that work.
    pub since: Instant,
    /// When the group offsets that were committed last were read.
    pub offsets_read_at: Option<Instant>,
    /// Whether the source exports the features' state.
    pub carries_state: bool,
    /// When the state that was imported last was read.
    pub state_read_at: Option<Instant>,
    /// The last findings of each kind of work, and since when it has had problems.
    findings: BTreeMap<&'static str, (Findings, Instant)>,
}

/// The values for the metrics of one mirror.
#[derive(Debug, Default)]
pub struct Figures {
    /// The bytes that this broker has appended.
    pub copied_bytes: u64,
    /// The offsets that the partitions of this broker lack.
    pub lag: u64,
    /// The longest time since one of them had all records.
    pub lag_time: Duration,
    /// The age of the group offsets. Only the elected broker has this and the next field.
    pub offsets_age: Option<Duration>,
    /// The number of topics in each state.
    pub topics: BTreeMap<&'static str, u64>,
}

impl Led {
    /// `behind_ms`: how long ago the log is known to have had all records.
    pub fn new(partition: Arc<Partition>, behind_ms: i64) -> Led {
        let progress = CopyProgress {
            source_start: Offset::ZERO,
            source_end: None,
            caught_up: Instant::now(),
            behind_before: Duration::from_millis(behind_ms.max(0).unsigned_abs()),
            complete_at: None,
            target: None,
            problem: None,
        };
        Led { partition, progress: Mutex::new(progress) }
    }

    /// Notes why the partition is not copied.
    pub fn report(&self, problem: Problem) {
        let known = &mut self.progress.lock().problem;
        *known = Some((problem, known.as_ref().map_or_else(Instant::now, |(_, since)| *since)));
    }

    /// Notes that the partition is copied.
    pub fn end_problem(&self) {
        self.progress.lock().problem = None;
    }

    /// Notes the bounds that the source had at `asked`, after the batches of that response are appended.
    pub fn note_source(&self, start: Offset, end: Offset, asked: Instant, now: Timestamp) {
        let own_end = self.partition.log().log_end_offset();
        let progress = &mut *self.progress.lock();
        if end < Offset::ZERO {
            return;
        }
        progress.source_start = start;
        progress.source_end = Some(end.max(own_end));
        let reached = match progress.target {
            _ if own_end >= end => Some(Instant::now()),
            Some((target, at)) if own_end >= target => Some(at),
            _ => None,
        };
        if let Some(at) = reached {
            progress.caught_up = at;
            progress.behind_before = Duration::ZERO;
            progress.complete_at = Some(now.saturating_add_millis(-millis(at.elapsed())));
            progress.target = None;
        }
        if own_end < end {
            progress.target.get_or_insert((end, asked));
        }
    }

    /// Why the partition lacks records of its source, or does not get new ones.
    fn problem<'a>(&self, progress: &'a CopyProgress) -> Option<&'a str> {
        if self.partition.has_damaged_records() {
            return Some(
                "it has damaged records in this cluster; if no replica repairs them, copy the topic again",
            );
        }
        let shown = progress.problem.as_ref().filter(|(problem, since)| is_shown(problem, *since));
        shown.map(|(problem, _)| problem.message.as_str())
    }

    /// The offsets that the source had at the last contact, and that are not committed here.
    fn lag(&self, progress: &CopyProgress) -> Option<i64> {
        Some((progress.source_end?.get() - self.partition.log().high_watermark().get()).max(0))
    }
}

impl CopyProgress {
    /// The time since the log had all records of the source, or an upper limit for it.
    fn behind(&self) -> Duration {
        self.behind_before + self.caught_up.elapsed()
    }
}

impl Following {
    pub fn new() -> Following {
        Following {
            since: Instant::now(),
            offsets_read_at: None,
            carries_state: false,
            state_read_at: None,
            findings: BTreeMap::new(),
        }
    }

    /// When the oldest of the copied offsets and state was read. `None` if some has not been copied yet.
    fn read_at(&self) -> Option<Instant> {
        if self.carries_state { self.offsets_read_at.min(self.state_read_at) } else { self.offsets_read_at }
    }

    /// Replaces the findings of one kind of work.
    pub fn set(&mut self, work: &'static str, findings: Findings) {
        let troubled = self.findings.get(work).filter(|(before, _)| !before.problems.is_empty());
        let since = troubled.map_or_else(Instant::now, |(_, since)| *since);
        self.findings.insert(work, (findings, since));
    }
}

impl Status {
    /// The status as other brokers get it.
    pub fn report(&self) -> GetMirrorStatusResponse {
        let mut topics: BTreeMap<TopicId, v1::MirrorTopic> = BTreeMap::new();
        for ((id, _), led) in self.led.lock().iter() {
            let at = led.partition.topic_partition();
            let progress = led.progress.lock();
            let one = v1::MirrorTopic {
                name: at.topic.to_string(),
                partitions: 1,
                lag: led.lag(&progress),
                lag_ms: Some(millis(progress.behind())),
                problem: led.problem(&progress).map(|problem| format!("{at}: {problem}")).unwrap_or_default(),
                ..Default::default()
            };
            match topics.get_mut(id) {
                Some(sum) => add(sum, one),
                None => _ = topics.insert(*id, one),
            }
        }
        let mut report =
            GetMirrorStatusResponse { topics: topics.into_values().collect(), ..Default::default() };
        if let Some(following) = &*self.following.lock() {
            report.offsets_age_ms = following.read_at().map(|at| millis(at.elapsed()));
            for (findings, since) in following.findings.values() {
                let shown = findings.problems.iter().filter(|problem| is_shown(problem, *since));
                report.problems.extend(shown.map(|problem| problem.message.clone()));
                report.notes.extend(findings.notes.iter().cloned());
            }
            report.problems.sort();
            report.problems.dedup();
            // A failover needs the lags of earlier mirrors, so they must not be cut off.
            report.notes.sort_by_key(|note| !chain::is_note(note));
        }
        GetMirrorStatusResponse {
            problems: shortened(report.problems),
            notes: shortened(report.notes),
            ..report
        }
    }

    pub fn figures(&self, image: &MetadataImage, name: &str) -> Figures {
        let mut figures =
            Figures { copied_bytes: self.copied_bytes.load(Ordering::Relaxed), ..Default::default() };
        for led in self.led.lock().values() {
            let progress = led.progress.lock();
            figures.lag = figures.lag.saturating_add(led.lag(&progress).unwrap_or(0).unsigned_abs());
            figures.lag_time = figures.lag_time.max(progress.behind());
        }
        let following = self.following.lock();
        let Some((following, mirror)) = following.as_ref().zip(image.mirrors().get(name)) else {
            return figures;
        };
        figures.topics =
            ["mirroring", "paused", "failed", "promoting", "promoted"].map(|state| (state, 0)).into();
        for (_, origin) in image.topics_of_mirror(name) {
            let state = match origin.phase {
                Phase::Copying if mirror.pause.is_some() => "paused",
                Phase::Copying => "mirroring",
                Phase::Failed(_) => "failed",
                Phase::Promoting { .. } => "promoting",
                Phase::Promoted(_) | Phase::Released => "promoted",
            };
            *figures.topics.entry(state).or_default() += 1;
            if origin.phase.is_read_only() {
                figures.offsets_age = Some(following.read_at().unwrap_or(following.since).elapsed());
            }
        }
        figures
    }
}

/// Adds more partitions to the figures of a topic.
pub fn add(sum: &mut v1::MirrorTopic, more: v1::MirrorTopic) {
    sum.partitions += more.partitions;
    sum.lag = sum.lag.zip(more.lag).map(|(one, other)| one.saturating_add(other));
    sum.lag_ms = sum.lag_ms.zip(more.lag_ms).map(|(one, other)| one.max(other));
    if sum.problem.is_empty() {
        sum.problem = more.problem;
    }
}

fn is_shown(problem: &Problem, since: Instant) -> bool {
    problem.is_permanent || since.elapsed() >= PATIENCE
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
