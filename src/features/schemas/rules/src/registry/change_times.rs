//! Remembers when each version and setting was last changed. Mirrors in opposite directions tell by these times
//! which cluster has the later state (design/mirror.md). Only hashes of the subjects are kept.

use super::records::Key;
use super::removed::subject_hash;
use super::{Draft, Registry};
use imbl::{OrdMap, OrdSet};
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_proto::{ApiError, v1};
use thalweg_types::Timestamp;

/// The most times that are remembered. The oldest are forgotten first. They do not count for the registry's size.
const MAX_TIMES: usize = 100_000;

/// One of the settings of a subject. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    Compatibility = -1,
    Normalize = -2,
    Mode = -3,
}

impl Setting {
    pub const ALL: [Setting; 3] = [Setting::Compatibility, Setting::Normalize, Setting::Mode];

    /// `settings`, with the value that this setting has in `other`.
    pub fn taken_from(
        self,
        other: v1::SubjectSettings,
        settings: v1::SubjectSettings,
    ) -> v1::SubjectSettings {
        match self {
            Setting::Compatibility => v1::SubjectSettings { compatibility: other.compatibility, ..settings },
            Setting::Normalize => v1::SubjectSettings { normalize: other.normalize, ..settings },
            Setting::Mode => v1::SubjectSettings { mode: other.mode, ..settings },
        }
    }
}

/// A part of a subject that changes by itself: a setting, or the versions with one id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    /// The id, or the number of a [`Setting`].
    pub number: i32,
    pub subject_hash: [u8; 16],
}

impl Item {
    pub fn versions(subject: &str, id: i32) -> Item {
        Item { number: id, subject_hash: subject_hash(subject) }
    }

    pub fn setting(subject: &str, setting: Setting) -> Item {
        Item { number: setting as i32, subject_hash: subject_hash(subject) }
    }
}

/// The time of each item's last change, in milliseconds since 1970.
#[derive(Debug, Clone, Default)]
pub(super) struct ChangeTimes {
    by_item: OrdMap<Item, i64>,
    by_time: OrdSet<(i64, Item)>,
}

impl ChangeTimes {
    /// `None`, which is less than all times, if no change is remembered.
    pub fn of(&self, item: Item) -> Option<i64> {
        self.by_item.get(&item).copied()
    }

    /// All items with their times.
    pub fn all(&self) -> impl Iterator<Item = (Item, i64)> {
        self.by_item.iter().map(|(item, time)| (*item, *time))
    }

    /// Applies a record.
    pub fn apply(&mut self, item: Item, time: Option<i64>) {
        if let Some(old) = self.by_item.remove(&item) {
            self.by_time.remove(&(old, item));
        }
        if let Some(time) = time {
            self.by_item.insert(item, time);
            self.by_time.insert((time, item));
        }
    }

    /// The records that give an item this time, unless it would be the first to be forgotten.
    pub fn set(&self, item: Item, time: i64) -> Vec<SchemaRecord> {
        let record = Key::ChangeTime(item).set(&time);
        match self.of(item) {
            None if self.by_item.len() >= MAX_TIMES => match self.by_time.get_min() {
                Some((oldest, other)) if *oldest < time => vec![Key::ChangeTime(*other).delete(), record],
                _ => Vec::new(),
            },
            _ => vec![record],
        }
    }

    /// The records for a change at this time. It becomes later than the item's last change, also if that came from a
    /// clock that is ahead.
    pub fn advance(&self, item: Item, now: Timestamp) -> Vec<SchemaRecord> {
        let earliest = self.of(item).map_or(0, |time| time.saturating_add(1));
        self.set(item, earliest.max(now.as_millis()))
    }
}

impl Registry {
    /// The records of a change that is made in this cluster, each followed by the times of what it changes.
    pub fn with_change_times(
        &self,
        records: Vec<SchemaRecord>,
        now: Timestamp,
    ) -> Result<Vec<SchemaRecord>, ApiError> {
        let mut draft = Draft::new(self);
        for record in records {
            let key = Key::decode(&record.key);
            let before = draft.state.clone();
            draft.add(vec![record])?;
            for item in changed_items(key, &before, &draft.state) {
                draft.add(draft.state.change_times.advance(item, now))?;
            }
        }
        Ok(draft.records)
    }
}

/// What the record with this key has changed.
fn changed_items(key: Option<Key>, before: &Registry, after: &Registry) -> Vec<Item> {
    match key {
        Some(Key::Version(key)) => {
            let versions = [before, after].into_iter().filter_map(|state| state.versions.get(&key));
            let mut items = Vec::from_iter(versions.map(|version| Item::versions(&key.0, version.id)));
            items.dedup();
            items
        }
        Some(Key::Settings(subject)) => {
            let old = before.own_settings(&subject);
            let new = after.own_settings(&subject);
            let changed = Setting::ALL.into_iter().filter(|setting| setting.taken_from(new, old) != old);
            changed.map(|setting| Item::setting(&subject, setting)).collect()
        }
        _ => Vec::new(),
    }
}
