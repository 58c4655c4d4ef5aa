//! Code that several test programs share.

pub mod http;
pub mod kafka;
