//! Arguments of the `group` command.

use clap::builder::{FalseyValueParser, NonEmptyStringValueParser};
use clap::{Args, Subcommand, ValueEnum};
use std::str::FromStr;
use std::time::Duration;
use thalweg_cli_common::time::Moment;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
pub struct GroupArgs {
    #[command(subcommand)]
    pub command: GroupCommand,
}

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the consumer groups
    #[command(visible_alias = "ls")]
    List {
        /// Show only groups in this state. Can be repeated
        #[arg(
            long = "state",
            env = "THALWEG_GROUP_STATE",
            value_enum,
            value_name = "STATE",
            value_delimiter = ','
        )]
        states: Vec<StateArg>,
        /// Show only groups that have an offset or an assigned partition of this topic
        #[arg(long, env = "THALWEG_GROUP_LIST_TOPIC", value_name = "TOPIC")]
        topic: Option<String>,
    },
    /// Show a group's coordinator, members, assignments, committed offsets and lag
    #[command(after_help = "Examples:
  thalweg group describe billing
  thalweg group describe billing -o json | jq '[.partitions[].lag] | add'")]
    Describe {
        /// Names of the groups
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Show or change the filter of a group. A change creates the group if necessary
    #[command(after_help = "Examples:
  thalweg group configure billing --filter \"header.kind=paid OR header.kind=refunded\"
  thalweg group configure billing --no-filter

For a change, the group must have no members: stop its consumers first. The filter applies from the committed offsets on.
A group with a filter refuses clients that fetch whole batches: Kafka's, the Rust SDK, and `thalweg consume --group`.")]
    Configure {
        /// Name of the group
        #[arg(value_name = "GROUP")]
        group: String,
        /// Skip the records that fail this filter
        #[arg(long, env = "THALWEG_GROUP_FILTER", value_name = "FILTER", value_parser = NonEmptyStringValueParser::new())]
        filter: Option<String>,
        /// Remove the filter
        #[arg(long, env = "THALWEG_GROUP_NO_FILTER", value_parser = FalseyValueParser::new())]
        no_filter: bool,
    },
    /// Change a group's committed offsets, to replay or skip records. Without --execute, only show the new
    /// offsets
    #[command(after_help = "Examples:
  thalweg group reset-offsets billing --to-earliest                       only show the new offsets
  thalweg group reset-offsets billing --to-earliest --topic events:0,1 --execute
  thalweg group reset-offsets billing --to-time 2026-01-31T12:00:00Z --topic events --execute
  thalweg group reset-offsets billing --by-duration 2h --execute          to the first record of the last two hours
  thalweg group reset-offsets billing --shift-by -100 --execute

The group must have no members: stop its consumers first.
--to-offset fails beyond the end of a partition. Other positions outside the log move to the nearest offset in it.")]
    ResetOffsets(ResetArgs),
    /// Delete groups and all their committed offsets
    Delete {
        /// Names of the groups. They must have no members
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Delete the committed offsets of a group for some topics or partitions
    #[command(after_help = "Examples:
  thalweg group delete-offsets billing --topic events
  thalweg group delete-offsets billing --topic events:0,1 --topic audit

The group must have no members: stop its consumers first.")]
    DeleteOffsets {
        /// Name of the group
        #[arg(value_name = "GROUP")]
        group: String,
        /// Topic, or some of its partitions, for example events:0,1. Can be repeated
        #[arg(long = "topic", env = "THALWEG_GROUP_TOPIC", value_name = "T[:P,...]", required = true)]
        topics: Vec<TopicChoice>,
    },
}

/// Arguments of `group reset-offsets`: the new position and the partitions.
#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("to").required(true).multiple(false)))]
pub struct ResetArgs {
    /// Name of the group
    #[arg(value_name = "GROUP")]
    pub group: String,
    /// Reset to the oldest record
    #[arg(long, env = "THALWEG_TO_EARLIEST", value_parser = FalseyValueParser::new(), group = "to")]
    pub to_earliest: bool,
    /// Reset to the end of the log: the group reads only new records
    #[arg(long, env = "THALWEG_TO_LATEST", value_parser = FalseyValueParser::new(), group = "to")]
    pub to_latest: bool,
    /// Reset to this offset
    #[arg(
        long,
        env = "THALWEG_TO_OFFSET",
        value_name = "N",
        allow_hyphen_values = true,
        group = "to",
        value_parser = clap::value_parser!(i64).range(0..)
    )]
    pub to_offset: Option<i64>,
    /// Reset to the first record at or after this time: milliseconds since 1970, RFC 3339
    /// (2026-01-31T12:00:00Z), or relative ("-10m" is ten minutes ago)
    #[arg(
        long,
        env = "THALWEG_TO_TIME",
        value_name = "T",
        allow_hyphen_values = true,
        group = "to",
        visible_alias = "to-datetime"
    )]
    pub to_time: Option<Moment>,
    /// Reset to the first record that is not older than this duration, for example 90s, 10m, 2h or 7d
    #[arg(long, env = "THALWEG_BY_DURATION", value_name = "TIME", value_parser = parse_duration, group = "to")]
    pub by_duration: Option<Duration>,
    /// Move the offsets by this number of records: forward if positive, back if negative
    #[arg(long, env = "THALWEG_SHIFT_BY", value_name = "N", allow_hyphen_values = true, group = "to")]
    pub shift_by: Option<i64>,
    /// Topic, or some of its partitions, for example events:0,1. Can be repeated [default: all partitions
    /// with a committed offset]
    #[arg(long = "topic", env = "THALWEG_GROUP_TOPIC", value_name = "T[:P,...]")]
    pub topics: Vec<TopicChoice>,
    /// Apply the change. Without this flag, only show the new offsets
    #[arg(long, env = "THALWEG_EXECUTE", value_parser = FalseyValueParser::new())]
    pub execute: bool,
}

/// A topic, or some of its partitions: `events`, `events:0`, `events:0,3`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicChoice {
    /// Name of the topic.
    pub topic: String,
    /// Numbers of the partitions. Empty: all partitions.
    pub partitions: Vec<i32>,
}

impl FromStr for TopicChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<TopicChoice, String> {
        let expected =
            || format!("{text:?} is neither TOPIC nor TOPIC:PARTITION,..., for example events:0,3");
        let (topic, partitions) = match text.split_once(':') {
            None => (text, Vec::new()),
            Some((topic, numbers)) => {
                let number = |text: &str| text.trim().parse::<i32>().ok().filter(|number| *number >= 0);
                let numbers: Option<Vec<i32>> = numbers.split(',').map(number).collect();
                (topic, numbers.ok_or_else(expected)?)
            }
        };
        if topic.is_empty() {
            return Err(expected());
        }
        Ok(TopicChoice { topic: topic.to_owned(), partitions })
    }
}

/// State of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum StateArg {
    /// The group has no members
    Empty,
    /// The coordinator must compute a new assignment
    Assigning,
    /// Members are switching to their new assignment
    Reconciling,
    /// Every member has its assignment
    Stable,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_topics_and_partitions() {
        let choice = |topic: &str, partitions: &[i32]| {
            Ok(TopicChoice { topic: topic.to_owned(), partitions: partitions.to_vec() })
        };
        assert_eq!("events".parse(), choice("events", &[]));
        assert_eq!("events:3".parse(), choice("events", &[3]));
        assert_eq!("events:0,12".parse(), choice("events", &[0, 12]));
        for bad in ["", ":1", "events:", "events:x", "events:-1", "events:1,,2"] {
            assert!(bad.parse::<TopicChoice>().is_err(), "{bad}");
        }
    }
}
