//! [`ObjectWriter`]: writes an object of any size with little memory.

use crate::TierError;
use crate::encoding::{Extent, MAX_BYTES};
use crate::error::without_secrets;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;

/// The size of each part but the last. S3 needs at least 5 MiB, and some stores need parts of equal size.
const PART_BYTES: usize = 8 << 20;

/// Writes a small object with one request, and a large one in parts. The object exists only after
/// [`finish`](ObjectWriter::finish).
pub struct ObjectWriter<'a> {
    store: &'a dyn ObjectStore,
    key: Path,
    /// `None` until the first part is full.
    upload: Option<Box<dyn MultipartUpload>>,
    part: Vec<Bytes>,
    len: u64,
}

impl<'a> ObjectWriter<'a> {
    pub fn new(store: &'a dyn ObjectStore, key: Path) -> ObjectWriter<'a> {
        ObjectWriter { store, key, upload: None, part: Vec::new(), len: 0 }
    }

    /// The bytes that were appended.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Appends bytes, and returns their place. `None` if they are too many to be read at once.
    pub async fn append(&mut self, mut bytes: Bytes) -> Result<Option<Extent>, TierError> {
        let Some(len) = u32::try_from(bytes.len()).ok().filter(|_| bytes.len() <= MAX_BYTES) else {
            return Ok(None);
        };
        let extent = Extent { position: self.len, len, crc: crc32c::crc32c(&bytes) };
        while !bytes.is_empty() {
            let room = PART_BYTES - (self.len % PART_BYTES as u64) as usize;
            let piece = bytes.split_to(room.min(bytes.len()));
            let is_full = piece.len() == room;
            self.len += piece.len() as u64;
            self.part.push(piece);
            if is_full {
                self.put_part().await.map_err(|error| TierError::of_store(&self.key, error))?;
            }
        }
        Ok(Some(extent))
    }

    async fn put_part(&mut self) -> object_store::Result<()> {
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => none.insert(self.store.put_multipart(&self.key).await?),
        };
        upload.put_part(PutPayload::from_iter(self.part.drain(..))).await
    }

    /// Completes the object.
    pub async fn finish(&mut self) -> Result<(), TierError> {
        let finished = async {
            if self.upload.is_some() && !self.part.is_empty() {
                self.put_part().await?;
            }
            match &mut self.upload {
                Some(upload) => upload.complete().await,
                None => self.store.put(&self.key, PutPayload::from_iter(self.part.drain(..))).await,
            }
        };
        finished.await.map_err(|error| TierError::of_store(&self.key, error))?;
        self.upload = None;
        Ok(())
    }

    /// Tries to remove the object. A request that has failed may still have created it.
    pub async fn discard(self) {
        if let Err(error) = self.store.delete(&self.key).await {
            let error = TierError::of_store(&self.key, error);
            tracing::debug!(key = %self.key, %error, "could not remove an object of a failed upload");
        }
    }
}

impl Drop for ObjectWriter<'_> {
    /// The store keeps the parts of an incomplete object, and no list of objects shows them.
    fn drop(&mut self) {
        let (Some(mut upload), Ok(runtime)) = (self.upload.take(), Handle::try_current()) else { return };
        runtime.spawn(async move {
            if let Err(error) = upload.abort().await {
                let error = without_secrets(&error.to_string());
                tracing::debug!(%error, "could not abort an incomplete upload");
            }
        });
    }
}
