//! Copies another cluster's registry from the records of its topic (design/mirror.md).

mod confluent;
mod numbers;
mod owners;
mod round;

use super::change_times::{Item, Setting};
use super::records::Key;
use super::settings::check_settings;
use super::{AllRights, Change, Draft, Registry, VersionKey};
use bytes::Bytes;
use imbl::ordmap::DiffItem::{Add, Remove, Update};
use round::Round;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_proto::{ApiError, v1};
use thalweg_types::shard::decode_lease_marker;

pub use owners::TopicOwners;

/// The format of the topic in which a registry stores its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryFormat {
    /// Thalweg's `__schemas`.
    Thalweg,
    /// The JSON of Confluent's registry, which Karapace and Redpanda write too.
    Confluent,
}

/// The registry of a mirror's source, as far as its records were read. A clone is cheap.
#[derive(Debug, Clone, Default)]
pub struct SourceRegistry {
    state: Registry,
    /// The versions that were deleted permanently, each with its id.
    removed: imbl::OrdSet<(VersionKey, i32)>,
    /// The subjects that have or had settings. The empty name stands for the registry.
    configured: imbl::OrdSet<Arc<str>>,
    left_out: confluent::LeftOut,
    owners: TopicOwners,
    /// Whether its records have Thalweg's format. The modes of Confluent's registry are not read.
    is_thalweg: bool,
}

impl SourceRegistry {
    /// Applies the next record of the registry's topic.
    ///
    /// Errors: the record cannot be read, or the registry is too large. The state is unchanged then.
    pub fn apply(&mut self, format: RegistryFormat, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let records = match format {
            RegistryFormat::Thalweg if decode_lease_marker(key, value) != Ok(None) => Vec::new(),
            RegistryFormat::Thalweg => {
                vec![SchemaRecord {
                    key: key.to_vec().into(),
                    value: value.map(|value| value.to_vec().into()),
                }]
            }
            RegistryFormat::Confluent => confluent::records(&self.state, key, value, &mut self.left_out)?,
        };
        let mut next = Draft::new(&self.state);
        next.add(records).map_err(|error| error.message)?;
        let remembered = self.removed.len() + self.configured.len();
        if next.state.bytes + remembered * super::records::ENTRY_BYTES > super::MAX_BYTES {
            return Err("the registry is larger than Thalweg's limit".to_owned());
        }
        for difference in self.state.versions.diff(&next.state.versions) {
            match difference {
                Remove(key, old) => self.removed.insert((key.clone(), old.id)),
                Update { old: (key, old), new: (_, new) } if old.id != new.id => {
                    self.removed.insert((key.clone(), old.id))
                }
                Add(..) | Update { .. } => None,
            };
        }
        for difference in self.state.settings.diff(&next.state.settings) {
            if let Add(subject, _) = difference {
                self.configured.insert(Arc::clone(subject));
            }
        }
        self.state = next.state;
        self.is_thalweg = format == RegistryFormat::Thalweg;
        Ok(())
    }

    /// The input of a copy.
    pub fn for_copy(&self, owners: TopicOwners) -> SourceRegistry {
        SourceRegistry { owners, ..self.clone() }
    }

    /// The subjects whose settings are copied to `own`. A time tells of settings whose deletion compaction has removed.
    fn configured_subjects<'a>(&'a self, own: &'a Registry) -> BTreeSet<&'a str> {
        let is_replaced = |subject: &&Arc<str>| {
            let mut items = Setting::ALL.into_iter().map(|setting| Item::setting(subject, setting));
            self.owners.resets_settings(subject)
                || items.any(|item| self.state.change_times.of(item).is_some())
        };
        let subjects = self.configured.iter().chain(own.settings.keys().filter(is_replaced));
        subjects.map(|subject| &**subject).filter(|subject| !self.owners.is_own(subject)).collect()
    }

    /// The versions that the source has deleted permanently, each with its id. They include those of `own` whose deletion
    /// compaction has removed.
    fn removed_versions(&self, own: &Registry) -> Vec<(VersionKey, i32)> {
        let mut removed = Vec::from_iter(self.removed.iter().cloned());
        for (id, key) in &own.by_id {
            let is_same_schema =
                |removed: &Bytes| own.schemas.get(id).is_some_and(|stored| stored.fingerprint == *removed);
            let is_removed = self.state.has_removed(&key.0, *id)
                && self.state.removed_fingerprints(*id).any(is_same_schema);
            if is_removed && self.state.versions_in_subject(&key.0, *id).next().is_none() {
                removed.push((key.clone(), *id));
            }
        }
        removed.retain(|((subject, _), _)| !self.owners.is_own(subject));
        // A schema has a higher id than those that it references, so it is removed before them.
        removed.sort_by_key(|(_, id)| std::cmp::Reverse(*id));
        removed
    }

