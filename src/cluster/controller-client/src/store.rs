//! [`MetadataStore`]: a service's copy of the cluster's metadata. It is an immutable image that is replaced
//! as a whole. Each replacement notifies the watchers.

use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use thalweg_metadata::MetadataImage;
use thalweg_types::MetadataVersion;
use thalweg_types::feature_level::MIN_SERVING_LEVEL;
use tokio::sync::watch;

/// Holds the newest metadata image. [`watch_metadata`](super::watch_metadata) publishes new images, and so
/// may a test.
#[derive(Debug)]
pub struct MetadataStore {
    image: ArcSwap<MetadataImage>,
    version: watch::Sender<MetadataVersion>,
    outdated: AtomicBool,
    refusal: ArcSwapOption<String>,
    unsupported: ArcSwapOption<String>,
}

impl Default for MetadataStore {
    fn default() -> MetadataStore {
        MetadataStore::new()
    }
}

impl MetadataStore {
    /// A store with the empty image.
    pub fn new() -> MetadataStore {
        let image = MetadataImage::new();
        let version = watch::Sender::new(image.version());
        MetadataStore {
            image: ArcSwap::from_pointee(image),
            version,
            outdated: AtomicBool::new(false),
            refusal: ArcSwapOption::empty(),
            unsupported: ArcSwapOption::empty(),
        }
    }

    /// The newest image. This is cheap. Keep the guard only for a short time.
    pub fn image(&self) -> Guard<Arc<MetadataImage>> {
        self.image.load()
    }

    /// The newest image, for longer use.
    pub fn snapshot(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    /// Replaces the image. Only one caller may publish at a time. An image with a lower version is ignored.
    pub fn publish(&self, image: Arc<MetadataImage>) {
        let version = image.version();
        if version < self.image.load().version() {
            tracing::warn!(%version, "older metadata ignored");
            return;
        }
        self.image.store(image);
        self.version.send_replace(version);
    }

    /// Whether the controllers' metadata does not continue this image, because the controllers were restored
    /// from an older copy or founded again. Then the image is never replaced, and the service must start
    /// again with a new store.
    pub fn is_outdated(&self) -> bool {
        self.outdated.load(Ordering::Acquire)
    }

    pub(super) fn set_outdated(&self) {
        self.outdated.store(true, Ordering::Release);
    }

    /// Why the controllers refuse to send metadata: they belong to another cluster.
    pub fn refusal(&self) -> Option<Arc<String>> {
        self.refusal.load_full()
    }

    pub(super) fn set_refusal(&self, reason: Option<String>) {
        self.refusal.store(reason.map(Arc::new));
    }

    /// The message for a feature level that this program does not support. The store then gets no further
    /// metadata.
    pub fn unsupported(&self) -> Option<Arc<String>> {
        self.unsupported.load_full()
    }

    /// The message for a cluster that is below [`MIN_SERVING_LEVEL`]. A service waits for that level at startup.
    pub fn level_too_low(&self) -> Option<Arc<String>> {
        let level = self.image.load().feature_level();
        // A cluster that is not initialized has no level.
        if level == 0 || level >= MIN_SERVING_LEVEL {
            return None;
        }
        Some(Arc::new(format!(
            "the cluster is at feature level {level}, and this version serves clients only from level \
             {MIN_SERVING_LEVEL} on; upgrade the controllers first, which raise the level when no process older than \
             0.11 runs; or run \"thalweg cluster features upgrade --level {MIN_SERVING_LEVEL}\" while all processes \
             run 0.11"
        )))
    }

    /// Stores the message of [`unsupported`](Self::unsupported), and wakes the tasks that wait for a version.
    pub(super) fn set_unsupported(&self, reason: String) {
        self.unsupported.store(Some(Arc::new(reason)));
        self.version.send_modify(|_| {});
    }

    /// A receiver for new versions. It returns the current version at once.
    pub fn watch(&self) -> watch::Receiver<MetadataVersion> {
        let mut versions = self.version.subscribe();
        versions.mark_changed();
        versions
    }

    /// The topic's number of partitions, above 0. `None` if the topic does not exist.
    pub fn partition_count(&self, topic: &str) -> Option<u32> {
        let count = self.image.load().topic(topic).map(|topic| topic.partitions.len())?;
        u32::try_from(count).ok().filter(|n| *n > 0)
    }
}
