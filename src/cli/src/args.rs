//! Command-line arguments. Each flag also has an environment variable; the flag wins. If a flag can be
//! repeated, its variable holds one value only.

mod access;
mod admin;
pub mod bench;
mod cleaner;
mod connection_limits;
pub mod delays;
mod group_config;
mod groups;
mod http;
mod oidc;
mod operator;
mod profile;
pub mod queues;
pub mod records;
pub mod schemas;
mod servers;
mod store;
mod tls;
mod transaction_config;
mod transactions;
mod users;

pub use access::{
    AccessArgs, AclArgs, AclCommand, QuotaArgs, QuotaCommand, RoleArgs, RoleCommand, RoleMembers, TokenArgs,
    TokenCommand,
};
pub use admin::{BrokerCommand, ClusterArgs, ClusterCommand, FeaturesCommand, SetAsideCommand};
pub use groups::{GroupArgs, GroupCommand, ResetArgs, StateArg, TopicChoice};
pub use operator::{OperatorArgs, OperatorCommand};
pub use profile::{ProfileArgs, ProfileCommand};
pub use servers::{
    BrokerArgs, ControllerArgs, CoordinatorArgs, DevArgs, SETTINGS_FILE, ServerArgs, WITH_SETTINGS_FILE,
};
pub use store::StoreCommand;
pub use tls::{CertArgs, CertCommand, CertTarget, TlsMode};
pub use transactions::{
    AbortArgs, OutcomeArg, ResolveArgs, TransactionArgs, TransactionCommand, TransactionStateArg,
};
pub use users::{LoginArgs, PasswordArgs, UserArgs, UserCommand};

use crate::commands::health::HealthArgs;
use crate::global::Global;
use crate::time::Moment;
use crate::values::key_value;
use bench::BenchArgs;
use clap::builder::FalseyValueParser;
use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand};
use records::{ConsumeArgs, CopyArgs, ProduceArgs, start_offset};
use std::path::PathBuf;

/// A message service for the cloud: Kafka's partitioned and replicated log, with a gRPC API
#[derive(Debug, Parser)]
#[command(
    name = "thalweg",
    version,
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
#[command(after_help = "Examples:
  thalweg dev                                     start a server on this machine, at 127.0.0.1:9292
  thalweg topic create events --partitions 3
  thalweg produce events access.log               write one record per line
  tail -f access.log | thalweg produce events
  thalweg consume events --from-beginning")]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a complete cluster in one process, for development and tests
    Dev(Box<DevArgs>),
    /// Run a controller, which stores cluster metadata and elects partition leaders
    Controller(ControllerArgs),
    /// Run a broker, which stores partitions, or list, drain and unregister brokers
    Broker(Box<BrokerArgs>),
    /// Run a coordinator, which manages consumer groups
    Coordinator(CoordinatorArgs),
    /// Run the Kubernetes operator, which manages topics, users and brokers, or print its resource
    /// definitions
    Operator(OperatorArgs),
    /// Create, list, describe, change and delete topics
    Topic(TopicArgs),
    /// Write records to a topic, one per line of the files or of standard input
    Produce(ProduceArgs),
    /// Read records from topics, alone or as a member of a consumer group
    Consume(Box<ConsumeArgs>),
    /// List, describe and delete consumer groups, and reset their offsets
    Group(GroupArgs),
    /// Work on queues, in which many workers share single records, and manage them
    Queue(queues::QueueArgs),
    /// Count, list and cancel delayed records
    Delayed(delays::DelayedArgs),
    /// Register, check, list, show and delete schemas
    Schema(schemas::SchemaArgs),
    /// List, describe and abort transactions
    #[command(visible_alias = "txn")]
    Transaction(TransactionArgs),
    /// Print and verify log files, without a server
    Log(LogArgs),
    /// Describe and change the cluster: health, controllers, feature level, set-aside data
    Cluster(ClusterArgs),
    /// Check whether one server is ready
    Health(HealthArgs),
    /// Measure the performance of a cluster
    Bench(BenchArgs),
    /// Create certificates for encrypted connections
    Cert(CertArgs),
    /// Save addresses and files under a name, and use them for later commands
    Profile(ProfileArgs),
    /// Create, list and delete the tokens of users
    Token(TokenArgs),
    /// Create, list and delete users with passwords
    User(UserArgs),
    /// Log in with a password. Later commands use the login
    Login(LoginArgs),
    /// End the login, and the commands that use it
    Logout,
    /// Allow and deny operations, and check who may do what
    Acl(AclArgs),
    /// Give roles to principals, and take them away
    Role(RoleArgs),
    /// Limit how much a principal may use of each broker
    Quota(QuotaArgs),
    /// Print a completion script for a shell
    #[command(after_help = "Example:
  thalweg completions bash > /etc/bash_completion.d/thalweg")]
    Completions(CompletionsArgs),
}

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
        /// Number of replicas of each partition, each on another broker [default: the controllers'
        /// --default-replication-factor, 1]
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
  thalweg topic alter events --partitions 6      (adds partitions; keys may map to others)")]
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
    },
    /// Delete topics and all their records
    #[command(visible_alias = "rm")]
    Delete {
        /// Names of the topics
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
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

Keys, values, headers and timestamps are kept. If both topics have the same number of partitions, each record stays in its partition;
otherwise its key selects the partition. Offsets are not kept. A target topic that does not exist is created like the source topic.")]
    Copy(CopyArgs),
    /// Move partitions to other brokers, or show the progress of such moves
    #[command(after_help = "Examples:
  thalweg topic reassign events --replicas 2,3,4                 all partitions; broker 2 is the preferred leader
  thalweg topic reassign events --partition 0 --replicas 2,3,4 --wait
  thalweg topic reassign events --partition 0 --cancel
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

#[derive(Debug, Args)]
pub struct LogArgs {
    #[command(subcommand)]
    pub command: LogCommand,
}

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the contents of a .log, .index, .timeindex, .txnindex, .snapshot or leader-epoch-checkpoint file
    #[command(after_help = "Examples:
  thalweg log dump thalweg-data/logs/events-0/00000000000000000000.log --records
  thalweg log dump thalweg-data/logs/events-0/00000000000000000000.log --verify   (exit code 1: damaged)")]
    Dump {
        /// Path of the file
        file: PathBuf,
        /// Print every record, not only the batches
        #[arg(long, env = "THALWEG_DUMP_RECORDS", value_parser = FalseyValueParser::new())]
        records: bool,
        /// Verify checksums, record counts and order. For an index, verify every position
        #[arg(long, env = "THALWEG_DUMP_VERIFY", value_parser = FalseyValueParser::new())]
        verify: bool,
    },
}

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Name of the shell
    pub shell: clap_complete::Shell,
}

