//! Copies of the registry, and their restore into another one.

use super::records::Key;
use super::register::is_same;
use super::{Change, Registry, Rights, VersionKey, forbidden};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_core::access::{Operation, Resource};
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};

/// The most ids in a warning.
const MAX_AMBIGUOUS_IDS: usize = 20;

/// For each subject that a restore would change: the operations that this needs.
type NeededRights<'a> = BTreeMap<&'a str, BTreeSet<Operation>>;

/// What the caller of a restore must be told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreWarnings {
    /// The number of subjects that are left out: the caller may not change them, or one that they reference.
    pub skipped_subjects: usize,
    /// The settings of the whole registry as text, if the caller may not change them or the registry has schemas already.
    pub skipped_settings: Option<String>,
    /// Ids that one registry has, and that the other may have used for a schema that it has deleted permanently.
    pub ambiguous_ids: Vec<i32>,
}

impl Registry {
    /// The number of schemas that a subject has.
    pub fn schema_count(&self) -> usize {
        self.schemas.keys().filter(|id| self.versions_with(**id).next().is_some()).count()
    }

    /// Records that give this state, without its modes.
    pub fn records(&self) -> Vec<SchemaRecord> {
        Registry::default().lacking_of(self, &BTreeSet::new())
    }

    /// Adds what this state lacks of a copy. What it has stays as it is. Subjects that the caller may not change are
    /// left out, and so are those that reference them.
    ///
    /// Errors: `PERMISSION_DENIED` if such a subject is `required`. `POLICY_VIOLATION` if an
    /// id or a version means different schemas in the two, or the registry would be full.
    pub fn restore(
        &self,
        copy: &Registry,
        required: &[String],
        rights: &dyn Rights,
    ) -> Result<Change<RestoreWarnings>, ApiError> {
        let needed = self.needed_rights(copy);
        let causes = self.subjects_to_skip(copy, &needed, rights);
        let skipped = BTreeSet::from_iter(causes.keys().copied());
        self.check_conflicts(copy, &skipped, rights)?;
        let missing = required.iter().filter_map(|subject| causes.get(subject.as_str()));
        let restored = needed.keys().filter(|subject| !skipped.contains(*subject));
        for subject in missing.chain(restored) {
            for operation in &needed[subject] {
                rights.check(*operation, name_in_rules(subject))?;
            }
        }
        let records = self.lacking_of(copy, &skipped);
        self.check_room(&records)?;
        let gets_settings = needed.contains_key("") && !skipped.contains("");
        let lacks_settings = !gets_settings && !self.settings.contains_key("");
        let answer = RestoreWarnings {
            skipped_subjects: skipped.iter().filter(|subject| !subject.is_empty()).count(),
            skipped_settings: copy.settings.get("").filter(|_| lacks_settings).map(settings_text),
            ambiguous_ids: self
                .ids_removed_in(copy)
                .chain(copy.ids_removed_in(self))
                .take(MAX_AMBIGUOUS_IDS)
                .collect(),
        };
        Ok(Change { records, answer })
    }

    /// A copy without subjects. Its restore only keeps new schemas from getting the ids of this state.
    pub fn used_ids(&self) -> Registry {
        Registry { highest_id: self.highest_id, ..Registry::default() }
    }

    /// Checks that the ids of a copy mean the same schemas here, with the same references.
    fn check_conflicts(
        &self,
        copy: &Registry,
        skipped: &BTreeSet<&str>,
        rights: &dyn Rights,
    ) -> Result<(), ApiError> {
        for (id, schema) in &copy.schemas {
            if self.schemas.get(id).is_some_and(|own| !is_same(own, schema)) {
                return Err(forbidden(format!("the id {id} belongs to another schema here")));
            }
        }
        for (key @ (subject, number), version) in &copy.versions {
            let matters = !skipped.contains(&**subject) || copy.referrers_of(key).next().is_some();
            if matters && self.versions.get(key).is_some_and(|own| own.id != version.id) {
                let name = match rights.may(Operation::Describe, subject) {
                    true => format!("subject {subject:?}"),
                    false => "a subject".to_owned(),
                };
                return Err(forbidden(format!("version {number} of {name} has another schema here")));
            }
        }
        Ok(())
    }

