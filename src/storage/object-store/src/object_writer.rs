//! [`ObjectWriter`]: writes an object of any size with bounded memory.

use crate::TierError;
use crate::bucket::without_panic;
use crate::encoding::{Extent, MAX_BYTES};
use crate::store_error::explain;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use std::time::Duration;
use thalweg_types::crc32c;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The size of each part but the last. S3 needs at least 5 MiB, and some stores need parts of equal size.
const PART_BYTES: usize = 8 << 20;
/// The maximum number of parts of one object that are sent at the same time.
const PARALLEL_PARTS: usize = 4;
/// After a part that has taken this long, parts are sent one at a time. The link is then full or the store
/// throttles, and parallel parts would only time out.
const SLOW_PART: Duration = Duration::from_secs(5);

/// Writes a small object with one request, and a large one in parts. The object exists only after
/// [`finish`](ObjectWriter::finish).
pub struct ObjectWriter<'a> {
    store: &'a dyn ObjectStore,
    key: Path,
    /// `None` until the first part is full.
    upload: Option<Box<dyn MultipartUpload>>,
    part: Vec<Bytes>,
    /// The parts that are being sent. Each returns its duration.
    in_flight: JoinSet<object_store::Result<Duration>>,
    max_in_flight: usize,
    len: u64,
    /// Whether the request that creates the object was sent.
    may_exist: bool,
}

impl<'a> ObjectWriter<'a> {
    pub fn new(store: &'a dyn ObjectStore, key: Path) -> ObjectWriter<'a> {
        ObjectWriter {
            store,
            key,
            upload: None,
            part: Vec::new(),
            in_flight: JoinSet::new(),
            max_in_flight: 1,
            len: 0,
            may_exist: false,
        }
    }

    /// The bytes that were appended.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Appends bytes, and returns their place. `None` if they are too many to be read at once.
    pub async fn append(&mut self, mut bytes: Bytes) -> Result<Option<Extent>, TierError> {
        let len = match u32::try_from(bytes.len()) {
            Ok(len) if bytes.len() <= MAX_BYTES => len,
            _ => return Ok(None),
        };
        let extent = Extent { position: self.len, len, crc: crc32c::of(&bytes) };
        while !bytes.is_empty() {
            let room = PART_BYTES - (self.len % PART_BYTES as u64) as usize;
            let piece = bytes.split_to(room.min(bytes.len()));
            let is_full = piece.len() == room;
            self.len += piece.len() as u64;
            self.part.push(piece);
            if is_full {
                self.start_part().await.map_err(TierError::of_request)?;
            }
        }
        Ok(Some(extent))
    }

    /// Starts to send the buffered bytes as a part, as soon as few enough parts are in flight.
    async fn start_part(&mut self) -> object_store::Result<()> {
        while self.in_flight.len() >= self.max_in_flight
            && let Some(sent) = self.in_flight.join_next().await
        {
            self.max_in_flight = if sent?? < SLOW_PART { PARALLEL_PARTS } else { 1 };
        }
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => none.insert(self.store.put_multipart(&self.key).await?),
        };
        let request = upload.put_part(PutPayload::from_iter(self.part.drain(..)));
        let begun = Instant::now();
        self.in_flight.spawn(async move { request.await.map(|()| begun.elapsed()) });
        Ok(())
    }

    /// Completes the object.
    pub async fn finish(&mut self) -> Result<(), TierError> {
        self.finish_parts().await.map_err(TierError::of_request)?;
        self.may_exist = true;
        let created = match &mut self.upload {
            Some(upload) => without_panic(upload.complete()).await,
            None => self.store.put(&self.key, PutPayload::from_iter(self.part.drain(..))).await,
        };
        created.map_err(TierError::of_request)?;
        self.upload = None;
        Ok(())
    }

    /// Sends the last part of a large object, and waits for all parts.
    async fn finish_parts(&mut self) -> object_store::Result<()> {
        if self.upload.is_some() && !self.part.is_empty() {
            self.start_part().await?;
        }
        while let Some(sent) = self.in_flight.join_next().await {
            sent??;
        }
        Ok(())
    }

    /// Tries to remove the object. A request that has failed may still have created it.
    pub async fn discard(self) {
        if self.may_exist
            && let Err(error) = self.store.delete(&self.key).await
        {
            let error = explain(&error);
            tracing::debug!(key = %self.key, %error, "could not remove an object of a failed upload");
        }
    }
}

impl Drop for ObjectWriter<'_> {
    /// The store keeps the parts of an incomplete object, and no list of objects shows them.
    fn drop(&mut self) {
        self.in_flight.abort_all();
        let Some(mut upload) = self.upload.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        runtime.spawn(async move {
            if let Err(error) = upload.abort().await {
                tracing::debug!(error = %explain(&error), "could not abort an incomplete upload");
            }
        });
    }
}
