//! The outcomes of the earlier transactions of a transactional id. A partition that has lost a marker asks for
//! them, and so does a producer that repeats a commit.

use super::state::ProducerIdentity;
use thalweg_types::transaction::Outcome;

/// The most runs that are remembered. Older ones are forgotten.
pub const MAX_RUNS: usize = 32;

/// Runs of epochs with the same outcome, oldest first: the first identity of each run, and the outcome. A run ends
/// where the next one begins. So any number of commits in a row take one entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History(Vec<(ProducerIdentity, Outcome)>);

impl History {
    /// The history with these runs. Keeps the newest `MAX_RUNS`.
    pub fn of(mut runs: Vec<(ProducerIdentity, Outcome)>) -> History {
        runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        History(runs)
    }

    /// The runs, oldest first.
    pub fn runs(&self) -> &[(ProducerIdentity, Outcome)] {
        &self.0
    }

    /// The history after the next epoch has ended. An epoch that ends without a commit counts as aborted.
    pub(super) fn with(&self, who: ProducerIdentity, outcome: Outcome) -> History {
        let continues = self.0.last().is_some_and(|(first, last)| first.id == who.id && *last == outcome);
        History::of(self.0.iter().copied().chain((!continues).then_some((who, outcome))).collect())
    }

    /// The outcome of an epoch that has ended. `None` if it is older than the history.
    pub(super) fn outcome_of(&self, who: ProducerIdentity) -> Option<Outcome> {
        let run = self.0.iter().rev().find(|(first, _)| first.id == who.id && first.epoch <= who.epoch);
        run.map(|(_, outcome)| *outcome)
    }
}
