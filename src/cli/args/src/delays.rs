//! Arguments of the `delayed` command.

use clap::builder::FalseyValueParser;
use clap::{ArgGroup, Args, Subcommand};
use std::time::Duration;
use thalweg_cli_common::time::Moment;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
pub struct DelayedArgs {
    #[command(subcommand)]
    pub command: DelayedCommand,
}

#[derive(Debug, Subcommand)]
pub enum DelayedCommand {
    /// Show how many records wait for each topic, and how late they are
    Describe {
        /// Name of the topic [default: all topics]
        topic: Option<String>,
    },
    /// List the records that wait for a topic, the next one first
    #[command(visible_alias = "ls")]
    List {
        /// Name of the topic. It may be deleted
        topic: String,
        /// Show only the records with this id
        #[arg(long, env = "THALWEG_DELAYED_ID", value_name = "ID")]
        id: Option<String>,
        /// Show only the records of this partition
        #[arg(short, long, env = "THALWEG_DELAYED_PARTITION", value_name = "P")]
        partition: Option<i32>,
        /// Show at most this number of records. 0 shows all
        #[arg(long, env = "THALWEG_DELAYED_LIMIT", value_name = "N", default_value_t = 20)]
        limit: usize,
    },
    /// Give waiting records a new time
    Reschedule(RescheduleArgs),
    /// Cancel records that wait
    #[command(group(ArgGroup::new("which").required(true)), after_help = "Examples:
  thalweg delayed cancel reminders order-7           all records with this id
  thalweg delayed cancel reminders --undeliverable   the records of a deleted topic")]
    Cancel {
        /// Name of the topic. It may be deleted
        topic: String,
        /// Ids of the records
        #[arg(value_name = "ID", group = "which")]
        ids: Vec<String>,
        /// Cancel all records of the topic
        #[arg(long, env = "THALWEG_DELAYED_ALL", value_parser = FalseyValueParser::new(), group = "which")]
        all: bool,
        /// Cancel the records that were written to a deleted topic with this name
        #[arg(long, env = "THALWEG_DELAYED_UNDELIVERABLE", value_parser = FalseyValueParser::new(), group = "which")]
        undeliverable: bool,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("due").required(true)), after_help = "Examples:
  thalweg delayed reschedule reminders order-7 --delay 2h   two hours from now
  thalweg delayed reschedule reminders order-7 --delay 0s   at once")]
pub struct RescheduleArgs {
    /// Name of the topic
    pub topic: String,
    /// Ids of the records
    #[arg(value_name = "ID", required = true)]
    pub ids: Vec<String>,
    /// Deliver the records this long from now, such as 10m. At most 366d
    #[arg(long, env = "THALWEG_DELAY", value_name = "TIME", value_parser = parse_duration, group = "due")]
    pub delay: Option<Duration>,
    /// Deliver the records at this time: RFC 3339 (2026-01-31T12:00:00Z), or milliseconds since 1970
    #[arg(long, env = "THALWEG_DELIVER_AT", value_name = "T", group = "due")]
    pub deliver_at: Option<Moment>,
    /// Move only the records of this partition
    #[arg(short, long, env = "THALWEG_DELAYED_PARTITION", value_name = "P")]
    pub partition: Option<i32>,
}
