//! Uploads from a real log to the in-memory store of `object_store`, and reads there.
#![allow(clippy::unwrap_used, reason = "a test stops at its first failure")]

mod downloads;
mod faulty_store;
mod folders;
mod harness;
mod manifests;
mod reads;
mod uploads;
