//! The commands that run servers. Their module paths are the targets of their log lines.

pub mod serve;
