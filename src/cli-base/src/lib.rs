//! What all commands of the `thalweg` program share: the global flags, errors, output, saved profiles and the
//! connection to a cluster.
#![forbid(unsafe_code)]

pub mod args;
pub mod connect;
pub mod error;
pub mod format;
pub mod global;
pub mod leader;
pub mod logins;
pub mod output;
pub mod profiles;
pub mod signals;
pub mod time;
pub mod values;
