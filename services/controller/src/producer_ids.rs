//! Keeps the producer ids of this cluster apart from those of other clusters and histories
//! (design/writes.md).
//!
//! A producer can outlive its cluster. If another producer got the same id, a log would take the records of one
//! for retries of the other's, and acknowledge them without writing them.

use crate::quorum::Quorum;
use std::ops::Range;
use thalweg_metadata::Command;
use thalweg_proto::ApiError;
use thalweg_types::limits::FIRST_DISTINCT_PRODUCER_ID;
use thalweg_types::planted::{Bug, planted};

/// Where the ids of a cluster begin. Clusters of older versions have the ids below.
const FIRST_IDS: Range<i64> = FIRST_DISTINCT_PRODUCER_ID..1 << 50;
/// How many ids are skipped after a start of all controllers. An id with an owner keeps only 32 bits of its
/// number, so a larger step would soon come back to ids that are in use.
const SKIPPED_AT_A_START: Range<i64> = 1..1 << 28;

/// Lets the ids begin at a random number, unless they do already.
pub async fn choose_first(quorum: &Quorum) -> Result<(), ApiError> {
    match quorum.published().image().next_producer_id() < FIRST_IDS.start {
        true => skip(quorum, FIRST_IDS).await,
        false => Ok(()),
    }
}

/// Skips some ids after all controllers have started. All disks may be older copies then, and no process can tell.
pub async fn skip_after_start(quorum: &Quorum) -> Result<(), ApiError> {
    skip(quorum, SKIPPED_AT_A_START).await
}

async fn skip(quorum: &Quorum, count: Range<i64>) -> Result<(), ApiError> {
    if planted(Bug::SameProducerIds) {
        return Ok(());
    }
    quorum.propose(&Command::SkipProducerIds(rand::random_range(count))).await.map(drop)
}
