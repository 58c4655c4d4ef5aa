//! The standard benchmark cases of `cases.toml`.

use crate::args::{Benchmark, UnaryBench};
use clap::{Command, FromArgMatches, Subcommand};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use thalweg_cli_args::bench::{BenchCommand, FetchBench, LatencyBench, ProduceBench};

/// The arguments of each case.
#[derive(Deserialize)]
pub struct Cases {
    pub produce_cached: Case<ProduceBench>,
    pub produce_small: Case<ProduceBench>,
    pub produce_synced: Case<ProduceBench>,
    pub in_flight: Case<LatencyBench>,
    pub single_cached: Case<LatencyBench>,
    pub single_synced: Case<LatencyBench>,
    pub fetch: Case<FetchBench>,
    pub unary: Case<UnaryBench>,
}

impl Cases {
    /// Parses the file, which is a part of the program.
    pub fn standard() -> Cases {
        toml::from_str(include_str!("cases.toml")).expect("a test parses this file")
    }
}

/// One case, with the arguments `A` of its benchmark.
#[derive(Deserialize)]
#[serde(bound = "A: FromArgMatches")]
pub struct Case<A> {
    #[serde(deserialize_with = "command_line")]
    pub arguments: A,
    /// The number of records that are written before a case that reads.
    pub stored_records: Option<u64>,
}

/// Parses the arguments of `thalweg bench` or `thalweg-load`. Environment variables do not change a case.
fn command_line<'de, D: Deserializer<'de>, A: FromArgMatches>(text: D) -> Result<A, D::Error> {
    let text = String::deserialize(text)?;
    let bench = BenchCommand::augment_subcommands(Command::new("bench").no_binary_name(true));
    let bench = Benchmark::augment_subcommands(bench);
    let bench = bench.mut_subcommands(|command| command.mut_args(|argument| argument.env(None)));
    let matches = bench.try_get_matches_from(text.split(' ')).map_err(D::Error::custom)?;
    let (_, matches) = matches.subcommand().ok_or_else(|| D::Error::custom("no benchmark is named"))?;
    A::from_arg_matches(matches).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_case_is_a_valid_command_line() {
        let cases = Cases::standard();
        assert_eq!(cases.produce_small.arguments.common.record_size, 100);
        assert_eq!(cases.in_flight.arguments.in_flight, 64);
        assert!(cases.fetch.stored_records.is_some());
    }
}
