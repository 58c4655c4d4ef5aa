//! Copies of the registry: their restore into another registry, and the repair of one that has lost records.

use super::merge::{Merge, Skipped};
use super::records::Key;
use super::settings::{name_in_rules, settings_text};
use super::{Change, Registry, Rights, forbidden};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_types::Timestamp;
use thalweg_types::access::Operation;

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
    /// Ids that one registry has, and that the other may have used for a schema of which it has no fingerprint.
    pub ambiguous_ids: Vec<i32>,
}

/// A change in several steps. Each step is planned on the result of those before it.
#[derive(Debug)]
pub struct Draft {
    /// The state after the steps so far.
    pub state: Registry,
    /// Their records.
    pub records: Vec<SchemaRecord>,
}

impl Draft {
    /// A change without steps.
    pub fn new(base: &Registry) -> Draft {
        Draft { state: base.clone(), records: Vec::new() }
    }

    /// Adds a step.
    pub fn add(&mut self, records: Vec<SchemaRecord>) -> Result<(), ApiError> {
        records.iter().try_for_each(|record| self.state.apply(record))?;
        self.records.extend(records);
        Ok(())
    }
}

impl Registry {
    /// The number of schemas that a subject has.
    pub fn schema_count(&self) -> usize {
        self.schemas.keys().filter(|id| self.versions_with(**id).next().is_some()).count()
    }

    /// Records that give this state, without its modes.
    pub fn records(&self) -> Vec<SchemaRecord> {
        let empty = Registry::default();
        let merge = Merge::new(&empty, self, |_, _| false);
        let mut records = merge.schema_records(&Skipped::new());
        records.extend(merge.settings_records(&Skipped::new()));
        records.extend(self.first_skipped_id.map(|id| Key::FirstSkippedId.set(&id)));
        records
    }

    /// Adds what this state lacks of a copy. Subjects that the caller may not change are left out, and so are
    /// those that reference them. A version that was permanently deleted here returns only if its subject is
    /// `required`, or if an added version references it.
    ///
    /// Errors: `PERMISSION_DENIED` if a `required` subject is left out. `POLICY_VIOLATION` if an id or a
    /// version means different schemas in the two, or the registry would be full.
    pub fn restore(
        &self,
        copy: &Registry,
        required: &[String],
        rights: &dyn Rights,
    ) -> Result<Change<RestoreWarnings>, ApiError> {
        let required = BTreeSet::from_iter(required.iter().map(String::as_str));
        let merge = Merge::new(self, copy, |subject, id| {
            !required.contains(subject) && self.has_removed(subject, id)
        });
        let needed = needed_rights(&merge);
        let may_change = |subject: &str| {
            needed[subject].iter().all(|operation| rights.may(*operation, name_in_rules(subject)))
        };
        let skipped = merge.with_referrers(needed.keys().copied().filter(|subject| !may_change(subject)));
        self.check_conflicts(copy, &merge, &skipped, rights)?;
        let missing = required.iter().filter_map(|subject| skipped.get(*subject));
        let restored = needed.keys().filter(|subject| !skipped.contains_key(*subject));
        for subject in missing.chain(restored) {
            for operation in &needed[subject] {
                rights.check(*operation, name_in_rules(subject))?;
            }
        }
        // The settings come first: a restore that is resumed finds a registry that is no longer empty.
        let mut records = merge.settings_records(&skipped);
        records.extend(merge.schema_records(&skipped));
        self.check_room(&records)?;
        let gets_settings = needed.contains_key("") && !skipped.contains_key("");
        let lacks_settings = !gets_settings && !self.settings.contains_key("");
        let ambiguous_ids = self.ids_forgotten_in(copy).chain(copy.ids_forgotten_in(self));
        let answer = RestoreWarnings {
            skipped_subjects: skipped.keys().filter(|subject| !subject.is_empty()).count(),
            skipped_settings: if lacks_settings { copy.settings.get("").map(settings_text) } else { None },
            ambiguous_ids: ambiguous_ids.take(MAX_AMBIGUOUS_IDS).collect(),
        };
        Ok(Change { records, answer })
    }

