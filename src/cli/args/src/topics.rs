//! Arguments of `thalweg topic`.

use crate::records::CopyArgs;
use crate::values::key_value;
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use thalweg_cli_common::time::Moment;

#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(subcommand)]
    pub command: TopicCommand,
}

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    #[command(after_help = "Examples:
  thalweg topic create events --partitions 3
  thalweg topic create audit clicks --config retention.ms=7d --config segment.bytes=256MiB")]
    Create {
        /// Names of the topics: 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-'
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Number of partitions. A record's key selects its partition [default: the controllers'
        /// --default-partitions, 1]
        #[arg(short, long, env = "THALWEG_PARTITIONS", value_name = "N", allow_hyphen_values = true)]
        partitions: Option<i32>,
        /// Number of replicas of each partition, each on another broker [default: one per broker, up to 3,
        /// or the controllers' --default-replication-factor]
        #[arg(short, long, env = "THALWEG_REPLICATION_FACTOR", value_name = "R", allow_hyphen_values = true)]
        replication_factor: Option<i32>,
        /// Topic setting, for example retention.ms=7d or segment.bytes=256MiB. Can be repeated
        #[arg(short, long = "config", env = "THALWEG_CONFIG", value_name = "K=V", value_parser = key_value)]
        configs: Vec<(String, String)>,
        /// Do not fail if a topic exists already. The existing topic is not changed
        #[arg(long, env = "THALWEG_IF_NOT_EXISTS", value_parser = FalseyValueParser::new())]
        if_not_exists: bool,
    },
    /// List the topics
    #[command(visible_alias = "ls")]
    List {
        /// Show only topics whose names contain this text
        #[arg(long, env = "THALWEG_TOPIC_SEARCH", value_name = "TEXT")]
        search: Option<String>,
        /// Show only topics with a partition that is offline or under-replicated, internal topics too
        #[arg(long, env = "THALWEG_UNHEALTHY", value_parser = FalseyValueParser::new())]
        unhealthy: bool,
        /// Show the deleted topics that can be undeleted
        #[arg(long, env = "THALWEG_DELETED_TOPICS", value_parser = FalseyValueParser::new(), conflicts_with = "unhealthy")]
        deleted: bool,
    },
    /// Show the sizes of topics, and how much is written and read in one second
    Usage {
        /// Names of the topics [default: all topics]
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Show the partitions of topics, with their leaders, replicas, ISR, offsets and sizes
    Describe {
        /// Names of the topics [default: all topics]
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Show every topic setting, its value and what it does. Without a topic, show the defaults
        #[arg(long, env = "THALWEG_ALL_CONFIGS", value_parser = FalseyValueParser::new())]
        all_configs: bool,
    },
    /// Change the settings of a topic, or add partitions
    #[command(after_help = "Examples:
  thalweg topic alter events --config retention.ms=1h
  thalweg topic alter events --delete-config retention.ms
  thalweg topic alter events --partitions 6

New partitions move keys to other partitions. If the topic has records that depend on their key's partition, the
change is refused, and the error names what would break.")]
    Alter {
        /// Name of the topic
        name: String,
        /// Topic setting to change, for example retention.ms=1h. Can be repeated
        #[arg(short, long = "config", alias = "set", env = "THALWEG_CONFIG", value_name = "K=V", value_parser = key_value)]
        configs: Vec<(String, String)>,
        /// Topic setting to reset to its default. Can be repeated
        #[arg(long = "delete-config", env = "THALWEG_DELETE_CONFIG", value_name = "K")]
        delete_configs: Vec<String>,
        /// New total number of partitions
        #[arg(short, long, env = "THALWEG_NEW_PARTITIONS", value_name = "N", allow_hyphen_values = true)]
        partitions: Option<i32>,
        /// Add the partitions even if that breaks the order of keys, deduplication, conditional writes or tombstones
        #[arg(long, env = "THALWEG_ALTER_FORCE", value_parser = FalseyValueParser::new())]
        force: bool,
    },
    /// Delete topics
    #[command(
        visible_alias = "rm",
        after_help = "The names are free at once. The data is kept for a day (the controllers' --deleted-topic-retention), or until a disk
needs the space. During that time, `thalweg topic undelete` brings a topic back."
    )]
    Delete {
        /// Names of the topics
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Remove the data without a grace period. This cannot be undone
        #[arg(long, env = "THALWEG_PURGE", value_parser = FalseyValueParser::new())]
        purge: bool,
    },
    /// Bring a deleted topic back, with its records and the offsets of its groups
    #[command(after_help = "Examples:
  thalweg topic list --deleted
  thalweg topic undelete events")]
    Undelete {
        /// Name of the topic
        name: String,
        /// Id of the topic, if several deleted topics have this name
        #[arg(long, env = "THALWEG_TOPIC_ID", value_name = "ID", allow_hyphen_values = true)]
        id: Option<String>,
        /// Also undelete the topic if partitions have lost records, because disks have filled up or were lost
        #[arg(long, env = "THALWEG_ACCEPT_LOSS", value_parser = FalseyValueParser::new())]
        accept_loss: bool,
    },
    /// Remove the data of a deleted topic now, so that it cannot be undeleted
    Purge {
        /// Name of the deleted topic. An existing topic with this name is not affected
        name: String,
        /// Id of the topic [default: all deleted topics with this name]
        #[arg(long, env = "THALWEG_TOPIC_ID", value_name = "ID", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
        id: Option<String>,
    },
    /// Delete the oldest records of a topic
    #[command(
        visible_alias = "trim-prefix",
        after_help = "Examples:
  thalweg topic trim events --partition 0 --offset 1000      records below offset 1000 of partition 0
  thalweg topic trim events --time -7d                       records older than seven days
  thalweg topic trim events --all                            all records; offsets continue where they are

