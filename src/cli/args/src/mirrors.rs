//! Arguments of `thalweg mirror`.

use crate::values::{key_value, size};
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg mirror create old --from kafka:9092         copy all topics, group offsets and schemas
  thalweg mirror describe old
  thalweg mirror promote old                          switch over without a loss
  thalweg mirror promote old --force                  fail over while the source is down
  thalweg mirror failback back --from standby:9092    on the former source: copy in the other direction")]
pub struct MirrorArgs {
    #[command(subcommand)]
    pub command: MirrorCommand,
}

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Copy a Kafka or Thalweg cluster into this one continuously, with the same offsets
    Create(CreateArgs),
    /// List the mirrors
    List,
    /// Show the state and the lag of a mirror's topics
    Describe(NameArgs),
    /// Change the source's addresses and credentials, or what is copied
    Alter(AlterArgs),
    /// Stop copying. The topics stay read-only
    Pause(NameArgs),
    /// Continue after a pause
    Resume(NameArgs),
    /// End the copy, and let clients write to the topics
    Promote(PromoteArgs),
    /// On a former source: become a mirror of the cluster that was promoted. Divergent records are set aside
    Failback(CreateArgs),
    /// Set a mirror topic aside, and copy it again from the start
    Recopy(RecopyArgs),
    /// Delete a promoted mirror and its credentials. Its topics stay
    Delete(DeleteArgs),
    /// Give up a mirror: delete the topics that it still copies, and then the mirror. Promoted topics stay
    Abandon(AbandonArgs),
}

#[derive(Debug, Args)]
pub struct NameArgs {
    /// Name of the mirror
    pub name: String,
}

#[derive(Debug, Args)]
#[command(mut_arg("from", |arg| arg.required(true)))]
pub struct CreateArgs {
    /// Name of the mirror
    pub name: String,
    #[command(flatten)]
    pub source: SourceArgs,
    #[command(flatten)]
    pub settings: SettingsArgs,
    /// If the mirror exists, give it these settings and credentials instead. A pause stays, and a promoted mirror is not changed
    #[arg(long, env = "THALWEG_MIRROR_OR_ALTER", value_parser = FalseyValueParser::new())]
    pub or_alter: bool,
}

#[derive(Debug, Args)]
pub struct AlterArgs {
    /// Name of the mirror
    pub name: String,
    #[command(flatten)]
    pub source: SourceArgs,
    #[command(flatten)]
    pub settings: SettingsArgs,
    /// Remove the warnings of the mirror's topics
    #[arg(long, env = "THALWEG_MIRROR_CLEAR_WARNINGS", value_parser = FalseyValueParser::new())]
    pub clear_warnings: bool,
}

#[derive(Debug, Args)]
pub struct SourceArgs {
    /// Brokers of the source, on their port for Kafka's protocol. With `alter`, repeat the credentials too
    // Texts, because the parser of flags would repeat a refused value with its credentials.
    #[arg(
        long,
        env = "THALWEG_MIRROR_FROM",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        hide_env_values = true
    )]
    pub from: Vec<String>,
    /// Use TLS, and trust the CAs of the brokers' machines
    #[arg(long, env = "THALWEG_SOURCE_TLS", value_parser = FalseyValueParser::new(), requires = "from")]
    pub source_tls: bool,
    /// Use TLS, and trust the CAs in this file
    #[arg(long, env = "THALWEG_SOURCE_CA_FILE", value_name = "FILE", requires = "from")]
    pub source_ca_file: Option<PathBuf>,
    /// Certificate to show to the source, for mTLS
    #[arg(long, env = "THALWEG_SOURCE_CERT_FILE", value_name = "FILE", requires_all = ["from", "source_key_file"])]
    pub source_cert_file: Option<PathBuf>,
    /// Key of that certificate
    #[arg(long, env = "THALWEG_SOURCE_KEY_FILE", value_name = "FILE", requires = "source_cert_file")]
    pub source_key_file: Option<PathBuf>,
    /// User with which the brokers log in at the source
    #[arg(long, env = "THALWEG_SOURCE_USER", value_name = "NAME", requires = "from")]
    pub source_user: Option<String>,
    /// File whose first line is the user's password [default: ask]
    #[arg(long, env = "THALWEG_SOURCE_PASSWORD_FILE", value_name = "FILE", requires = "source_user")]
    pub source_password_file: Option<PathBuf>,
    /// SASL mechanism: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 [default: SCRAM-SHA-512]
    #[arg(long, env = "THALWEG_SOURCE_MECHANISM", value_name = "NAME", requires = "source_user")]
    pub source_mechanism: Option<String>,
}

