//! How deliveries end: by a settlement of their worker, or with their lock.

use super::MAX_RANGES;
use super::jitter::{self, Slot};
use super::partition::{Partition, Step};
use super::runs::{Run, RunState};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::queue::{Holder, MAX_REASON_BYTES};

/// The locks to which a settlement applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// Those with this id.
    Lock(u64),
    /// Those of this holder.
    Holder(Holder),
}

/// How a delivery ends or goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// The record has ended.
    Accept,
    /// The work has failed for this reason. Without a pause, the settings decide it.
    Release(Option<Duration>, &'a str),
    /// The record is dead for this reason.
    Reject(&'a str),
    /// The lock begins again, perhaps with another duration.
    Renew(Option<Duration>),
    /// The worker has not got the record, or has not finished with it. The delivery does not count.
    Return,
    /// The record is delivered again after this pause. The delivery does not count.
    Snooze(Duration),
    /// The record was not delivered, because the log no longer has it.
    Deleted,
    /// The worker is gone, as the reason says. The record may be the cause.
    Lose(Option<Duration>, &'a str),
}

/// What a settlement has found in its range, in runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settled {
    /// Runs to which it applied.
    pub matched: usize,
    /// Dead runs.
    pub dead: usize,
    /// Other runs, and one more if the range has offsets that the queue does not know.
    pub other: usize,
}

impl Partition {
    /// Settles the records in a range that `owner` has locked.
    pub(super) fn settle(
        &mut self,
        range: Range<i64>,
        owner: Owner,
        outcome: Outcome<'_>,
        step: &mut Step<'_>,
    ) -> Settled {
        let is_unknown = self.cursor.is_none_or(|cursor| range.end > cursor.delivered_end);
        let mut found = Settled { other: is_unknown.into(), ..Settled::default() };
        let is_renewal = matches!(outcome, Outcome::Renew(_));
        let mut parts = Vec::new();
        for (part, run) in self.runs.within(range) {
            match run.state {
                _ if may_settle(run, owner, outcome) => parts.push(part),
                _ if is_renewal && self.may_lock_again(part.start, run, owner, step) => parts.push(part),
                RunState::Dead { .. } => found.dead += 1,
                _ => found.other += 1,
            }
        }
        found.matched = parts.len();
        for part in parts {
            self.apply_outcome(part, outcome, step);
        }
        found
    }

    /// Whether a renewal brings back the expired lock of a run. It does if the job was not delivered since and
    /// has time left, so that a short outage of the worker does not cost it a long job.
    fn may_lock_again(&self, first: i64, run: &Run, owner: Owner, step: &Step<'_>) -> bool {
        let Some(RunState::Locked { timeout_at, .. }) = run.expired_lock.as_deref() else { return false };
        run.was_lost
            && has_last_lock(run, owner)
            && timeout_at.is_none_or(|at| step.now.steady < at)
            && run.key.is_none_or(|key| self.runs.is_next_of_key(first, key))
    }

    /// Ends the locks for whose id and holder `is_meant` returns `true`. Returns whether there were any.
    pub(super) fn end_locks(
        &mut self,
        is_meant: impl Fn(u64, Holder) -> bool,
        outcome: Outcome<'_>,
        step: &mut Step<'_>,
    ) -> bool {
        let meant = self.runs.locked().filter(
            |(_, run)| matches!(run.state, RunState::Locked { holder, .. } if is_meant(run.lock, holder)),
        );
        let parts = Vec::from_iter(meant.map(|(first, run)| first..run.end));
        for part in &parts {
            self.apply_outcome(part.clone(), outcome, step);
        }
        !parts.is_empty()
    }

    /// Fails the delivery of a run whose lock is over.
    pub(super) fn expire_lock(
        &mut self,
        part: Range<i64>,
        timeout_at: Option<Duration>,
        step: &mut Step<'_>,
    ) {
        let has_timed_out = timeout_at.is_some_and(|at| at <= step.now.steady);
        let reason = if has_timed_out { "the job has timed out" } else { "the lock has expired" };
        let outcome =
            if planted(Bug::QueueForgetsExpired) { Outcome::Accept } else { Outcome::Lose(None, reason) };
        self.apply_outcome(part, outcome, step);
    }

    /// Applies an outcome to records of one run, and counts them.
    fn apply_outcome(&mut self, part: Range<i64>, outcome: Outcome<'_>, step: &mut Step<'_>) {
        let records = part.end - part.start;
        if outcome == Outcome::Accept {
            step.close_dead_letters(&part);
        }
        let mut has_died = false;
        let parts = if self.needs_jitter(part.start, outcome, step) {
            jitter::parts(step.at.partition, part)
        } else {
            vec![(part, Slot::default())]
        };
        for (part, slot) in parts {
            self.replace(part, step, |run, step| {
                let run = after(run, outcome, slot, step)?;
                has_died = matches!(run.state, RunState::Dead { .. });
                Some(run)
            });
        }
        self.count(|totals| {
            let total = match outcome {
                Outcome::Accept => &mut totals.accepted,
                Outcome::Deleted => &mut totals.expired,
                Outcome::Release(..) | Outcome::Lose(..) if !has_died => &mut totals.retried,
                _ => return,
            };
            *total = total.saturating_add(records);
        });
    }

    /// Whether the run with this offset gets a pause from the settings, and there is room for its parts.
    fn needs_jitter(&self, offset: i64, outcome: Outcome<'_>, step: &Step<'_>) -> bool {
        matches!(outcome, Outcome::Release(None, _) | Outcome::Lose(None, _))
            && !step.settings.first_pause.is_zero()
            && self.runs.len() < MAX_RANGES
            && self
                .runs
                .at_or_after(offset)
                .is_some_and(|(_, run)| run.deliveries < step.settings.max_deliveries)
    }
}

/// Whether `owner` may settle a run with this outcome.
///
/// A worker whose lock has expired can still report that the job is over, so that the job does not run again.
/// That is refused while the job is locked again: its second run may be half done, and holds its key.
fn may_settle(run: &Run, owner: Owner, outcome: Outcome<'_>) -> bool {
    let had_lock = match owner {
        Owner::Lock(id) if run.earlier_locks.ids().contains(&id) => true,
        _ => has_last_lock(run, owner),
    };
    match run.state {
        RunState::Locked { .. } => has_last_lock(run, owner),
        RunState::Dead { .. } => had_lock && outcome == Outcome::Accept,
        _ => had_lock && matches!(outcome, Outcome::Accept | Outcome::Reject(_) | Outcome::Deleted),
    }
}

/// Whether the lock of a run's last delivery belongs to `owner`, and is still held or has expired.
fn has_last_lock(run: &Run, owner: Owner) -> bool {
    let is_owner = match (owner, run.expired_lock.as_deref().unwrap_or(&run.state)) {
        (Owner::Lock(id), _) => run.lock == id,
        (Owner::Holder(wanted), RunState::Locked { holder, .. }) => *holder == wanted,
        (Owner::Holder(_), _) => false,
    };
    is_owner && run.lock != 0
}

/// What becomes of a delivered run. `None`: it has ended.
fn after(run: Run, outcome: Outcome<'_>, slot: Slot, step: &Step<'_>) -> Option<Run> {
    Some(match outcome {
        Outcome::Accept | Outcome::Deleted => return None,
        Outcome::Reject(reason) => dead(Run { lock: 0, ..run }, "rejected", reason),
        Outcome::Renew(duration) => renewed(run, duration, step),
        Outcome::Return => waiting(uncounted(run), Duration::ZERO, step),
        Outcome::Snooze(pause) => {
            // Snoozes have no limit, so even one without a pause must let other records pass.
            let due = pause.is_zero().then_some(step.now.steady);
            waiting(Run { was_lost: false, due, ..uncounted(run) }, pause, step)
        }
        Outcome::Release(pause, reason) => {
            failed(Run { was_lost: false, lock: 0, ..run }, pause, slot, reason, step)
        }
        Outcome::Lose(pause, reason) => {
            let expired_lock = Some(Arc::new(run.state.clone()));
            failed(Run { was_lost: true, expired_lock, ..run }, pause, slot, reason, step)
        }
    })
}

fn renewed(run: Run, wanted: Option<Duration>, step: &Step<'_>) -> Run {
    let lock = run.expired_lock.as_deref().unwrap_or(&run.state);
    let RunState::Locked { holder, duration, timeout_at, mode, .. } = *lock else { return run };
    let duration = wanted.unwrap_or(duration);
    Run {
        state: RunState::locked(holder, mode, duration, timeout_at, step.now.steady),
        expired_lock: None,
        ..run
    }
}

/// The run without its present delivery.
fn uncounted(run: Run) -> Run {
    Run { deliveries: run.deliveries.saturating_sub(1), lock: 0, ..run }
}

/// The run after a failed delivery. Without a pause, the settings decide it.
fn failed(run: Run, pause: Option<Duration>, slot: Slot, reason: &str, step: &Step<'_>) -> Run {
    if run.deliveries >= step.settings.max_deliveries {
        return dead(run, "the last delivery has failed", reason);
    }
    let pause = pause.unwrap_or_else(|| slot.shorten(step.settings.pause_after(run.deliveries)));
    waiting(run, pause, step)
}

fn waiting(run: Run, pause: Duration, step: &Step<'_>) -> Run {
    let state = if pause.is_zero() {
        step.ready(&run)
    } else {
        RunState::Paused { until: step.now.steady + pause, pause }
    };
    Run { state, ..run }
}

fn dead(run: Run, what: &str, reason: &str) -> Run {
    let reason = shortened(&explained(what, reason)).into();
    Run { state: RunState::Dead { reason, is_copied: false }, ..run }
}

fn explained(what: &str, reason: &str) -> String {
    if reason.is_empty() { what.to_owned() } else { format!("{what}: {}", shortened(reason)) }
}

fn shortened(reason: &str) -> &str {
    let end = (0..=reason.len().min(MAX_REASON_BYTES)).rfind(|end| reason.is_char_boundary(*end));
    &reason[..end.unwrap_or(0)]
}
