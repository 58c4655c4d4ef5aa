//! Copies another cluster's registry from the records of its topic (design/mirror.md).

mod confluent;
mod numbers;
mod owners;

use super::import::copy_one;
use super::records::Key;
use super::settings::{check_settings, name};
use super::{AllRights, Change, Draft, Registry, VersionKey};
use imbl::ordmap::DiffItem::{Add, Remove, Update};
use numbers::Numbers;
use owners::SeenSettings;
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
    /// What the last copy has seen.
    seen: SeenSettings,
    /// Whether the modes of its subjects are copied. Those of Confluent's registry are not read.
    has_modes: bool,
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
        self.has_modes = format == RegistryFormat::Thalweg;
        Ok(())
    }

    /// The input of the next copy. `last` is the result of the one before, or the default.
    pub fn for_copy(&self, owners: TopicOwners, last: &MirrorDifferences) -> SourceRegistry {
        SourceRegistry { owners, seen: last.seen.clone(), ..self.clone() }
    }

    /// The subjects whose settings are copied.
    fn followed_settings(&self) -> impl Iterator<Item = &Arc<str>> {
        self.configured.iter().filter(|subject| !self.owners.is_own(subject))
    }

    /// Whether the mode of a subject is copied. That of the registry is not, because a source is often made read-only
    /// for the move.
    fn has_mode_of(&self, subject: &str) -> bool {
        self.has_modes && !subject.is_empty()
    }

    /// The contexts and settings of the source that Thalweg does not have, one sentence each.
    pub fn left_out(&self) -> impl Iterator<Item = &str> {
        self.left_out.values().map(String::as_str)
    }

    /// Whether the source has never had a version or a setting, and has skipped no id.
    pub fn is_empty(&self) -> bool {
        self.state.highest_id == 0 && self.removed.is_empty() && self.configured.is_empty()
    }
}

/// How a registry still differs from its source after a copy, one sentence for each difference.
#[derive(Debug, Clone, Default)]
pub struct MirrorDifferences {
    /// What cannot be copied, for example because an id means another schema here.
    pub problems: Vec<String>,
    /// The subjects whose versions differ here, for example in their numbers.
    pub notes: Vec<String>,
    seen: SeenSettings,
}

impl Registry {
    /// Makes this registry agree with a source: ids, versions, deletions and settings. [`TopicOwners`] has the
    /// exceptions.
    pub fn mirror(&self, source: &SourceRegistry) -> Result<Change<MirrorDifferences>, ApiError> {
        let mut draft = Draft::new(self);
        let mut problems = Vec::new();
        // The source may have changed a read-only subject in between.
        for subject in source.followed_settings().filter(|subject| source.has_mode_of(subject)) {
            let writable = v1::SubjectSettings {
                mode: v1::SubjectMode::Unspecified.into(),
                ..self.own_settings(subject)
            };
            replace_settings(&mut draft, subject, writable)?;
        }
        let mode_records = draft.records.len();

        // A schema has a higher id than those that it references, so it is removed before them.
        let mut removed = Vec::from_iter(source.removed.iter());
        removed.retain(|((subject, _), _)| !source.owners.is_own(subject));
        removed.sort_by_key(|(_, id)| std::cmp::Reverse(*id));
        for (key, id) in removed {
            let is_gone_under_any_number = draft.state.is_gone_from(&source.state, &key.0, *id);
            let is_removed = |own: &&VersionKey| {
                let is_gone = is_gone_under_any_number || (*own == key && !source.state.has_id_at(key, *id));
                is_gone && !source.is_registered_again(self, own, *id)
            };
            for own in
                Vec::from_iter(draft.state.versions_in_subject(&key.0, *id).filter(is_removed).cloned())
            {
                if let Err(error) = remove(&mut draft, &own) {
                    problems.push(problem(&own, &error));
                }
            }
        }

        let numbers = Numbers::new(&draft.state, &source.state);
        let mut waiting = Vec::from_iter(source.state.by_id.iter().filter_map(|(_, key)| {
            let version = numbers.translate(source.state.exported(key)?);
            let is_due = !source.owners.is_own(&key.0)
                && !draft.state.agrees(&version)
                && !source.is_outdated(&draft.state, &version);
            is_due.then_some((key, version))
        }));
        // After an import at the source, a schema can have a lower id than one that it references.
        let failures = loop {
            let before = waiting.len();
            let mut failures = Vec::new();
            waiting.retain(|(key, version)| {
                let request =
                    v1::ImportSchemasRequest { versions: vec![version.clone()], ..Default::default() };
                let Err(error) = copy_one(&mut draft, &request) else { return false };
                failures.push(problem(key, &error));
                true
            });
            if waiting.len() == before {
                break failures;
            }
        };
        problems.extend(failures);
        source.copy_past_removals(&mut draft)?;
        let mut notes = source.set_aside_uncopied(&mut draft)?;

        if draft.records.len() == mode_records {
            draft = Draft::new(self);
        }
        let mut seen = SeenSettings { of_source: Some(source.state.settings.clone()), ..Default::default() };
        for subject in source.followed_settings() {
            let wanted = source.wanted_settings(self, &draft.state, subject);
            let settings = wanted.unwrap_or_else(|| self.own_settings(subject));
            let why = match replace_settings(&mut draft, subject, settings) {
                Ok(()) if wanted.is_some() => continue,
                Ok(()) => "either cluster may have changed them; set the same in both".to_owned(),
                Err(error) => error.message,
            };
            problems.push(format!("the settings of {}: {why}", name(subject)));
            seen.unsettled.insert(Arc::clone(subject));
        }
        draft.add(draft.state.skip_ids(source.state.highest_id))?;
        notes.extend(source.other_latest_versions(&draft.state));
        notes.extend(numbers.notes(&draft.state));
        let answer = MirrorDifferences { problems, notes, seen };
        Ok(Change { records: draft.records, answer })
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
            draft.add(draft.state.delete(&request, &AllRights)?.records)?;
        }
    }
    Ok(())
}

fn problem((subject, number): &VersionKey, error: &ApiError) -> String {
    format!("version {number} of subject {subject:?}: {}", error.message)
}

#[cfg(test)]
mod tests;
