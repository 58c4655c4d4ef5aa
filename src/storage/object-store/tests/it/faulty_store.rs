//! [`FaultyStore`]: counts, delays and fails the requests to an in-memory store.

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::*;
use parking_lot::{Mutex, MutexGuard};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Requests {
    pub count: usize,
    pub downloaded_bytes: u64,
    /// The request with this number takes effect, and then fails.
    pub failing: Option<usize>,
    pub delay: Duration,
    /// The sizes of the parts of all uploads.
    pub parts: Vec<usize>,
    /// The uploads that are neither complete nor aborted.
    pub open_uploads: usize,
}

#[derive(Debug, Default, Clone)]
pub struct FaultyStore {
    pub objects: Arc<InMemory>,
    requests: Arc<Mutex<Requests>>,
}

impl FaultyStore {
    pub fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock()
    }

    async fn send<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let (fails, delay) = {
            let mut requests = self.requests();
            requests.count += 1;
            (requests.failing == Some(requests.count), requests.delay)
        };
        tokio::time::sleep(delay).await;
        let answer = request.await;
        if fails { Err(Error::Generic { store: "test", source: "503 Slow Down".into() }) } else { answer }
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FaultyStore")
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        assert!(self.objects.head(key).await.is_err(), "{key} is written twice");
        self.send(self.objects.put_opts(key, payload, options)).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.send(self.objects.put_multipart_opts(key, options)).await?;
        self.requests().open_uploads += 1;
        Ok(Box::new(FaultyUpload { store: self.clone(), upload }))
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let found = self.send(self.objects.get_opts(key, options)).await?;
        self.requests().downloaded_bytes += found.range.end - found.range.start;
        Ok(found)
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(keys)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}

#[derive(Debug)]
struct FaultyUpload {
    store: FaultyStore,
    upload: Box<dyn MultipartUpload>,
}

#[async_trait]
impl MultipartUpload for FaultyUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.store.requests().parts.push(data.content_length());
        let (store, request) = (self.store.clone(), self.upload.put_part(data));
        Box::pin(async move { store.send(request).await })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.store.send(self.upload.complete()).await.inspect(|_| self.store.requests().open_uploads -= 1)
    }

    async fn abort(&mut self) -> Result<()> {
        self.store.requests().open_uploads -= 1;
        self.upload.abort().await
    }
}
