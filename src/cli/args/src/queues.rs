//! Arguments of the `queue` command.

use super::{ResetArgs, TopicChoice};
use crate::values::{duration_text, key_value, millis};
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::time::Duration;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
pub struct QueueArgs {
    #[command(subcommand)]
    pub command: QueueCommand,
}

#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Work on a queue: print and accept its records, or run a command for each
    #[command(after_help = "Examples:
  thalweg queue work mailers mails                                print each record, and accept it
  thalweg queue work mailers mails --concurrency 8 -- ./send.sh   run a command for each record

The command gets the record's value on its standard input, and these variables:
  QUEUE_TOPIC, QUEUE_PARTITION, QUEUE_OFFSET
  QUEUE_DELIVERY             1 the first time
  QUEUE_KEY                  if the key is text of at most 4 KiB
  QUEUE_HEADERS              all headers as JSON, if that has at most 64 KiB
  QUEUE_HEADER_CONTENT_TYPE  the last header content-type, if it is text; likewise for other headers
  TRACEPARENT, TRACESTATE    the job's span, or without OpenTelemetry export the record's trace context
  BAGGAGE                    the record's OpenTelemetry baggage

Its exit status 0 accepts the record, and --reject-status makes it dead. After any other, the record is
delivered again. The end of its error output becomes the reason of the failure.
The first Ctrl-C or SIGTERM lets the running commands finish. A command and its children are killed if the
worker ends earlier, the lock is lost, or the job times out.")]
    Work(WorkArgs),
    /// List the queues, with their records in each state
    #[command(visible_alias = "ls")]
    List,
    /// Show a queue's settings, workers, priorities, largest tenants, and the records in each state
    Describe {
        /// Name of the queue
        #[arg(value_name = "QUEUE")]
        queue: String,
    },
    /// Show or change the settings of a queue, and create it if necessary
    #[command(after_help = "Examples:
  thalweg queue configure mailers --deliveries 10 --pause 5s --dead-letter-topic mails-failed
  thalweg queue configure accounts --order-by-key
  thalweg queue configure mailers --filter \"header.tenant=small OR key=none\"
  thalweg queue configure mailers --priority urgent,bulk
  thalweg queue configure mailers --fair-by header.tenant
  thalweg queue configure mailers --unset errors.deadletterqueue.topic.name")]
    Configure(Box<ConfigureArgs>),
    /// Stop the deliveries of a queue. Its workers stay connected, and finish their jobs
    Pause {
        /// Name of the queue
        #[arg(value_name = "QUEUE")]
        queue: String,
    },
    /// Let a paused queue deliver again
    Resume {
        /// Name of the queue
        #[arg(value_name = "QUEUE")]
        queue: String,
    },
    /// List the dead records of a queue, with the reasons. With --offset, show one with its key, headers and value
    Dead(DeadSelection),
    /// Redrive dead records: send them back to the workers
    #[command(after_help = "Examples:
  thalweg queue retry mailers                               all that `thalweg queue dead` lists
  thalweg queue retry mailers --topic mails:0 --offset 42   one record
  thalweg queue retry mailers --from-dead-letter-topic      also those that their topic no longer has")]
    Retry(RetryArgs),
    /// Give up dead records, so that no retry sends them back. They stay in their topics
    #[command(after_help = "Examples:
  thalweg queue discard mailers --topic mails:0 --offset 42   one record
  thalweg queue discard mailers --all                         also those that only have their letter")]
    Discard(DiscardArgs),
    /// Let a queue forget what it has done, and start again at other offsets. Without --execute, only show them
    #[command(after_help = "Examples:
  thalweg queue reset mailers --to-latest --execute     drop all records that wait
  thalweg queue reset mailers --by-duration 2h --execute   deliver the records of the last two hours again

The queue must have no workers: stop them first. Dead records before the new offsets stay listed.
Retry or discard the later ones first, unless they have a dead letter.")]
    Reset(ResetArgs),
    /// Delete queues. Their topics stay
    Delete {
        /// Names of the queues. They must have no workers, and no dead records without a dead letter
        #[arg(required = true, value_name = "QUEUE")]
        queues: Vec<String>,
    },
}

