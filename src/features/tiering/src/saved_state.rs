//! [`StateImport`]: reads the states that [`StateSaver`](crate::state::StateSaver) has stored, and lets the features
//! import them.

use crate::{Tiering, api_error};
use std::sync::Arc;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_object_store::offsets_plan::ChosenStates;
use thalweg_object_store::state::SavedState;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenQueues, Import, Mode, StateKind, TopicCopy};
use thalweg_types::ErrorCode;

/// The errors of a reader whose id is taken, or whose shard is full.
const CONFLICTS: [ErrorCode; 3] =
    [ErrorCode::WrongGroupKind, ErrorCode::PolicyViolation, ErrorCode::Throttled];

/// A topic that gets saved state.
pub(crate) struct StateTarget<'a> {
    /// The cluster that has saved it.
    pub owner: &'a str,
    pub states: &'a ChosenStates,
    pub topic: TopicCopy,
}

/// The import of saved state into some topics.
pub(crate) struct StateImport<'a> {
    pub tiering: &'a Tiering,
    pub tier: &'a BrokerTier,
    pub targets: Vec<StateTarget<'a>>,
    pub queues: &'a dyn ChosenQueues,
    pub mode: Mode,
    /// See [`Import::is_whole`].
    pub is_whole: bool,
    /// Whether the newest state counts, although the store may lack its output.
    pub takes_newest: bool,
    /// Whether a reader that can never take its state is left out. Otherwise the import fails.
    pub skips_conflicts: bool,
}

type Choice = fn(&ChosenStates) -> Option<&Arc<SavedState>>;

impl StateImport<'_> {
    /// Imports one kind of state.
    pub async fn run(&self, kind: StateKind) -> Result<(), ApiError> {
        match kind {
            StateKind::Queues if !self.takes_newest => {
                self.import_chosen(kind, |states| states.covered.as_ref(), false).await?;
                // The queues that are younger than that state get their settings, and begin again.
                self.import_chosen(kind, |states| states.newest.as_ref(), true).await
            }
            StateKind::DelayedRecords if !self.takes_newest => {
                self.import_chosen(kind, |states| states.covered.as_ref().or(states.newest.as_ref()), false)
                    .await
            }
            _ => self.import_chosen(kind, |states| states.newest.as_ref(), false).await,
        }
    }

    /// Reads each state once, however many topics have chosen it.
    async fn import_chosen(&self, kind: StateKind, choose: Choice, is_ahead: bool) -> Result<(), ApiError> {
        let mut by_state: Vec<(&str, &Arc<SavedState>, Vec<TopicCopy>)> = Vec::new();
        for target in &self.targets {
            let Some(state) = choose(target.states) else { continue };
            match by_state.iter_mut().find(|(_, other, _)| Arc::ptr_eq(other, state)) {
                Some((_, _, topics)) => topics.push(target.topic.clone()),
                None => by_state.push((target.owner, state, vec![target.topic.clone()])),
            }
        }
        for (owner, state, topics) in by_state {
            let import = Import {
                is_whole: self.is_whole,
                is_ahead,
                queues: Some(self.queues),
                ..Import::of(&topics, self.mode)
            };
            self.import_state(owner, state, kind, import).await?;
        }
        Ok(())
    }

    async fn import_state(
        &self,
        owner: &str,
        state: &SavedState,
        kind: StateKind,
        import: Import<'_>,
    ) -> Result<(), ApiError> {
        for object in state.objects.iter().filter(|object| object.kind == kind.name()) {
            let parts = object.load(self.tier.objects(), owner).await.map_err(|error| {
                if !error.is_loss() {
                    return api_error(error);
                }
                let message = format!("{error}; bring it back, or delete it to use an earlier state (a restore then needs --allow-missing)");
                ApiError::new(ErrorCode::StorageError, message)
            })?;
            for part in parts {
                match self.tiering.states.of(kind).import(part, import).await {
                    Err(error) if self.skips_conflicts && CONFLICTS.contains(&error.code) => {
                        tracing::error!(%error, "a queue does not get its saved state");
                    }
                    imported => imported?,
                }
            }
        }
        Ok(())
    }
}
