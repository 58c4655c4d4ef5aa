//! Tests of controllers over gRPC, with real ports and disks.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod alone;
mod background;
mod balancer;
mod coordinators;
mod features;
mod group;
mod history;
mod members;
mod readiness;
mod seams;
mod sessions;
mod silent_voters;
mod strangers;
mod three;
