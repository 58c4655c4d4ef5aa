//! The outcomes of the transactions in shared epochs, by the numbers of their markers
//! (design/transactions.md).
//!
//! A partition knows the number of the last marker before its open transaction. The next marker of that epoch has
//! ended the transaction, so the number tells the outcome if that marker is lost.

use super::shared_epoch::SharedEpoch;
use super::state::ProducerIdentity;
use thalweg_types::transaction::Outcome;

/// The most runs that are kept.
const MAX_RUNS: usize = 32;

/// Transactions of one epoch that follow each other and have the same outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerRun {
    /// The producer id and the epoch.
    pub who: ProducerIdentity,
    /// The number of the last marker.
    pub last_marker: i32,
    /// `None` only in the first run: nothing is known of the transactions up to its marker, in any epoch.
    pub outcome: Option<Outcome>,
}

/// The newest runs of one transactional id, oldest first. The newest marker is a run by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkerHistory {
    runs: Vec<MarkerRun>,
}

impl MarkerHistory {
    /// A history with the newest of these runs.
    pub fn of(mut runs: Vec<MarkerRun>) -> MarkerHistory {
        if runs.len() > MAX_RUNS {
            runs.drain(..runs.len() - MAX_RUNS);
            runs[0].outcome = None;
        }
        MarkerHistory { runs }
    }

    /// The runs, oldest first.
    pub fn runs(&self) -> &[MarkerRun] {
        &self.runs
    }

    /// The history after a new marker. `is_first`: the id has had no numbered marker before.
    pub(super) fn with(&self, marker: SharedEpoch, is_first: bool) -> MarkerHistory {
        let mut runs = self.runs.clone();
        if let [.., before, last] = runs[..]
            && (before.who, before.outcome) == (last.who, last.outcome)
        {
            runs.swap_remove(runs.len() - 2);
        }
        // The partitions of a transaction that began without a history may not know the marker before it.
        let outcome = (is_first || !runs.is_empty()).then_some(marker.outcome);
        runs.push(MarkerRun { who: marker.who, last_marker: marker.last_marker, outcome });
        MarkerHistory::of(runs)
    }

    /// The number of the newest marker of this epoch.
    pub(super) fn last_of(&self, who: ProducerIdentity) -> Option<i32> {
        self.runs.iter().rfind(|run| run.who == who).map(|run| run.last_marker)
    }

    /// The number of the marker before the newest one, if both are of one epoch.
    pub(super) fn before_last(&self) -> Option<i32> {
        let [before, last] = self.runs.last_chunk()?;
        (before.who == last.who).then_some(before.last_marker)
    }

    /// The run with the first marker of this epoch whose number is above `number`.
    pub(super) fn run_after(&self, who: ProducerIdentity, number: i32) -> Option<&MarkerRun> {
        self.runs.iter().find(|run| run.who == who && run.last_marker > number)
    }

    /// Whether the history has the end of this epoch, if the epoch was shared.
    pub(super) fn reaches(&self, who: ProducerIdentity) -> bool {
        let is_before = |run: &MarkerRun| run.who.id == who.id && run.who.epoch <= who.epoch;
        self.runs.first().is_some_and(|first| first.outcome.is_some() || self.runs.iter().any(is_before))
    }
}