This cannot be undone. Topics that are only compacted cannot be trimmed."
    )]
    Trim(TrimArgs),
    /// Copy the records of a topic to another topic, also to another cluster
    #[command(after_help = "Examples:
  thalweg topic copy events events-copy
  thalweg topic copy events events --to-bootstrap other-cluster:9292
  thalweg topic copy events events-copy --follow             keep copying until Ctrl-C

Keys, values, headers, timestamps and the message ids within dedup.window.ms are kept. If both topics have the same number of
partitions, each record stays in its partition; otherwise its key selects the partition. Offsets are not kept. A target topic
that does not exist is created like the source topic. One that has records is refused without --append.")]
    Copy(CopyArgs),
    /// Move partitions to other brokers, add replicas, or show the progress of such moves
    #[command(after_help = "Examples:
  thalweg topic reassign events --replicas 2,3,4                 all partitions; broker 2 is the preferred leader
  thalweg topic reassign events --partition 0 --replicas 2,3,4 --wait
  thalweg topic reassign events --partition 0 --cancel
  thalweg topic reassign --min-replicas 3 --wait                 raise the replication factor of all topics to 3
  thalweg topic reassign                                         show all moves in progress")]
    Reassign {
        /// Name of the topic. Without a topic, show the moves in progress of all topics
        name: Option<String>,
        /// Number of a partition to move. Can be repeated [default: all partitions]
        #[arg(
            long = "partition",
            env = "THALWEG_PARTITION",
            value_name = "P",
            value_delimiter = ',',
            requires = "name"
        )]
        partitions: Vec<i32>,
        /// Ids of the brokers that will hold the partition, for example 2,3,4. The first one is the preferred
        /// leader
        #[arg(
            long,
            env = "THALWEG_REPLICAS",
            value_name = "ID,...",
            value_delimiter = ',',
            requires = "name"
        )]
        replicas: Vec<i32>,
        /// Add replicas to each partition that has fewer than this, on brokers that the cluster chooses. Without a topic,
        /// to all topics
        #[arg(long, env = "THALWEG_MIN_REPLICAS", value_name = "N", conflicts_with_all = ["partitions", "replicas", "cancel"])]
        min_replicas: Option<u32>,
        /// Cancel the move: remove the replicas that are being added, and keep the old ones
        #[arg(long, env = "THALWEG_REASSIGN_CANCEL", value_parser = FalseyValueParser::new(), conflicts_with = "replicas", requires = "name")]
        cancel: bool,
        /// Wait until the move is complete
        #[arg(long, env = "THALWEG_WAIT", value_parser = FalseyValueParser::new())]
        wait: bool,
    },
    /// Give leadership back to the preferred replicas, or restore partitions that have no leader
    #[command(after_help = "Examples:
  thalweg topic elect-leaders                          the preferred replica leads, if it is in sync
  thalweg topic elect-leaders events --partition 0 --unclean
                                                       any live replica may lead; records that it lacks are lost")]
    ElectLeaders {
        /// Name of the topic [default: all topics]
        name: Option<String>,
        /// Number of a partition. Can be repeated [default: all partitions]
        #[arg(
            long = "partition",
            env = "THALWEG_PARTITION",
            value_name = "P",
            value_delimiter = ',',
            requires = "name"
        )]
        partitions: Vec<i32>,
        /// If a partition has no leader, elect any live replica, even if it is not in sync. Records that this
        /// replica lacks are lost
        #[arg(long, env = "THALWEG_UNCLEAN", value_parser = FalseyValueParser::new(), requires = "name")]
        unclean: bool,
    },
}

/// Arguments of `topic trim`.
#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("before").required(true).multiple(false)))]
pub struct TrimArgs {
    /// Name of the topic
    pub name: String,
    /// Number of a partition. Can be repeated [default: all partitions]
    #[arg(short, long = "partition", env = "THALWEG_PARTITION", value_name = "P", value_delimiter = ',')]
    pub partitions: Vec<i32>,
    /// Delete the records below this offset
    #[arg(long, env = "THALWEG_TRIM_OFFSET", value_name = "N", group = "before", value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: Option<i64>,
    /// Delete the records before the first one with this time or a later one: milliseconds since 1970, RFC
    /// 3339, or relative ("-7d" is seven days ago)
    #[arg(long, env = "THALWEG_TRIM_TIME", value_name = "T", group = "before", allow_hyphen_values = true)]
    pub time: Option<Moment>,
    /// Delete all records
    #[arg(long, env = "THALWEG_TRIM_ALL", value_parser = FalseyValueParser::new(), group = "before")]
    pub all: bool,
    /// Also delete records of open transactions, which may then be committed without them
    #[arg(long, env = "THALWEG_TRIM_FORCE", value_parser = FalseyValueParser::new())]
    pub force: bool,
}
