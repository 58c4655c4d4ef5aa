//! Command-line arguments. Each flag also has an environment variable; the flag wins. If a flag can be
//! repeated, its variable holds one value only.

mod access;
mod admin;
mod cleaner;
mod connection_limits;
mod group_config;
mod groups;
mod operator;
mod profile;
mod servers;
mod tls;
mod transaction_config;
mod transactions;
mod users;

pub use access::{
    AccessArgs, AclArgs, AclCommand, QuotaArgs, QuotaCommand, RoleArgs, RoleCommand, RoleMembers, TokenArgs,
    TokenCommand,
};
pub use admin::{BrokerCommand, ClusterArgs, ClusterCommand, FeaturesCommand, SetAsideCommand};
pub use groups::{GroupArgs, GroupCommand, MemberArgs, ResetArgs, ResetTo, StateArg, TopicChoice};
pub use operator::{OperatorArgs, OperatorCommand};
pub use profile::{ProfileArgs, ProfileCommand};
pub use servers::{
    BrokerArgs, ControllerArgs, CoordinatorArgs, DevArgs, SETTINGS_FILE, ServerArgs, WITH_SETTINGS_FILE,
};
pub use tls::{CertArgs, CertCommand, CertTarget, TLS_FILES, TlsFileArgs, TlsMode};
pub use transactions::{AbortArgs, TransactionArgs, TransactionCommand, TransactionStateArg};
pub use users::{LoginArgs, PasswordArgs, UserArgs, UserCommand};

use crate::commands::bench::args::BenchArgs;
use crate::commands::health::HealthArgs;
use crate::error::CliError;
use crate::time::Moment;
use clap::builder::FalseyValueParser;
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;
use thalweg_client::{Start, Token};
use thalweg_core::Offset;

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

/// Flags of every command.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Addresses of one or more brokers to connect to first. One reachable broker is enough
    #[arg(
        long,
        global = true,
        env = "THALWEG_BOOTSTRAP",
        value_name = "HOST:PORT[,HOST:PORT]",
        value_delimiter = ',',
        default_value = "127.0.0.1:9292"
    )]
    pub bootstrap: Vec<String>,
    /// Output format of results
    #[arg(short, long, global = true, env = "THALWEG_OUTPUT", value_enum, default_value_t = OutputFormat::Text, allow_negative_numbers = true)]
    pub output: OutputFormat,
    #[command(flatten)]
    pub tls: TlsFileArgs,
    /// File with the token that tells the brokers who you are. It is read again when it changes
    #[arg(long, global = true, env = "THALWEG_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Saved profile to use for this command [default: that of `thalweg profile use`]
    #[arg(long, global = true, env = "THALWEG_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
}

impl Global {
    /// The token of `--token-file`.
    pub fn token(&self) -> Result<Option<Token>, CliError> {
        self.token_file.as_ref().map(Token::from_file).transpose().map_err(CliError::usage)
    }

    /// Whether the flags name a credential. It wins over a saved login.
    pub fn has_credential(&self) -> bool {
        self.token_file.is_some() || self.tls.tls_cert_file.is_some()
    }
}

/// The bytes between key and value. Clap would read a field of the type `Vec` as a list.
pub type KeySeparator = Vec<u8>;

/// Output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Text for people
    Text,
    /// JSON for programs
    Json,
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
    /// Run the Kubernetes operator, which manages topics, users and brokers, or print its resource definitions
    Operator(OperatorArgs),
    /// Create, list, describe, change and delete topics
    Topic(TopicArgs),
    /// Write records to a topic, one per line of the files or of standard input
    Produce(ProduceArgs),
    /// Read records from topics, alone or as a member of a consumer group
    Consume(Box<ConsumeArgs>),
    /// List, describe and delete consumer groups, and reset their offsets
    Group(GroupArgs),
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
    List,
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
}

