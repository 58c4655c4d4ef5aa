//! The subcommands of `thalweg queue` that handle records.

pub mod dead;
pub mod work;
