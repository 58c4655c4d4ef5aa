//! Code that the fuzz targets of the log share.

use std::sync::Arc;
use thalweg_types::{BrokerId, ClusterId, PartitionId, Timestamp, TopicId, TopicName, TopicPartition};
use thalweg_sim_disk::SimStorage;
use thalweg_log::storage::Storage;
use thalweg_log::{CommitMode, Log, LogConfig, LogManager, LogManagerConfig};

/// Opens the log `t-0` in `/data`. Creates it if it is missing.
pub fn open(sim: &SimStorage) -> (LogManager, Arc<Log>) {
    let mut config = LogManagerConfig::new(vec!["/data".into()], ClusterId(Arc::from("fuzz")), BrokerId(1));
    config.commit_mode = CommitMode::Manual;
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = LogManager::open(storage, config, Timestamp(1), &|_| LogConfig::default());
    let manager = manager.expect("a damaged file does not prevent the start");
    let partition = TopicPartition::new(TopicName::new("t").expect("the name is valid"), PartitionId(0));
    let log = manager.get_or_create(&partition, Some(TopicId([1; 16])), LogConfig::default(), Timestamp(1));
    (manager, log.expect("the log opens"))
}
