//! Parses the whole command line: the servers' flags, the client commands of `thalweg-cli-args`, and the
//! settings file. Each flag also has an environment variable; the flag wins. If a flag can be repeated, its
//! variable holds one value only.
//!
//! This code runs only once, so even a release build does not optimise it (design/build.md).
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "clap prints doc comments as help, so only help texts have them")]

mod access;
mod backup;
mod cleaner;
pub mod completions;
mod connection_limits;
mod flag_rules;
mod group_config;
mod http;
mod oidc;
mod operator;
mod servers;
pub mod settings;
mod store;
mod tls;
mod transaction_config;

pub use access::AccessArgs;
pub use operator::{OperatorArgs, OperatorCommand};
pub use servers::{
    BrokerArgs, ControllerArgs, CoordinatorArgs, DevArgs, SETTINGS_FILE, ServerArgs, WITH_SETTINGS_FILE,
};
pub use tls::TlsMode;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand};
use thalweg_cli_args::bench::BenchArgs;
use thalweg_cli_args::records::{ConsumeArgs, ProduceArgs, start_offset};
use thalweg_cli_args::{
    AclArgs, CertArgs, ClusterArgs, GroupArgs, HealthArgs, LogArgs, LoginArgs, ProfileArgs, QuotaArgs,
    RoleArgs, TokenArgs, TopicArgs, TransactionArgs, UserArgs, delays, queues, schemas,
};
use thalweg_cli_common::global::Global;

/// A message service for the cloud: Kafka's partitioned and replicated log, with a gRPC API
#[derive(Debug, Parser)]
#[command(name = "thalweg", version, subcommand_required = true, arg_required_else_help = true)]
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
    /// Run the Kubernetes operator, which manages topics, users and brokers, or print its resource
    /// definitions
    Operator(OperatorArgs),
    /// Create, list, describe, change and delete topics
    Topic(TopicArgs),
    /// Write records to a topic, one per line of the files or of standard input
    Produce(ProduceArgs),
    /// Read records from topics, alone or as a member of a consumer group
    Consume(Box<ConsumeArgs>),
    /// List, describe and delete consumer groups, and reset their offsets
    Group(GroupArgs),
    /// Work on queues, in which many workers share single records, and manage them
    Queue(queues::QueueArgs),
    /// Count, list, reschedule and cancel delayed records (scheduled messages)
    Delayed(delays::DelayedArgs),
    /// Register, check, list, show and delete schemas
    Schema(schemas::SchemaArgs),
    /// List, describe and abort transactions
    #[command(visible_alias = "txn")]
    Transaction(TransactionArgs),
    /// Print and verify log files, without a server
    Log(LogArgs),
    /// Describe and change the cluster: health, controllers, feature level, set-aside data
    Cluster(ClusterArgs),
    /// Take, list and verify backups, and restore a cluster or topics to a point in time
    Backup(thalweg_cli_args::backups::BackupArgs),
    /// Copy another Kafka or Thalweg cluster with the same offsets, to migrate or to fail over
    Mirror(thalweg_cli_args::mirrors::MirrorArgs),
    /// Check whether one server is ready
    Health(HealthArgs),
    /// Measure the performance of a cluster
    Bench(BenchArgs),
    /// Create certificates for TLS and mTLS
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
    /// Allow and deny operations with ACLs, and check who may do what
    Acl(AclArgs),
    /// Give roles to principals, and take them away (RBAC)
    Role(RoleArgs),
    /// Set rate limits: how much a principal may use of each broker
    Quota(QuotaArgs),
    /// Print a completion script for a shell
    #[command(after_help = "Example:
  thalweg completions bash > /etc/bash_completion.d/thalweg")]
    Completions(CompletionsArgs),
}

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Name of the shell
    pub shell: clap_complete::Shell,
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

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_accepts_the_definitions() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_lists_the_flags_for_the_connection_last() {
        fn check(command: &mut clap::Command) {
            let help = command.render_help().to_string();
            let (own, connection) = help.split_once("\nConnection and TLS:\n").expect(&help);
            // Examples follow the last heading.
            let connection = connection.split("\nExample").next().unwrap();
            let flags = |text: &str| -> Vec<String> {
                let lines = text.lines().filter_map(|line| line.strip_prefix("      --"));
                lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
            };
            let expected = [
                "bootstrap",
                "tls-ca-file",
                "tls-cert-file",
                "tls-key-file",
                "tls-reload-interval",
                "token-file",
                "allow-plaintext-credentials",
                "profile",
            ];
            assert_eq!(flags(connection), expected, "{help}");
            assert!(!flags(own).iter().any(|flag| expected.contains(&flag.as_str())), "{help}");
            command.get_subcommands_mut().filter(|command| command.get_name() != "help").for_each(check);
        }
        let mut command = Cli::command();
        command.build();
        check(&mut command);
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
