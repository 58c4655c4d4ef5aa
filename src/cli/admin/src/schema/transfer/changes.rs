//! [`Changes`]: the plan for a registry that takes versions one by one.

use super::Counts;
use super::content::Version;
use std::collections::HashMap;

/// The versions that a registry must change.
#[derive(Default)]
pub(super) struct Changes<'a> {
    /// Each comes after those that it uses.
    pub(super) added: Vec<&'a Version>,
    /// Each comes before those that it uses.
    pub(super) deleted: Vec<&'a Version>,
    /// The first version that has another id in the registry, and that id.
    pub(super) conflict: Option<(&'a Version, i32)>,
}

impl<'a> Changes<'a> {
    /// Each of the `wanted` versions must come after those that it uses.
    pub(super) fn between(wanted: &[&'a Version], present: &[Version]) -> Changes<'a> {
        let by_key: HashMap<_, _> = present.iter().map(|one| (one.key(), one)).collect();
        let mut changes = Changes::default();
        for &version in wanted {
            let there = by_key.get(&version.key());
            if let Some(there) = there.filter(|there| there.id != version.id) {
                changes.conflict.get_or_insert((version, there.id));
            }
            // The registry decides whether a different text is the same schema.
            let same = there.filter(|there| there.schema.text == version.schema.text);
            if same.is_none_or(|same| same.deleted && !version.deleted) {
                changes.added.push(version);
            }
            if version.deleted && !same.is_some_and(|same| same.deleted) {
                changes.deleted.push(version);
            }
        }
        changes.deleted.reverse();
        changes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.deleted.is_empty()
    }

    /// The result of a transfer with `all` versions.
    pub(super) fn counts(&self, all: usize) -> Counts {
        Counts { all, copied: self.added.len(), deleted: self.deleted.len() }
    }
}