/// Arguments of `queue work`.
#[derive(Debug, Args)]
pub struct WorkArgs {
    /// Name of the queue. It is created if necessary
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Number of records that are locked and worked on at the same time [default: 1 with a command, else 100]
    #[arg(short = 'j', long, env = "THALWEG_QUEUE_CONCURRENCY", value_name = "N")]
    pub concurrency: Option<usize>,
    /// Duration of this worker's locks. They are renewed while a command runs [default: the queue's setting]
    #[arg(long, env = "THALWEG_QUEUE_WORKER_LOCK", value_name = "TIME", value_parser = parse_duration)]
    pub lock: Option<Duration>,
    /// Stop after this number of deliveries
    #[arg(short = 'n', long, env = "THALWEG_MAX_RECORDS", value_name = "N")]
    pub max_records: Option<u64>,
    /// Stop when all records of the topics are accepted or dead
    #[arg(short = 'e', long, env = "THALWEG_UNTIL_END", value_parser = FalseyValueParser::new())]
    pub until_end: bool,
    /// Stop if there is nothing to do for this number of milliseconds
    #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", value_parser = millis)]
    pub timeout_ms: Option<u64>,
    /// Exit status with which the command rejects a record
    #[arg(long, env = "THALWEG_QUEUE_REJECT_STATUS", value_name = "N", default_value_t = 65, value_parser = clap::value_parser!(u8).range(1..))]
    pub reject_status: u8,
    /// Let the command postpone a record for this time, at most 24h. Such a delivery does not count
    #[arg(long, env = "THALWEG_QUEUE_SNOOZE", value_name = "TIME", value_parser = parse_duration)]
    pub snooze: Option<Duration>,
    /// Exit status with which the command postpones a record. Needs --snooze
    #[arg(long, env = "THALWEG_QUEUE_SNOOZE_STATUS", value_name = "N", default_value_t = 75, value_parser = clap::value_parser!(u8).range(1..))]
    pub snooze_status: u8,
    /// Turn keys and values that name a schema into JSON. With a command, a job fails if its value does not decode
    #[arg(long, env = "THALWEG_QUEUE_DECODE", value_parser = FalseyValueParser::new())]
    pub decode: bool,
    /// Like --decode, with dates, times and timestamps as ISO 8601 text
    #[arg(long, env = "THALWEG_QUEUE_ISO_TIMES", value_parser = FalseyValueParser::new())]
    pub iso_times: bool,
    /// The command to run for each record, with its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// Arguments of `queue configure`. The server checks the values.
#[derive(Debug, Args)]
pub struct ConfigureArgs {
    /// Name of the queue
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// Topic that the queue reads from now on, so that it has a backlog before its first worker. Can be repeated
    #[arg(long = "topic", env = "THALWEG_QUEUE_ADD_TOPIC", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Visibility timeout: how long a record is locked for its worker, from 1s to 12h [default in a new
    /// queue: 30s]
    #[arg(long, env = "THALWEG_QUEUE_LOCK", value_name = "TIME", value_parser = duration_text)]
    pub lock: Option<String>,
    /// Time after which a delivery fails despite renewals, from 1s to 7d, or 0 for none [default in a new queue: 0]
    #[arg(long, env = "THALWEG_QUEUE_JOB_TIMEOUT", value_name = "TIME", value_parser = duration_text)]
    pub job_timeout: Option<String>,
    /// Number of delivery attempts before a record is dead, from 1 to 100 [default in a new queue: 5]
    #[arg(long, env = "THALWEG_QUEUE_DELIVERIES", value_name = "N")]
    pub deliveries: Option<String>,
    /// Backoff before the first redelivery. It doubles with each further one [default in a new queue: 1s]
    #[arg(long, env = "THALWEG_QUEUE_PAUSE", value_name = "TIME", value_parser = duration_text)]
    pub pause: Option<String>,
    /// Maximum backoff [default in a new queue: 10m]
    #[arg(long, env = "THALWEG_QUEUE_MAX_PAUSE", value_name = "TIME", value_parser = duration_text)]
    pub max_pause: Option<String>,
    /// Where the queue starts in a topic that it has not read before: earliest, latest or by_duration:TIME [default in a
    /// new queue: earliest]
    #[arg(long, env = "THALWEG_QUEUE_START", value_name = "WHERE")]
    pub start: Option<String>,
    /// read_committed, or read_uncommitted to get the records of open and aborted transactions too [default in a new
    /// queue: read_committed]
    #[arg(long, env = "THALWEG_QUEUE_ISOLATION", value_name = "LEVEL")]
    pub isolation: Option<String>,
    /// Dead-letter queue (DLQ): a topic that gets a copy of each dead record. It must exist
    #[arg(long, env = "THALWEG_QUEUE_DEAD_LETTER_TOPIC", value_name = "TOPIC")]
    pub dead_letter_topic: Option<String>,
    /// Deliver the records of one key in order (FIFO). Turn it off with --order-by-key=false
    #[arg(long, env = "THALWEG_QUEUE_ORDER_BY_KEY", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub order_by_key: Option<String>,
    /// Skip the records that fail this filter, such as header.kind=mail. Remove it with --unset share.filter
    #[arg(long, env = "THALWEG_QUEUE_FILTER", value_name = "FILTER")]
    pub filter: Option<String>,
    /// The queue's topics, the most urgent first: urgent,bulk. With weights, as in urgent:9,bulk:1, they share the
    /// deliveries in that ratio. Remove it with --unset share.priority
    #[arg(long, env = "THALWEG_QUEUE_PRIORITY", value_name = "TOPIC[:WEIGHT],...")]
    pub priority: Option<String>,
    /// Share the workers evenly among the tenants that this part of a record names: key or header.NAME. Remove it with
    /// --unset share.fair.by
    #[arg(long, env = "THALWEG_QUEUE_FAIR_BY", value_name = "PART")]
    pub fair_by: Option<String>,
    /// Any setting, by its name. Can be repeated
    #[arg(long = "config", env = "THALWEG_QUEUE_CONFIG", value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    /// Name of a setting that goes back to its default. Can be repeated
    #[arg(long, env = "THALWEG_QUEUE_UNSET", value_name = "KEY")]
    pub unset: Vec<String>,
}

/// The arguments that select dead records.
#[derive(Debug, Args)]
pub struct DeadSelection {
    /// Name of the queue
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// Only the records of this topic, or of some of its partitions, for example mails:0,1
    #[arg(long, env = "THALWEG_QUEUE_TOPIC", value_name = "T[:P,...]")]
    pub topic: Option<TopicChoice>,
    /// Only the record at this offset. Needs --topic with one partition
    #[arg(long, env = "THALWEG_QUEUE_OFFSET", value_name = "N", requires = "topic")]
    pub offset: Option<i64>,
}

/// Arguments of `queue discard`.
#[derive(Debug, Args)]
pub struct DiscardArgs {
    #[command(flatten)]
    pub selection: DeadSelection,
    /// All dead records of the queue, or of --topic
    #[arg(long, env = "THALWEG_QUEUE_DISCARD_ALL", value_parser = FalseyValueParser::new())]
    pub all: bool,
}

/// Arguments of `queue retry`.
#[derive(Debug, Args)]
pub struct RetryArgs {
    #[command(flatten)]
    pub selection: DeadSelection,
    /// Redrive: write the letters of the records that are still dead to their topics again, for this queue only
    #[arg(long, env = "THALWEG_QUEUE_FROM_DEAD_LETTER_TOPIC", value_parser = FalseyValueParser::new())]
    pub from_dead_letter_topic: bool,
    /// Also write letters whose jobs may be done already, or whose keys may have newer values
    #[arg(long, env = "THALWEG_QUEUE_INCLUDE_UNKNOWN", value_parser = FalseyValueParser::new(), requires = "from_dead_letter_topic")]
    pub include_unknown: bool,
}