    /// The ids of this state that `other` has used up without having a schema for them.
    fn ids_removed_in<'a>(&'a self, other: &'a Registry) -> impl Iterator<Item = i32> {
        self.schemas
            .range(..=other.highest_id)
            .map(|(id, _)| *id)
            .filter(|id| !other.schemas.contains_key(id))
    }

    /// Whether a version of a copy is missing here, or has another schema.
    fn differs(&self, copy: &Registry, key: &VersionKey) -> bool {
        self.versions.get(key).map(|own| own.id) != copy.versions.get(key).map(|saved| saved.id)
    }

    fn needed_rights<'a>(&'a self, copy: &'a Registry) -> NeededRights<'a> {
        let mut needed = NeededRights::new();
        for (subject, _) in copy.versions.keys().filter(|key| self.differs(copy, key)) {
            needed.entry(subject).or_default().insert(Operation::Write);
        }
        for (subject, _) in self.lacking_settings(copy) {
            needed.entry(subject).or_default().insert(Operation::AlterConfigs);
        }
        needed
    }

    /// Each subject to leave out, with the subject whose right is missing: itself, or one that it references.
    fn subjects_to_skip<'a>(
        &self,
        copy: &'a Registry,
        needed: &NeededRights<'a>,
        rights: &dyn Rights,
    ) -> BTreeMap<&'a str, &'a str> {
        let may_change = |subject: &str| {
            needed[subject].iter().all(|operation| rights.may(*operation, name_in_rules(subject)))
        };
        let refused = needed.keys().filter(|subject| !may_change(subject));
        let mut waiting = Vec::from_iter(refused.map(|subject| (*subject, *subject)));
        let mut skipped = BTreeMap::new();
        while let Some((subject, cause)) = waiting.pop() {
            let Entry::Vacant(entry) = skipped.entry(subject) else { continue };
            entry.insert(cause);
            for (key, _) in copy.versions_of(subject, true).filter(|(key, _)| self.differs(copy, key)) {
                let referrers = copy.referrers_of(key).flat_map(|id| copy.versions_with(id));
                let lacking = referrers.filter(|key| self.differs(copy, key));
                waiting.extend(lacking.map(|(referrer, _)| (&**referrer, cause)));
            }
        }
        skipped
    }

    /// The highest id comes first, so that no new schema takes an id of the others while they are written. The
    /// schemas of `skipped` subjects come without their versions: nobody can read them, and no import can take their ids.
    fn lacking_of(&self, other: &Registry, skipped: &BTreeSet<&str>) -> Vec<SchemaRecord> {
        let highest = StoredSchemaVersion { id: other.highest_id, is_deleted: false };
        let mut records =
            Vec::from_iter((other.highest_id > self.highest_id).then(|| Key::HighestId.set(&highest)));
        let is_wanted = |key: &VersionKey| !skipped.contains(&*key.0);
        let schemas = other.schemas.iter().filter(|(id, _)| !self.schemas.contains_key(*id));
        records.extend(schemas.map(|(id, schema)| Key::Schema(*id).set(&**schema)));
        let versions =
            other.versions.iter().filter(|(key, _)| !self.versions.contains_key(*key) && is_wanted(key));
        records.extend(versions.map(|(key, version)| Key::Version(key.clone()).set(version)));
        let settings = self.lacking_settings(other).filter(|(subject, _)| !skipped.contains(&***subject));
        records.extend(settings.map(|(subject, settings)| Key::Settings(subject.clone()).set(&settings)));
        records
    }

    /// The settings of a copy that this state lacks, without their modes.
    fn lacking_settings<'a>(
        &'a self,
        copy: &'a Registry,
    ) -> impl Iterator<Item = (&'a Arc<str>, v1::SubjectSettings)> {
        // The registry's own settings also apply to the subjects that it has.
        let lacking = copy.settings.iter().filter(move |(subject, _)| {
            !self.settings.contains_key(*subject) && (!subject.is_empty() || self.schemas.is_empty())
        });
        lacking
            .map(|(subject, settings)| (subject, v1::SubjectSettings { mode: 0, ..*settings }))
            .filter(|(_, settings)| *settings != Default::default())
    }
}

/// The settings of the empty subject are those of all.
fn name_in_rules(subject: &str) -> &str {
    if subject.is_empty() { Resource::ALL_SUBJECTS.name } else { subject }
}

fn settings_text(settings: &v1::SubjectSettings) -> String {
    let level = settings.compatibility().as_str_name().trim_start_matches("COMPATIBILITY_");
    let compatibility = (settings.compatibility != 0).then(|| format!("compatibility {level}"));
    let normalize = settings.normalize.map(|normalize| format!("normalize {normalize}"));
    Vec::from_iter(compatibility.into_iter().chain(normalize)).join(", ")
}