/// Arguments of `topic copy`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// Name of the topic to read
    #[arg(value_name = "FROM")]
    pub from: String,
    /// Name of the topic to write
    #[arg(value_name = "TO")]
    pub to: String,
    /// Brokers of the other cluster, if the target topic is there [default: the same cluster]
    #[arg(long, env = "THALWEG_TO_BOOTSTRAP", value_name = "HOST:PORT[,HOST:PORT]", value_delimiter = ',')]
    pub to_bootstrap: Vec<String>,
    /// File with a token for the other cluster
    #[arg(long, env = "THALWEG_TO_TOKEN_FILE", value_name = "FILE", requires = "to_bootstrap")]
    pub to_token_file: Option<PathBuf>,
    /// Keep copying new records until Ctrl-C. Without this flag, copy the records that exist now
    #[arg(long, env = "THALWEG_FOLLOW", value_parser = FalseyValueParser::new())]
    pub follow: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg produce events access.log error.log
  tail -f access.log | thalweg produce events
  thalweg produce events --key-separator : users.txt
  echo hello | thalweg produce events --key user:1
  thalweg produce accounts --key user:1 --null-value   delete a key from a compacted topic
  thalweg produce events -o json --acks all < lines    print the offset of each record
  thalweg consume events --from-beginning --timeout-ms 1000 -o json > saved
  thalweg produce copy saved                           write exported records again, with keys, headers and timestamps
  thalweg produce events --transactional-id import-7 access.log      all lines count, or none
  tail -f access.log | thalweg produce events --transactional-id web-1 --transaction-ms 1000

Only the final \\n of a line is removed; all other bytes are kept. If the first line of a file is a record as
`consume -o json` prints it, all lines are read as such records. Use --input to set the format yourself.")]
pub struct ProduceArgs {
    /// Name of the topic
    pub topic: String,
    /// Files to read, in order. '-' is standard input [default: standard input]
    #[arg(value_name = "FILE|-")]
    pub files: Vec<PathBuf>,
    /// Format of the input. lines: each line is a value. json: each line is a record as `consume -o json`
    /// prints it, and only its "value" is required [default: json if the first line is a complete record of
    /// that kind, else lines]
    #[arg(long, env = "THALWEG_INPUT", value_enum, value_name = "lines|json", ignore_case = true, aliases = ["input-format", "format"])]
    pub input: Option<InputFormat>,
    /// Text between the key and the value of a line, for example ':' or '\\t' for a tab. A line without this
    /// text has no key
    #[arg(long, short_alias = 'K', env = "THALWEG_KEY_SEPARATOR", value_name = "S", value_parser = key_separator)]
    pub key_separator: Option<KeySeparator>,
    /// Key for all records
    #[arg(short, long, env = "THALWEG_KEY", value_name = "KEY", conflicts_with = "key_separator")]
    pub key: Option<String>,
    /// Write records without a value, which delete their keys from a compacted topic. With --key, one record
    /// is written and no input is read. Otherwise each line is a key
    #[arg(short = 'Z', long, env = "THALWEG_NULL_VALUE", visible_alias = "tombstone", value_parser = FalseyValueParser::new(), conflicts_with = "key_separator")]
    pub null_value: bool,
    /// Write all exported records to the partitions that they name. Without this flag, the key selects the partition,
    /// and records without a key keep theirs if the topic has it
    #[arg(long, env = "THALWEG_KEEP_PARTITIONS", value_parser = FalseyValueParser::new(), conflicts_with = "partition")]
    pub keep_partitions: bool,
    /// Partition for all records [default: chosen by key; records without a key go to one partition for some
    /// time, then to another]
    #[arg(short, long, env = "THALWEG_PARTITION", value_name = "P", allow_hyphen_values = true)]
    pub partition: Option<i32>,
    /// Acknowledgement to wait for. 0: none. 1: the leader has appended the record. all: all in-sync replicas
    /// have stored it
    #[arg(long, env = "THALWEG_ACKS", value_name = "0|1|all", value_parser = acks, default_value = "all")]
    pub acks: thalweg_client::Acks,
    /// Compression codec of batches: none, gzip, snappy, lz4 or zstd
    #[arg(long, env = "THALWEG_COMPRESSION", value_name = "C", default_value = "none", value_parser = compression)]
    pub compression: thalweg_core::compression::Compression,
    /// Header for all records. Can be repeated
    #[arg(short = 'H', long = "header", env = "THALWEG_HEADER", value_name = "K=V", value_parser = key_value)]
    pub headers: Vec<(String, String)>,
    /// Milliseconds to wait for more records before a batch is sent
    #[arg(long, env = "THALWEG_LINGER_MS", value_name = "MS", default_value_t = 5, value_parser = millis)]
    pub linger_ms: u64,
    /// Maximum size of a batch, in bytes
    #[arg(long, env = "THALWEG_BATCH_SIZE", value_name = "BYTES", default_value_t = 262_144, value_parser = size)]
    pub batch_size: usize,
    /// Maximum size of a record, in bytes. The topic's max.message.bytes must allow this size too
    #[arg(long, env = "THALWEG_MAX_REQUEST_SIZE", value_name = "BYTES", default_value_t = 1 << 20, value_parser = size)]
    pub max_request_size: usize,
    /// Milliseconds after which sending a record is given up
    #[arg(long, env = "THALWEG_DELIVERY_TIMEOUT_MS", value_name = "MS", default_value_t = 120_000, value_parser = millis)]
    pub delivery_timeout_ms: u64,
    /// Write in transactions, under this name. Readers with --isolation read_committed get the records of a
    /// transaction when it is committed. By default, the whole input is one transaction. A second command
    /// with the same name replaces the first one
    #[arg(long, env = "THALWEG_TRANSACTIONAL_ID", value_name = "ID")]
    pub transactional_id: Option<String>,
    /// Commit after this number of records
    #[arg(long, env = "THALWEG_TRANSACTION_RECORDS", value_name = "N", requires = "transactional_id", value_parser = clap::value_parser!(u64).range(1..))]
    pub transaction_records: Option<u64>,
    /// Commit this number of milliseconds after the first record of a transaction
    #[arg(long, env = "THALWEG_TRANSACTION_MS", value_name = "MS", requires = "transactional_id", value_parser = millis)]
    pub transaction_ms: Option<u64>,
    /// Milliseconds after which the servers abort a transaction that is still open
    #[arg(long, env = "THALWEG_TRANSACTION_TIMEOUT_MS", value_name = "MS", default_value_t = 60_000, value_parser = millis)]
    pub transaction_timeout_ms: u64,
}