    /// Which settings of a subject are copied.
    fn followed_settings(&self, subject: &str) -> Vec<Setting> {
        let is_followed = |setting: &Setting| *setting != Setting::Mode || self.has_mode_of(subject);
        Setting::ALL.into_iter().filter(is_followed).collect()
    }

    /// Whether the mode of a subject is copied. That of the registry is not, because a source is often made read-only
    /// for the move.
    fn has_mode_of(&self, subject: &str) -> bool {
        self.is_thalweg && !subject.is_empty()
    }

    /// The contexts and settings of the source that Thalweg does not have, one sentence each.
    pub fn left_out(&self) -> impl Iterator<Item = &str> {
        self.left_out.values().map(String::as_str)
    }

    /// Whether the source is a Thalweg cluster.
    pub fn is_thalweg(&self) -> bool {
        self.is_thalweg
    }

    /// Whether the source has never had a version or a setting, and has skipped no id.
    pub fn is_empty(&self) -> bool {
        self.state.highest_id == 0 && self.removed.is_empty() && self.configured.is_empty()
    }
}

/// How a registry still differs from its source after a copy.
#[derive(Debug, Clone, Default)]
pub struct MirrorDifferences {
    /// A sentence about each thing that cannot be copied, for example because an id means another schema here.
    pub problems: Vec<String>,
    /// A sentence about each subject that differs here on purpose, for example in the numbers of its versions.
    pub notes: Vec<String>,
    /// What keeps a deletion or a setting of this cluster: `subject "NAME"`, or `the registry`.
    pub changed_here: BTreeSet<String>,
}

impl Registry {
    /// Makes this registry agree with a source: ids, versions, deletions and settings. [`TopicOwners`] has the
    /// exceptions.
    pub fn mirror(&self, source: &SourceRegistry) -> Result<Change<MirrorDifferences>, ApiError> {
        let mut round = Round::new(self, source);
        round.copy_versions()?;
        round.copy_settings();
        if source.owners.has_times {
            round.copy_times()?;
        }
        round.finish()
    }

    /// Whether a source that has deleted an id from a subject no longer has it there, and has meant this registry's schema.
    fn is_gone_from(&self, source: &Registry, subject: &str, id: i32) -> bool {
        let is_same_schema = self.schemas.get(&id).is_some_and(|own| {
            own.is_imported || source.removed_fingerprints(id).any(|removed| *removed == own.fingerprint)
        });
        is_same_schema && source.versions_in_subject(subject, id).next().is_none()
    }

    /// A version with its schema.
    fn exported(&self, key: &VersionKey) -> Option<v1::SchemaVersion> {
        let version = self.versions.get(key)?;
        let stored = self.schemas.get(&version.id)?;
        Some(v1::SchemaVersion {
            subject: key.0.to_string(),
            version: key.1,
            id: version.id,
            guid: stored.guid.clone(),
            schema: stored.schema.clone(),
            is_deleted: version.is_deleted,
        })
    }

    /// Whether this registry has a version of the source already. Nothing is parsed.
    fn agrees(&self, version: &v1::SchemaVersion) -> bool {
        let key: VersionKey = (version.subject.as_str().into(), version.version);
        self.versions
            .get(&key)
            .is_some_and(|own| own.id == version.id && own.is_deleted == version.is_deleted)
            && self.schemas.get(&version.id).is_some_and(|own| own.schema == version.schema)
    }
}

fn replace_settings(draft: &mut Draft, subject: &str, wanted: v1::SubjectSettings) -> Result<(), ApiError> {
    if wanted == draft.state.own_settings(subject) {
        return Ok(());
    }
    check_settings(subject, wanted)?;
    let key = Key::Settings(subject.into());
    let records =
        vec![if wanted == v1::SubjectSettings::default() { key.delete() } else { key.set(&wanted) }];
    draft.state.check_room(&records)?;
    draft.add(records)
}

/// Deletes a version permanently.
fn remove(draft: &mut Draft, (subject, number): &VersionKey) -> Result<(), ApiError> {
    for permanent in [false, true] {
        if permanent || draft.state.is_live(&(subject.clone(), *number)) {
            let request = v1::DeleteSchemaVersionsRequest {
                subject: subject.to_string(),
                version: Some(*number),
                permanent,
            };
            draft.add(draft.state.delete_in_any_mode(&request, &AllRights)?.records)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
