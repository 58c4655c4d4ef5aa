//! [`Listing`]: the objects that a partition's folder has, whatever its manifest says.

use crate::keys::Object;
use crate::{Folder, Manifest, Segment, SegmentId, TierError, TierReader};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;
use std::collections::{BTreeMap, HashMap, HashSet};
use thalweg_types::tier::ManifestId;
use thalweg_types::{LeaderEpoch, Offset};

/// How many bundles are read at the same time.
const PARALLEL_BUNDLES: usize = 8;

/// The objects of a folder. Those that no broker has written are left out, and so never deleted.
#[derive(Debug)]
pub struct Listing {
    folder: Folder,
    /// Each with its size.
    objects: BTreeMap<Path, (Object, u64)>,
}

impl Listing {
    /// Lists a folder.
    pub async fn of(store: &dyn ObjectStore, folder: Folder) -> Result<Listing, TierError> {
        let (mut listed, mut objects) = (store.list(Some(folder.prefix())), BTreeMap::new());
        while let Some(one) =
            listed.try_next().await.map_err(|error| TierError::of_list(folder.prefix(), error))?
        {
            objects.extend(folder.object(&one.location).map(|object| (one.location, (object, one.size))));
        }
        Ok(Listing { folder, objects })
    }

    /// The manifests, with the highest number first. Some of them may never have been committed.
    pub fn manifests(&self) -> impl Iterator<Item = ManifestId> {
        let id =
            |(object, _): &(Object, u64)| if let Object::Manifest(id) = object { Some(*id) } else { None };
        let mut all = Vec::from_iter(self.objects.values().filter_map(id));
        all.sort_unstable();
        all.into_iter().rev()
    }

