//! [`Round`]: plans one copy of the source's registry.

use super::numbers::Numbers;
use super::{MirrorDifferences, SourceRegistry, remove, replace_settings};
use crate::registry::change_times::Item;
use crate::registry::import::copy_one;
use crate::registry::settings::name;
use crate::registry::{Change, Draft, Registry, VersionKey};
use std::collections::BTreeSet;
use thalweg_proto::{ApiError, v1};

/// The plan so far.
pub(super) struct Round<'a> {
    own: &'a Registry,
    source: &'a SourceRegistry,
    draft: Draft,
    differences: MirrorDifferences,
    /// The versions that get the source's state, and so its time.
    followed: BTreeSet<Item>,
    /// Those of them that could not be changed. They keep their times, so that the source stays ahead.
    failed: BTreeSet<Item>,
    /// The subjects that differ from the source because of a later change here.
    ahead: BTreeSet<String>,
}

impl<'a> Round<'a> {
    pub fn new(own: &'a Registry, source: &'a SourceRegistry) -> Round<'a> {
        Round {
            own,
            source,
            draft: Draft::new(own),
            differences: MirrorDifferences::default(),
            followed: BTreeSet::new(),
            failed: BTreeSet::new(),
            ahead: BTreeSet::new(),
        }
    }

    /// Copies versions and their deletions. Subjects may be left without their modes.
    pub fn copy_versions(&mut self) -> Result<(), ApiError> {
        // The source may have changed a read-only subject in between.
        for subject in self.source.configured_subjects(self.own) {
            if self.source.has_mode_of(subject) {
                let mode = v1::SubjectMode::Unspecified.into();
                let writable = v1::SubjectSettings { mode, ..self.own.own_settings(subject) };
                replace_settings(&mut self.draft, subject, writable)?;
            }
        }
        let mode_records = self.draft.records.len();

        self.remove_versions();
        let numbers = Numbers::new(&self.draft.state, &self.source.state);
        self.add_versions(&numbers);
        self.differences.notes = self.source.set_aside_uncopied(&mut self.draft)?;
        self.differences.notes.extend(self.source.other_latest_versions(&self.draft.state));
        self.differences.notes.extend(numbers.notes(&self.draft.state));

        if self.draft.records.len() == mode_records {
            self.draft = Draft::new(self.own);
        }
        for item in self.followed.difference(&self.failed) {
            self.source.copy_time(&mut self.draft, *item)?;
        }
        Ok(())
    }

    /// Decides whether the versions with this id follow the source. `differs`: that would change them.
    fn follows(&mut self, subject: &str, id: i32, differs: bool) -> bool {
        let item = Item::versions(subject, id);
        let is_outdated = self.source.is_outdated(self.own, subject, item);
        if !is_outdated {
            self.followed.insert(item);
        } else if differs {
            self.ahead.insert(subject.to_owned());
        }
        !is_outdated
    }

    fn fail(&mut self, (subject, number): &VersionKey, id: i32, error: &ApiError) {
        self.failed.insert(Item::versions(subject, id));
        self.differences.problems.push(format!("version {number} of subject {subject:?}: {}", error.message));
    }

    fn remove_versions(&mut self) {
        let source = &self.source.state;
        for (key, id) in self.source.removed_versions(self.own) {
            let state = &self.draft.state;
            let is_gone_under_any_number = state.is_gone_from(source, &key.0, id);
            let is_gone =
                |own: &&VersionKey| is_gone_under_any_number || (**own == key && !source.has_id_at(&key, id));
            let gone = Vec::from_iter(state.versions_in_subject(&key.0, id).filter(is_gone).cloned());
            if !self.follows(&key.0, id, !gone.is_empty()) {
                continue;
            }
            for own in gone {
                if let Err(error) = remove(&mut self.draft, &own) {
                    self.fail(&own, id, &error);
                }
            }
        }
    }

    fn add_versions(&mut self, numbers: &Numbers) {
        let source = self.source;
        let mut waiting = Vec::new();
        for (id, key) in source.state.by_id.iter().filter(|(_, key)| !source.owners.is_own(&key.0)) {
            let Some(version) = source.state.exported(key) else { continue };
            let version = numbers.translate(version);
            let differs = !self.draft.state.agrees(&version);
            if self.follows(&key.0, *id, differs) && differs {
                waiting.push((key, version));
            }
        }
        // After an import at the source, a schema can have a lower id than one that it references.
        let failures = loop {
            let before = waiting.len();
            let mut failures = Vec::new();
            waiting.retain(|(key, version)| {
                let request =
                    v1::ImportSchemasRequest { versions: vec![version.clone()], ..Default::default() };
                let Err(error) = copy_one(&mut self.draft, &request) else { return false };
                failures.push((*key, version.id, error));
                true
            });
            if waiting.len() == before {
                break failures;
            }
        };
        for (key, id, error) in failures {
            self.fail(key, id, &error);
        }
    }

    /// Copies the settings, and gives the subjects their modes back.
    pub fn copy_settings(&mut self) -> Result<(), ApiError> {
        let source = self.source;
        for subject in source.configured_subjects(self.own) {
            let here = self.own.own_settings(subject);
            let there = source.state.own_settings(subject);
            let copied = source.settings_to_copy(self.own, subject);
            let wanted = copied.iter().fold(here, |wanted, setting| setting.taken_from(there, wanted));
            if source.followed_settings(subject).iter().any(|one| one.taken_from(there, wanted) != wanted) {
                self.ahead.insert(subject.to_owned());
            }
            if let Err(error) = replace_settings(&mut self.draft, subject, wanted) {
                self.differences.problems.push(format!(
                    "the settings of {}: {}",
                    name(subject),
                    error.message
                ));
                continue;
            }
            for setting in copied {
                source.copy_time(&mut self.draft, Item::setting(subject, setting))?;
            }
        }
        Ok(())
    }

    /// Skips the source's ids, and returns the plan.
    pub fn finish(mut self) -> Result<Change<MirrorDifferences>, ApiError> {
        self.draft.add(self.draft.state.skip_ids(self.source.state.highest_id))?;
        for subject in &self.ahead {
            let note = format!("{} keeps a change of this cluster that the source lacks", name(subject));
            self.differences.notes.push(note);
        }
        Ok(Change { records: self.draft.records, answer: self.differences })
    }
}
