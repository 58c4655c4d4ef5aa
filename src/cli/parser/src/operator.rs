//! Arguments of `thalweg operator`.

use super::ServerArgs;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;
use thalweg_types::units::parse_duration;

/// `thalweg operator` runs an operator; `thalweg operator crds` prints the definitions of its resources.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  thalweg operator crds | kubectl apply --server-side -f -
  thalweg operator --namespace messages
  thalweg operator --all-namespaces --metrics-listen 0.0.0.0:9690

SIGTERM and Ctrl-C stop the operator cleanly: it releases its lease.")]
pub struct OperatorArgs {
    #[command(subcommand)]
    pub command: Option<OperatorCommand>,
    #[command(flatten)]
    pub server: ServerArgs,
    /// Path of the kubeconfig file [default: KUBECONFIG, then ~/.kube/config, then the service account of the
    /// pod]
    #[arg(long, env = "THALWEG_OPERATOR_KUBECONFIG", value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Namespace of the resources to manage [default: the operator's own namespace]
    #[arg(long, env = "THALWEG_OPERATOR_NAMESPACE", value_name = "NS", conflicts_with = "all_namespaces")]
    pub namespace: Option<String>,
    /// Manage the resources of all namespaces
    #[arg(long, env = "THALWEG_OPERATOR_ALL_NAMESPACES", value_parser = clap::builder::BoolishValueParser::new())]
    pub all_namespaces: bool,
    /// Unique name of this operator, for leader election [default: host name and process id]
    #[arg(long, env = "THALWEG_OPERATOR_IDENTITY", value_name = "NAME")]
    pub identity: Option<String>,
    /// Use a Kubernetes lease so that only one of several operators is active. Set this to false only if
    /// there is one operator
    #[arg(long, env = "THALWEG_OPERATOR_LEADER_ELECTION", value_name = "true|false", default_value_t = true, action = clap::ArgAction::Set)]
    pub leader_election: bool,
    /// Name of the lease
    #[arg(long, env = "THALWEG_OPERATOR_LEASE", value_name = "NAME", default_value = "thalweg-operator")]
    pub lease: String,
    /// Namespace of the lease [default: the operator's own namespace]
    #[arg(long, env = "THALWEG_OPERATOR_LEASE_NAMESPACE", value_name = "NS")]
    pub lease_namespace: Option<String>,
    /// How often a resource is checked if no event arrives. A change outside Kubernetes can stay unnoticed
    /// for this time
    #[arg(long, env = "THALWEG_OPERATOR_RESYNC", value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub resync: Duration,
    /// How often a Cluster resource is checked, and any other resource while a step is in progress
    #[arg(long, env = "THALWEG_OPERATOR_STEP", value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
    pub step: Duration,
    /// After brokers were added, how long no partition may move before the rebalancing counts as complete
    #[arg(long, env = "THALWEG_OPERATOR_QUIET", value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub quiet: Duration,
    /// Create and change no topic or user in a cluster until it has been restored from a backup. A restore needs an
    /// empty cluster
    #[arg(long, env = "THALWEG_OPERATOR_AWAIT_RESTORE", value_parser = clap::builder::BoolishValueParser::new())]
    pub await_restore: bool,
}

#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Print the CRDs of the Topic, User and Cluster resources for kubectl, as YAML or, with -o json, as
    /// JSON
    Crds,
    /// Check a change of a Helm release, and create its missing Secrets. The chart runs this in a Job
    Prepare {
        /// What the chart has rendered, as JSON
        #[arg(value_name = "RELEASE")]
        release: String,
    },
}