    /// The objects that a committed manifest does not need, for the leader in this epoch. Leaves out all that can belong
    /// to a later manifest or leader, and the segments from `kept_from` on. Readers may use the objects until they have learned
    /// of this manifest.
    pub fn unused(&self, manifest: &Manifest, leader_epoch: LeaderEpoch, kept_from: Offset) -> Vec<Path> {
        let segments: HashSet<_> = manifest.segments().iter().map(|segment| &segment.id).collect();
        let own: HashSet<_> = manifest.own_keys().collect();
        let number = manifest.id().map_or(0, |id| id.number);
        let is_unused = |key: &Path, object: &Object| match object {
            // A skipped object can still have intact records. It stays until they expire.
            Object::Log(id) if manifest.is_in_gap(id.base) => false,
            Object::Log(id) | Object::Bundle(id) => {
                id.leader_epoch <= leader_epoch && id.base < kept_from && !segments.contains(id)
            }
            Object::Manifest(id) | Object::Page(id) => {
                id.leader_epoch <= leader_epoch && id.number <= number && !own.contains(key)
            }
        };
        self.objects
            .iter()
            .filter(|(key, (object, _))| is_unused(key, object))
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// The segments of a manifest in this folder that lack an object, or whose batches have another size.
    pub fn incomplete<'a>(&self, manifest: &'a Manifest) -> impl Iterator<Item = &'a SegmentId> {
        let size = |key: Path| self.objects.get(&key).map(|(_, size)| *size);
        let is_incomplete = move |one: &&Segment| {
            size(one.id.log_key()) != Some(one.bytes) || size(one.id.bundle_key()).is_none()
        };
        let own = manifest.segments().iter().filter(|segment| segment.id.folder == self.folder);
        own.filter(is_incomplete).map(|segment| &segment.id)
    }

    /// Whether the object of a manifest and its pages exist.
    pub fn has(&self, manifest: &Manifest) -> bool {
        manifest.own_keys().all(|key| self.objects.contains_key(&key))
    }

    /// Whether the folder has no later manifest than this one, and it was not made from the bundles.
    pub fn is_newest(&self, manifest: &Manifest) -> bool {
        match self.manifests().next() {
            Some(newest) => manifest.id() == Some(newest),
            None => manifest.segments().is_empty(),
        }
    }

    /// The newest manifest. If it is lost, one that is made from an earlier manifest and from the bundles.
    pub async fn newest(&self, store: &dyn ObjectStore, tier: &TierReader) -> Result<Manifest, TierError> {
        let mut loss = None;
        for id in Vec::from_iter(self.manifests()) {
            match Manifest::load(store, self.folder.clone(), id).await {
                Err(error) if error.is_loss() => loss = Some(error),
                Ok(earlier) if loss.is_some() => return self.extend(store, tier, earlier).await,
                loaded => return loaded,
            }
        }
        let Some((first, last)) = self.bases().min().zip(self.bases().max()) else {
            return loss.map_or_else(|| Ok(Manifest::new(self.folder.clone(), Offset::ZERO)), Err);
        };
        let rebuilt = self.rebuild(store, tier, first, last.advance(1)).await?;
        rebuilt.ok_or_else(|| loss.unwrap_or_else(|| TierError::Damaged(self.folder.prefix().clone())))
    }

    /// The first offsets of the segments that have a bundle.
    fn bases(&self) -> impl Iterator<Item = Offset> {
        self.objects.values().filter_map(|(object, _)| match object {
            Object::Bundle(id) => Some(id.base),
            _ => None,
        })
    }

    /// Appends the later segments of the folder to a manifest, if they continue it without a gap.
    pub async fn extend(
        &self,
        store: &dyn ObjectStore,
        tier: &TierReader,
        mut manifest: Manifest,
    ) -> Result<Manifest, TierError> {
        let end = manifest.end();
        let Some(last) = self.bases().max() else { return Ok(manifest) };
        if let Some(later) = self.rebuild(store, tier, end, last.advance(1)).await?
            && later.segments().first().is_some_and(|first| first.id.base == end)
        {
            manifest.add_epochs(later.epochs().entries().iter().filter(|entry| entry.start >= end).copied());
            later.segments().iter().try_for_each(|segment| manifest.append(segment.clone()))?;
        }
        Ok(manifest)
    }

    /// Makes a lost manifest again from the bundles: one from `start` to `end` or further. `None` if segments are missing.
    pub async fn rebuild(
        &self,
        store: &dyn ObjectStore,
        tier: &TierReader,
        start: Offset,
        end: Offset,
    ) -> Result<Option<Manifest>, TierError> {
        let ids = self.objects.values().filter_map(|(object, _)| match object {
            Object::Bundle(id) if id.base < end && self.objects.contains_key(&id.log_key()) => {
                Some(id.clone())
            }
            _ => None,
        });
        let mut loaded =
            stream::iter(Vec::from_iter(ids)).map(|id| Segment::load(store, id)).buffered(PARALLEL_BUNDLES);
        // For each offset that can be reached from the start, a segment that ends there. The keys are in the order of the
        // offsets.
        let mut ending_at: HashMap<Offset, Segment> = HashMap::new();
        while let Some(segment) = loaded.next().await {
            match segment {
                Ok(one)
                    if one.end > start && (one.id.base <= start || ending_at.contains_key(&one.id.base)) =>
                {
                    ending_at.insert(one.end, one);
                }
                Err(error) if !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        let Some(mut at) = ending_at.keys().copied().filter(|at| *at >= end).min() else { return Ok(None) };
        let mut chain = Vec::new();
        while let Some(segment) = ending_at.remove(&at) {
            at = segment.id.base;
            chain.push(segment);
        }
        let mut manifest = Manifest::new(self.folder.clone(), start);
        match tier.end_state(&chain[0]).await {
            Ok(state) => manifest.add_epochs(state.epochs),
            Err(error) if !error.is_loss() => return Err(error),
            Err(_) => {}
        }
        chain.into_iter().rev().try_for_each(|segment| manifest.append(segment))?;
        Ok(Some(manifest))
    }
}
