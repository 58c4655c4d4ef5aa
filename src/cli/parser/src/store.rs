//! The brokers' flags for the object store.

use clap::Args;
use clap::builder::FalseyValueParser;
use std::num::NonZeroU8;
use std::time::Duration;
use thalweg_broker::StoreConfig;
use thalweg_cli_common::error::CliError;
use thalweg_types::units::{parse_duration, parse_size};

/// Where a broker keeps old records.
#[derive(Debug, Clone, Args)]
pub struct StoreArgs {
    /// Object store for tiered storage (remote.storage.enable): s3://BUCKET/PREFIX, gs://BUCKET/PREFIX,
    /// az://CONTAINER/PREFIX or file:///FOLDER. Credentials come from the cloud's usual environment variables
    /// or workload identity [default: none, and for dev a folder in its data directory]
    // A text, because the parser of flags would repeat a refused value with its credentials.
    #[arg(long, env = "THALWEG_OBJECT_STORE", value_name = "URL", hide_env_values = true)]
    pub object_store: Option<String>,
    /// Let new topics use the object store, unless they are compacted or set remote.storage.enable themselves
    #[arg(long, env = "THALWEG_REMOTE_STORAGE_BY_DEFAULT", value_parser = FalseyValueParser::new())]
    pub remote_storage_by_default: bool,
    /// Memory for records that are read from the object store
    #[arg(long, env = "THALWEG_OBJECT_STORE_CACHE", value_name = "SIZE", default_value = "256MiB", value_parser = parse_size)]
    pub object_store_cache: u64,
    /// How many partitions upload at the same time. Each needs up to 64 MiB of memory
    #[arg(long, env = "THALWEG_OBJECT_STORE_UPLOADS", value_name = "N", default_value = "4")]
    pub object_store_uploads: NonZeroU8,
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
            uploads: self.object_store_uploads.get().into(),
            interval: self.object_store_interval.unwrap_or(interval),
        })
    }
}
