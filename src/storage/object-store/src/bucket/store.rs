//! [`BucketStore`]: a bucket's client whose faults cannot end the broker.

use super::SettingError;
use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The objects in a bucket. A wrong setting, or a panic of the client, becomes the error of a request.
pub(crate) struct BucketStore {
    client: Result<Arc<dyn ObjectStore>, SettingError>,
    /// Whether the next write that returns a version is logged.
    detects_versioning: AtomicBool,
}

impl BucketStore {
    pub(super) fn new(
        client: Result<Arc<dyn ObjectStore>, SettingError>,
        detects_versioning: bool,
    ) -> BucketStore {
        BucketStore { client, detects_versioning: AtomicBool::new(detects_versioning) }
    }

    fn client(&self) -> Result<&dyn ObjectStore> {
        self.client.as_deref().map_err(|error| Error::NotSupported { source: Box::new(error.clone()) })
    }

    /// Warns once if the bucket keeps old versions. Brokers leave them alone, as they protect against
    /// mistakes.
    fn note_version(&self, written: &PutResult) {
        let is_versioned = written.version.as_deref().is_some_and(|version| !["", "null"].contains(&version));
        if is_versioned && self.detects_versioning.swap(false, Ordering::Relaxed) {
            tracing::warn!(
                "the bucket has versioning, so deleted records stay in it unless a lifecycle rule expires \
                noncurrent versions; see docs/guides/object-stores.md"
            );
        }
    }
}

/// Turns a panic into an error. `object_store` also unwraps values that cannot be checked at the start:
/// renewed credentials, and parts of the store's responses.
pub(crate) async fn without_panic<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    AssertUnwindSafe(request).catch_unwind().await.unwrap_or_else(|_| Err(panicked()))
}

/// Like [`without_panic`], for a request with many results.
fn stream_without_panic<T: Send + 'static>(
    results: Result<BoxStream<'static, Result<T>>>,
) -> BoxStream<'static, Result<T>> {
    let results = results.unwrap_or_else(|error| stream::iter([Err(error)]).boxed());
    AssertUnwindSafe(results).catch_unwind().map(|result| result.unwrap_or_else(|_| Err(panicked()))).boxed()
}

fn panicked() -> Error {
    let message = "a credential or a response of the store is malformed; see the broker's log";
    Error::Generic { store: "bucket", source: message.into() }
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The client may print its credentials.
        f.debug_struct("BucketStore").finish_non_exhaustive()
    }
}

impl fmt::Display for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bucket")
    }
}

#[async_trait]
impl ObjectStore for BucketStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let written = without_panic(self.client()?.put_opts(key, payload, options)).await?;
        self.note_version(&written);
        Ok(written)
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        without_panic(self.client()?.put_multipart_opts(key, options)).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        without_panic(self.client()?.get_opts(key, options)).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        stream_without_panic(self.client().map(|client| client.delete_stream(keys)))
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        stream_without_panic(self.client().map(|client| client.list(prefix)))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        without_panic(self.client()?.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        without_panic(self.client()?.copy_opts(from, to, options)).await
    }
}
