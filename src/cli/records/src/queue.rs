//! The subcommands of `thalweg queue` that handle records.

mod client_redrive;
pub mod dead;
pub mod work;
