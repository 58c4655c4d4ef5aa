//! Arguments of `thalweg log`.

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;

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
