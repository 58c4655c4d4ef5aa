//! The offsets that a consumer commits as a part of a transaction, and how it rewinds after a failed one.

use super::Consumer;
use super::commits::{CommitLane, Durable, Offsets, commit_request, not_had};
use super::error::CommitError;
use super::hooks::OffsetAndMetadata;
use super::wire::Identity;
use crate::{AbortReason, ClientError, ConfigError, TransactionError, proto};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::group::MemberEpoch;
use thalweg_types::{Offset, TopicPartition};
use tokio::sync::mpsc;

/// What a consumer remembers for its transactions.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// The last offset of each partition that was sent to a transaction.
    sent: BTreeMap<TopicPartition, Offset>,
    /// Partitions that the consumer has lost although it had returned records of them whose offsets were
    /// neither committed nor sent.
    lost: BTreeSet<TopicPartition>,
}

impl Remembered {
    /// The position of a partition has moved without records.
    pub(super) fn follow(&mut self, at: &TopicPartition, from: Offset, to: Offset) {
        if let Some(sent) = self.sent.get_mut(at).filter(|sent| **sent == from) {
            *sent = to;
        }
    }
}

/// Offsets to send to a transaction.
pub(crate) struct OffsetsToSend {
    identity: Arc<Identity>,
    epoch: Option<MemberEpoch>,
    offsets: Offsets,
    durable: mpsc::UnboundedSender<Durable>,
}

/// Offsets in a transaction, of whose commit the consumer must learn. Otherwise it would send them again with
/// each further transaction.
#[derive(Debug, Clone)]
pub(crate) struct SentOffsets {
    durable: mpsc::UnboundedSender<Durable>,
    offsets: Durable,
}

impl Consumer {
    /// Goes back to the group's committed offset in each partition, and returns the records since then again.
    /// Use this after a failed transaction, whose records and offsets do not count.
    ///
    /// The next call for records waits for the committed offsets. If a transaction with such offsets is still
    /// open, that call waits until it has ended. A partition without a committed offset continues where the
    /// consumer began to read it.
    pub fn seek_to_committed(&mut self) {
        *self.remembered.get_mut() = Remembered::default();
        let partitions = self.owned.iter().map(|(at, owned)| (at.clone(), owned.topic_id, owned.begin));
        let partitions: Vec<_> = partitions.collect();
        for (at, ..) in &partitions {
            self.stop_reading(at);
            self.positions.remove(at);
        }
        self.start_offsets.search_again(partitions);
    }

    /// The offsets of all returned records that are not committed yet.
    pub(crate) fn offsets_to_send(&self) -> Result<OffsetsToSend, TransactionError> {
        self.to_send(self.given_offsets())
    }

    /// These offsets.
    pub(crate) fn chosen_offsets_to_send(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>,
    ) -> Result<OffsetsToSend, TransactionError> {
        self.to_send(self.named_offsets(offsets))
    }

    fn to_send(&self, offsets: Offsets) -> Result<OffsetsToSend, TransactionError> {
        if self.config.enable_auto_commit {
            let reason = "the consumer would commit the transaction's offsets itself; set it to false";
            return Err(ClientError::from(ConfigError::new("enable_auto_commit", reason)).into());
        }
        let lost = std::mem::take(&mut self.remembered.borrow_mut().lost);
        if !lost.is_empty() {
            return Err(TransactionError::MustAbort(AbortReason::Lost(lost.into_iter().collect())));
        }
        let refused = |error| TransactionError::MustAbort(AbortReason::Offsets(error));
        let epoch = match offsets.is_empty() {
            true => None,
            false => self.fencing_epoch(&offsets).map_err(refused)?,
        };
        let unknown = not_had(epoch, &offsets);
        if !unknown.is_empty() {
            return Err(refused(CommitError::Partitions(unknown)));
        }
        let sent = offsets.iter().map(|(at, offset)| (at.clone(), offset.what.offset));
        self.remembered.borrow_mut().sent.extend(sent);
        Ok(OffsetsToSend::new(Arc::clone(&self.identity), epoch, offsets, &self.commits))
    }

    /// Notes that the consumer loses a partition, if it has returned records whose offsets it has not
    /// committed. A transaction with the results of these records must not be committed.
    pub(super) fn note_lost(&mut self, at: &TopicPartition) {
        let Some(owned) = self.owned.get(at).filter(|_| !self.config.enable_auto_commit) else { return };
        let Some(places) = self.positions.get(at) else { return };
        let (given, remembered) = (places.given.offset, self.remembered.get_mut());
        let done = [places.committed, owned.begin, remembered.sent.remove(at)];
        if given >= Offset::ZERO && !done.contains(&Some(given)) {
            remembered.lost.insert(at.clone());
        }
    }
}

impl OffsetsToSend {
    pub(super) fn new(
        identity: Arc<Identity>,
        epoch: Option<MemberEpoch>,
        offsets: Offsets,
        commits: &CommitLane,
    ) -> OffsetsToSend {
        OffsetsToSend { identity, epoch, offsets, durable: commits.durable() }
    }

    /// The requests for the group, with at most the allowed number of offsets each.
    pub(crate) fn requests(&self) -> Vec<proto::CommitOffsetsRequest> {
        let offsets: Vec<_> = self.offsets.iter().collect();
        let parts = offsets.chunks(super::commits::MAX_PARTITIONS);
        parts.map(|part| commit_request(&self.identity, self.epoch, part)).collect()
    }

    /// All requests were accepted.
    pub(crate) fn into_sent(self) -> SentOffsets {
        let offsets = self.offsets.into_iter().map(|(at, offset)| (at, offset.what.offset)).collect();
        SentOffsets { durable: self.durable, offsets: Durable { epoch: self.epoch, offsets } }
    }
}

impl SentOffsets {
    /// The transaction is committed.
    pub(crate) fn committed(&self) {
        // This fails if the consumer is dropped. Then nobody needs the result.
        let _ = self.durable.send(self.offsets.clone());
    }
}
