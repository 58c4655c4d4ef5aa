//! A simulated object store: slow, with errors, late writes and outages while faults are on.

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::*;
use rand::random_range;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// How the store behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// Requests succeed.
    Good,
    /// Some requests fail or are slow.
    Flaky,
    /// All requests fail.
    Down,
}

/// The store of all brokers. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SimStore {
    objects: Arc<InMemory>,
    health: Arc<AtomicU8>,
}

impl SimStore {
    /// Changes the behaviour.
    pub fn set_health(&self, health: Health) {
        self.health.store(health as u8, Ordering::Relaxed);
    }

    /// The objects, without delays and faults.
    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        self.objects.clone()
    }

    /// Returns a healthy store with the objects that this one has now.
    pub fn copy(&self) -> SimStore {
        SimStore { objects: Arc::new(self.objects.fork()), health: Arc::default() }
    }

    /// Runs a request. If it fails, it may take effect anyway, also much later.
    async fn send<T: Send + 'static>(
        self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let pause = |most| sleep(Duration::from_millis(random_range(1..most)));
        pause(60).await;
        let health = self.health.load(Ordering::Relaxed);
        match random_range(0..100) {
            _ if health == Health::Good as u8 => return request.await,
            _ if health == Health::Down as u8 => pause(5_000).await,
            0..3 => {}
            3..6 => drop(request.await),
            6..9 => drop(tokio::spawn(pause(30_000).then(|()| request))),
            9..14 => return pause(4_000).then(|()| request).await,
            _ => return request.await,
        }
        Err(Error::Generic { store: "simulation", source: "503 Slow Down".into() })
    }
}

impl fmt::Display for SimStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimStore")
    }
}

#[async_trait]
impl ObjectStore for SimStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let (objects, key) = (Arc::clone(&self.objects), key.clone());
        self.clone().send(async move { objects.put_opts(&key, payload, options).await }).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(key, options).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let (objects, key) = (Arc::clone(&self.objects), key.clone());
        self.clone().send(async move { objects.get_opts(&key, options).await }).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |key: Result<Path>| {
            let objects = Arc::clone(&store.objects);
            store.clone().send(async move {
                let key = key?;
                objects.delete(&key).await.map(|()| key)
            })
        };
        keys.map(delete).buffered(8).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (objects, prefix) = (Arc::clone(&self.objects), prefix.cloned());
        self.clone().send(async move { Ok(objects.list(prefix.as_ref())) }).try_flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}
