//! Checks the message ids of delayed records when they are written (ADR 59). Their delivery is not checked
//! again: records that were written days apart can be due together.

use std::collections::{BTreeMap, BTreeSet};
use thalweg_cluster_logs::api::stable_hash;
use thalweg_core::batch::{Header, Records};
use thalweg_core::delay::{Delay, DelayError, IdDigest, IdStatus, RecentIds, Target, TimeRange};
use thalweg_core::message_id::{self, ID_HEADER, STORED_AT_HEADER, STORED_ID_HEADER};
use thalweg_core::{ErrorCode, ProducerId};
use thalweg_proto::ApiError;

/// The message ids of a batch's delayed records, by the records' indexes.
#[derive(Debug, Default)]
pub struct IncomingIds(BTreeMap<i32, IdDigest>);

impl IncomingIds {
    /// Collects the ids. Unless `all_are_delayed`, only records with a delay header count.
    pub fn of(records: Records<'_>, all_are_delayed: bool) -> IncomingIds {
        let mut ids = IncomingIds::default();
        for (index, record) in (0..).zip(records.map_while(Result::ok)) {
            if let Ok(Some(id)) = message_id::requested(record.headers.iter())
                && (all_are_delayed || Delay::is_named(record.headers.iter()))
            {
                let halves = [0_u8, 1].map(|half| stable_hash(&[&[half], id.as_bytes()]));
                ids.0.insert(index, IdDigest(halves));
            }
        }
        ids
    }

    /// The id of the record with this index.
    pub fn get(&self, index: i32) -> Option<IdDigest> {
        self.0.get(&index).copied()
    }

    /// The indexes of the records that repeat a recent id, or that of an earlier record in the batch.
    ///
    /// Errors, which may pass: a clock is wrong, or an id belongs to another open transaction.
    pub fn repeats(
        &self,
        recent: &RecentIds,
        target: Target,
        writer: ProducerId,
        now: TimeRange,
    ) -> Result<BTreeSet<i32>, ApiError> {
        if !self.0.is_empty() && now.has_wrong_clock() {
            // The window could end at once, or in a year.
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, DelayError::WrongClock.to_string()));
        }
        let mut in_batch = BTreeSet::new();
        let mut repeats = BTreeSet::new();
        for (&index, &id) in &self.0 {
            let status = recent.status(target, id, writer, now.earliest);
            if status == IdStatus::Undecided {
                let message = "a record with this message id belongs to an open transaction; retry";
                return Err(ApiError::new(ErrorCode::Throttled, message));
            }
            if status == IdStatus::Repeat || !in_batch.insert(id) {
                repeats.insert(index);
            }
        }
        Ok(repeats)
    }
}

/// Renames the header with a record's message id, as a partition does when it has checked the id.
pub fn mark_id_as_stored(headers: &mut Vec<Header<'_>>) {
    let Some(&id) = headers.iter().rfind(|header| header.key == ID_HEADER.as_bytes()) else { return };
    let replaced = [ID_HEADER, STORED_ID_HEADER, STORED_AT_HEADER].map(str::as_bytes);
    headers.retain(|header| !replaced.contains(&header.key));
    headers.push(Header { key: STORED_ID_HEADER.as_bytes(), ..id });
}
