//! The commands that manage a cluster. They mostly wait for responses, so a release build optimises them only
//! lightly (design/build.md). Subcommands that read or write records are in `thalweg-cli-records`.
#![forbid(unsafe_code)]

mod access;
mod backup;
mod broker;
mod cert;
mod cluster;
mod delayed;
mod filter_starts;
mod group;
mod health;
mod mirror;
mod password;
mod profile;
mod queue;
mod schema;
mod topic;
mod transaction;
mod user;

pub use cert::run as cert;
pub use profile::run as profile;

use thalweg_cli_args::backups::BackupArgs;
use thalweg_cli_args::delays::DelayedArgs;
use thalweg_cli_args::mirrors::MirrorArgs;
use thalweg_cli_args::queues::QueueArgs;
use thalweg_cli_args::schemas::SchemaArgs;
use thalweg_cli_args::{
    AclArgs, BrokerCommand, ClusterArgs, GroupArgs, HealthArgs, LoginArgs, QuotaArgs, RoleArgs, TokenArgs,
    TopicArgs, TransactionArgs, UserArgs,
};
use thalweg_cli_common::CommandFuture;
use thalweg_cli_common::global::Global;

/// Runs a subcommand of `thalweg broker`.
pub fn broker(global: &Global, command: BrokerCommand) -> CommandFuture<'_> {
    Box::pin(broker::run(global, command))
}

/// Runs `thalweg topic`.
pub fn topic(global: &Global, args: TopicArgs) -> CommandFuture<'_> {
    Box::pin(topic::run(global, args))
}

/// Runs `thalweg queue`.
pub fn queue(global: &Global, args: QueueArgs) -> CommandFuture<'_> {
    Box::pin(queue::run(global, args))
}

/// Runs `thalweg delayed`.
pub fn delayed(global: &Global, args: DelayedArgs) -> CommandFuture<'_> {
    Box::pin(delayed::run(global, args))
}

/// Runs `thalweg schema`.
pub fn schema(global: &Global, args: SchemaArgs) -> CommandFuture<'_> {
    Box::pin(schema::run(global, args))
}

/// Runs `thalweg group`.
pub fn group(global: &Global, args: GroupArgs) -> CommandFuture<'_> {
    Box::pin(group::run(global, args))
}

/// Runs `thalweg transaction`.
pub fn transaction(global: &Global, args: TransactionArgs) -> CommandFuture<'_> {
    Box::pin(transaction::run(global, args))
}

/// Runs `thalweg cluster`.
pub fn cluster(global: &Global, args: ClusterArgs) -> CommandFuture<'_> {
    Box::pin(cluster::run(global, args))
}

/// Runs `thalweg mirror`.
pub fn mirror(global: &Global, args: MirrorArgs) -> CommandFuture<'_> {
    Box::pin(mirror::run(global, args))
}

/// Runs `thalweg backup`.
pub fn backup(global: &Global, args: BackupArgs) -> CommandFuture<'_> {
    Box::pin(backup::run(global, args))
}

/// Runs `thalweg health`.
pub fn health(global: &Global, args: HealthArgs) -> CommandFuture<'_> {
    Box::pin(health::run(global, args))
}

/// Runs `thalweg user`.
pub fn user(global: &Global, args: UserArgs) -> CommandFuture<'_> {
    Box::pin(user::run(global, args))
}

/// Runs `thalweg login`.
pub fn login(global: &Global, args: LoginArgs) -> CommandFuture<'_> {
    Box::pin(user::login(global, args))
}

/// Runs `thalweg logout`.
pub fn logout(global: &Global) -> CommandFuture<'_> {
    Box::pin(user::logout(global))
}

/// Runs `thalweg token`.
pub fn token(global: &Global, args: TokenArgs) -> CommandFuture<'_> {
    Box::pin(access::token(global, args))
}

/// Runs `thalweg acl`.
pub fn acl(global: &Global, args: AclArgs) -> CommandFuture<'_> {
    Box::pin(access::acl(global, args))
}

/// Runs `thalweg role`.
pub fn role(global: &Global, args: RoleArgs) -> CommandFuture<'_> {
    Box::pin(access::role(global, args))
}

/// Runs `thalweg quota`.
pub fn quota(global: &Global, args: QuotaArgs) -> CommandFuture<'_> {
    Box::pin(access::quota(global, args))
}
