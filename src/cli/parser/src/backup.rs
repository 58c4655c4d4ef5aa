//! The brokers' flags for backups.

use clap::Args;
use std::time::Duration;
use thalweg_broker::{BackupConfig, StoreLocation};
use thalweg_cli_common::error::CliError;
use thalweg_types::units::parse_duration;

/// Where a broker writes and reads restore points. The URLs are texts, because the parser of flags would repeat a
/// refused value with its credentials.
#[derive(Debug, Clone, Args)]
pub struct BackupFlags {
    /// Object store for backups, which turns them on: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX
    /// or file:///FOLDER. All brokers need the same value [default: none, and for dev its object store]
    #[arg(long, env = "THALWEG_BACKUP", value_name = "URL", hide_env_values = true)]
    pub backup: Option<String>,
    /// Time between two restore points. 0s: only `thalweg backup create` takes them [default: 5m, and 0s for dev
    /// without --backup]
    #[arg(long, env = "THALWEG_BACKUP_INTERVAL", value_name = "TIME", value_parser = parse_duration)]
    pub backup_interval: Option<Duration>,
    /// How far back a restore can go. Older restore points are deleted, but never the newest complete one
    #[arg(long, env = "THALWEG_BACKUP_RETENTION", value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    pub backup_retention: Duration,
    /// A further object store with restore points, such as another cluster's. It is only read
    #[arg(long, env = "THALWEG_RESTORE_FROM", value_name = "URL", hide_env_values = true)]
    pub restore_from: Option<String>,
}

impl BackupFlags {
    /// Converts the flags. Without `--backup`, points go to `fallback`, and have no schedule by default.
    pub fn config(&self, fallback: Option<StoreLocation>) -> Result<BackupConfig, CliError> {
        let location = parse("--backup", self.backup.as_deref())?;
        if location.is_none() && fallback.is_none() && self.backup_interval.is_some() {
            return Err(CliError::usage("--backup-interval needs --backup"));
        }
        let default_interval = location.as_ref().and(BackupConfig::default().interval);
        Ok(BackupConfig {
            location: location.or(fallback),
            restore_from: parse("--restore-from", self.restore_from.as_deref())?,
            interval: self.backup_interval.or(default_interval).filter(|interval| !interval.is_zero()),
            retention: self.backup_retention,
        })
    }
}

fn parse(flag: &str, url: Option<&str>) -> Result<Option<StoreLocation>, CliError> {
    let location = url.filter(|url| !url.is_empty()).map(str::parse).transpose();
    location.map_err(|error| CliError::usage(format_args!("{flag}: {error}")))
}
