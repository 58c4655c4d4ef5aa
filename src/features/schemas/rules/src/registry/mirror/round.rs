//! [`Round`]: plans one copy of the source's registry.

use super::numbers::Numbers;
use super::{MirrorDifferences, SourceRegistry, remove, replace_settings};
use crate::registry::change_times::{Item, Setting};
use crate::registry::import::copy_one;
use crate::registry::settings::name;
use crate::registry::{Change, Draft, Registry, VersionKey};
use std::collections::BTreeSet;
use thalweg_proto::{ApiError, v1};
use thalweg_types::Timestamp;

/// The plan so far.
pub(super) struct Round<'a> {
    own: &'a Registry,
    source: &'a SourceRegistry,
    draft: Draft,
    differences: MirrorDifferences,
    /// The items whose later change here is reverted, because they follow the source.
    reverted: BTreeSet<Item>,
    /// The items that could not be changed. They keep their times, so that the source stays ahead.
    failed: BTreeSet<Item>,
}

impl<'a> Round<'a> {
    pub fn new(own: &'a Registry, source: &'a SourceRegistry) -> Round<'a> {
        Round {
            own,
            source,
            draft: Draft::new(own),
            differences: MirrorDifferences::default(),
            reverted: BTreeSet::new(),
            failed: BTreeSet::new(),
        }
    }

    /// Copies versions and their deletions. Subjects may be left without their modes.
    pub fn copy_versions(&mut self) -> Result<(), ApiError> {
        // The source may have changed a read-only subject in between.
        for subject in self.source.configured_subjects(self.own) {
            let mode_item = Item::setting(subject, Setting::Mode);
            if self.source.has_mode_of(subject) && !self.source.is_outdated(self.own, subject, mode_item) {
                let mode = v1::SubjectMode::Unspecified.into();
                let writable = v1::SubjectSettings { mode, ..self.own.own_settings(subject) };
                replace_settings(&mut self.draft, subject, writable)?;
            }
        }
        let mode_records = self.draft.records.len();

        self.remove_versions();
        self.remove_repeated_versions();
        let numbers = Numbers::new(&self.draft.state, &self.source.state);
        self.add_versions(&numbers);
        self.differences.notes = self.source.set_aside_uncopied(&mut self.draft)?;
        self.differences.notes.extend(self.source.other_latest_versions(&self.draft.state));
        self.differences.notes.extend(numbers.notes(&self.draft.state));

        if self.draft.records.len() == mode_records {
            self.draft = Draft::new(self.own);
        }
        Ok(())
    }

    /// Decides whether an item that differs from the source gets the source's state.
    fn follows(&mut self, subject: &str, item: Item) -> bool {
        if self.source.is_outdated(self.own, subject, item) {
            self.differences.changed_here.insert(name(subject));
            return false;
        }
        if self.source.is_behind(self.own, item) {
            self.reverted.insert(item);
        }
        true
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
            if gone.is_empty() || !self.follows(&key.0, Item::versions(&key.0, id)) {
                continue;
            }
            for own in gone {
                if let Err(error) = remove(&mut self.draft, &own) {
                    self.fail(&own, id, &error);
                }
            }
        }
    }

    /// Removes the versions of an id that the source has deleted under another number, and still has under a third.
    fn remove_repeated_versions(&mut self) {
        let source = &self.source.state;
        let numbers = Numbers::new(&self.draft.state, source);
        for (id, key) in self.draft.state.by_id.clone() {
            let item = Item::versions(&key.0, id);
            let kept = Vec::from_iter(source.versions_in_subject(&key.0, id).map(|key| numbers.own_key(key)));
            let is_surplus = !kept.is_empty() && !kept.contains(&key) && source.has_removed(&key.0, id);
            let is_later = source.change_times.of(item) > self.own.change_times.of(item);
            if is_surplus
                && is_later
                && !self.source.owners.is_own(&key.0)
                && let Err(error) = remove(&mut self.draft, &key)
            {
                self.fail(&key, id, &error);
            }
        }
    }

    fn add_versions(&mut self, numbers: &Numbers) {
        let source = self.source;
        let mut waiting = Vec::new();
        for (id, key) in source.state.by_id.iter().filter(|(_, key)| !source.owners.is_own(&key.0)) {
            let Some(version) = source.state.exported(key) else { continue };
            let version = numbers.translate(version);
            if !self.draft.state.agrees(&version) && self.follows(&key.0, Item::versions(&key.0, *id)) {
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
    pub fn copy_settings(&mut self) {
        let source = self.source;
        let configured = source.configured_subjects(self.own);
        for subject in self.own.settings.keys().filter(|subject| !configured.contains(&***subject)) {
            self.name_own_settings(subject);
        }
        for subject in configured {
            let there = source.state.own_settings(subject);
            let mut wanted = self.own.own_settings(subject);
            for setting in source.followed_settings(subject) {
                let changed = setting.taken_from(there, wanted);
                if changed != wanted && self.follows(subject, Item::setting(subject, setting)) {
                    wanted = changed;
                }
            }
            if let Err(error) = replace_settings(&mut self.draft, subject, wanted) {
                self.failed.extend(Setting::ALL.map(|setting| Item::setting(subject, setting)));
                let problem = format!("the settings of {}: {}", name(subject), error.message);
                self.differences.problems.push(problem);
            }
        }
    }

    /// Names a subject of both registries that has settings only here. Other topics or mirrors may need them, so they stay.
    fn name_own_settings(&mut self, subject: &str) {
        let source = self.source;
        let is_in_both = subject.is_empty() || source.state.versions_of(subject, true).next().is_some();
        let unset = v1::SubjectSettings::default();
        let is_set = |setting: &Setting| setting.taken_from(self.own.own_settings(subject), unset) != unset;
        if source.owners.has_times
            && is_in_both
            && !source.owners.is_own(subject)
            && source.followed_settings(subject).iter().any(is_set)
        {
            self.differences.changed_here.insert(name(subject));
        }
    }

    /// Copies the source's later times. A reverted item gets a new one, so that the mirrors of this cluster follow.
    pub fn copy_times(&mut self) -> Result<(), ApiError> {
        for item in self.reverted.difference(&self.failed) {
            self.draft.add(self.draft.state.change_times.advance(*item, Timestamp::NONE))?;
        }
        for (item, time) in self.source.state.change_times.all() {
            if Some(time) > self.draft.state.change_times.of(item) && !self.failed.contains(&item) {
                self.draft.add(self.draft.state.change_times.set(item, time))?;
            }
        }
        Ok(())
    }

    /// Skips the source's ids, and returns the plan.
    pub fn finish(mut self) -> Result<Change<MirrorDifferences>, ApiError> {
        self.draft.add(self.draft.state.skip_ids(self.source.state.highest_id))?;
        Ok(Change { records: self.draft.records, answer: self.differences })
    }
}