/// Adds a tip to an error of the command line. `-o` is the offset in other tools.
pub fn with_tip(mut error: clap::Error) -> clap::Error {
    let text = |error: &clap::Error, kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };
    let is_output = text(&error, ContextKind::InvalidArg).contains("--output");
    let value = text(&error, ContextKind::InvalidValue);
    let is_offset =
        value.starts_with([':', '@', '-']) || value.starts_with(|first: char| first.is_ascii_digit());
    if is_output && (is_offset || start_offset(&value).is_ok()) {
        let tip = "-o is the output format here; offsets are --offset N, --offset beginning and --tail N";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_accepts_the_definitions() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_lists_the_flags_for_the_connection_last() {
        fn check(command: &mut clap::Command) {
            let help = command.render_help().to_string();
            let (own, connection) = help.split_once("\nConnection and TLS:\n").expect(&help);
            // Examples follow the last heading.
            let connection = connection.split("\nExample").next().unwrap();
            let flags = |text: &str| -> Vec<String> {
                let lines = text.lines().filter_map(|line| line.strip_prefix("      --"));
                lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
            };
            let expected = [
                "bootstrap",
                "tls-ca-file",
                "tls-cert-file",
                "tls-key-file",
                "tls-reload-interval",
                "token-file",
                "profile",
            ];
            assert_eq!(flags(connection), expected, "{help}");
            assert!(!flags(own).iter().any(|flag| expected.contains(&flag.as_str())), "{help}");
            command.get_subcommands_mut().filter(|command| command.get_name() != "help").for_each(check);
        }
        let mut command = Cli::command();
        command.build();
        check(&mut command);
    }

    /// Every flag must have an environment variable.
    #[test]
    fn every_flag_has_an_environment_variable() {
        fn check(command: &clap::Command, path: &str) {
            for arg in command.get_arguments().filter(|a| !a.is_positional()) {
                // A rule that denies must not depend on a variable that somebody has forgotten.
                if matches!(arg.get_id().as_str(), "help" | "version" | "deny") {
                    continue;
                }
                let env =
                    arg.get_env().unwrap_or_else(|| panic!("{path} --{} has no variable", arg.get_id()));
                assert!(env.to_string_lossy().starts_with("THALWEG_"), "{path} --{}", arg.get_id());
            }
            for sub in command.get_subcommands() {
                check(sub, &format!("{path} {}", sub.get_name()));
            }
        }
        check(&Cli::command(), "thalweg");
    }
}
