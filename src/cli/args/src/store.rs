//! Arguments of `thalweg cluster store`.

use crate::values::key_value;
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use thalweg_cli_common::time::Moment;

#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Create topics from the object store, with their offsets, their settings and the offsets of their groups
    Restore(StoreRestoreArgs),
    /// Say that no copy of this cluster uses its folder, so that the brokers delete unused objects again
    Claim,
    /// Give up the records of one damaged or missing object for good, so that readers continue after them
    Skip {
        /// Name of the topic
        topic: String,
        /// Number of the partition
        #[arg(short, long, env = "THALWEG_PARTITION", value_name = "P")]
        partition: i32,
        /// An offset of the lost records, as `thalweg cluster health` names it
        #[arg(long, env = "THALWEG_SKIP_OFFSET", value_name = "N")]
        offset: i64,
    },
}

#[derive(Debug, Args)]
pub struct StoreRestoreArgs {
    /// Names or ids of the topics, as `thalweg cluster store` lists them
    #[arg(value_name = "TOPIC", required_unless_present = "all")]
    pub topics: Vec<String>,
    /// Restore all topics of the old cluster
    #[arg(long, env = "THALWEG_RESTORE_ALL", value_parser = FalseyValueParser::new(), conflicts_with = "topics")]
    pub all: bool,
    /// Name or id of a topic that --all leaves out. Can be repeated
    #[arg(
        long,
        env = "THALWEG_RESTORE_EXCEPT",
        value_name = "TOPIC",
        value_delimiter = ',',
        conflicts_with = "topics"
    )]
    pub except: Vec<String>,
    /// Check everything and print the result, but change nothing
    #[arg(long, env = "THALWEG_DRY_RUN", value_parser = FalseyValueParser::new())]
    pub dry_run: bool,
    /// Id of the cluster that has uploaded them, if several clusters have such topics
    #[arg(long, env = "THALWEG_FROM_CLUSTER", value_name = "ID")]
    pub from_cluster: Option<String>,
    /// New name for the topic, if its old name is taken
    #[arg(long = "as", env = "THALWEG_RESTORE_AS", value_name = "NAME")]
    pub new_name: Option<String>,
    /// Number of replicas of each partition [default: as before]
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "N")]
    pub replication_factor: Option<i32>,
    /// Topic setting that replaces the saved one, for example retention.ms=-1. Can be repeated
    #[arg(short, long = "config", env = "THALWEG_CONFIG", value_name = "K=V", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    /// Do not add the old cluster's schemas to the registry. The ids in the records may then name other schemas
    #[arg(long, env = "THALWEG_WITHOUT_SCHEMAS", value_parser = FalseyValueParser::new())]
    pub without_schemas: bool,
    /// Leave out the offsets of groups that you may not read, instead of failing
    #[arg(long, env = "THALWEG_SKIP_DENIED_GROUPS", value_parser = FalseyValueParser::new())]
    pub skip_denied_groups: bool,
    /// Restore although objects, an earlier filter or an earlier state are missing. Readers stop at missing objects,
    /// and queues whose filter may not fit their jobs are paused
    #[arg(long, env = "THALWEG_ALLOW_MISSING", value_parser = FalseyValueParser::new())]
    pub allow_missing: bool,
    /// Restore a topic although all records exceed its retention, and expire at once
    #[arg(long, env = "THALWEG_ALLOW_EXPIRY", value_parser = FalseyValueParser::new())]
    pub allow_expiry: bool,
    /// Take the last saved offsets. Groups repeat less work, but do not write their lost output again
    #[arg(long, env = "THALWEG_NEWEST_OFFSETS", value_parser = FalseyValueParser::new())]
    pub newest_offsets: bool,
    /// Take offsets, queues and delayed records that were saved before this time: RFC 3339, or relative ("-2h" is two hours ago)
    #[arg(
        long,
        env = "THALWEG_OFFSETS_BEFORE",
        value_name = "T",
        allow_hyphen_values = true,
        conflicts_with = "newest_offsets"
    )]
    pub offsets_before: Option<Moment>,
}
