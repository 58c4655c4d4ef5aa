//! [`Failures`]: decides which failures with the object store are lasting, and reports them as problems.

use crate::problems::{ProblemKind, Problems};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The remedy of a problem whose cause is in the object store.
pub(super) const RUNBOOK: &str = "see docs/runbooks/object-store.md";
/// The maximum number of failing subjects that are kept for one kind of work.
const MAX_SUBJECTS: usize = 10_000;

/// A kind of work with the object store. A broker reports at most one problem for each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Work {
    /// The subject of the problem. Each kind of work needs its own name.
    pub name: &'static str,
    /// The start of the problem's message. It says what the failure means for the user.
    pub consequence: &'static str,
}

/// The subjects, such as partitions or groups, whose last attempt has failed.
#[derive(Debug)]
pub(super) struct Failures {
    /// A failure is lasting if it is repeated after this time, without a success in between.
    tolerance: Duration,
    by_work: BTreeMap<Work, BTreeMap<String, StoreFailure>>,
}

/// Consecutive failed attempts for one subject.
#[derive(Debug)]
struct StoreFailure {
    first_at: Instant,
    last_at: Instant,
    last_error: String,
}

impl Failures {
    pub fn new(tolerance: Duration) -> Failures {
        Failures { tolerance, by_work: BTreeMap::new() }
    }

    pub fn add(&mut self, work: Work, subject: &str, error: String, now: Instant) {
        let subjects = self.by_work.entry(work).or_default();
        if let Some(failure) = subjects.get_mut(subject) {
            failure.last_at = now;
            failure.last_error = error;
        } else if subjects.len() < MAX_SUBJECTS {
            subjects
                .insert(subject.to_owned(), StoreFailure { first_at: now, last_at: now, last_error: error });
        }
    }

    pub fn remove(&mut self, work: Work, subject: &str) {
        if let Some(subjects) = self.by_work.get_mut(&work) {
            subjects.remove(subject);
        }
    }

    pub fn retain(&mut self, work: Work, stays: impl Fn(&str) -> bool) {
        if let Some(subjects) = self.by_work.get_mut(&work) {
            subjects.retain(|subject, _| stays(subject));
        }
    }

    /// One message for each kind of work that has lasting failures.
    pub fn lasting(&self) -> Vec<(Work, String)> {
        let mut messages = Vec::new();
        for (work, subjects) in &self.by_work {
            let mut lasting =
                subjects.iter().filter(|(_, failure)| failure.last_at - failure.first_at >= self.tolerance);
            let Some((subject, failure)) = lasting.next() else { continue };
            let place = match lasting.count() {
                _ if subject.is_empty() => String::new(),
                0 => format!(" ({})", subject.escape_debug()),
                more => format!(" ({} and {more} more)", subject.escape_debug()),
            };
            messages.push((*work, format!("{}{place}: {}", work.consequence, failure.last_error)));
        }
        messages
    }
}

/// The lasting failures that are among the broker's problems.
#[derive(Debug)]
pub(super) struct ReportedFailures {
    /// The minimum time between two updates of a message. Each update is logged, and the store's text differs
    /// with each attempt.
    update_interval: Duration,
    updated_at: BTreeMap<Work, Instant>,
}

impl ReportedFailures {
    pub fn new(update_interval: Duration) -> ReportedFailures {
        ReportedFailures { update_interval, updated_at: BTreeMap::new() }
    }

    /// Makes the problems match the `lasting` failures.
    pub fn update(&mut self, problems: &Problems, lasting: Vec<(Work, String)>, now: Instant) {
        let mut ended = std::mem::take(&mut self.updated_at);
        for (work, message) in lasting {
            let recent_update = ended.remove(&work).filter(|at| now - *at < self.update_interval);
            if recent_update.is_none() {
                problems.set(ProblemKind::ObjectStore, work.name, message, RUNBOOK);
            }
            self.updated_at.insert(work, recent_update.unwrap_or(now));
        }
        for work in ended.keys() {
            problems.clear(ProblemKind::ObjectStore, work.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const SAVING: Work = Work { name: "saving", consequence: "nothing is saved" };

    #[test]
    fn a_failure_lasts_if_it_is_repeated_without_a_success_of_the_same_subject() {
        let start = Instant::now();
        let mut failures = Failures::new(SECOND);
        for at in [start, start + SECOND / 2] {
            for subject in ["a", "b", "c"] {
                failures.add(SAVING, subject, "503".to_owned(), at);
            }
        }
        assert!(failures.lasting().is_empty());

        failures.remove(SAVING, "a");
        for subject in ["a", "b", "c"] {
            failures.add(SAVING, subject, "403".to_owned(), start + SECOND);
        }
        assert_eq!(failures.lasting(), [(SAVING, "nothing is saved (b and 1 more): 403".to_owned())]);
        failures.retain(SAVING, |subject| subject == "a");
        assert!(failures.lasting().is_empty());
    }

    #[test]
    fn a_problem_follows_its_cause_at_a_limited_rate_and_ends_at_once() {
        let start = Instant::now();
        let problems = Problems::default();
        let mut reported = ReportedFailures::new(SECOND * 2);
        for (seconds, error, shown) in [(0, "a", "a"), (1, "b", "a"), (2, "c", "c")] {
            reported.update(&problems, vec![(SAVING, error.to_owned())], start + SECOND * seconds);
            assert_eq!(problems.list(1)[0].message, shown);
        }
        reported.update(&problems, Vec::new(), start + SECOND * 2);
        assert!(problems.list(1).is_empty());
    }
}