/// Format of the input of `produce`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// Each line is a value, or a key and a value with --key-separator
    #[value(aliases = ["line", "text", "plain", "raw"])]
    Lines,
    /// Each line is a record as `consume -o json` prints it
    #[value(aliases = ["jsonl", "ndjson", "json-lines"])]
    Json,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg consume events                               print new records only
  thalweg consume events --from-beginning --timeout-ms 1000
  thalweg consume events --tail 10 --until-end         print the last 10 records of each partition, then stop
  thalweg consume events --partition 0 --offset 42 --max-records 1
  thalweg consume events --time 2026-01-31T12:00:00Z
  thalweg consume events -f '%t/%p@%o %k: %s\\n'
  thalweg consume events audit --group billing --auto-offset-reset earliest
  thalweg consume --pattern 'events-.*'                all topics with such a name, also new ones
  thalweg consume --pattern 'events-.*' --group billing --instance-id worker-1
  thalweg consume __consumer_offsets --include-internal --formatter offsets --from-beginning
  thalweg consume events --isolation read_committed    no records of open or aborted transactions

A member of a group commits records after they are printed. On Ctrl-C or SIGTERM it leaves the group, and other
members take over at once.

Formats as in kcat: %t topic, %p partition, %o offset, %k key, %s or %v value, %h headers, %T timestamp,
%K and %S lengths of key and value, %% a percent sign; \\n \\r \\t \\\\ \\xNN.")]
pub struct ConsumeArgs {
    /// Names of the topics
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    pub topics: Vec<String>,
    /// Number of a partition to read, or several, for example 0,3. Can be repeated [default: all partitions]
    #[arg(
        short,
        long = "partition",
        env = "THALWEG_PARTITION",
        value_name = "P",
        value_delimiter = ',',
        allow_hyphen_values = true
    )]
    pub partitions: Vec<i32>,
    /// Start at the oldest record. With --group, this applies only to partitions without a committed offset
    #[arg(long, env = "THALWEG_FROM_BEGINNING", value_parser = FalseyValueParser::new())]
    pub from_beginning: bool,
    /// Start at this offset, at the beginning or at the end
    #[arg(
        long,
        env = "THALWEG_OFFSET",
        value_name = "N|beginning|end",
        conflicts_with = "time",
        allow_hyphen_values = true,
        value_parser = start_offset
    )]
    pub offset: Option<Start>,
    /// Start at this time: milliseconds since 1970, RFC 3339 (2026-01-31T12:00:00Z), or relative ("-10m" is
    /// ten minutes ago)
    #[arg(long, env = "THALWEG_TIME", value_name = "T", allow_hyphen_values = true)]
    pub time: Option<Moment>,
    /// Start with the last N records of each partition
    #[arg(long, env = "THALWEG_TAIL", value_name = "N", conflicts_with = "time")]
    pub tail: Option<u32>,
    /// Stop at the end of the topics, as it is when the command starts. With --group, stop when the members of the
    /// group have read all records up to there
    #[arg(short = 'e', long, env = "THALWEG_UNTIL_END", value_parser = FalseyValueParser::new())]
    pub until_end: bool,
    /// Stop after this number of records
    #[arg(
        short = 'n',
        short_alias = 'c',
        long,
        alias = "num",
        env = "THALWEG_MAX_RECORDS",
        value_name = "N"
    )]
    pub max_records: Option<u64>,
    /// Exit with code 1 if fewer records than this were printed
    #[arg(long, env = "THALWEG_MIN_RECORDS", value_name = "N")]
    pub min_records: Option<u64>,
    /// Stop if no record arrives for this number of milliseconds
    #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", value_parser = millis)]
    pub timeout_ms: Option<u64>,
    /// Which records to print: all, or without those of open and aborted transactions. An open transaction also
    /// holds back all later records of its partition
    #[arg(
        long,
        env = "THALWEG_ISOLATION",
        visible_alias = "isolation-level",
        value_enum,
        default_value = "read_uncommitted"
    )]
    pub isolation: IsolationArg,
    /// Output format of each record, for example '%t/%p@%o %k: %s\n'. The format codes are listed below
    #[arg(short, long, env = "THALWEG_FORMAT", value_name = "FORMAT", value_parser = crate::format::Format::parse)]
    pub format: Option<crate::format::Format>,
    /// Decode the records of an internal topic instead of printing their bytes
    #[arg(long, env = "THALWEG_FORMATTER", value_enum, value_name = "F", conflicts_with = "format")]
    pub formatter: Option<Formatter>,
    /// Allow reading internal topics, such as __consumer_offsets. They must be named as TOPIC
    #[arg(long, env = "THALWEG_INCLUDE_INTERNAL", value_parser = FalseyValueParser::new())]
    pub include_internal: bool,
    #[command(flatten)]
    pub member: MemberArgs,
}

