//! The code that all commands share: the global flags, the connection to a cluster, errors and output.
#![forbid(unsafe_code)]

pub mod connect;
pub mod error;
pub mod format;
pub mod global;
pub mod hints;
pub mod leader;
pub mod logins;
pub mod output;
pub mod permissions;
pub mod profiles;
pub mod program;
pub mod signals;
pub mod time;

/// A running command.
///
/// Rust compiles an `async fn` in the crate that polls it. So a command that another crate calls returns a
/// boxed future, which is compiled in the command's own crate, at that crate's optimisation level.
pub type CommandFuture<'a> = futures_util::future::BoxFuture<'a, Result<(), error::CliError>>;

/// Whether this is the quickly compiled build of `cargo run`, and not that of `--release`.
pub const IS_UNOPTIMISED: bool = cfg!(debug_assertions);
