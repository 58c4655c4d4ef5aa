//! [`StateImport`]: reads the states that [`StateSaver`](crate::state::StateSaver) has stored, and lets the features
//! import them.

use crate::{Tiering, api_error};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_object_store::offsets_plan::ChosenStates;
use thalweg_object_store::state::SavedState;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Import, Mode, QueueOutline, StateKind, TopicCopy};
use thalweg_types::{ErrorCode, TopicId};

/// The errors of a reader whose id is taken, or whose shard is full.
const CONFLICTS: [ErrorCode; 3] =
    [ErrorCode::WrongGroupKind, ErrorCode::PolicyViolation, ErrorCode::Throttled];

/// A topic that gets saved state.
#[derive(Clone)]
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
    pub readers: &'a dyn ChosenReaders,
    pub mode: Mode,
    /// See [`Import::is_whole`].
    pub is_whole: bool,
    /// Whether the newest state counts, although the store may lack its output.
    pub takes_newest: bool,
    /// Whether a reader that can never take its state is left out. Otherwise the import fails.
    pub skips_conflicts: bool,
}

/// The filters that a queue has in the chosen states.
#[derive(Default)]
pub(crate) struct PlannedQueue {
    /// Its filter in the state from which it resumes. `None`: it begins again.
    resumed_filter: Option<String>,
    /// Its filter in the newest state, unless it was deleted.
    last_filter: Option<String>,
    /// Whether it has delivered jobs with another filter than the last one.
    has_changed_filter: bool,
}

impl PlannedQueue {
    /// Whether it continues from a covered state, whose settings it then gets.
    pub fn resumes(&self) -> bool {
        self.resumed_filter.is_some()
    }

    /// Whether it begins again, and its last filter can skip jobs that it has run before.
    pub fn lacks_earlier_filter(&self) -> bool {
        self.resumed_filter.is_none() && self.has_changed_filter
    }

    /// Says so if an operator must decide about its filter.
    pub fn warning(&self, id: &str) -> Option<String> {
        let last = self.last_filter.as_ref()?;
        if self.lacks_earlier_filter() {
            return Some(format!(
                "the queue {id} begins again with {}, but has run its first jobs with another one, so it is paused; \
                 choose its filter with `thalweg queue configure`, and run `thalweg queue resume`",
                shown_filter(last)
            ));
        }
        let resumed = self.resumed_filter.as_ref().filter(|resumed| *resumed != last)?;
        Some(format!(
            "the queue {id} goes back to {}, so that it runs the same jobs again; it had {} later, which you can set \
             with `thalweg queue configure`",
            shown_filter(resumed),
            shown_filter(last)
        ))
    }
}

/// The contents of the chosen states.
#[derive(Default)]
pub(crate) struct Survey {
    /// The queues that return, by their ids.
    pub queues: BTreeMap<String, PlannedQueue>,
    /// The restored topics that have such a queue, or delayed records.
    pub topics: BTreeSet<TopicId>,
}

/// Notes the queues that `readers` chooses, and lets none of them be imported.
struct Surveyor<'a> {
    readers: &'a dyn ChosenReaders,
    survey: Mutex<Survey>,
}

impl ChosenReaders for Surveyor<'_> {
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError> {
        if self.readers.has_queue(queue)? {
            let mut survey = self.survey.lock();
            survey.topics.extend(&queue.topics);
            let planned = survey.queues.entry(queue.id.clone()).or_default();
            if queue.is_ahead {
                planned.last_filter = Some(queue.filter.clone());
                planned.has_changed_filter |= queue.has_changed_filter;
            } else if queue.has_begun {
                planned.resumed_filter = Some(queue.filter.clone());
            }
        }
        Ok(false)
    }

    fn note_delayed(&self, topic: TopicId) {
        self.survey.lock().topics.insert(topic);
    }
}

/// A filter in a message.
pub(crate) fn shown_filter(filter: &str) -> String {
    if filter.is_empty() { "no filter".to_owned() } else { format!("the filter {filter:?}") }
}

type Choice = fn(&ChosenStates) -> Option<&Arc<SavedState>>;

/// The newest state, if the covered one is an earlier one.
fn passed_over(states: &ChosenStates) -> Option<&Arc<SavedState>> {
    let covered = states.covered.as_ref()?;
    states.newest.as_ref().filter(|newest| !Arc::ptr_eq(newest, covered))
}

impl StateImport<'_> {
    /// Reads what the chosen states have of these kinds. Changes nothing.
    pub async fn survey(&self, kinds: &[StateKind]) -> Result<Survey, ApiError> {
        let surveyor = Surveyor { readers: self.readers, survey: Mutex::default() };
        let import =
            StateImport { targets: self.targets.clone(), readers: &surveyor, mode: Mode::Check, ..*self };
        for kind in kinds {
            import.run(*kind).await?;
            // The delayed records that only a later state has are lost.
            if *kind == StateKind::DelayedRecords && !self.takes_newest {
                import.import_chosen(*kind, passed_over, true).await?;
            }
        }
        Ok(std::mem::take(&mut *surveyor.survey.lock()))
    }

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
                readers: Some(self.readers),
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
                        tracing::error!(%error, "a group or queue does not get its saved state");
                    }
                    imported => imported?,
                }
            }
        }
        Ok(())
    }
}
