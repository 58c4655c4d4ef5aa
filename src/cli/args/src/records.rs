//! Arguments of `produce`, `consume` and `topic copy`.

use crate::values::{key_value, millis, size};
use clap::builder::FalseyValueParser;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};
use std::path::PathBuf;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::time::Moment;
use thalweg_client::Start;
use thalweg_types::Offset;

/// The bytes between key and value. Clap would read a field of the type `Vec` as a list.
pub type KeySeparator = Vec<u8>;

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
    /// Fail if a transaction that is open at the start has not ended after this number of milliseconds [default: 75000]
    #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "MS", value_parser = millis)]
    pub timeout_ms: Option<u64>,
    /// Copy the topic although it has delayed records that are not due yet. The copy will lack them
    #[arg(long, env = "THALWEG_WITHOUT_DELAYED", value_parser = FalseyValueParser::new())]
    pub without_delayed: bool,
    /// Copy although the target topic has records. Those that an earlier copy has written are written again
    #[arg(long, env = "THALWEG_APPEND", value_parser = FalseyValueParser::new())]
    pub append: bool,
    /// Do not carry message ids over. The target topic then stores a repeat of a copied record again
    #[arg(long, env = "THALWEG_WITHOUT_MESSAGE_IDS", value_parser = FalseyValueParser::new())]
    pub without_message_ids: bool,
}

/// Arguments of `produce`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg produce events access.log error.log
  tail -f access.log | thalweg produce events
  thalweg produce events --key-separator : users.txt
  echo hello | thalweg produce events --key user:1
  thalweg produce accounts --key user:1 --null-value   delete a key from a compacted topic
  thalweg produce orders --encode orders.jsonl         encode each line with the schema of orders-value
  thalweg produce events -o json --acks all < lines    print the offset of each record
  thalweg consume events --until-end -o json > saved
  thalweg produce copy --input json saved              write exported records again, with keys, headers and timestamps
  thalweg produce events --transactional-id import-7 access.log      all lines count, or none
  tail -f access.log | thalweg produce events --transactional-id web-1 --transaction-ms 1000
  echo pay | thalweg produce reminders --delay 10m --delay-id order-7
  echo 'withdrew 30' | thalweg produce account-7 --expect-offset 42   only if nobody has written since offset 41

