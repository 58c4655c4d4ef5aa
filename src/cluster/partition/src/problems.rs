//! Problems on this broker that last until somebody repairs them. `thalweg cluster health`, `DescribeBroker`
//! and a metric report them.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// What kind of problem it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemKind {
    /// Records are damaged or missing, and no replica has a copy.
    DamagedData,
    /// Data that the metadata does not know was set aside.
    DataSetAside,
    /// A disk is full.
    FullDisk,
    /// The machine's clock differs from the leading controller's.
    WrongClock,
    /// This broker cannot reach another service.
    Unreachable,
    /// A partition has no leader.
    WaitingPartition,
    /// A transaction is open, and no coordinator knows its outcome.
    UnknownOutcome,
    /// The object store cannot be used, or another cluster has used this cluster's folder in it.
    ObjectStore,
    /// Retention or compaction waits for a coordinator, for a queue that does not read the topic, or for a queue or
    /// a consumer group that is far behind.
    HeldRetention,
    /// The newest complete restore point is too old, or a restore cannot continue.
    Backup,
    /// A mirror cannot copy something, or its copy lacks something.
    Mirror,
}

impl ProblemKind {
    /// Every kind.
    pub const ALL: [ProblemKind; 11] = [
        ProblemKind::DamagedData,
        ProblemKind::DataSetAside,
        ProblemKind::FullDisk,
        ProblemKind::WrongClock,
        ProblemKind::Unreachable,
        ProblemKind::WaitingPartition,
        ProblemKind::UnknownOutcome,
        ProblemKind::ObjectStore,
        ProblemKind::HeldRetention,
        ProblemKind::Backup,
        ProblemKind::Mirror,
    ];

    /// The kind's name in metrics and in the broker's log.
    pub fn label(self) -> &'static str {
        match self {
            ProblemKind::DamagedData => "damaged_data",
            ProblemKind::DataSetAside => "data_set_aside",
            ProblemKind::FullDisk => "full_disk",
            ProblemKind::WrongClock => "wrong_clock",
            ProblemKind::Unreachable => "unreachable",
            ProblemKind::WaitingPartition => "waiting_partition",
            ProblemKind::UnknownOutcome => "unknown_outcome",
            ProblemKind::ObjectStore => "object_store",
            ProblemKind::HeldRetention => "held_retention",
            ProblemKind::Backup => "backup",
            ProblemKind::Mirror => "mirror",
        }
    }
}

/// One problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// A partition such as `orders-0`, a path, or empty for the whole broker.
    pub subject: String,
    /// One sentence that names the cause.
    pub message: String,
    /// A command or a step that helps; empty if the cluster repairs it by itself.
    pub remedy: String,
}

/// The problems that this broker has now, one for each kind and subject.
#[derive(Debug, Default)]
pub struct Problems {
    known: Mutex<BTreeMap<(ProblemKind, String), Problem>>,
}

impl Problems {
    /// Adds a problem, or replaces the one of the same kind and subject. See [`Problem`] for the texts.
    pub fn set(
        &self,
        kind: ProblemKind,
        subject: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let problem =
            Problem { kind, subject: subject.to_owned(), message: message.into(), remedy: remedy.into() };
        let before = self.known.lock().insert((kind, subject.to_owned()), problem.clone());
        if before.as_ref() != Some(&problem) {
            tracing::warn!(kind = kind.label(), subject, remedy = problem.remedy, "{}", problem.message);
        }
    }

    /// Removes a problem, if there is one.
    pub fn clear(&self, kind: ProblemKind, subject: &str) {
        if self.known.lock().remove(&(kind, subject.to_owned())).is_some() {
            tracing::info!(kind = kind.label(), subject, "a problem is over");
        }
    }

    /// Removes the problems of a kind, except those for whose subject `stays` is true.
    pub fn clear_except(&self, kind: ProblemKind, stays: impl Fn(&str) -> bool) {
        let subjects = self
            .known
            .lock()
            .keys()
            .filter(|(known, _)| *known == kind)
            .map(|(_, subject)| subject.clone())
            .collect::<Vec<_>>();
        subjects.iter().filter(|subject| !stays(subject)).for_each(|subject| self.clear(kind, subject));
    }

    /// The number of problems of a kind.
    pub fn count(&self, kind: ProblemKind) -> u64 {
        self.known.lock().keys().filter(|(known, _)| *known == kind).count() as u64
    }

    /// At most `most` problems, sorted by kind and subject.
    pub fn list(&self, most: usize) -> Vec<Problem> {
        self.known.lock().values().take(most).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_listed_until_it_is_cleared() {
        let problems = Problems::default();
        problems.set(ProblemKind::FullDisk, "/data", "the disk is full", "make room");
        problems.set(ProblemKind::FullDisk, "/data", "the disk is still full", "make room");
        problems.set(ProblemKind::WrongClock, "", "the clock is 1 hour ahead", "");
        assert_eq!((problems.count(ProblemKind::FullDisk), problems.count(ProblemKind::DamagedData)), (1, 0));
        let listed = problems.list(10);
        assert_eq!(listed.len(), 2);
        assert_eq!(listed[0].message, "the disk is still full");
        problems.clear(ProblemKind::FullDisk, "/data");
        problems.clear(ProblemKind::FullDisk, "/never");
        assert_eq!(problems.list(10).len(), 1);
        assert!(problems.list(0).is_empty());
    }
}