/// Which records `consume` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum IsolationArg {
    /// All records
    #[value(name = "read_uncommitted", alias = "read-uncommitted")]
    ReadUncommitted,
    /// Records of committed transactions, and records without a transaction
    #[value(name = "read_committed", alias = "read-committed")]
    ReadCommitted,
}

impl From<IsolationArg> for thalweg_client::Isolation {
    fn from(isolation: IsolationArg) -> Self {
        match isolation {
            IsolationArg::ReadUncommitted => Self::ReadUncommitted,
            IsolationArg::ReadCommitted => Self::ReadCommitted,
        }
    }
}

/// Decoders for the records of internal topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Formatter {
    /// Group metadata and committed offsets in __consumer_offsets
    Offsets,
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

/// Returns which of `--from-beginning`, `--offset`, `--time` and `--tail` are set on the command line. These
/// win over the environment. Two of them on the command line are an error.
pub fn start_flags(matches: &ArgMatches) -> Vec<&'static str> {
    let given = |name: &&str| matches.value_source(name) == Some(ValueSource::CommandLine);
    ["from_beginning", "offset", "time", "tail"].into_iter().filter(given).collect()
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

/// Parses `consume --offset`. Accepts the words of Kafka's tools, `rpk` and `kcat`.
fn start_offset(text: &str) -> Result<Start, String> {
    match text {
        "beginning" | "earliest" | "start" => Ok(Start::Earliest),
        "end" | "latest" => Ok(Start::Latest),
        _ => match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Start::Offset(Offset(offset))),
            Ok(_) => Err("an offset cannot be negative; --tail N starts with the last N records".to_owned()),
            Err(_) => Err("expected an offset, beginning or end".to_owned()),
        },
    }
}

/// Parses a number of milliseconds, such as `500`, or a time with a unit, such as `5s`.
pub fn millis(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| {
        let time = thalweg_runtime::config::parse_duration(text).map_err(|error| error.to_string())?;
        u64::try_from(time.as_millis()).map_err(|error| error.to_string())
    })
}

/// Parses `--key-separator`.
fn key_separator(text: &str) -> Result<Vec<u8>, String> {
    let Ok(separator) = crate::format::unescape(text);
    if separator.is_empty() { Err("write at least one character".to_owned()) } else { Ok(separator) }
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn size(text: &str) -> Result<usize, String> {
    let bytes = thalweg_runtime::config::parse_bytes(text).map_err(|error| error.to_string())?;
    usize::try_from(bytes).map_err(|error| error.to_string())
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// Parses `--acks`.
pub fn acks(text: &str) -> Result<thalweg_client::Acks, String> {
    match text {
        "0" => Ok(thalweg_client::Acks::None),
        "1" => Ok(thalweg_client::Acks::Leader),
        "all" | "-1" => Ok(thalweg_client::Acks::All),
        _ => Err("expected 0, 1 or all".to_owned()),
    }
}

/// Parses `--compression`.
pub fn compression(text: &str) -> Result<thalweg_core::compression::Compression, String> {
    text.parse().map_err(|_| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_accepts_the_definitions() {
        Cli::command().debug_assert();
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