Only the final \\n of a line is removed; all other bytes are kept. A key does not get the byte-order mark or
the \\r at the end of a line that a file from Windows has. UTF-16 text is refused.")]
pub struct ProduceArgs {
    /// Name of the topic
    pub topic: String,
    /// Files to read, in order. '-' is standard input [default: standard input]
    #[arg(value_name = "FILE|-")]
    pub files: Vec<PathBuf>,
    /// Format of the input. lines: each line is a value. json: each line is a record as `consume -o json`
    /// prints it, and only its "value" is required. array: each element of a JSON array is a value [default: lines]
    #[arg(long, env = "THALWEG_INPUT", value_enum, value_name = "lines|json|array", ignore_case = true, aliases = ["input-format", "format"])]
    pub input: Option<InputFormat>,
    /// Text between the key and the value of a line, for example ':' or '\t' for a tab. A line without this
    /// text has no key
    #[arg(long, short_alias = 'K', env = "THALWEG_KEY_SEPARATOR", value_name = "S", value_parser = key_separator)]
    pub key_separator: Option<KeySeparator>,
    /// Key for all records. Exported records with a key keep theirs
    #[arg(short, long, env = "THALWEG_KEY", value_name = "KEY", conflicts_with = "key_separator")]
    pub key: Option<String>,
    /// Write records without a value, which delete their keys from a compacted topic. With --key, one record
    /// is written and no input is read. Otherwise each line is a key
    #[arg(short = 'Z', long, env = "THALWEG_NULL_VALUE", visible_alias = "tombstone", value_parser = FalseyValueParser::new(), conflicts_with = "key_separator")]
    pub null_value: bool,
    /// Write all exported records to the partitions that they name. Without this flag, the key selects the
    /// partition, and records without a key keep theirs if the topic has it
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
    pub compression: thalweg_types::compression::Compression,
    /// Header for all records. Can be repeated
    #[arg(short = 'H', long = "header", env = "THALWEG_HEADER", value_name = "K=V", value_parser = key_value)]
    pub headers: Vec<(String, String)>,
    /// Milliseconds to wait for more records before a batch is sent
    #[arg(long, env = "THALWEG_LINGER_MS", value_name = "MS", default_value_t = 5, value_parser = millis)]
    pub linger_ms: u64,
    /// Maximum size of a batch
    #[arg(long, env = "THALWEG_BATCH_SIZE", value_name = "SIZE", default_value = "256KiB", value_parser = size)]
    pub batch_size: usize,
    /// Maximum size of a record. The topic's max.message.bytes must allow this size too
    #[arg(long, env = "THALWEG_MAX_REQUEST_SIZE", value_name = "SIZE", default_value = "1MiB", value_parser = size)]
    pub max_request_size: usize,
    /// Milliseconds after which sending a record is given up
    #[arg(long, env = "THALWEG_DELIVERY_TIMEOUT_MS", value_name = "MS", default_value_t = 120_000, value_parser = millis)]
    pub delivery_timeout_ms: u64,
    /// Write in transactions, under this name. Readers get the records of a transaction when it is
    /// committed. By default, the whole input is one transaction. A second command
    /// with the same name replaces the first one
    #[arg(long, env = "THALWEG_TRANSACTIONAL_ID", value_name = "ID")]
    pub transactional_id: Option<String>,
    /// Commit after this number of records
    #[arg(long, env = "THALWEG_TRANSACTION_RECORDS", value_name = "N", requires = "transactional_id", value_parser = clap::value_parser!(u64).range(1..))]
    pub transaction_records: Option<u64>,
    /// Commit this number of milliseconds after the first record of a transaction
    #[arg(long, env = "THALWEG_TRANSACTION_MS", value_name = "MS", requires = "transactional_id", value_parser = millis)]
    pub transaction_ms: Option<u64>,
    /// Milliseconds after which the servers abort a transaction that is still open. Needs --transactional-id
    #[arg(long, env = "THALWEG_TRANSACTION_TIMEOUT_MS", value_name = "MS", default_value_t = 60_000, value_parser = millis)]
    pub transaction_timeout_ms: u64,
    /// Store the records now, and append them to the topic after this time, such as 10m. At most 366d
    #[arg(long, env = "THALWEG_DELAY", value_name = "TIME", value_parser = thalweg_types::units::parse_duration, group = "due")]
    pub delay: Option<std::time::Duration>,
    /// Store the records now, and append them to the topic at this time: RFC 3339 (2026-01-31T12:00:00Z), or
    /// milliseconds since 1970
    #[arg(long, env = "THALWEG_DELIVER_AT", value_name = "T", group = "due")]
    pub deliver_at: Option<Moment>,
    /// Id by which `thalweg delayed cancel` finds the records [default: one for each record, which -o json prints]
    #[arg(long, env = "THALWEG_DELAY_ID", value_name = "ID", requires = "due")]
    pub delay_id: Option<String>,
    /// Let each delayed record replace the waiting records that have its key and its delay id
    #[arg(long, env = "THALWEG_DELAY_REPLACE", value_parser = FalseyValueParser::new(), requires = "due", conflicts_with = "transactional_id")]
    pub replace: bool,
    /// Compare-and-set: write only if the partition has no record at or after this offset. The whole input is
    /// written, or nothing. Needs --partition, one key for all records, or a topic with one partition
    #[arg(long, env = "THALWEG_EXPECT_OFFSET", value_name = "N", value_parser = clap::value_parser!(i64).range(0..), conflicts_with_all = ["due", "transactional_id"])]
    pub expect_offset: Option<i64>,
    /// Deduplication: store the input once, even if the command is repeated within the topic's
    /// dedup.window.ms. The first record gets this message id, and the others get it with their number
    #[arg(long, env = "THALWEG_MESSAGE_ID", value_name = "ID")]
    pub message_id: Option<String>,
    /// The flags for records with a schema
    #[command(flatten)]
    pub encoding: EncodingArgs,
}

/// The schemas with which `produce` encodes JSON.
#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub struct EncodingArgs {
    /// Each value is JSON, which can span lines. Encode it with the latest schema of the subject TOPIC-value. Records
    /// of `consume --decode -o json` need --input json, and keep their own schema and message
    #[arg(long, env = "THALWEG_ENCODE", value_parser = FalseyValueParser::new())]
    pub encode: bool,
    /// Encode the values with a schema of this subject
    #[arg(long, env = "THALWEG_SUBJECT", value_name = "SUBJECT")]
    pub subject: Option<String>,
    /// Encode the values with this version of the subject, also those that were decoded with another schema
    #[arg(long, env = "THALWEG_SCHEMA_VERSION", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub schema_version: Option<i32>,
    /// Encode the values as this message of a schema in Protobuf [default: the one that the subject names, or the first]
    #[arg(long, env = "THALWEG_SCHEMA_MESSAGE", value_name = "NAME")]
    pub message: Option<String>,
    /// Each key is JSON. Encode it with the latest schema of the subject TOPIC-key
    #[arg(long, env = "THALWEG_ENCODE_KEY", value_parser = FalseyValueParser::new())]
    pub encode_key: bool,
    /// Encode the keys with this subject. After its first version, name the version, unless the name ends with -key
    #[arg(long, env = "THALWEG_KEY_SUBJECT", value_name = "SUBJECT")]
    pub key_subject: Option<String>,
    /// Like --schema-version, for the keys
    #[arg(long, env = "THALWEG_KEY_SCHEMA_VERSION", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub key_schema_version: Option<i32>,
    /// Like --message, for the keys
    #[arg(long, env = "THALWEG_KEY_SCHEMA_MESSAGE", value_name = "NAME")]
    pub key_message: Option<String>,
    /// The JSON to encode has Avro's bytes in base64. Without this flag they are refused, because Avro's own JSON has
    /// one character for each byte
    #[arg(long, env = "THALWEG_AVRO_BASE64", value_parser = FalseyValueParser::new())]
    pub avro_base64: bool,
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
    /// Each element of a JSON array is a value
    Array,
}

