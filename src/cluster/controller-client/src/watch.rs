//! Keeps the metadata up to date: receives a snapshot, then the committed commands, and applies them with the
//! same function as the controllers.

use super::link::{Controllers, is_unavailable};
use super::store::MetadataStore;
use std::sync::Arc;
use thalweg_metadata::codec::{CodecError, decode_command, decode_image};
use thalweg_metadata::{Continuity, MetadataImage, Position, apply};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{ErrorCode, MetadataVersion};
use tonic::Status;

#[derive(Debug, thiserror::Error)]
enum WatchError {
    #[error("{}", .0.message())]
    Status(#[from] Status),
    #[error(transparent)]
    Address(#[from] ApiError),
    #[error("metadata cannot be read: {0}")]
    Codec(#[from] CodecError),
    #[error("the controllers are of cluster {theirs}, this service is of {ours}")]
    OtherCluster { ours: String, theirs: String },
    #[error(transparent)]
    OtherHistory(#[from] OtherHistory),
}

/// The controllers' metadata does not continue the metadata of this service.
#[derive(Debug, thiserror::Error)]
#[error(
    "the controllers' metadata (version {theirs}) does not continue what this service has (version {ours}): the controllers were restored \
     from an older copy, or set up again"
)]
pub struct OtherHistory {
    ours: MetadataVersion,
    theirs: MetadataVersion,
}

/// Watches the metadata at one controller after the other, and publishes each image to `store`. Drop the
/// future to stop.
///
/// Returns only when the controllers' metadata does not continue the metadata in the store. Then the store is
/// out of date, and the service must start again with a new one.
pub async fn watch_metadata(link: Arc<Controllers>, store: Arc<MetadataStore>) -> OtherHistory {
    let mut backoff = link.timing().backoff;
    let mut from = Position::default();
    let mut address = link.addresses().favourite();
    loop {
        let before = store.image().version();
        let ended = watch_once(&link, &address, &store, from).await;
        if store.image().version() > before {
            backoff.reset();
        }
        from = store.image().position();
        match ended {
            Err(WatchError::OtherHistory(ended)) => {
                store.set_outdated();
                return ended;
            }
            Ok(()) => tracing::debug!(controller = %address, "the metadata watch ended"),
            Err(WatchError::Status(status)) if is_unavailable(&status) => {
                tracing::debug!(controller = %address, %status, "the metadata watch broke");
            }
            Err(error) => {
                tracing::warn!(controller = %address, %error, "the metadata watch failed");
                store.set_refusal(error.other_cluster_message());
                if let WatchError::Codec(unsupported @ CodecError::UnsupportedLevel { .. }) = &error {
                    store.set_unsupported(unsupported.to_string());
                }
                // Start with a whole image, because the local image may be the cause of the error.
                from = Position::default();
            }
        }
        address = link.addresses().after(&address);
        tokio::time::sleep(backoff.next_pause(rand::random())).await;
    }
}

impl WatchError {
    /// The message for the user if the controllers belong to another cluster.
    fn other_cluster_message(&self) -> Option<String> {
        match self {
            WatchError::OtherCluster { .. } => Some(self.to_string()),
            WatchError::Status(status) => ApiError::from_status(status)
                .filter(|error| error.code == ErrorCode::InconsistentClusterId)
                .map(|error| error.message),
            _ => None,
        }
    }
}

async fn watch_once(
    link: &Controllers,
    address: &str,
    store: &MetadataStore,
    from: Position,
) -> Result<(), WatchError> {
    // Use a separate connection, so that a large answer of another call does not delay the updates.
    let channel = link.own_channel(address)?;
    let cluster_id = store.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
    let request = internal::WatchImageRequest {
        from_version: from.version.get(),
        cluster_id,
        leadership_id: from.leadership.map(|id| id.0.to_vec().into()).unwrap_or_default(),
    };
    // The stream has no time limit. The connection's keepalive detects an unreachable controller.
    let mut updates = Controllers::client(&channel).watch_image(request).await?.into_inner();
    while let Some(message) = updates.message().await? {
        let Some(update) = message.update else { continue };
        let is_whole = matches!(update, internal::watch_image_response::Update::Snapshot(_));
        let held = store.snapshot();
        let image = next_image(&held, update)?;
        if let (Some(ours), Some(theirs)) = (held.cluster_id(), image.cluster_id())
            && ours != theirs
        {
            return Err(WatchError::OtherCluster { ours: ours.to_string(), theirs: theirs.to_string() });
        }
        if is_whole && image.continues(held.position()) == Continuity::OtherHistory {
            return Err(OtherHistory { ours: held.version(), theirs: image.version() }.into());
        }
        store.set_refusal(None);
        link.learn(&image);
        store.publish(Arc::new(image));
        if is_whole && let Some(reason) = store.level_too_low() {
            tracing::info!(%reason, "waiting for the controllers to raise the feature level");
        }
    }
    Ok(())
}

fn next_image(
    held: &MetadataImage,
    update: internal::watch_image_response::Update,
) -> Result<MetadataImage, CodecError> {
    match update {
        internal::watch_image_response::Update::Snapshot(bytes) => decode_image(&bytes),
        internal::watch_image_response::Update::Delta(delta) => {
            let mut image = held.clone();
            for command in delta.commands {
                let version = MetadataVersion(command.version);
                if version <= image.version() {
                    continue;
                }
                // The controllers' log also contains commands that were refused. They are refused here too,
                // and count as applied.
                if let Err(refusal) = apply(&mut image, version, &decode_command(&command.command)?) {
                    tracing::debug!(%version, %refusal, "refused command in the metadata");
                }
            }
            Ok(image)
        }
    }
}
