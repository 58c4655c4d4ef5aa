//! Arguments of the `transaction` command.

use super::TopicChoice;
use clap::{Args, Subcommand, ValueEnum};
use std::str::FromStr;
use std::time::Duration;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
pub struct TransactionArgs {
    #[command(subcommand)]
    pub command: TransactionCommand,
}

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List the transactional ids, or the transactions that are open in a topic
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  thalweg transaction list
  thalweg transaction list --state ongoing --open-for 10s
  thalweg transaction list --topic events              also finds transactions that hang

A transaction hangs if it is open in a partition and its coordinator does not have it open. Readers of committed records
wait for it. The partition's leader gets the outcome from the coordinator within seconds. If nobody knows the outcome,
`thalweg cluster health` names the transaction, and `thalweg transaction resolve` ends it."
    )]
    List {
        /// Show only ids in this state. Can be repeated
        #[arg(
            long = "state",
            env = "THALWEG_TRANSACTION_STATE",
            value_enum,
            value_name = "STATE",
            value_delimiter = ',',
            conflicts_with = "topics"
        )]
        states: Vec<TransactionStateArg>,
        /// Show only transactions that have been open for at least this time, for example 10s or 5m
        #[arg(long, env = "THALWEG_OPEN_FOR", value_name = "TIME", value_parser = parse_duration)]
        open_for: Option<Duration>,
        /// Show the transactions that are open in this topic, or in some of its partitions, for example
        /// events:0,1. Can be repeated
        #[arg(long = "topic", env = "THALWEG_TRANSACTION_TOPIC", value_name = "T[:P,...]")]
        topics: Vec<TopicChoice>,
    },
    /// Show the state, producer and partitions of transactional ids
    Describe {
        /// Transactional ids
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Abort the open transaction of a producer, or one that hangs in a partition
    #[command(after_help = "Examples:
  thalweg transaction abort billing-1
  thalweg transaction abort --partition events:0 --producer-id 4711 --first-offset 1234

The producer learns that its transaction is aborted, and can begin another one.
The second form is only for a transaction that hangs, and only for one partition. Prefer `thalweg transaction resolve`.")]
    Abort(AbortArgs),
    /// Commit or abort a transaction whose outcome no coordinator knows, in all its partitions and groups
    #[command(after_help = "Example:
  thalweg transaction resolve --producer-id 4711 --producer-epoch 3 --outcome abort

`thalweg cluster health` names such transactions. The command is refused if a coordinator has the transaction open, or knows
the other outcome.")]
    Resolve(ResolveArgs),
}

/// Arguments of `transaction resolve`.
#[derive(Debug, Args)]
pub struct ResolveArgs {
    /// Producer id of the transaction
    #[arg(long, env = "THALWEG_PRODUCER_ID", value_name = "P", value_parser = clap::value_parser!(i64).range(0..))]
    pub producer_id: i64,
    /// Producer epoch of the transaction
    #[arg(long, env = "THALWEG_PRODUCER_EPOCH", value_name = "E", value_parser = clap::value_parser!(i16).range(0..))]
    pub producer_epoch: i16,
    /// How the transaction ends
    #[arg(long, env = "THALWEG_OUTCOME", value_enum, value_name = "OUTCOME")]
    pub outcome: OutcomeArg,
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutcomeArg {
    /// Its records and offsets count
    Commit,
    /// Its records and offsets do not count
    Abort,
}

/// Arguments of `transaction abort`: ids, or one transaction in one partition.
#[derive(Debug, Args)]
pub struct AbortArgs {
    /// Transactional ids
    #[arg(value_name = "ID", required_unless_present = "partition")]
    pub ids: Vec<String>,
    /// Partition in which a transaction hangs, for example events:0
    #[arg(
        long,
        env = "THALWEG_TRANSACTION_PARTITION",
        value_name = "TOPIC:P",
        conflicts_with = "ids",
        requires = "producer_id",
        requires = "first_offset"
    )]
    pub partition: Option<OnePartition>,
    /// Producer id of the transaction that hangs
    #[arg(long, env = "THALWEG_PRODUCER_ID", value_name = "P", requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    pub producer_id: Option<i64>,
    /// First offset of the transaction that hangs
    #[arg(long, env = "THALWEG_FIRST_OFFSET", value_name = "O", requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    pub first_offset: Option<i64>,
}

/// One partition: `events:0`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnePartition {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
}

impl FromStr for OnePartition {
    type Err = String;

    fn from_str(text: &str) -> Result<OnePartition, String> {
        match text.parse() {
            Ok(TopicChoice { topic, partitions }) if partitions.len() == 1 => {
                Ok(OnePartition { topic, partition: partitions[0] })
            }
            _ => Err(format!("{text:?} is not TOPIC:PARTITION, for example events:0")),
        }
    }
}

/// State of a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TransactionStateArg {
    /// The producer has not begun a transaction yet
    Empty,
    /// A transaction is open
    Ongoing,
    /// The transaction is committed, and its partitions are being informed
    Committing,
    /// The transaction is aborted, and its partitions are being informed
    Aborting,
    /// The last transaction was committed
    Committed,
    /// The last transaction was aborted
    Aborted,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_one_partition() {
        let one = OnePartition { topic: "events".to_owned(), partition: 3 };
        assert_eq!("events:3".parse(), Ok(one));
        for bad in ["", "events", "events:", "events:0,1", ":0", "events:-1"] {
            assert!(bad.parse::<OnePartition>().is_err(), "{bad}");
        }
    }
}
