//! [`Monitor`]: decides whether a task is overdue, and whether brokers disagree about its settings.

use crate::{Demand, TaskSpec};
use std::time::Duration;
use thalweg_proto::internal::v1::DescribeTaskResponse;
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// After a downtime, the elected broker's first attempt may take one in so many parts of the tolerance.
const FIRST_ATTEMPT_SHARE: u32 = 3;

/// One broker's view of one task.
pub struct Monitor<'a> {
    spec: &'a TaskSpec,
    me: BrokerId,
    /// The time since which this broker expects results of the task.
    expected_since: Option<Instant>,
    /// The time since which the elected broker reports that it does not run the task.
    stopped_since: Option<Instant>,
    difference: Option<Difference>,
}

/// A setting in which the elected broker differs from this one.
struct Difference {
    elected: BrokerId,
    since: Instant,
    text: String,
}

/// The messages of the problems that this broker reports for a task.
#[derive(Default)]
pub struct Verdict {
    pub overdue: Option<String>,
    pub disagreement: Option<String>,
}

impl<'a> Monitor<'a> {
    pub fn new(spec: &'a TaskSpec, me: BrokerId) -> Monitor<'a> {
        Monitor { spec, me, expected_since: None, stopped_since: None, difference: None }
    }

    /// Judges the task by the `status` that the elected broker has just returned, if it has.
    pub fn check(
        &mut self,
        demand: Demand,
        elected: BrokerId,
        status: Option<&DescribeTaskResponse>,
        now: Instant,
    ) -> Verdict {
        self.compare_settings(elected, status, now);
        let mut verdict = Verdict::default();
        let is_reported_there = elected != self.me && status.is_some_and(|status| status.is_overdue);
        if self.is_overdue(demand, elected, status, now) && !is_reported_there {
            verdict.overdue = Some(format!("{}: {}", self.spec.consequence, self.cause(elected, status)));
        }
        // A rolling restart that changes a setting is no problem.
        if let Some(difference) = &self.difference
            && now - difference.since > self.spec.tolerance
        {
            verdict.disagreement = Some(format!("brokers have different settings: {}", difference.text));
        }
        verdict
    }

    fn compare_settings(&mut self, elected: BrokerId, status: Option<&DescribeTaskResponse>, now: Instant) {
        self.difference.take_if(|known| known.elected != elected);
        let Some(status) = status else { return };
        let since = self.difference.as_ref().map_or(now, |known| known.since);
        self.difference = self.spec.settings.iter().find_map(|(flag, own)| {
            let other = status.settings.get(flag).filter(|other| *other != own)?;
            let text = format!("{flag} is {other} on broker {elected}, and {own} on broker {}", self.me);
            Some(Difference { elected, since, text })
        });
    }

    fn is_overdue(
        &mut self,
        demand: Demand,
        elected: BrokerId,
        status: Option<&DescribeTaskResponse>,
        now: Instant,
    ) -> bool {
        let tolerance = self.spec.tolerance;
        let expected_for = now - *self.expected_since.get_or_insert(now);
        match demand {
            Demand::Idle | Demand::OnRequest => {
                self.expected_since = None;
                self.stopped_since = None;
                false
            }
            Demand::Continuous => match status.map(|status| status.idle_ms) {
                Some(None) => now - *self.stopped_since.get_or_insert(now) > tolerance,
                Some(Some(idle_ms)) => {
                    self.stopped_since = None;
                    Duration::from_millis(idle_ms) > tolerance
                }
                // A broker that does not respond may well run the task.
                None => false,
            },
            Demand::Scheduled { success_age } => {
                let grace = match status {
                    Some(status) if !status.failure.is_empty() => Duration::ZERO,
                    _ if elected == self.me => tolerance / FIRST_ATTEMPT_SHARE,
                    _ => tolerance,
                };
                success_age.unwrap_or(expected_for) > tolerance && expected_for >= grace
            }
        }
    }

    fn cause(&self, elected: BrokerId, status: Option<&DescribeTaskResponse>) -> String {
        if let Some(difference) = &self.difference {
            return difference.text.clone();
        }
        match status {
            None => format!("broker {elected} should run this task, and does not report on it"),
            Some(status) if status.idle_ms.is_none() => {
                format!("broker {elected} should run this task, but does not")
            }
            Some(status) if status.failure.is_empty() => {
                format!("the attempt of broker {elected} has not ended yet")
            }
            Some(status) => status.failure.clone(),
        }
    }
}
