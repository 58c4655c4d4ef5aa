//! Converts the outcomes of single records to the protocol's settlements, which cover ranges.

use super::{JobError, JobPosition};
use crate::proto;
use thalweg_types::queue::{MAX_PAUSE, MAX_REASON_BYTES};
use thalweg_types::{Offset, PartitionId};

/// A locked record. The order puts the records of one lock together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Locked {
    pub(super) lock_id: u64,
    pub(super) at: JobPosition,
}

/// A record with its outcome.
pub(super) type Finished = (Locked, Result<(), JobError>);

impl Locked {
    /// The records that a settlement covers.
    pub(super) fn all_of(settlement: &proto::Settlement) -> impl Iterator<Item = Locked> {
        let offsets = settlement.offset..=settlement.last_offset.unwrap_or(settlement.offset);
        offsets.map(|offset| Locked {
            lock_id: settlement.lock_id,
            at: JobPosition {
                topic: settlement.topic.as_str().into(),
                partition: PartitionId(settlement.partition),
                offset: Offset(offset),
            },
        })
    }

    fn is_followed_by(&self, next: &Locked) -> bool {
        (self.lock_id, &self.at.topic, self.at.partition, self.at.offset.advance(1))
            == (next.lock_id, &next.at.topic, next.at.partition, next.at.offset)
    }
}

/// The settlements that renew these locks.
pub(super) fn renewals(held: impl IntoIterator<Item = Locked>) -> Vec<proto::Settlement> {
    let renewal = JobError { outcome: proto::Outcome::Renew, ..JobError::failed("") };
    ranges(held.into_iter().map(|locked| (locked, Err(renewal.clone()))).collect())
}

/// One settlement for each run of neighbouring records with the same lock and outcome.
pub(super) fn ranges(mut outcomes: Vec<Finished>) -> Vec<proto::Settlement> {
    outcomes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    let runs = outcomes
        .chunk_by(|(one, outcome), (next, next_outcome)| one.is_followed_by(next) && outcome == next_outcome);
    runs.map(|run| settlement(&run[0], run.len())).collect()
}

fn settlement((first, outcome): &Finished, records: usize) -> proto::Settlement {
    let error = outcome.as_ref().err();
    proto::Settlement {
        topic: first.at.topic.to_string(),
        partition: first.at.partition.get(),
        offset: first.at.offset.get(),
        last_offset: Some(first.at.offset.get() + records as i64 - 1),
        lock_id: first.lock_id,
        outcome: error.map_or(proto::Outcome::Accept, |error| error.outcome) as i32,
        duration_ms: error.and_then(|error| error.pause).map(|pause| pause.min(MAX_PAUSE).as_millis() as u32),
        reason: error.iter().flat_map(|error| error.reason.chars()).take(MAX_REASON_BYTES).collect(),
    }
}