/// Arguments of `consume`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg consume events                               print new records only
  thalweg consume events --until-end                   print all records, then stop
  thalweg consume events --tail 10 --until-end         print the last 10 records of each partition, then stop
  thalweg consume events --partition 0 --offset 42 --max-records 1
  thalweg consume events --time 2026-01-31T12:00:00Z
  thalweg consume events -f '%t/%p@%o %k: %s\\n'
  thalweg consume orders --decode                      print Avro and Protobuf as JSON
  thalweg consume events audit --group billing         a new group starts at the oldest record
  thalweg consume --pattern 'events-.*'                all topics with such a name, also new ones
  thalweg consume --pattern 'events-.*' --group billing --instance-id worker-1
  thalweg consume __consumer_offsets --include-internal --formatter offsets --from-beginning
  thalweg consume events --isolation read_uncommitted  also records of open and aborted transactions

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
    /// Start at the oldest record. This is the default with --until-end, and for a group without committed offsets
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
    /// Stop at the end of the topics, as it is when the command starts. First wait for the transactions that are
    /// open then: for --timeout-ms, or 75 s. Exit with code 1 if the end is not reached. With --group, stop when the
    /// members of the group have read all records up to there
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
    /// Stop if no record arrives for this number of milliseconds. With --until-end, that is an error
    #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", value_parser = millis)]
    pub timeout_ms: Option<u64>,
    /// Which records to print: all, or without those of open and aborted transactions. An open transaction
    /// also holds back all later records of its partition
    #[arg(
        long,
        env = "THALWEG_ISOLATION",
        visible_alias = "isolation-level",
        value_enum,
        default_value = "read_committed"
    )]
    pub isolation: IsolationArg,
    /// Print only the records that match: TEXT, key=TEXT, header.NAME:TEXT or value.FIELD>NUMBER, with " AND " between
    /// conditions. With --group, the other records are committed too
    #[arg(long, env = "THALWEG_FILTER", value_name = "FILTER", allow_hyphen_values = true)]
    pub filter: Option<thalweg_filter::Filter>,
    /// Output format of each record, for example '%t/%p@%o %k: %s\n'. The format codes are listed below
    #[arg(short, long, env = "THALWEG_FORMAT", value_name = "FORMAT", value_parser = thalweg_cli_common::format::Format::parse)]
    pub format: Option<thalweg_cli_common::format::Format>,
    /// Print keys and values that name a schema as JSON. The filter then sees this JSON
    #[arg(long, env = "THALWEG_DECODE_SCHEMAS", value_parser = FalseyValueParser::new(), conflicts_with = "formatter")]
    pub decode: bool,
    /// Like --decode, with dates, times and timestamps as ISO 8601 text
    #[arg(long, env = "THALWEG_ISO_TIMES", value_parser = FalseyValueParser::new(), conflicts_with = "formatter")]
    pub iso_times: bool,
    /// Decode the records of an internal topic instead of printing their bytes
    #[arg(long, env = "THALWEG_FORMATTER", value_enum, value_name = "F", conflicts_with = "format")]
    pub formatter: Option<Formatter>,
    /// Allow reading internal topics, such as __consumer_offsets. They must be named as TOPIC
    #[arg(long, env = "THALWEG_INCLUDE_INTERNAL", value_parser = FalseyValueParser::new())]
    pub include_internal: bool,
    /// The flags of a group member
    #[command(flatten)]
    pub member: MemberArgs,
}

