//! [`TopicOwners`]: which cluster decides about a subject.

use super::SourceRegistry;
use crate::registry::change_times::Item;
use crate::registry::{AllRights, Draft, Registry, VersionKey};
use std::collections::BTreeSet;
use thalweg_proto::{ApiError, v1};

/// The topics of both clusters, by name. The owner of a topic also owns `TOPIC-key` and `TOPIC-value`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicOwners {
    /// The topics of this cluster. Their subjects are not copied.
    pub here: BTreeSet<String>,
    /// The topics that the mirror copies. Their subjects follow the source.
    pub source: BTreeSet<String>,
    /// Those of `source` that a failback copies. Their versions that the source lacks are soft-deleted.
    pub failed_back: BTreeSet<String>,
    /// Whether the source may copy this registry too. In all other subjects, the later change then wins. Otherwise
    /// they follow the source.
    pub is_mutual: bool,
    /// Whether both clusters store the times of their changes. Without them, no change here counts as the later one.
    pub has_times: bool,
}

impl TopicOwners {
    pub(super) fn is_own(&self, subject: &str) -> bool {
        has_topic_of(&self.here, subject)
    }

    /// Whether a subject loses the settings that the source has never had.
    pub(super) fn resets_settings(&self, subject: &str) -> bool {
        let is_whole_failback = !self.failed_back.is_empty() && !self.is_mutual;
        self.has_times && (is_whole_failback || has_topic_of(&self.source, subject))
    }

    fn is_shared(&self, subject: &str) -> bool {
        self.is_mutual && self.has_times && !self.is_own(subject) && !has_topic_of(&self.source, subject)
    }
}

fn has_topic_of(topics: &BTreeSet<String>, subject: &str) -> bool {
    let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
    topic.is_some_and(|topic| topics.contains(topic))
}

impl SourceRegistry {
    /// Whether an item of a subject keeps the state that it has in `own`, because it was changed there last.
    pub(super) fn is_outdated(&self, own: &Registry, subject: &str, item: Item) -> bool {
        self.owners.is_shared(subject) && self.is_behind(own, item)
    }

    /// Whether `own` has changed an item later than the source.
    pub(super) fn is_behind(&self, own: &Registry, item: Item) -> bool {
        own.change_times.of(item) > self.state.change_times.of(item)
    }

    /// Soft-deletes the versions that a failover has left behind, so that none becomes the latest one of the source
    /// later. Returns a note for each.
    pub(super) fn set_aside_uncopied(&self, draft: &mut Draft) -> Result<Vec<String>, ApiError> {
        let is_uncopied = |(id, (subject, _)): &&(i32, VersionKey)| {
            has_topic_of(&self.owners.failed_back, subject)
                && self.state.versions_of(subject, true).next().is_some()
                && self.state.versions_in_subject(subject, *id).next().is_none()
        };
        let uncopied = Vec::from_iter(draft.state.by_id.iter().filter(is_uncopied).cloned());
        let mut notes = Vec::new();
        // A schema has a higher id than those that it references, so it is deleted before them.
        for (id, key) in uncopied.iter().rev() {
            let (subject, number) = key;
            let mut outcome = format!("it is soft-deleted, and its id {id} stays readable");
            if draft.state.is_live(key) {
                let request = v1::DeleteSchemaVersionsRequest {
                    subject: subject.to_string(),
                    version: Some(*number),
                    permanent: false,
                };
                match draft.state.delete_in_any_mode(&request, &AllRights) {
                    Ok(change) => draft.add(change.records)?,
                    Err(error) => outcome = format!("it cannot be soft-deleted: {}", error.message),
                }
            }
            notes.push(format!("the source never got version {number} of subject {subject:?}; {outcome}"));
        }
        Ok(notes)
    }

    /// A note for each copied subject whose writers get another schema from `own` than from the source.
    pub(super) fn other_latest_versions(&self, own: &Registry) -> Vec<String> {
        let mut notes = Vec::new();
        for subject in BTreeSet::from_iter(self.state.versions.keys().map(|(subject, _)| subject)) {
            let latest_id = |registry: &Registry| {
                registry.versions_of(subject, false).next_back().map(|(_, version)| version.id)
            };
            if !self.owners.is_own(subject)
                && let Some(here) = latest_id(own)
                && let Some(there) = latest_id(&self.state)
                && here != there
                && own.schema(here) != self.state.schema(there)
            {
                notes.push(format!(
                    "the latest version of subject {subject:?} has the id {here} here, and {there} at the source; \
                     if writers use the latest one, delete the unwanted version, or register a new one"
                ));
            }
        }
        notes
    }
}
