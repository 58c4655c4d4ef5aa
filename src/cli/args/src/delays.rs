//! Arguments of the `delayed` command.

use clap::builder::FalseyValueParser;
use clap::{ArgGroup, Args, Subcommand};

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
