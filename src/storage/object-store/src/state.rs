//! [`SavedState`]: the parts that features have exported for tiered topics (design/tiering.md).
//!
//! A state is an index and the objects with its parts. It shares unchanged objects with the state before it.

use crate::checkpoint::{Checkpoint, CheckpointId};
use crate::encoding::{decode_list, encode_list, get_checked, put_checked};
use crate::{TierError, objects};
use bytes::{Buf, BufMut, Bytes};
use object_store::ObjectStore;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use thalweg_types::TopicId;

/// The index of a state. It is stored as JSON, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedState {
    /// The ends of all tiered partitions after the export. It has no groups.
    pub checkpoint: Checkpoint,
    /// The topics whose state was exported.
    pub topics: BTreeSet<TopicId>,
    /// The objects, in the order of their parts.
    pub objects: Vec<PartsObject>,
}

/// An object with parts of one kind of state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsObject {
    /// The name of the kind.
    pub kind: String,
    /// The last part of its key.
    pub name: String,
}

/// The names of the objects in a cluster's folder of states.
#[derive(Debug, Default)]
pub struct StateFolder(BTreeSet<String>);

fn key(owner: &str, name: &str) -> Path {
    Path::from_iter([owner, "state", name])
}

impl StateFolder {
    /// Lists the folder.
    pub async fn list(store: &dyn ObjectStore, owner: &str) -> Result<StateFolder, TierError> {
        let listed = objects::list(store, &Path::from_iter([owner, "state"])).await?;
        Ok(StateFolder(listed.iter().filter_map(|(key, _)| Some(key.filename()?.to_owned())).collect()))
    }

    /// The ids of the indexes, the newest first.
    pub fn states(&self) -> impl Iterator<Item = CheckpointId> {
        self.0.iter().rev().filter_map(|name| CheckpointId::parse(name))
    }

    /// The number for a new state.
    pub fn next_number(&self) -> u64 {
        self.0.iter().rev().find_map(|name| written_for(name)).map_or(0, |id| id.number.saturating_add(1))
    }

    /// Whether it has objects, but no index.
    pub fn has_only_parts(&self) -> bool {
        !self.0.is_empty() && self.states().next().is_none()
    }

    /// Whether the folder has this object.
    pub fn has(&self, object: &PartsObject) -> bool {
        self.0.contains(&object.name)
    }

    /// The keys of the objects that only earlier states of the same series use.
    pub fn before(&self, owner: &str, id: CheckpointId, kept: &SavedState) -> Vec<Path> {
        let used = BTreeSet::from_iter(kept.objects.iter().map(|object| &object.name));
        let is_older = |other: CheckpointId| other.series == id.series && other.number < id.number;
        let unused =
            self.0.iter().filter(|name| written_for(name).is_some_and(is_older) && !used.contains(name));
        unused.map(|name| key(owner, name)).collect()
    }
}

/// The state for which an index or an object with parts was written.
fn written_for(name: &str) -> Option<CheckpointId> {
    CheckpointId::parse(name.split('.').next()?)
}

impl SavedState {
    pub(crate) fn decode(bytes: Bytes) -> Option<SavedState> {
        serde_json::from_slice(&bytes).ok()
    }

    /// Writes the index, after its objects.
    pub async fn store(
        &self,
        store: &dyn ObjectStore,
        owner: &str,
        id: CheckpointId,
    ) -> Result<(), TierError> {
        let body = serde_json::to_vec(self).expect("all keys of the maps are texts");
        put_checked(store, &key(owner, &id.name()), body).await
    }

    /// Reads an index.
    pub async fn load(
        store: &dyn ObjectStore,
        owner: &str,
        id: CheckpointId,
    ) -> Result<SavedState, TierError> {
        get_checked(store, &key(owner, &id.name()), SavedState::decode).await
    }
}

impl PartsObject {
    /// Writes the object at this place among those of a state.
    pub async fn store(
        store: &dyn ObjectStore,
        owner: &str,
        (id, place): (CheckpointId, usize),
        kind: &str,
        parts: &[Bytes],
    ) -> Result<PartsObject, TierError> {
        let mut body = Vec::new();
        encode_list(&mut body, parts, |part, out| {
            out.put_u64(part.len() as u64);
            out.put_slice(part);
        });
        let name = format!("{}.{place}", id.name());
        put_checked(store, &key(owner, &name), body).await?;
        Ok(PartsObject { kind: kind.to_owned(), name })
    }

    /// Its key in a cluster's folder.
    pub fn key(&self, owner: &str) -> Path {
        key(owner, &self.name)
    }

    /// Reads the parts.
    pub async fn load(&self, store: &dyn ObjectStore, owner: &str) -> Result<Vec<Bytes>, TierError> {
        get_checked(store, &self.key(owner), decode_parts).await
    }
}

pub(crate) fn decode_parts(mut bytes: Bytes) -> Option<Vec<Bytes>> {
    decode_list(&mut bytes, size_of::<u64>(), |bytes| {
        let len = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
        (len <= bytes.len()).then(|| bytes.split_to(len))
    })
}
