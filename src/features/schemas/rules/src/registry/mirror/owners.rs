//! [`TopicOwners`]: which cluster decides about a subject, and how the copy merges those that both can change.

use super::SourceRegistry;
use crate::registry::{AllRights, Draft, Registry, VersionKey};
use std::collections::BTreeSet;
use std::sync::Arc;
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
    /// Whether the source may copy this registry too. All other subjects are then merged, and otherwise follow it.
    pub is_mutual: bool,
}

impl TopicOwners {
    pub(super) fn is_own(&self, subject: &str) -> bool {
        has_topic_of(&self.here, subject)
    }

    pub(super) fn is_shared(&self, subject: &str) -> bool {
        self.is_mutual && !self.is_own(subject) && !has_topic_of(&self.source, subject)
    }
}

fn has_topic_of(topics: &BTreeSet<String>, subject: &str) -> bool {
    let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
    topic.is_some_and(|topic| topics.contains(topic))
}

/// What a copy has seen of the source's settings. With it, the next one tells which cluster has changed them.
#[derive(Debug, Clone, Default)]
pub(super) struct SeenSettings {
    /// `None` before the first copy.
    pub of_source: Option<imbl::OrdMap<Arc<str>, v1::SubjectSettings>>,
    /// The subjects whose settings could not be copied.
    pub unsettled: imbl::OrdSet<Arc<str>>,
}

impl SourceRegistry {
    /// Whether `own` has the later state of a shared version, which has its number of `own` here.
    ///
    /// A version is live, then soft-deleted, then permanently deleted, and can then be registered again.
    pub(super) fn is_outdated(&self, own: &Registry, version: &v1::SchemaVersion) -> bool {
        let subject = version.subject.as_str();
        if !self.owners.is_shared(subject) {
            return false;
        }
        let was_removed = own.has_removed(subject, version.id);
        if was_removed != self.state.has_removed(subject, version.id) {
            return was_removed;
        }
        let key: VersionKey = (subject.into(), version.version);
        if own.has_id_at(&key, version.id) {
            !own.is_live(&key) && !version.is_deleted
        } else {
            was_removed && version.is_deleted
        }
    }

    /// Whether `own` has registered a shared version after its permanent deletion.
    pub(super) fn is_registered_again(&self, own: &Registry, key: &VersionKey, id: i32) -> bool {
        self.owners.is_shared(&key.0) && own.is_live(key) && own.has_removed(&key.0, id)
    }

    /// Remembers the deletions of the shared versions that the source has registered again. Without that, the source
    /// would count as ahead for ever.
    pub(super) fn copy_past_removals(&self, draft: &mut Draft) -> Result<(), ApiError> {
        for (key, version) in &self.state.versions {
            let is_lacking = self.owners.is_shared(&key.0)
                && self.state.has_removed(&key.0, version.id)
                && !draft.state.has_removed(&key.0, version.id);
            if is_lacking && draft.state.has_version(&key.0, version.id) {
                draft.add(draft.state.remember_removal(&[(key, version)]))?;
            }
        }
        Ok(())
    }

    /// The settings that a subject must have in `own`. `None` if they differ, and either cluster may have changed them.
    /// `copied` is `own` with the source's versions.
    pub(super) fn wanted_settings(
        &self,
        own: &Registry,
        copied: &Registry,
        subject: &str,
    ) -> Option<v1::SubjectSettings> {
        let here = own.own_settings(subject);
        let followed = |settings: v1::SubjectSettings| {
            let mode = if self.has_mode_of(subject) { settings.mode } else { here.mode };
            v1::SubjectSettings { mode, ..settings }
        };
        let there = followed(self.state.own_settings(subject));
        if here == there || !self.owners.is_shared(subject) {
            return Some(there);
        }
        let before = match &self.seen.of_source {
            _ if self.seen.unsettled.contains(subject) => return None,
            Some(settings) => settings.get(subject).copied().unwrap_or_default(),
            None if self.is_new(own, copied, subject) => v1::SubjectSettings::default(),
            None => return None,
        };
        if here == followed(before) {
            Some(there)
        } else if there == followed(before) {
            Some(here)
        } else {
            None
        }
    }

    /// Whether `own` gets a subject, or for the empty name the registry, for the first time.
    fn is_new(&self, own: &Registry, copied: &Registry, subject: &str) -> bool {
        if subject.is_empty() {
            return !self.state.schemas.keys().any(|id| own.schemas.contains_key(id));
        }
        let is_in = |registry: &Registry| registry.versions_of(subject, true).next().is_some();
        let is_deleted_here = is_in(&self.state) && !is_in(copied);
        !is_in(own) && !is_deleted_here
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
                match draft.state.delete(&request, &AllRights) {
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
