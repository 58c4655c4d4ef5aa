//! [`ObjectWriter`]: writes batches into data objects.

use crate::{ObjectId, PointId, Series, retried};
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_object_store::{TierError, objects};
use thalweg_types::crc32c;
use tokio::task::JoinSet;

/// The largest size of an object, unless it has one larger batch.
pub const MAX_OBJECT_BYTES: usize = 8 << 20;
/// The largest size of an extent that shares its object.
pub const MAX_SHARED_BYTES: usize = 1 << 20;
/// How many objects are sent at the same time.
const PARALLEL_UPLOADS: usize = 6;

/// Where bytes are stored. The fields are those of an [`Extent`](crate::Extent).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The object.
    pub object: ObjectId,
    /// The place of the first byte in the object.
    pub position: u32,
    /// The number of bytes.
    pub len: u32,
    /// Their CRC-32C.
    pub crc: u32,
}

/// Writes the data objects of one point. A place counts only if [`finish`](Self::finish) does not name its object.
pub struct ObjectWriter {
    series: Series,
    point: PointId,
    /// The shared object that is being filled, and its content.
    shared: Option<(ObjectId, Vec<u8>)>,
    uploads: JoinSet<Result<(), (ObjectId, TierError)>>,
    failed: BTreeMap<ObjectId, TierError>,
}

impl ObjectWriter {
    /// A writer that has sent nothing.
    pub fn new(series: Series, point: PointId) -> ObjectWriter {
        ObjectWriter { series, point, shared: None, uploads: JoinSet::new(), failed: BTreeMap::new() }
    }

    /// The error of an upload that has failed. Further uploads would probably fail too.
    pub fn failure(&self) -> Option<&TierError> {
        self.failed.values().next()
    }

    /// Begins to upload the pieces as one object.
    pub async fn write_own(&mut self, pieces: Vec<Bytes>) -> Place {
        let object = self.new_id();
        let place = place_of(object, 0, &pieces);
        self.upload(object, pieces).await;
        place
    }

    /// Adds at most [`MAX_SHARED_BYTES`] to an object that other partitions use too.
    pub async fn write_shared(&mut self, pieces: &[Bytes]) -> Place {
        let len: usize = pieces.iter().map(Bytes::len).sum();
        self.end_shared((MAX_OBJECT_BYTES + 1).saturating_sub(len)).await;
        let (object, mut content) = self.shared.take().unwrap_or_else(|| (self.new_id(), Vec::new()));
        let place = place_of(object, content.len(), pieces);
        pieces.iter().for_each(|piece| content.extend_from_slice(piece));
        self.shared = Some((object, content));
        place
    }

    /// Begins to upload the shared object if it has at least `min_bytes`. Later pieces then get another one.
    pub async fn end_shared(&mut self, min_bytes: usize) {
        if let Some((object, content)) = self.shared.take_if(|(_, content)| content.len() >= min_bytes) {
            self.upload(object, vec![content.into()]).await;
        }
    }

    /// Waits for all uploads, and returns the objects that could not be written.
    pub async fn finish(mut self) -> BTreeMap<ObjectId, TierError> {
        self.end_shared(0).await;
        self.wait_until_at_most(0).await;
        self.failed
    }

    fn new_id(&self) -> ObjectId {
        ObjectId { point: self.point, random: rand::random() }
    }

    async fn upload(&mut self, object: ObjectId, pieces: Vec<Bytes>) {
        self.wait_until_at_most(PARALLEL_UPLOADS - 1).await;
        let store = self.series.store.clone();
        let key = self.series.object_path(object);
        self.uploads.spawn(async move {
            retried(|| objects::put(&*store.objects, &key, pieces.clone()))
                .await
                .map_err(|error| (object, error))
        });
    }

    async fn wait_until_at_most(&mut self, running: usize) {
        while self.uploads.len() > running
            && let Some(ended) = self.uploads.join_next().await
        {
            match ended {
                Ok(result) => self.failed.extend(result.err()),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime stops, and no point must name the object.
                Err(_) => std::future::pending().await,
            }
        }
    }
}

fn place_of(object: ObjectId, position: usize, pieces: &[Bytes]) -> Place {
    let len: usize = pieces.iter().map(Bytes::len).sum();
    Place {
        object,
        position: u32::try_from(position).expect("a shared object has at most 8 MiB"),
        len: u32::try_from(len).expect("a batch has less than 2 GiB"),
        crc: pieces.iter().fold(0, |crc, piece| crc32c::append(crc, piece)),
    }
}
