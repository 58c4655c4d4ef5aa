//! Arguments of `thalweg cluster store`.

use crate::values::key_value;
use clap::Subcommand;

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
        /// Leave out the offsets of groups that you may not read, instead of failing
        #[arg(long, env = "THALWEG_SKIP_DENIED_GROUPS", value_parser = clap::builder::FalseyValueParser::new())]
        skip_denied_groups: bool,
    },
    /// Say that no copy of this cluster uses its folder, so that the brokers delete unused objects again
    Claim,
}