impl ConsumeArgs {
    /// Applies the priority of the command line over the environment for the start position. Two start
    /// positions on the command line are an error.
    pub fn resolve_start(&mut self, given: &[&str]) -> Result<(), CliError> {
        if given.len() > 1 {
            return Err(CliError::usage(
                "--from-beginning, --offset, --time and --tail cannot be used together",
            ));
        }
        let resets_elsewhere = matches!(self.member.auto_offset_reset, Some(ResetTo::Latest | ResetTo::None));
        if given.contains(&"from_beginning") && resets_elsewhere {
            return Err(CliError::usage("--from-beginning and --auto-offset-reset cannot be used together"));
        }
        if let Some(given) = given.first() {
            self.from_beginning &= *given == "from_beginning";
            self.offset = self.offset.filter(|_| *given == "offset");
            self.time = self.time.filter(|_| *given == "time");
            self.tail = self.tail.filter(|_| *given == "tail");
        }
        Ok(())
    }
}

/// Which records `consume` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum IsolationArg {
    /// All records, also those of open and aborted transactions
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

/// Flags that make `consume` a member of a group.
#[derive(Debug, Args)]
#[command(next_help_heading = "As a member of a consumer group")]
pub struct MemberArgs {
    /// Name of the consumer group. Its members share the partitions, and commit the records that they have
    /// printed
    #[arg(short, long, env = "THALWEG_GROUP", value_name = "G")]
    pub group: Option<String>,
    /// Read all topics whose full name matches this regular expression, including topics created later. Also
    /// works without --group
    #[arg(
        long,
        alias = "regex",
        short_alias = 'r',
        env = "THALWEG_PATTERN",
        value_name = "RE",
        conflicts_with = "topics"
    )]
    pub pattern: Option<String>,
    /// Stable name for static membership, like Kafka's group.instance.id. A member that restarts under the
    /// same name within its session timeout gets its partitions back, even after a crash. Until then, no
    /// other member reads them
    #[arg(long, env = "THALWEG_INSTANCE_ID", value_name = "I", requires = "group")]
    pub instance_id: Option<String>,
    /// Id of the member [default: a unique id]
    #[arg(long, env = "THALWEG_MEMBER_ID", value_name = "M", requires = "group")]
    pub member_id: Option<String>,
    /// Rack or zone of this program. It reads from in-sync replicas in that rack. If assignments are equally good
    /// otherwise, a member of a group gets partitions whose leader is there
    #[arg(long, env = "THALWEG_RACK", value_name = "RACK", help_heading = None)]
    pub rack: Option<String>,
    /// How partitions are assigned to members: uniform, range or roundrobin. The group uses the assignor that
    /// most members name
    #[arg(long, env = "THALWEG_ASSIGNOR", value_name = "A", requires = "group")]
    pub assignor: Option<String>,
    /// Where to start in partitions without a committed offset [default: earliest]
    #[arg(long, env = "THALWEG_AUTO_OFFSET_RESET", value_enum, value_name = "WHERE", requires = "group")]
    pub auto_offset_reset: Option<ResetTo>,
    /// Milliseconds between two commits of the printed records
    #[arg(long, env = "THALWEG_COMMIT_INTERVAL_MS", value_name = "MS", default_value_t = 1_000, value_parser = millis)]
    pub commit_interval_ms: u64,
    /// Milliseconds without a heartbeat after which the group removes this member [default: what the
    /// coordinators' --group-session-timeout says]
    #[arg(long, env = "THALWEG_SESSION_TIMEOUT_MS", value_name = "MS", value_parser = millis)]
    pub session_timeout_ms: Option<u64>,
    /// Milliseconds that printing may block before the group removes this member
    #[arg(long, env = "THALWEG_MAX_POLL_INTERVAL_MS", value_name = "MS", default_value_t = 300_000, value_parser = millis)]
    pub max_poll_interval_ms: u64,
}

/// Where a member starts in a partition without a committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ResetTo {
    /// At the oldest record
    Earliest,
    /// At the end of the log: only new records
    Latest,
    /// Do not start: fail with an error
    None,
}

/// Returns which of `--from-beginning`, `--offset`, `--time` and `--tail` are set on the command line. These
/// win over the environment. Two of them on the command line are an error.
pub fn start_flags(matches: &ArgMatches) -> Vec<&'static str> {
    let given = |name: &&str| matches.value_source(name) == Some(ValueSource::CommandLine);
    ["from_beginning", "offset", "time", "tail"].into_iter().filter(given).collect()
}

/// Parses `consume --offset`. Accepts the words of Kafka's tools, `rpk` and `kcat`.
pub fn start_offset(text: &str) -> Result<Start, String> {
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

/// Parses `--key-separator`.
fn key_separator(text: &str) -> Result<Vec<u8>, String> {
    let Ok(separator) = thalweg_cli_common::format::unescape(text);
    if separator.is_empty() { Err("write at least one character".to_owned()) } else { Ok(separator) }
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
pub fn compression(text: &str) -> Result<thalweg_types::compression::Compression, String> {
    text.parse().map_err(|_| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}
