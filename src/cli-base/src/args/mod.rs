//! The arguments of the commands in `thalweg-cli-records`. They are here because clap generates much code,
//! which that crate would optimise (ADR 24).

pub mod bench;
pub mod records;
