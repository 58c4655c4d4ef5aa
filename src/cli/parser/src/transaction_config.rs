//! Flags with the limits of transactions, for all commands that run coordinators.

use clap::Args;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_coordinator::TransactionConfig;
use thalweg_types::units::parse_duration;

/// Limits of transactions.
#[derive(Debug, Clone, Copy, Args)]
pub struct TransactionConfigArgs {
    /// Longest timeout that a transactional producer may request. A transaction that is open for longer than
    /// its timeout is aborted
    #[arg(long, env = "THALWEG_TRANSACTION_MAX_TIMEOUT", value_name = "TIME", default_value = "15m", value_parser = parse_duration)]
    pub transaction_max_timeout: Duration,
    /// How long an unused transactional id is kept
    #[arg(long, env = "THALWEG_TRANSACTIONAL_ID_EXPIRATION", value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    pub transactional_id_expiration: Duration,
}

impl TransactionConfigArgs {
    /// Converts and validates the flags. An error names the flag.
    pub fn config(self) -> Result<TransactionConfig, CliError> {
        let config = TransactionConfig {
            max_timeout: self.transaction_max_timeout,
            id_expiration: self.transactional_id_expiration,
            ..TransactionConfig::default()
        };
        match config.validate() {
            Ok(()) => Ok(config),
            Err(wrong) => Err(CliError::usage(format_args!("{}: {}", flag_of(wrong.setting), wrong.problem))),
        }
    }
}

/// Returns the flag that sets a field of `TransactionConfig`.
fn flag_of(setting: &str) -> &str {
    match setting {
        "transactions.max_timeout" => "--transaction-max-timeout",
        "transactions.id_expiration" => "--transactional-id-expiration",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        transactions: TransactionConfigArgs,
    }

    fn config(args: &[&str]) -> Result<TransactionConfig, CliError> {
        let args = ["x"].iter().chain(args);
        Command::parse_from(args).transactions.config()
    }

    #[test]
    fn the_flags_have_the_coordinators_defaults_and_errors_name_them() {
        assert_eq!(config(&[]).unwrap(), TransactionConfig::default());
        for flag in ["--transaction-max-timeout", "--transactional-id-expiration"] {
            let error = config(&[flag, "0s"]).unwrap_err().to_string();
            assert!(error.contains(flag), "{error}");
        }
    }
}
