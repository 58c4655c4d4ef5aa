//! Arguments of `thalweg backup`.

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use thalweg_cli_common::time::Moment;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg backup create                               take a restore point now
  thalweg backup list
  thalweg backup verify --from s3://backups/prod      check the newest point, without a cluster
  thalweg backup restore                              restore an empty cluster from the newest point
  thalweg backup restore orders --as orders-before --time -2h")]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: BackupCommand,
}

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Take a restore point now, and wait until it is in the store
    Create(CreateArgs),
    /// List the restore points, the newest first
    List(ListArgs),
    /// Download a restore point and check all its records
    Verify(VerifyArgs),
    /// Restore an empty cluster, or some topics, to a point in time
    Restore(RestoreArgs),
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Give up the lost records that `thalweg backup list` names, so that the points with them can expire
    #[arg(long, env = "THALWEG_ACCEPT_LOSSES", value_parser = FalseyValueParser::new())]
    pub accept_losses: bool,
}

#[derive(Debug, Args)]
pub struct SourceArgs {
    /// Read this store directly, without a cluster: the value of the brokers' --backup. Credentials come from the
    /// cloud's usual environment variables
    // A text, because the parser of flags would repeat a refused value with its credentials.
    #[arg(long, env = "THALWEG_BACKUP_FROM", value_name = "URL", hide_env_values = true)]
    pub from: Option<String>,
}

#[derive(Debug, Args)]
pub struct SelectionArgs {
    /// Use only the points of the cluster with this id
    #[arg(long, env = "THALWEG_FROM_CLUSTER", value_name = "ID")]
    pub from_cluster: Option<String>,
    /// Use only the points up to this time: RFC 3339, or relative ("-2h" is two hours ago)
    #[arg(long, env = "THALWEG_BACKUP_TIME", value_name = "T", allow_hyphen_values = true)]
    pub time: Option<Moment>,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub source: SourceArgs,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// The most points to list
    #[arg(long, env = "THALWEG_BACKUP_LIMIT", value_name = "N", default_value = "20", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub limit: u32,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub source: SourceArgs,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Id of the point, as `thalweg backup list` shows it [default: the newest]
    #[arg(long, env = "THALWEG_BACKUP_POINT", value_name = "ID", conflicts_with = "time")]
    pub point: Option<i64>,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Topics to restore beside the existing ones, by name or id. Write OLD=NEW for a new name [default: the whole
    /// cluster, which must have no topics]
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// New name for a single topic
    #[arg(long = "as", env = "THALWEG_RESTORE_AS", value_name = "NAME", requires = "topics")]
    pub new_name: Option<String>,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Id of the point, as `thalweg backup list` shows it [default: the newest complete one that has the topics]
    #[arg(long, env = "THALWEG_BACKUP_POINT", value_name = "ID", conflicts_with = "time")]
    pub point: Option<i64>,
    /// Topic that a restore of the whole cluster leaves out. Can be repeated
    #[arg(
        long,
        env = "THALWEG_RESTORE_EXCEPT",
        value_name = "TOPIC",
        value_delimiter = ',',
        conflicts_with = "topics"
    )]
    pub except: Vec<String>,
    /// Number of replicas of each partition [default: as before, but at most the number of brokers]
    #[arg(long, env = "THALWEG_REPLICATION_FACTOR", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub replication_factor: Option<i32>,
    /// Accept a point that lacks the newest records of some partitions, and leave out the records in lost or damaged
    /// objects. Transactions may then be incomplete
    #[arg(long, env = "THALWEG_ALLOW_PARTIAL", value_parser = FalseyValueParser::new())]
    pub allow_partial: bool,
    /// Restore the point of a cluster with access control, although this cluster does not require it
    #[arg(long, env = "THALWEG_ALLOW_OPEN", value_parser = FalseyValueParser::new())]
    pub allow_open: bool,
    /// Bring back the point's users and tokens, also those that were revoked since. A point that has any needs this or
    /// --without-access
    #[arg(long, env = "THALWEG_WITH_ACCESS", value_parser = FalseyValueParser::new(), conflicts_with_all = ["topics", "without_access"])]
    pub with_access: bool,
    /// Keep this cluster's users, tokens, ACLs, roles and quotas, instead of restoring those of the point
    #[arg(long, env = "THALWEG_WITHOUT_ACCESS", value_parser = FalseyValueParser::new(), conflicts_with = "topics")]
    pub without_access: bool,
    /// Leave out group offsets and queues
    #[arg(long, env = "THALWEG_WITHOUT_GROUPS", value_parser = FalseyValueParser::new())]
    pub without_groups: bool,
    /// Restore topics of another cluster without its schemas. The ids in the records may then name other schemas
    #[arg(long, env = "THALWEG_WITHOUT_SCHEMAS", value_parser = FalseyValueParser::new())]
    pub without_schemas: bool,
    /// Check everything and print the plan, but change nothing
    #[arg(long, env = "THALWEG_DRY_RUN", value_parser = FalseyValueParser::new())]
    pub dry_run: bool,
    /// Succeed without a change if this cluster has finished a restore before. For jobs that may run again
    #[arg(long, env = "THALWEG_RESTORE_ONCE", value_parser = FalseyValueParser::new())]
    pub once: bool,
    /// First wait until this many brokers are active, so that the topics get all their replicas
    #[arg(long, env = "THALWEG_AWAIT_BROKERS", value_name = "N", default_value = "1")]
    pub await_brokers: usize,
    /// End the restore in progress, and delete its unfinished topics
    #[arg(long, env = "THALWEG_RESTORE_CANCEL", value_parser = FalseyValueParser::new(), conflicts_with_all = ["topics", "dry_run", "once"])]
    pub cancel: bool,
}
