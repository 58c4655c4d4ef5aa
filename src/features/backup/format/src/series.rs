//! [`Store`] and [`Series`]: the requests that read and write restore points.

use crate::retry::retried;
use crate::{Extent, ObjectId, Point, PointId, PointKey, SavedPartition};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use thalweg_metadata::{Continuity, MetadataImage};
use thalweg_object_store::{Key, ObjectStore, TierError, objects};
use thalweg_types::{Offset, Retriable};

/// The folder of all backups in a store. Tiered storage can use the same store.
const ROOT: &str = "backups";

/// The size of each data object of a series.
pub type ObjectSizes = BTreeMap<ObjectId, u64>;

/// An object store with backups.
#[derive(Debug, Clone)]
pub struct Store {
    /// Its URL, for people.
    pub location: Arc<str>,
    /// Its objects.
    pub objects: Arc<dyn ObjectStore>,
}

/// The restore points of one history of one cluster. A copy of the cluster can add points too.
#[derive(Debug, Clone)]
pub struct Series {
    /// The store.
    pub store: Store,
    /// The cluster's id.
    pub cluster_id: String,
    /// The id of its first point.
    pub first: PointId,
}

/// Saved records that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtentError {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The cause.
    pub cause: TierError,
}

impl fmt::Display for ExtentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offsets {} to {}: {}", self.offsets.start, self.offsets.end.get() - 1, self.cause)
    }
}

impl ExtentError {
    /// Whether a retry fails in the same way until somebody acts.
    pub fn is_lasting(&self) -> bool {
        matches!(self.cause, TierError::Refused(_)) || self.cause.retriable() != Retriable::Yes
    }
}

impl Store {
    /// All series, or those of one cluster. Some may have no point.
    pub async fn series(&self, cluster_id: Option<&str>) -> Result<Vec<Series>, TierError> {
        let clusters = match cluster_id {
            Some(id) => vec![id.to_owned()],
            None => self.folder_names(&Key::from(ROOT)).await?,
        };
        let mut all = Vec::new();
        for cluster_id in clusters {
            let names = self.folder_names(&Key::from_iter([ROOT, &cluster_id])).await?;
            let ids = names.iter().filter_map(|name| name.parse().ok().map(PointId));
            all.extend(ids.map(|first| Series {
                store: self.clone(),
                cluster_id: cluster_id.clone(),
                first,
            }));
        }
        Ok(all)
    }

    async fn folder_names(&self, prefix: &Key) -> Result<Vec<String>, TierError> {
        let folders = objects::folders(&*self.objects, prefix).await?;
        let name =
            |folder: &Key| Some(percent_decode_str(folder.filename()?).decode_utf8().ok()?.into_owned());
        Ok(folders.iter().filter_map(name).collect())
    }

    /// The series that the cluster with this metadata continues, and its newest point that can be read. The
    /// metadata must be at least as new as that point.
    pub async fn own_series(
        &self,
        image: &MetadataImage,
    ) -> Result<Option<(Series, PointKey, Point)>, TierError> {
        let Some(cluster_id) = image.cluster_id() else { return Ok(None) };
        let mut all = self.series(Some(&cluster_id.0)).await?;
        all.sort_by_key(|series| series.first);
        while let Some(series) = all.pop() {
            if let Some((key, point)) = series.newest_readable().await?
                && image.continues(point.position()) == Continuity::Continues
            {
                return Ok(Some((series, key, point)));
            }
        }
        Ok(None)
    }

