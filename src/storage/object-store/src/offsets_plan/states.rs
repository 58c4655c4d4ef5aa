//! Chooses the [`SavedState`]s from which restored topics get their queues, delayed records and deny rules.

use super::SourceTopic;
use super::coverage::Coverage;
use crate::state::{SavedState, StateFolder};
use crate::{TierError, TierReader};
use object_store::ObjectStore;
use std::sync::Arc;
use thalweg_types::Timestamp;

/// The most indexes that are read. A store that refuses deletions gets one each minute.
const MAX_READ_STATES: usize = 2_000;

/// The states that have one topic.
#[derive(Debug, Clone, Default)]
pub struct ChosenStates {
    /// The newest one.
    pub newest: Option<Arc<SavedState>>,
    /// The newest one whose ends the store has, in all topics, or else in all but the deleted ones. It is from before
    /// the chosen time, or else the oldest such state.
    pub covered: Option<Arc<SavedState>>,
    /// Whether a newer state than all readable ones is lost or damaged.
    pub is_damaged: bool,
}

/// Returns the states of each source, in the same order. Skips the states that lack an object.
pub async fn choose_states(
    store: &dyn ObjectStore,
    reader: &TierReader,
    owner: &str,
    sources: &[SourceTopic<'_>],
    before: Option<Timestamp>,
) -> Result<Vec<ChosenStates>, TierError> {
    let folder = StateFolder::list(store, owner).await?;
    let mut coverage = Coverage::new(store, reader, owner, sources);
    let mut chosen =
        vec![ChosenStates { is_damaged: folder.has_only_parts(), ..Default::default() }; sources.len()];
    let is_in_time = |state: &Arc<SavedState>| before.is_none_or(|before| state.checkpoint.taken_at < before);
    let is_final = |states: &ChosenStates| states.covered.as_ref().is_some_and(is_in_time);
    // A deleted topic uploads no more, and the states from before its deletion do not stay.
    let mut covered_but_for_deleted = vec![None; sources.len()];
    for id in folder.states().take(MAX_READ_STATES) {
        if chosen.iter().all(is_final) {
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
                chosen.iter_mut().for_each(|states| states.is_damaged |= states.newest.is_none());
                continue;
            }
        };
        coverage.note(id.series, &state.checkpoint);
        let lagging = coverage.lagging_topics(id.series, &state.checkpoint).await?;
        let is_covered = lagging.is_empty();
        for ((source, states), fallback) in sources.iter().zip(&mut chosen).zip(&mut covered_but_for_deleted)
        {
            if state.topics.contains(&source.id) {
                states.newest.get_or_insert_with(|| Arc::clone(&state));
                if coverage.are_revived(&lagging) {
                    fallback.get_or_insert_with(|| Arc::clone(&state));
                }
                if is_covered && !is_final(states) {
                    states.covered = Some(Arc::clone(&state));
                }
            }
        }
    }
    for (states, fallback) in chosen.iter_mut().zip(covered_but_for_deleted) {
        states.covered = states.covered.take().or(fallback);
    }
    Ok(chosen)
}
