//! The replicated state machine: applies committed commands to the metadata image and publishes the result.

use crate::counters::Counters;
use crate::feed::Feed;
use arc_swap::ArcSwap;
use bytes::Bytes;
use std::sync::{Arc, OnceLock};
use thalweg_metadata::command::BeginLeadership;
use thalweg_metadata::election_count::elections;
use thalweg_metadata::{Command, LeadershipId, MetadataImage, Response, apply, codec};
use thalweg_raft::{ApplyError, RestoreError, Role, SnapshotParts, StateMachine};
use thalweg_types::{ClusterId, ErrorCode, MetadataVersion, Refusal};
use tokio::time::Instant;

/// The published state. Everything except the Raft node reads it.
pub struct Published {
    image: ArcSwap<MetadataImage>,
    cluster_id: OnceLock<ClusterId>,
    /// The latest committed commands.
    pub feed: Feed,
    /// Counters for metrics.
    pub counters: Counters,
}

impl Published {
    /// An empty image. `cluster_id` is the cluster to which the store belongs, if the store knows it.
    pub fn new(cluster_id: Option<ClusterId>) -> Arc<Published> {
        let known = OnceLock::new();
        if let Some(cluster_id) = cluster_id {
            known.get_or_init(|| cluster_id);
        }
        Arc::new(Published {
            image: ArcSwap::from_pointee(MetadataImage::new()),
            cluster_id: known,
            feed: Feed::new(),
            counters: Counters::default(),
        })
    }

    /// The latest image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    /// The cluster id, if this controller knows it. After a restart it is known before the image contains it.
    pub fn cluster_id(&self) -> Option<&ClusterId> {
        self.cluster_id.get()
    }

    fn put(&self, image: &MetadataImage) {
        if let Some(cluster_id) = image.cluster_id() {
            self.cluster_id.get_or_init(|| cluster_id.clone());
        }
        self.image.store(Arc::new(image.clone()));
    }
}

/// Applies committed commands. Owned by the Raft node.
pub struct MetadataStateMachine {
    image: MetadataImage,
    published: Arc<Published>,
    // Whether this controller leads. Only then are elections counted, so that commands that are replayed
    // after a restart do not count again.
    leads: bool,
}

impl MetadataStateMachine {
    /// An empty image that is published to `published`.
    pub fn new(published: Arc<Published>) -> MetadataStateMachine {
        MetadataStateMachine { image: MetadataImage::new(), published, leads: false }
    }
}

impl StateMachine for MetadataStateMachine {
    type Output = Result<Response, Refusal>;

    fn check(&self, index: u64, command: &[u8]) -> Result<(), ApplyError> {
        // A newer version wrote this command. A controller that skipped it would have different metadata from
        // the others.
        let checked = codec::decode_command(command);
        checked.map(drop).map_err(|error| ApplyError { index, reason: error.to_string() })
    }

    fn opening(&mut self) -> Option<Bytes> {
        let opening = Command::BeginLeadership(BeginLeadership { id: LeadershipId(rand::random()) });
        // Before the cluster is founded, its feature level is 0.
        let is_known = self.image.feature_level() >= opening.needs_level();
        let encoded = codec::encode_command(&opening).ok().filter(|_| is_known);
        encoded.map(Bytes::from)
    }

    fn apply(&mut self, index: u64, command: &[u8]) -> Self::Output {
        let begun = Instant::now();
        let version = MetadataVersion(index);
        let result = match codec::decode_command(command) {
            Ok(decoded) => apply(&mut self.image, version, &decoded),
            Err(error) => {
                // All voters with this version return the same error, so their metadata stays equal.
                tracing::error!(index, %error, "a committed command cannot be decoded");
                Err(Refusal::new(ErrorCode::Unsupported, format!("the command cannot be decoded: {error}")))
            }
        };
        if let Err(refusal) = &result {
            tracing::debug!(index, code = %refusal.code, reason = %refusal.message, "command refused");
        }
        if self.leads {
            let found = elections(&self.published.image.load(), &self.image);
            if found.unclean > 0 {
                tracing::warn!(index, partitions = found.unclean, "leaders elected that may lack records");
            }
            self.published.counters.elected(found);
        }
        // Publish the image before its version. Then a watcher that learns of a version finds the image.
        self.published.put(&self.image);
        self.published.feed.push(version, Bytes::copy_from_slice(command));
        self.published.counters.applies.record(begun.elapsed());
        result
    }

    fn snapshot(&self) -> Bytes {
        Bytes::from(codec::encode_image(&self.image))
    }

    fn snapshot_parts(&self) -> SnapshotParts {
        // The copy shares the data, and later commands do not change it.
        Box::new(codec::encode_image_parts(self.image.clone()).map(Bytes::from))
    }

    fn restore(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.image =
            codec::decode_image(snapshot).map_err(|error| RestoreError { reason: error.to_string() })?;
        tracing::info!(index, version = %self.image.version(), topics = self.image.topics().len(), "metadata restored");
        self.published.put(&self.image);
        self.published.feed.reset(self.image.version());
        Ok(())
    }

    fn cluster_id(&self) -> Option<&ClusterId> {
        self.image.cluster_id()
    }

    fn role_changed(&mut self, role: Role) {
        self.leads = role == Role::Leader;
    }
}
