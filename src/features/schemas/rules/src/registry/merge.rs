//! [`Merge`]: compares a registry with a copy, and finds the records that add what it lacks.

use super::records::Key;
use super::{Registry, VersionKey};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchemaVersion};
use thalweg_proto::v1;

/// Each subject to leave out, with the subject that is the cause: itself, or one that it references.
pub(super) type Skipped<'a> = BTreeMap<&'a str, &'a str>;

/// The difference between a registry and a copy. A merge never deletes a schema or changes the meaning of an id.
pub(super) struct Merge<'a> {
    own: &'a Registry,
    copy: &'a Registry,
    /// The ids with different meanings in the two.
    pub conflicting_ids: BTreeSet<i32>,
    /// The versions of the copy to add.
    pub wanted: BTreeMap<&'a VersionKey, &'a StoredSchemaVersion>,
}

impl<'a> Merge<'a> {
    /// Leaves out the versions whose subject and id `stays_deleted`, unless another version references them.
    pub fn new(
        own: &'a Registry,
        copy: &'a Registry,
        stays_deleted: impl Fn(&str, i32) -> bool,
    ) -> Merge<'a> {
        let conflicting_ids = own.conflicting_ids(copy);
        let is_renumbered = |key: &VersionKey, id: i32| {
            own.versions.contains_key(key) && own.versions_with(id).any(|other| other.0 == key.0)
        };
        let mut waiting = Vec::from_iter(
            copy.versions
                .iter()
                .filter(|(key, saved)| !stays_deleted(&key.0, saved.id) && !is_renumbered(key, saved.id)),
        );
        let mut wanted = BTreeMap::new();
        while let Some((key, saved)) = waiting.pop() {
            let has_id = own.versions.get(key).is_some_and(|version| version.id == saved.id);
            if (has_id && !conflicting_ids.contains(&saved.id)) || wanted.insert(key, saved).is_some() {
                continue;
            }
            let references = copy.schema(saved.id).into_iter().flat_map(|schema| &schema.references);
            waiting.extend(references.filter_map(|one| copy.version(&one.subject, one.version, true)));
        }
        Merge { own, copy, conflicting_ids, wanted }
    }

    /// The wanted versions that cannot be added, because their id or their number has another schema.
    pub fn conflicting_versions(&self) -> impl Iterator<Item = &'a VersionKey> {
        let conflicting = self.wanted.iter().filter(|(key, saved)| {
            self.conflicting_ids.contains(&saved.id) || !self.can_take_number(key, saved.id)
        });
        conflicting.map(|(key, _)| *key)
    }

    /// Whether the number of a saved version is free, or its present version may get another number. That is
    /// so if a producer has registered one of the subject's saved schemas again, or if the copy has deleted it.
    fn can_take_number(&self, key: &VersionKey, saved_id: i32) -> bool {
        let Some(present) = self.own.versions.get(key) else { return true };
        let is_registered_again = !self.copy.schemas.contains_key(&present.id)
            && self.copy.versions_of(&key.0, true).any(|(_, saved)| self.are_equal(present.id, saved.id));
        let keeps_references =
            self.own.referrers_of(key).next().is_none() || self.are_equal(present.id, saved_id);
        // An import can use up the numbers.
        let has_free_numbers = self.last_number(&key.0) < i32::MAX / 2;
        (is_registered_again || self.copy.has_removed(&key.0, present.id))
            && keeps_references
            && has_free_numbers
    }

    /// Whether two ids name schemas with the same normal form.
    fn are_equal(&self, one: i32, other: i32) -> bool {
        let form = |id: i32| {
            let stored = self.own.schemas.get(&id).or_else(|| self.copy.schemas.get(&id));
            stored.map(|stored| &stored.normal_fingerprint)
        };
        form(one) == form(other)
    }

    fn last_number(&self, subject: &str) -> i32 {
        let last =
            |registry: &Registry| registry.versions_of(subject, true).next_back().map_or(0, |(key, _)| key.1);
        last(self.own).max(last(self.copy))
    }

    /// These subjects, and all that cannot be added without them.
    pub fn with_referrers(&self, subjects: impl Iterator<Item = &'a str>) -> Skipped<'a> {
        let copy = self.copy;
        let mut waiting = Vec::from_iter(subjects.map(|subject| (subject, subject)));
        let mut skipped = Skipped::new();
        while let Some((subject, cause)) = waiting.pop() {
            let Entry::Vacant(entry) = skipped.entry(subject) else { continue };
            entry.insert(cause);
            for (key, _) in copy.versions_of(subject, true).filter(|(key, _)| self.wanted.contains_key(key)) {
                let referrers = copy.referrers_of(key).flat_map(|id| copy.versions_with(id));
                let lacking = referrers.filter(|key| self.wanted.contains_key(key));
                waiting.extend(lacking.map(|(referrer, _)| (&**referrer, cause)));
            }
        }
        skipped
    }

    /// The settings of the copy that the registry lacks, without their modes.
    pub fn lacking_settings(&self) -> impl Iterator<Item = (&'a Arc<str>, v1::SubjectSettings)> {
        let copy = self.copy;
        copy.settings
            .iter()
            .filter(|(subject, _)| !self.own.settings.contains_key(*subject) && self.takes_settings(subject))
            .map(|(subject, settings)| (subject, v1::SubjectSettings { mode: 0, ..*settings }))
            .filter(|(_, settings)| *settings != Default::default())
    }

    fn takes_settings(&self, subject: &str) -> bool {
        if subject.is_empty() {
            // The registry's own settings also apply to the subjects that it has.
            return self.own.schemas.is_empty();
        }
        let saved = || self.copy.versions_of(subject, true);
        let stays_deleted = saved().next().is_some()
            && self.own.versions_of(subject, true).next().is_none()
            && !saved().any(|(key, _)| self.wanted.contains_key(key));
        !stays_deleted
    }

    /// The records that add the lacking settings.
    pub fn settings_records(&self, skipped: &Skipped<'_>) -> Vec<SchemaRecord> {
        let lacking = self.lacking_settings().filter(|(subject, _)| !skipped.contains_key(&***subject));
        lacking.map(|(subject, settings)| Key::Settings(subject.clone()).set(&settings)).collect()
    }

    /// The records that add everything else. The highest id comes first, so that no new schema takes an id of
    /// the others while they are written. The schemas of `skipped` subjects come without their versions: nobody
    /// can read them, and no import can take their ids.
    pub fn schema_records(&self, skipped: &Skipped<'_>) -> Vec<SchemaRecord> {
        let mut records = Vec::new();
        if self.copy.highest_id > self.own.highest_id {
            records.push(
                Key::HighestId.set(&StoredSchemaVersion { id: self.copy.highest_id, is_deleted: false }),
            );
        }
        let schemas = self.copy.schemas.iter().filter(|(id, _)| self.takes_schema(**id));
        records.extend(schemas.map(|(id, schema)| Key::Schema(*id).set(&**schema)));
        let added = || self.wanted.iter().filter(|(key, _)| !skipped.contains_key(&*key.0));
        let taken = added().filter(|(key, _)| self.own.versions.contains_key(**key));
        for subject in BTreeSet::from_iter(taken.map(|(key, _)| &key.0)) {
            records.extend(self.renumber(subject));
        }
        records.extend(added().map(|(key, saved)| Key::Version((*key).clone()).set(*saved)));
        records.extend(self.own.lacking_removals(self.copy));
        records
    }

    fn takes_schema(&self, id: i32) -> bool {
        let versions = || self.copy.versions_with(id);
        let is_reserved = versions().next().is_none() && self.own.removed_fingerprints(id).next().is_none();
        let is_wanted = is_reserved || versions().any(|key| self.wanted.contains_key(key));
        is_wanted && !self.own.schemas.contains_key(&id) && !self.conflicting_ids.contains(&id)
    }

    /// Appends the versions of a subject whose numbers the saved ones take, so that their ids stay valid. If
    /// that would make an older schema the latest one, the latest is repeated after them.
    fn renumber(&self, subject: &Arc<str>) -> Vec<SchemaRecord> {
        let (displaced, kept): (Vec<_>, Vec<_>) =
            self.own.versions_of(subject, true).partition(|(key, _)| self.wanted.contains_key(key));
        let added = self.copy.versions_of(subject, true).filter(|(key, _)| self.wanted.contains_key(key));
        let live = added.chain(kept).filter(|(_, version)| !version.is_deleted);
        let mut appended = Vec::from_iter(displaced.into_iter().map(|(_, version)| StoredSchemaVersion {
            id: version.id,
            is_deleted: version.is_deleted || self.copy.has_removed(subject, version.id),
        }));
        if let Some((_, latest)) = live.max_by_key(|(key, _)| key.1)
            && appended
                .iter()
                .rfind(|one| !one.is_deleted)
                .is_some_and(|last| !self.are_equal(last.id, latest.id))
        {
            appended.push(*latest);
        }
        let numbered = appended.iter().zip(self.last_number(subject) + 1..);
        numbered.map(|(version, number)| Key::Version((subject.clone(), number)).set(version)).collect()
    }
}