    /// The cluster's newest point, if it has no series to continue: a copy has continued it, or the cluster has
    /// recovered from a loss of metadata.
    pub async fn last_point_of(
        &self,
        image: &MetadataImage,
    ) -> Result<Option<(Series, PointKey, Point)>, TierError> {
        let Some(cluster_id) = image.cluster_id() else { return Ok(None) };
        let mut all = Vec::new();
        for series in self.series(Some(&cluster_id.0)).await? {
            all.extend(series.points().await?.into_iter().map(|key| (series.clone(), key)));
        }
        all.sort_by_key(|(_, key)| key.id);
        while let Some((series, key)) = all.pop() {
            match series.load(key).await {
                Ok(point) if point.is_in_history_of(image) || point.is_before_recovery_of(image) => {
                    return Ok(Some((series, key, point)));
                }
                Err(error) if !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// The series and the point that a result of [`Series::point_path`] names in this store.
    pub fn resolve(&self, path: &str) -> Option<(Series, PointKey)> {
        let [ROOT, cluster_id, first, "points", name] = Vec::from_iter(path.split('/'))[..] else {
            return None;
        };
        let cluster_id = percent_decode_str(cluster_id).decode_utf8().ok()?.into_owned();
        let series = Series { store: self.clone(), cluster_id, first: PointId(first.parse().ok()?) };
        Some((series, PointKey::parse(name)?))
    }
}

impl Series {
    /// Whether both are the same folder.
    pub fn is_same(&self, other: &Series) -> bool {
        self.store.location == other.store.location
            && self.cluster_id == other.cluster_id
            && self.first == other.first
    }

    fn folder(&self, kind: &str) -> Key {
        Key::from_iter([ROOT, &self.cluster_id, &self.first.to_string(), kind])
    }

    /// The key of a point's object.
    pub fn point_path(&self, key: PointKey) -> Key {
        self.folder("points").join(key.to_string())
    }

    /// The key of a data object.
    pub fn object_path(&self, id: ObjectId) -> Key {
        self.folder("data").join(id.to_string())
    }

    /// The points, the oldest first.
    pub async fn points(&self) -> Result<Vec<PointKey>, TierError> {
        let listed = objects::list(&*self.store.objects, &self.folder("points")).await?;
        let mut keys = Vec::from_iter(listed.iter().filter_map(|(key, _)| PointKey::parse(key.filename()?)));
        keys.sort_unstable();
        Ok(keys)
    }

    /// The data objects.
    pub async fn object_sizes(&self) -> Result<ObjectSizes, TierError> {
        let listed = objects::list(&*self.store.objects, &self.folder("data")).await?;
        Ok(listed.iter().filter_map(|(key, size)| Some((ObjectId::parse(key.filename()?)?, *size))).collect())
    }

    /// Reads a point.
    pub async fn load(&self, key: PointKey) -> Result<Point, TierError> {
        objects::get_checked(&*self.store.objects, &self.point_path(key), Point::decode).await
    }

    pub(crate) async fn newest_readable(&self) -> Result<Option<(PointKey, Point)>, TierError> {
        for key in self.points().await?.into_iter().rev() {
            match self.load(key).await {
                Ok(point) => return Ok(Some((key, point))),
                Err(error) if error.is_loss() => tracing::warn!(%error, "a restore point cannot be read"),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Writes a point, unless it could not be read again.
    pub async fn save(&self, key: PointKey, point: &Point) -> Result<(), TierError> {
        let refused = |why: &str| Err(TierError::Refused(format!("the restore point {why}")));
        if !point.is_valid() {
            return refused("contradicts itself");
        }
        let bytes = point.encode();
        // The rest is for the checksum.
        if bytes.len() > objects::MAX_BYTES - 1024 {
            return refused("exceeds 256 MiB; set backup.enable=false on the largest topics");
        }
        objects::put_checked(&*self.store.objects, &self.point_path(key), bytes).await
    }

    /// Reads the batches of an extent, and checks their checksum.
    pub async fn read(&self, extent: &Extent) -> Result<Bytes, ExtentError> {
        let range = objects::Extent { position: extent.position.into(), len: extent.len, crc: extent.crc };
        let key = self.object_path(extent.object);
        // The export of a topic's state begins again after an error, and can need thousands of extents.
        let read = retried(|| range.get(&*self.store.objects, &key)).await;
        read.map_err(|cause| ExtentError { offsets: extent.offsets(), cause })
    }

    /// Reads extents in their order. Up to `ahead` downloads run in tasks of their own.
    pub fn read_all(
        &self,
        extents: Vec<Extent>,
        ahead: usize,
    ) -> BoxStream<'static, Result<(Extent, Bytes), ExtentError>> {
        let series = self.clone();
        let download = move |extent: Extent| {
            let series = series.clone();
            let offsets = extent.offsets();
            let task = tokio::spawn(async move { series.read(&extent).await.map(|bytes| (extent, bytes)) });
            async move {
                let stopped =
                    |_| ExtentError { offsets, cause: TierError::Unavailable("the process stops".into()) };
                task.await.map_err(stopped)?
            }
        };
        stream::iter(extents).map(download).buffered(ahead).boxed()
    }

    /// The error for an extent whose batches are not what the point says.
    pub fn damaged(&self, extent: &Extent) -> ExtentError {
        ExtentError { offsets: extent.offsets(), cause: TierError::Damaged(self.object_path(extent.object)) }
    }

    /// The extents of a partition whose objects are missing or too short, with their indexes.
    pub fn lost<'a>(
        &'a self,
        partition: &'a SavedPartition,
        sizes: &'a ObjectSizes,
    ) -> impl Iterator<Item = (usize, ExtentError)> + 'a {
        partition.all_extents().enumerate().filter_map(|(index, extent)| {
            let cause = match sizes.get(&extent.object) {
                None => TierError::Missing(self.object_path(extent.object)),
                Some(size) if *size < extent.object_bytes() => return Some((index, self.damaged(extent))),
                Some(_) => return None,
            };
            Some((index, ExtentError { offsets: extent.offsets(), cause }))
        })
    }
}
