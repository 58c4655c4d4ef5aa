//! [`Numbers`]: where the versions of a source belong if both registries have added versions to a subject.
//!
//! A version never changes its number, because references name it. So the source's version is appended, and keeps its
//! id. Later rounds, and a mirror in the opposite direction, recognise it by that id.

use crate::registry::{Registry, VersionKey};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::v1;

/// The versions of a source that have, or get, another number in this registry.
pub(super) struct Numbers {
    /// Their numbers here, by their keys at the source.
    changed: BTreeMap<VersionKey, i32>,
    /// Those whose number at the source has an equal schema here, under another id.
    registered_twice: BTreeSet<VersionKey>,
}

impl Numbers {
    pub fn new(own: &Registry, source: &Registry) -> Numbers {
        let mut numbers = Numbers { changed: BTreeMap::new(), registered_twice: BTreeSet::new() };
        let subjects = BTreeSet::from_iter(source.versions.keys().map(|(subject, _)| subject));
        for subject in subjects {
            numbers.place_versions(own, source, subject);
        }
        // A schema usually has a higher id than those that it references. Otherwise, it counts as different.
        for (id, key) in &source.by_id {
            let is_registered_twice = numbers.changed.contains_key(key)
                && source.schema(*id).is_some_and(|schema| {
                    own.versions.get(key).and_then(|version| own.schema(version.id)) == Some(schema)
                        && schema.references.iter().all(|one| numbers.of_reference(one) == one.version)
                });
            if is_registered_twice {
                numbers.registered_twice.insert(key.clone());
            }
        }
        numbers
    }

    /// Keeps the order of the versions that this registry lacks.
    fn place_versions(&mut self, own: &Registry, source: &Registry, subject: &str) {
        let last_own = own.versions_of(subject, true).next_back().map_or(0, |(key, _)| key.1);
        let mut placed = BTreeSet::new();
        for (key, version) in source.versions_of(subject, true) {
            let id = version.id;
            let is_unmatched =
                |other: &&VersionKey| !source.has_id_at(other, id) && !placed.contains(&other.1);
            let highest = placed.last().copied().unwrap_or(0);
            let number = if own.has_id_at(key, id) {
                key.1
            } else if let Some((_, number)) = own.versions_in_subject(subject, id).find(is_unmatched) {
                *number
            } else if key.1 > highest && !own.versions.contains_key(key) {
                key.1
            } else {
                highest.max(last_own).saturating_add(1)
            };
            placed.insert(number);
            if number != key.1 {
                self.changed.insert(key.clone(), number);
            }
        }
    }

    /// The key that a version of the source has here.
    pub fn own_key(&self, key: &VersionKey) -> VersionKey {
        (key.0.clone(), self.changed.get(key).copied().unwrap_or(key.1))
    }

    /// A version of the source with the numbers that it and its references have here.
    pub fn translate(&self, mut version: v1::SchemaVersion) -> v1::SchemaVersion {
        version.version = self.own_key(&(version.subject.as_str().into(), version.version)).1;
        for reference in version.schema.iter_mut().flat_map(|schema| &mut schema.references) {
            reference.version = self.of_reference(reference);
        }
        version
    }

    /// A reference keeps its number if that means the same here. Both registries may have registered its schema too,
    /// and one GUID cannot stand for two forms.
    fn of_reference(&self, reference: &v1::SchemaReference) -> i32 {
        let key = (reference.subject.as_str().into(), reference.version);
        if self.registered_twice.contains(&key) { key.1 } else { self.own_key(&key).1 }
    }

    /// A sentence about each subject of `own` in which a copied version has another number.
    pub fn notes(&self, own: &Registry) -> Vec<String> {
        let mut notes = BTreeMap::new();
        for ((subject, at_source), here) in &self.changed {
            if own.versions.contains_key(&(subject.clone(), *here)) {
                notes.entry(subject).or_insert_with(|| {
                    format!(
                        "both clusters have added versions to subject {subject:?}; the source's version {at_source} \
                         is version {here} here, with the same id"
                    )
                });
            }
        }
        notes.into_values().collect()
    }
}

impl Registry {
    /// Whether a version exists with this id.
    pub(super) fn has_id_at(&self, key: &VersionKey, id: i32) -> bool {
        self.versions.get(key).is_some_and(|version| version.id == id)
    }

    /// The versions of a subject that have this id, in order.
    pub(super) fn versions_in_subject(
        &self,
        subject: &str,
        id: i32,
    ) -> impl Iterator<Item = &VersionKey> + use<'_> {
        let first: (i32, VersionKey) = (id, (subject.into(), 0));
        let last: (i32, VersionKey) = (id, (subject.into(), i32::MAX));
        self.by_id.range(first..=last).map(|(_, key)| key)
    }
}
