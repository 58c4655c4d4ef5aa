//! Opens a broker's logs when it starts, and reconciles them with the first metadata.

use super::{PreviousMetadata, load_saved_metadata};
use crate::replicas::ReplicaManager;
use crate::topic_settings::log_config;
use std::sync::Arc;
use thalweg_controller_client::ClusterClock;
use thalweg_log::storage::Storage;
use thalweg_log::{LogConfig, LogManager, LogManagerConfig, OpenError};
use thalweg_metadata::MetadataImage;
use thalweg_types::Timestamp;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Opens the logs in the data directories. Blocks for file I/O. This takes long if logs must be recovered
/// after a crash.
pub fn open_logs(
    storage: Arc<dyn Storage>,
    config: LogManagerConfig,
    image: &Arc<MetadataImage>,
    now: Timestamp,
) -> Result<(Arc<LogManager>, PreviousMetadata), OpenError> {
    let known = load_saved_metadata(&*storage, &config.dirs);
    let config = LogManagerConfig {
        is_foreign: known.is_foreign(image, config.node_id),
        known_topic_id: known.known_topic_id(image, config.node_id),
        long_work: in_place,
        ..config
    };
    let logs = LogManager::open(storage, config, now, &|partition| {
        let of_unknown_topic = || LogConfig { waits_for_queues: true, ..LogConfig::default() };
        image.topic(partition.topic.as_str()).map_or_else(of_unknown_topic, |topic| log_config(topic))
    })?;
    Ok((Arc::new(logs), known))
}

/// Runs blocking work on this thread. If it is a worker of the runtime, another thread takes over its tasks.
fn in_place(work: &mut dyn FnMut()) {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Applies the first metadata after a start. Logs that it does not place here are deleted or set aside; the
/// others are served. Blocks for file I/O.
pub fn first_metadata(
    replicas: &ReplicaManager,
    clock: &ClusterClock,
    image: &Arc<MetadataImage>,
    known: &PreviousMetadata,
) {
    replicas.protect_saved_access(known.clone().if_other_history(image));
    replicas.remove_strays(image, known.image());
    replicas.reconcile(image, clock);
    replicas.logs().forget_missing();
}
