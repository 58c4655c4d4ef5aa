//! Finds the transactions whose markers are among records that are given up. Without a new marker, such a
//! transaction would share the outcome of its producer's next one.

use super::Log;
use super::producers::each_batch;
use crate::error::{ReadError, StorageError};
use crate::producer_state::ProducerStates;
use crate::segment::{IntactBatches, Segment};
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use thalweg_types::batch::BatchHeader;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Offset, ProducerId, Timestamp};

impl Log {
    /// The markers that were in the `gap` of the `damaged` segment, each with a timestamp. `before` is the producer
    /// state before the gap. The segment's index tells the outcome. If that is lost too, the transaction is aborted.
    pub(super) fn lost_markers(
        &self,
        damaged: &Segment,
        before: &ProducerStates,
        gap: Range<Offset>,
    ) -> Result<Vec<(EndMarker, Timestamp)>, ReadError> {
        let next = self.next_batches(damaged, before, gap.end)?;
        let (mut aborted, mut aborted_in_gap) = (HashSet::new(), HashSet::new());
        let listed = damaged.listed_between(gap.start, Offset(i64::MAX), |entry| {
            aborted.extend((entry.first_offset < gap.start).then_some(entry.producer_id));
            aborted_in_gap.extend(gap.contains(&entry.last_offset).then_some(entry.first_offset));
        });
        let is_known = listed.is_ok() && damaged.are_aborts_known();
        let appender = self.appender.lock();
        let mut ended: Vec<_> = before
            .open_transactions()
            .filter(|open| {
                let (id, epoch) = (open.producer_id, i32::from(open.producer_epoch.get()));
                match next.get(&id) {
                    // The producer's next transaction may have the same epoch.
                    _ if open
                        .current_txn_first_offset
                        .is_some_and(|first| aborted_in_gap.contains(&first)) =>
                    {
                        true
                    }
                    // A marker has the epoch after its transaction.
                    Some(next) => {
                        i32::from(next.producer_epoch.get()) > epoch + i32::from(next.attributes.is_control())
                    }
                    None => appender
                        .producers
                        .get(id)
                        .is_none_or(|now| now.current_txn_first_offset != open.current_txn_first_offset),
                }
            })
            .collect();
        // The others may have ended in a later gap of the segment.
        ended.sort_by_key(|open| {
            next.get(&open.producer_id).map_or(Offset(i64::MAX), |next| next.base_offset)
        });
        ended.truncate(usize::try_from(gap.end.get() - gap.start.get()).unwrap_or(usize::MAX));
        let markers = ended.into_iter().filter_map(|open| {
            let (id, first) = (open.producer_id, open.current_txn_first_offset?);
            if !is_known && !aborted.contains(&id) {
                tracing::error!(
                    partition = %self.topic_partition(), producer = %id, first_offset = %first,
                    "the outcome of a transaction is dropped with its marker; its records here do not count"
                );
            }
            let outcome = if is_known && !aborted.contains(&id) { Outcome::Commit } else { Outcome::Abort };
            Some((before.marker_for(id, first, outcome).ok()?, open.last_timestamp))
        });
        Ok(markers.collect())
    }

    /// The first batch from `from` on of each producer that has a transaction open in `producers`.
    fn next_batches(
        &self,
        damaged: &Segment,
        producers: &ProducerStates,
        from: Offset,
    ) -> Result<HashMap<ProducerId, BatchHeader>, ReadError> {
        let open: HashSet<_> = producers.open_transactions().map(|open| open.producer_id).collect();
        let mut found = HashMap::new();
        let note = |found: &mut HashMap<_, _>, header: &BatchHeader| {
            if header.base_offset >= from && open.contains(&header.producer_id) {
                found.entry(header.producer_id).or_insert(*header);
            }
        };
        let segments = self.segments();
        let later = &segments[segments.partition_point(|segment| segment.base() <= damaged.base())..];
        let end = later.first().map_or(from, |next| next.base());
        if from < end && !open.is_empty() {
            let (file, io) = (damaged.open_file()?, |err| StorageError::io("read", &damaged.path(), err));
            let size = damaged.size().min(file.len().map_err(io)?);
            let mut batches = IntactBatches::new(&*file, 0..size, damaged.base()..end, self.may_have_gaps());
            while let Some(intact) = batches.next().map_err(io)? {
                note(&mut found, &intact.batch.header);
            }
        }
        for segment in later.iter().filter(|segment| !segment.is_foreign()) {
            if found.len() == open.len() {
                break;
            }
            match each_batch(segment, from, false, |header, _| note(&mut found, header)) {
                Ok(()) | Err(ReadError::Corrupt { .. }) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(found)
    }
}