#[derive(Debug, Args)]
pub struct SettingsArgs {
    /// Topics to copy. * stands for any text. Can be repeated [default: *]
    #[arg(long = "topic", env = "THALWEG_MIRROR_TOPICS", value_name = "PATTERN", value_delimiter = ',')]
    pub topics: Vec<String>,
    /// Topics to leave out. Can be repeated. `alter` adds to the list, and an empty pattern clears it
    #[arg(long, env = "THALWEG_MIRROR_EXCLUDE", value_name = "PATTERN", value_delimiter = ',')]
    pub exclude: Vec<String>,
    /// Groups and queues whose offsets are copied. Can be repeated [default: *]
    #[arg(long = "group", env = "THALWEG_MIRROR_GROUPS", value_name = "PATTERN", value_delimiter = ',')]
    pub groups: Vec<String>,
    /// Whether to copy the schemas, with their ids [default: true]
    #[arg(long, env = "THALWEG_MIRROR_SCHEMAS", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub schemas: Option<bool>,
    /// Topic of the source's schema registry [default: __schemas, or else _schemas]
    #[arg(long, env = "THALWEG_MIRROR_SCHEMAS_TOPIC", value_name = "TOPIC")]
    pub schemas_topic: Option<String>,
    /// Whether to copy the ACLs, and their removals [default: false]
    #[arg(long, env = "THALWEG_MIRROR_ACLS", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub acls: Option<bool>,
    /// The most bytes that each broker fetches in a second, such as 20MiB. 0 sets no limit [default: 0]
    #[arg(long, env = "THALWEG_MIRROR_THROTTLE", value_name = "SIZE", value_parser = size)]
    pub throttle: Option<usize>,
    /// Number of replicas of new topics [default: as at the source but at least 3, and at most the number of brokers]
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub replication_factor: Option<i32>,
    /// Setting of new topics, such as remote.storage.enable=true. It replaces the source's value. Can be repeated
    #[arg(long = "topic-config", env = "THALWEG_MIRROR_TOPIC_CONFIG", value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Name of the mirror
    pub name: String,
    /// Promote only this topic. Can be repeated [default: all, and the mirror copies nothing new afterwards]
    #[arg(long = "topic", env = "THALWEG_PROMOTE_TOPICS", value_name = "TOPIC", value_delimiter = ',')]
    pub topics: Vec<String>,
    /// Fail over without the source. Records that are not copied stay behind, and open transactions are aborted
    #[arg(long, env = "THALWEG_PROMOTE_FORCE", value_parser = FalseyValueParser::new())]
    pub force: bool,
    /// Check everything and print the lag, but change nothing in either cluster
    #[arg(long, env = "THALWEG_DRY_RUN", value_parser = FalseyValueParser::new())]
    pub dry_run: bool,
    /// How long to wait for the copy and for open transactions
    #[arg(long, env = "THALWEG_PROMOTE_WAIT", value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub wait: Duration,
}

#[derive(Debug, Args)]
pub struct RecopyArgs {
    /// Name of the mirror
    pub name: String,
    /// The topic
    pub topic: String,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Name of the mirror
    pub name: String,
    /// Also delete a mirror that has not made its Thalweg source read-only yet
    #[arg(long, env = "THALWEG_MIRROR_DELETE_FORCE", value_parser = FalseyValueParser::new())]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct AbandonArgs {
    /// Name of the mirror
    pub name: String,
    /// Also if the mirror is paused or has a problem, so that its source may lack the topics
    #[arg(long, env = "THALWEG_MIRROR_ABANDON_FORCE", value_parser = FalseyValueParser::new())]
    pub force: bool,
}
