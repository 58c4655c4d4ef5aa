//! Arguments of the commands that administer a cluster: `cluster` and `broker list|drain|unregister`.

use crate::values::millis;
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use thalweg_controller::Voter;
use thalweg_types::units::parse_size;

#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show controllers, brokers and problems. The exit code is 1 if a partition is offline
    #[command(visible_alias = "info")]
    Describe,
    /// Check that the controllers have a leader, all brokers are alive and all replicas are in sync. The exit
    /// code is 1 if not
    #[command(after_help = "Examples:
  thalweg cluster health
  thalweg cluster health --timeout-ms 60000      wait up to one minute until the cluster is healthy")]
    Health {
        /// Maximum time to wait until the cluster answers and is healthy, in milliseconds
        #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", default_value_t = 0, value_parser = millis)]
        timeout_ms: u64,
        /// The cluster is healthy only with at least this many brokers
        #[arg(long, env = "THALWEG_MIN_BROKERS", value_name = "N", default_value_t = 0)]
        min_brokers: usize,
    },
    /// Show which replicas the cluster moves and why, or pause, resume or throttle the moves
    #[command(after_help = "Examples:
  thalweg cluster balancer                     the state, and the current and recent moves with their reasons
  thalweg cluster balancer plan                a dry run: an estimate of all moves
  thalweg cluster balancer pause
  thalweg cluster balancer throttle 200MiB     per second and broker, without a restart

The list of brokers shows their disk use and traffic: thalweg broker list")]
    Balancer {
        #[command(subcommand)]
        command: Option<BalancerCommand>,
    },
    /// Add a running controller to the voters. It must have been started with --join
    #[command(after_help = "Example:
  thalweg controller --config controller.toml --node-id 4 --listen 10.0.0.4:9490 --join
  thalweg cluster add-voter 4@10.0.0.4:9490

If a controller has lost its disk, remove it with `remove-voter` and add it again under a new id.")]
    AddVoter {
        /// Id and address of the controller
        #[arg(value_name = "ID@HOST:PORT")]
        voter: Voter,
    },
    /// Show the feature level of the cluster and the levels that each process supports, or raise the level
    #[command(after_help = "Examples:
  thalweg cluster features
  thalweg cluster features upgrade --dry-run      check whether the upgrade is possible
  thalweg cluster features upgrade                after every process runs the new version

The feature level cannot be lowered. After an upgrade, older versions cannot join the cluster.")]
    Features {
        #[command(subcommand)]
        command: Option<FeaturesCommand>,
    },
    /// Remove a stopped coordinator from the metadata
    #[command(after_help = "Example:
  thalweg cluster remove-coordinator 3

This is rarely needed: a coordinator is removed when it shuts down cleanly, or after it has been gone for ten minutes
(the controllers' --coordinator-forget-after). A running coordinator cannot be removed: stop it first.")]
    RemoveCoordinator {
        /// Id of the coordinator
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
    },
    /// List, restore or delete data that brokers have set aside because the cluster metadata does not contain
    /// its topic
    #[command(after_help = "Examples:
  thalweg cluster set-aside                               list the set-aside topics and the brokers that hold them
  thalweg cluster set-aside restore                       all topics, with their ids, partitions and settings
  thalweg cluster set-aside restore orders --as orders-2  under a new name, if another topic is called orders
  thalweg cluster set-aside delete orders                 delete the data permanently

Brokers set data aside if the controllers were restored from an older backup or started with empty metadata.")]
    SetAside {
        #[command(subcommand)]
        command: Option<SetAsideCommand>,
    },
    /// List the topics in the brokers' object store, or restore them into this cluster
    #[command(after_help = "Examples:
  thalweg cluster store                               list the topics of all clusters that use the store
  thalweg cluster store restore --all --dry-run       check what a restore of the old cluster would do
  thalweg cluster store restore orders payments       create these topics here; no record is copied
  thalweg cluster store restore orders --as orders-2  under a new name, if another topic is called orders
  thalweg cluster store claim                         after a restore of the controllers

A restore continues if you interrupt the command. After a failure, the same command does the rest.")]
    Store {
        #[command(subcommand)]
        command: Option<super::StoreCommand>,
    },
    /// Remove a controller from the voters. Its id can never be used again
    RemoveVoter {
        /// Id of the controller
        #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
    },
}

