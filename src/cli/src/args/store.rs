//! Flags and commands of the object store.

use crate::error::CliError;
use crate::values::key_value;
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::time::Duration;
use thalweg_broker::StoreConfig;
use thalweg_core::units::{parse_bytes, parse_duration};

/// Where a broker keeps old records.
#[derive(Debug, Clone, Args)]
pub struct StoreArgs {
    /// Object store for topics with remote.storage.enable: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or
    /// file:///FOLDER. Credentials come from the cloud's usual environment variables or workload identity [default: none, and
    /// for dev a folder in its data directory]
    // A text, because the parser of flags would repeat a refused value with its credentials.
    #[arg(long, env = "THALWEG_OBJECT_STORE", value_name = "URL", hide_env_values = true)]
    pub object_store: Option<String>,
    /// Let new topics use the object store, unless they are compacted or set remote.storage.enable themselves
    #[arg(long, env = "THALWEG_REMOTE_STORAGE_BY_DEFAULT", value_parser = FalseyValueParser::new())]
    pub remote_storage_by_default: bool,
    /// Memory for records that are read from the object store
    #[arg(long, env = "THALWEG_OBJECT_STORE_CACHE", value_name = "BYTES", default_value = "256MiB", value_parser = parse_bytes)]
    pub object_store_cache: u64,
    /// How often a partition looks for segments to upload. The offsets of groups are saved every sixth time. All brokers need
    /// the same value [default: 10s, and 1s for dev]
    #[arg(long, env = "THALWEG_OBJECT_STORE_INTERVAL", value_name = "TIME", value_parser = parse_duration)]
    pub object_store_interval: Option<Duration>,
}

impl StoreArgs {
    /// Converts the flags. `interval` is the default of the interval.
    pub fn config(&self, interval: Duration) -> Result<StoreConfig, CliError> {
        let url = self.object_store.as_deref().filter(|url| !url.is_empty());
        Ok(StoreConfig {
            location: url
                .map(str::parse)
                .transpose()
                .map_err(|error| CliError::usage(format_args!("--object-store: {error}")))?,
            is_default: self.remote_storage_by_default,
            cache_bytes: usize::try_from(self.object_store_cache).unwrap_or(usize::MAX),
            interval: self.object_store_interval.unwrap_or(interval),
        })
    }
}

#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Create topics from the object store, with their offsets, their settings and the offsets of their groups
    Restore {
        /// Names or ids of the topics, as `thalweg cluster store` lists them
        #[arg(value_name = "TOPIC", required = true)]
        topics: Vec<String>,
        /// Id of the cluster that has uploaded them, if several clusters have such topics
        #[arg(long, env = "THALWEG_FROM_CLUSTER", value_name = "ID")]
        from_cluster: Option<String>,
        /// New name for the topic, if its old name is taken
        #[arg(long = "as", env = "THALWEG_RESTORE_AS", value_name = "NAME")]
        new_name: Option<String>,
        /// Number of replicas of each partition [default: as before, but at most the number of brokers]
        #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "N")]
        replication_factor: Option<i32>,
        /// Topic setting that replaces the saved one, for example retention.ms=-1. Can be repeated
        #[arg(short, long = "config", env = "THALWEG_CONFIG", value_name = "K=V", value_parser = key_value)]
        configs: Vec<(String, String)>,
        /// Do not add the old cluster's schemas to the registry. The ids in the records may then name other schemas
        #[arg(long, env = "THALWEG_WITHOUT_SCHEMAS", value_parser = clap::builder::FalseyValueParser::new())]
        without_schemas: bool,
    },
    /// Say that no copy of this cluster uses its folder, so that the brokers delete unused objects again
    Claim,
}
