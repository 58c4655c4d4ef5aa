//! The records of `__schemas`. The format of a record never changes.
//!
//! | key, with big-endian numbers | value |
//! |---|---|
//! | 1 in two bytes | `StoredSchemaVersion` with the highest id |
//! | 2 in two bytes, the id in four | `StoredSchema` |
//! | 3 in two bytes, the version's number in four, the subject | `StoredSchemaVersion` |
//! | 4 in two bytes, the subject | `SubjectSettings`. The empty subject is the registry |
//! | 5 in two bytes, the id in four, 16 bytes of the subject's SHA-256 | `BytesValue` with a fingerprint |
//! | 6 in two bytes | `Int32Value` with the first skipped id |
//! | 7 in two bytes | `UInt64Value` with the last repaired loss |
//! | 8 in two bytes, an id or a setting's number in four, 16 bytes as for 5 | `Int64Value` with the time of the last change |

use super::change_times::Item;
use super::removed::RemovedKey;
use super::{Registry, VersionKey};
use bytes::Bytes;
use imbl::OrdSet;
use prost::Message;
use std::sync::Arc;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The memory that an entry needs besides its bytes: in the maps, and for each reference.
pub(super) const ENTRY_BYTES: usize = 256;

#[derive(Debug)]
pub(super) enum Key {
    HighestId,
    Schema(i32),
    Version(VersionKey),
    Settings(Arc<str>),
    Removed(RemovedKey),
    FirstSkippedId,
    RepairedLoss,
    ChangeTime(Item),
}

