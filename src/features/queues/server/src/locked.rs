//! Reads the locked records of all partitions of one delivery.

use crate::Queues;
use crate::read::{Format, PartitionRecords, offsets_of, read};
use futures_util::{StreamExt, stream};
use std::ops::Range;
use std::time::Duration;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{QueueReply, SettleRecords, Undelivered};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::Offset;
use tokio::time::Instant;

/// The timeout for reading locked records. It is also at most half of the lock duration.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How many partitions of one delivery are read at the same time.
const PARTITIONS_AT_ONCE: usize = 16;

/// The result of [`read_locked`].
pub struct LockedRead {
    /// The partitions with records for the worker.
    pub partitions: Vec<PartitionRecords>,
    /// The memory of these records.
    pub charge: Charge,
    /// The error of the first partition that could not be read.
    pub first_error: Option<ApiError>,
    /// The other locked records.
    pub undelivered: UndeliveredRecords,
}

/// Reads the records that a reply has locked, up to about `max_bytes`. It does not change the queue.
pub async fn read_locked(
    queues: &Queues,
    reply: &QueueReply,
    format: Format,
    max_bytes: usize,
) -> LockedRead {
    let lock_duration = Duration::from_millis(reply.lock_ms.into());
    let until = Instant::now() + READ_TIMEOUT.min(lock_duration / 2);
    let mut reads = stream::iter(reply.locked.clone())
        .map(|locked| read(queues, locked, format, max_bytes, until))
        .buffered(PARTITIONS_AT_ONCE);

    let mut partitions = Vec::new();
    let mut charge = queues.context.answers.charge(0);
    let mut first_error = None;
    let mut undelivered = UndeliveredRecords::default();
    while let Some(mut read) = reads.next().await {
        let fits = partitions.is_empty() || charge.bytes() + read.bytes <= max_bytes;
        undelivered.add(&read, fits, reply.lock_id);
        first_error = first_error.or(read.error.take());
        if fits && !read.found.is_empty() {
            charge.grow(read.bytes);
            partitions.push(read);
        }
    }
    LockedRead { partitions, charge, first_error, undelivered }
}

/// The locked records that the worker does not get, by reason.
#[derive(Default)]
pub struct UndeliveredRecords {
    no_room: Vec<v1::Settlement>,
    unreadable: Vec<v1::Settlement>,
    deleted: Vec<v1::Settlement>,
}

impl UndeliveredRecords {
    /// Adds those of one partition. `fits` tells whether the response has room for its found records.
    fn add(&mut self, read: &PartitionRecords, fits: bool, lock_id: u64) {
        let settlement = |offsets: Range<Offset>| v1::Settlement {
            topic: read.partition.topic.clone(),
            partition: read.partition.partition,
            offset: offsets.start.get(),
            last_offset: Some(offsets.end.get() - 1),
            lock_id,
            ..Default::default()
        };
        if !fits {
            self.no_room.extend(read.found.iter().map(offsets_of).map(settlement));
        }
        let unread = read.unread.iter().map(offsets_of).map(settlement);
        if read.error.is_some() {
            self.unreadable.extend(unread);
        } else {
            self.no_room.extend(unread);
        }
        self.deleted.extend(read.deleted.iter().cloned().map(settlement));
    }

    /// The steps that give the records back: one for each reason that has any.
    pub fn into_steps(self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (reason, settlements) in [
            (Undelivered::NoRoom, self.no_room),
            (Undelivered::Unreadable, self.unreadable),
            (Undelivered::Deleted, self.deleted),
        ] {
            if !settlements.is_empty() {
                steps.push(Step::Settle(SettleRecords {
                    settlements,
                    holder: None,
                    undelivered: reason.into(),
                }));
            }
        }
        steps
    }
}