#[derive(Debug, Subcommand)]
pub enum SetAsideCommand {
    /// Restore topics with their ids, partitions, replicas and settings
    Restore {
        /// Names or ids of the topics, or @access for users, tokens, rules, roles and quotas [default: all set-aside topics]
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
        /// New name for the topic, if its old name is taken
        #[arg(long = "as", env = "THALWEG_RESTORE_AS", value_name = "NAME")]
        new_name: Option<String>,
        /// Restore without the brokers that are missing. Partitions that only those brokers hold are left out
        #[arg(long, env = "THALWEG_WITHOUT_MISSING", value_parser = FalseyValueParser::new())]
        without_missing: bool,
    },
    /// Permanently delete the set-aside data of topics
    Delete {
        /// Names or ids of the topics, or @access for users, tokens, rules, roles and quotas
        #[arg(value_name = "TOPIC", required = true)]
        topics: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum BalancerCommand {
    /// Show the moves that the balancer would make, and change nothing. This also works while the balancer is paused
    #[command(visible_alias = "dry-run")]
    Plan,
    /// Start no more moves, not even for a drain or a repair. Moves in progress and manual reassignments continue
    Pause,
    /// Start moves again after a pause
    Resume,
    /// Set the rate at which each broker copies the backlog of its replicas, on top of the live writes
    Throttle {
        /// Bytes per second, such as 200MiB; `unlimited`; or `default` for each broker's
        /// --replication-throttled-rate
        #[arg(value_name = "RATE", value_parser = throttle_rate)]
        rate: ThrottleRate,
    },
}

#[derive(Debug, Clone, Copy)]
pub enum ThrottleRate {
    Default,
    Unlimited,
    BytesPerSecond(u64),
}

fn throttle_rate(text: &str) -> Result<ThrottleRate, String> {
    match text {
        "default" => Ok(ThrottleRate::Default),
        "unlimited" => Ok(ThrottleRate::Unlimited),
        size => {
            match parse_size(size).map_err(|error| error.to_string())? {
                0 => Err("to remove the limit, write `unlimited`; to start no moves, pause the balancer"
                    .to_owned()),
                rate => Ok(ThrottleRate::BytesPerSecond(rate)),
            }
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum FeaturesCommand {
    /// Raise the feature level. This cannot be undone, and is refused while a process does not support the
    /// level
    Upgrade {
        /// New feature level [default: the highest that the leading controller supports]
        #[arg(long, env = "THALWEG_FEATURE_LEVEL", value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
        level: Option<u16>,
        /// Only check whether the upgrade is possible
        #[arg(long, env = "THALWEG_DRY_RUN", value_parser = FalseyValueParser::new())]
        dry_run: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List the brokers with their state, replicas, leaderships, disk use and traffic
    #[command(visible_alias = "ls")]
    List,
    /// Decommission a broker: move all its replicas and leaderships, and report when it is safe to stop the
    /// broker
    #[command(after_help = "Examples:
  thalweg broker drain 3
  thalweg broker drain 3 --no-wait
  thalweg broker drain 3 --cancel      allow replicas on the broker again

Ctrl-C stops waiting; the drain continues. If some replicas cannot be moved, the command prints the reason.
It waits while replicas move, or for --timeout-ms.")]
    Drain {
        /// Id of the broker
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
        /// Cancel the drain: allow replicas on the broker again
        #[arg(long, env = "THALWEG_DRAIN_CANCEL", value_parser = FalseyValueParser::new())]
        cancel: bool,
        /// Start the drain and return at once
        #[arg(long, env = "THALWEG_NO_WAIT", value_parser = FalseyValueParser::new())]
        no_wait: bool,
        /// Maximum time to wait, in milliseconds [default: while replicas move]
        #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", value_parser = millis, conflicts_with_all = ["cancel", "no_wait"])]
        timeout_ms: Option<u64>,
    },
    /// Remove a stopped broker that holds no replicas from the metadata
    Unregister {
        /// Id of the broker
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
    },
}