impl Key {
    fn encode(&self) -> Vec<u8> {
        match self {
            Key::HighestId => vec![0, 1],
            Key::Schema(id) => [&[0, 2][..], &id.to_be_bytes()].concat(),
            Key::Version((subject, number)) => {
                [&[0, 3][..], &number.to_be_bytes(), subject.as_bytes()].concat()
            }
            Key::Settings(subject) => [&[0, 4][..], subject.as_bytes()].concat(),
            Key::Removed(key) => [&[0, 5][..], &key.id.to_be_bytes(), &key.subject_hash].concat(),
            Key::FirstSkippedId => vec![0, 6],
            Key::RepairedLoss => vec![0, 7],
            Key::ChangeTime(item) => [&[0, 8][..], &item.number.to_be_bytes(), &item.subject_hash].concat(),
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Key> {
        Some(match bytes {
            [0, 1] => Key::HighestId,
            [0, 2, id @ ..] => Key::Schema(i32::from_be_bytes(id.try_into().ok()?)),
            [0, 3, rest @ ..] => {
                let (number, subject) = rest.split_first_chunk()?;
                Key::Version((str::from_utf8(subject).ok()?.into(), i32::from_be_bytes(*number)))
            }
            [0, 4, subject @ ..] => Key::Settings(str::from_utf8(subject).ok()?.into()),
            [0, 5, rest @ ..] => {
                let (id, hash) = rest.split_first_chunk()?;
                Key::Removed(RemovedKey { id: i32::from_be_bytes(*id), subject_hash: hash.try_into().ok()? })
            }
            [0, 6] => Key::FirstSkippedId,
            [0, 7] => Key::RepairedLoss,
            [0, 8, rest @ ..] => {
                let (number, hash) = rest.split_first_chunk()?;
                Key::ChangeTime(Item {
                    number: i32::from_be_bytes(*number),
                    subject_hash: hash.try_into().ok()?,
                })
            }
            _ => return None,
        })
    }

    /// The memory of a version or of settings with this key.
    pub(super) fn entry_bytes(&self) -> usize {
        ENTRY_BYTES + self.encode().len()
    }

    /// The record that sets this key.
    pub(super) fn set(&self, value: &impl Message) -> SchemaRecord {
        SchemaRecord { key: self.encode().into(), value: Some(value.encode_to_vec().into()) }
    }

    /// The record that deletes it.
    pub(super) fn delete(&self) -> SchemaRecord {
        SchemaRecord { key: self.encode().into(), value: None }
    }
}

/// Whether a record is about the registry's past: a deletion, skipped ids or a loss. Logs and copies from
/// below feature level 19 lack such records.
#[cfg(test)]
pub(super) fn is_history(record: &SchemaRecord) -> bool {
    matches!(Key::decode(&record.key), Some(Key::Removed(_) | Key::FirstSkippedId | Key::RepairedLoss))
}

/// Whether a record gives an id to a schema, or reserves ids.
pub fn takes_ids(record: &SchemaRecord) -> bool {
    record.value.is_some() && matches!(Key::decode(&record.key), Some(Key::Schema(_) | Key::HighestId))
}

/// The memory of a schema.
pub(super) fn schema_bytes(stored: &StoredSchema) -> usize {
    let references = stored.schema.as_ref().map_or(0, |schema| schema.references.len());
    stored.encoded_len() + ENTRY_BYTES * (2 + references)
}

fn decode<T: Message + Default>(record: &SchemaRecord) -> Result<Option<T>, ApiError> {
    // A copy, because a shared slice would keep the whole message of the record in memory.
    record.value.as_deref().map(T::decode).transpose().map_err(|_| unreadable(record))
}

fn unreadable(record: &SchemaRecord) -> ApiError {
    let key = &record.key[..record.key.len().min(6)];
    let message = format!(
        "a record of the registry cannot be read; it is damaged, or of a newer version (key {key:?})"
    );
    ApiError::new(ErrorCode::Internal, message)
}

fn set<T: Ord + Clone>(entries: &mut OrdSet<T>, entry: T, is_in: bool) {
    let _ = if is_in { entries.insert(entry) } else { entries.remove(&entry) };
}

impl Registry {
    /// Applies a record. Records with different keys may come in any order. No schema is parsed, so a stored one
    /// cannot make this fail.
    ///
    /// Errors: `INTERNAL` if the record is damaged.
    pub fn apply(&mut self, record: &SchemaRecord) -> Result<(), ApiError> {
        let (was_there, entry_bytes) = match Key::decode(&record.key).ok_or_else(|| unreadable(record))? {
            Key::HighestId => {
                self.highest_id =
                    self.highest_id.max(decode::<StoredSchemaVersion>(record)?.unwrap_or_default().id);
                return Ok(());
            }
            Key::FirstSkippedId => {
                self.first_skipped_id = decode(record)?;
                return Ok(());
            }
            Key::RepairedLoss => {
                self.repaired_loss = decode(record)?.unwrap_or_default();
                return Ok(());
            }
            Key::ChangeTime(item) => {
                self.change_times.apply(item, decode(record)?);
                return Ok(());
            }
            Key::Removed(key) => {
                match decode::<Bytes>(record)? {
                    Some(fingerprint) => self.removed.insert(key, fingerprint),
                    None => self.removed.remove(&key),
                };
                return Ok(());
            }
            Key::Schema(id) => {
                let new = decode::<StoredSchema>(record)?;
                self.schemas.remove(&id).inspect(|old| self.index(id, old, false));
                if let Some(new) = new {
                    self.index(id, &new, true);
                    self.schemas.insert(id, Arc::new(new));
                }
                return Ok(());
            }
            Key::Version(key) => {
                let (new, old) = (decode::<StoredSchemaVersion>(record)?, self.versions.remove(&key));
                old.inspect(|old| set(&mut self.by_id, (old.id, key.clone()), false));
                if let Some(new) = new {
                    self.by_id.insert((new.id, key.clone()));
                    self.versions.insert(key, new);
                }
                (old.is_some(), record.key.len())
            }
            Key::Settings(subject) => {
                let old = match decode::<v1::SubjectSettings>(record)? {
                    Some(new) => self.settings.insert(subject, new),
                    None => self.settings.remove(&subject),
                };
                (old.is_some(), record.key.len())
            }
        };
        let bytes = |is_there: bool| if is_there { ENTRY_BYTES + entry_bytes } else { 0 };
        self.bytes = self.bytes + bytes(record.value.is_some()) - bytes(was_there);
        Ok(())
    }

    /// Adds a schema to the indexes, or removes it from them.
    fn index(&mut self, id: i32, stored: &StoredSchema, adds: bool) {
        let references = stored.schema.as_ref().map_or(&[][..], |schema| &schema.references);
        for reference in references {
            set(&mut self.referrers, ((reference.subject.as_str().into(), reference.version), id), adds);
        }
        set(&mut self.by_fingerprint, (stored.fingerprint.clone(), id), adds);
        set(&mut self.by_guid, (stored.guid.clone(), id), adds);
        let bytes = schema_bytes(stored);
        self.bytes = if adds { self.bytes + bytes } else { self.bytes - bytes };
        self.highest_id = self.highest_id.max(id);
    }
}