    /// Adds what this state has lost, from another state of the same registry. Deleted versions stay deleted,
    /// and subjects with a conflict are left out.
    pub fn recover(&self, copy: &Registry) -> Vec<SchemaRecord> {
        self.add_without_conflicts(copy, |subject, id| {
            self.has_removed(subject, id) || self.may_have_forgotten(id)
        })
    }

    fn add_without_conflicts(
        &self,
        copy: &Registry,
        stays_deleted: impl Fn(&str, i32) -> bool,
    ) -> Vec<SchemaRecord> {
        let merge = Merge::new(self, copy, stays_deleted);
        let skipped = merge.with_referrers(merge.conflicting_versions().map(|(subject, _)| &**subject));
        // A state that lacks no version is probably the newer one, and has unset its settings on purpose.
        let mut records = if merge.wanted.is_empty() { Vec::new() } else { merge.settings_records(&skipped) };
        records.extend(merge.schema_records(&skipped));
        records
    }

    /// Whether the log may have lost records at the metadata version `lost_at`, and is not repaired yet.
    pub fn needs_repair(&self, lost_at: u64) -> bool {
        lost_at != 0 && lost_at != self.repaired_loss
    }

    /// Skips all ids that may have been used before a loss, and adds what the `copies` have. Only the last
    /// record ends [`needs_repair`](Self::needs_repair).
    pub fn repair(
        &self,
        lost_at: u64,
        copies: &[Registry],
        now: Timestamp,
    ) -> Result<Vec<SchemaRecord>, ApiError> {
        let mut draft = Draft::new(self);
        if self.needs_repair(lost_at) {
            let known = copies.iter().chain([self]).map(Registry::highest_possible_id);
            draft.add(self.skip_ids(known.fold(Registry::highest_unknown_id(now), i32::max)))?;
            for copy in copies {
                // After a loss, a missing id is no sign of a deletion.
                let state = &draft.state;
                let records = state.add_without_conflicts(copy, |subject, id| state.has_removed(subject, id));
                draft.add(records)?;
            }
            draft.add(vec![Key::RepairedLoss.set(&lost_at)])?;
        }
        Ok(draft.records)
    }

    /// Checks that the ids of a copy mean the same schemas here, with the same references.
    fn check_conflicts(
        &self,
        copy: &Registry,
        merge: &Merge<'_>,
        skipped: &Skipped<'_>,
        rights: &dyn Rights,
    ) -> Result<(), ApiError> {
        if let Some(id) = merge.conflicting_ids.first() {
            return Err(forbidden(format!(
                "the id {id} belongs to another schema here ({}) than in the saved registry ({})",
                self.place_of(*id, rights),
                copy.place_of(*id, rights)
            )));
        }
        for key @ (subject, number) in merge.conflicting_versions() {
            if !skipped.contains_key(&**subject) || copy.referrers_of(key).next().is_some() {
                return Err(forbidden(format!(
                    "version {number} of {} has another schema here; to restore the saved one, delete that \
                     version permanently, if no records use it",
                    subject_text(subject, rights)
                )));
            }
        }
        Ok(())
    }

    /// Says where a schema is, for an error message.
    fn place_of(&self, id: i32, rights: &dyn Rights) -> String {
        match self.versions_with(id).next() {
            Some((subject, number)) => format!("version {number} of {}", subject_text(subject, rights)),
            None if self.schemas.contains_key(&id) => "left out by an earlier restore".to_owned(),
            None => "deleted permanently".to_owned(),
        }
    }

    /// The ids of this state that `other` may have used for a schema of which it knows nothing.
    fn ids_forgotten_in<'a>(&'a self, other: &'a Registry) -> impl Iterator<Item = i32> {
        self.schemas.keys().copied().filter(|id| other.may_have_forgotten(*id))
    }
}

fn needed_rights<'a>(merge: &Merge<'a>) -> NeededRights<'a> {
    let mut needed = NeededRights::new();
    for (subject, _) in merge.wanted.keys().copied() {
        needed.entry(subject).or_default().insert(Operation::Write);
    }
    for (subject, _) in merge.lacking_settings() {
        needed.entry(subject).or_default().insert(Operation::AlterConfigs);
    }
    needed
}

/// Names a subject if the caller may know it.
fn subject_text(subject: &str, rights: &dyn Rights) -> String {
    if rights.may(Operation::Describe, subject) {
        format!("subject {subject:?}")
    } else {
        "a subject".to_owned()
    }
}
