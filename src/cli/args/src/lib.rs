//! The arguments of the client commands. `thalweg-cli-parser` adds those of the servers.
//!
//! clap generates much code that runs only once, so even a release build does not optimise this crate
//! (design/build.md). Code that runs for each record does not belong here.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "clap prints doc comments as help, so only help texts have them")]

mod access;
mod admin;
pub mod backups;
pub mod bench;
mod cert;
pub mod delays;
mod groups;
mod health;
mod log;
pub mod mirrors;
mod profile;
pub mod queues;
pub mod records;
pub mod schemas;
mod store;
mod topics;
mod transactions;
mod users;
mod values;

pub use access::{
    AclArgs, AclCommand, QuotaArgs, QuotaCommand, RoleArgs, RoleCommand, RoleMembers, TokenArgs,
    TokenCommand, principal,
};
pub use admin::{
    BalancerCommand, BrokerCommand, ClusterArgs, ClusterCommand, FeaturesCommand, SetAsideCommand,
    ThrottleRate,
};
pub use cert::{CertArgs, CertCommand, CertTarget};
pub use groups::{GroupArgs, GroupCommand, ResetArgs, StateArg, TopicChoice};
pub use health::HealthArgs;
pub use log::{LogArgs, LogCommand};
pub use profile::{ProfileArgs, ProfileCommand};
pub use store::{StoreCommand, StoreRestoreArgs};
pub use topics::{TopicArgs, TopicCommand, TrimArgs};
pub use transactions::{
    AbortArgs, OutcomeArg, ResolveArgs, TransactionArgs, TransactionCommand, TransactionStateArg,
};
pub use users::{LoginArgs, PasswordArgs, UserArgs, UserCommand};
pub use values::{millis, seconds, size};
