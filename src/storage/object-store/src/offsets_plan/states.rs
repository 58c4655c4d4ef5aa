//! Chooses the [`SavedState`]s from which restored topics get their queues, delayed records, filters and deny rules.

use super::SourceTopic;
use super::coverage::Coverage;
use crate::state::{SavedState, StateFolder};
use crate::{TierError, TierReader};
use object_store::ObjectStore;
use std::sync::Arc;

/// The most indexes that are read. A store that refuses deletions gets one each minute.
const MAX_READ_STATES: usize = 2_000;

/// The states that have one topic.
#[derive(Debug, Clone, Default)]
pub struct ChosenStates {
    /// The newest one.
    pub newest: Option<Arc<SavedState>>,
    /// The newest one whose ends the store has, in all topics.
    pub covered: Option<Arc<SavedState>>,
}

/// Returns the states of each source, in the same order. Skips the states that lack an object.
pub async fn choose_states(
    store: &dyn ObjectStore,
    reader: &TierReader,
    owner: &str,
    sources: &[SourceTopic<'_>],
) -> Result<Vec<ChosenStates>, TierError> {
    let folder = StateFolder::list(store, owner).await?;
    let mut coverage = Coverage::new(store, reader, owner, sources);
    let mut chosen = vec![ChosenStates::default(); sources.len()];
    for id in folder.states().take(MAX_READ_STATES) {
        if chosen.iter().all(|states| states.covered.is_some()) {
            break;
        }
        let state = match SavedState::load(store, owner, id).await {
            Err(error @ (TierError::Unavailable(_) | TierError::NewerFormat(_))) => return Err(error),
            Ok(state) if state.objects.iter().all(|object| folder.has(object)) => Arc::new(state),
            _ => {
                tracing::warn!(
                    owner,
                    number = id.number,
                    "a saved state cannot be read; an earlier one is used"
                );
                continue;
            }
        };
        coverage.note(id.series, &state.checkpoint);
        let is_covered = coverage.lagging_topics(id.series, &state.checkpoint).await?.is_empty();
        for (source, states) in sources.iter().zip(&mut chosen) {
            if state.topics.contains(&source.id) {
                states.newest.get_or_insert_with(|| Arc::clone(&state));
                if is_covered {
                    states.covered.get_or_insert_with(|| Arc::clone(&state));
                }
            }
        }
    }
    Ok(chosen)
}
