//! Handles the leader's answers for a partition.

use super::batch::Batch;
use super::delivery::Written;
use super::error::DeliveryError;
use super::lane::Lane;
use super::shared::Shared;
use super::window::{Answer, Verdict};
use std::sync::Arc;
use thalweg_proto::{ApiError, Detail};
use thalweg_types::{ErrorCode, Retriable};

impl Lane {
    /// Reports that the oldest batch in flight is written.
    pub(super) fn deliver(&mut self, written: Written) {
        if let Verdict::Settled(mut batch) = self.window.answer(Answer::Written) {
            batch.delivered(written);
        }
    }

    /// Handles an error for the oldest batch in flight.
    pub(super) fn refused(&mut self, error: ApiError, shared: &Shared) {
        tracing::debug!(topic = %self.queue.topic, partition = %self.queue.partition, %error, "batch refused");
        // A sequence error is a consequence of an earlier failure, whose message tells more.
        let is_consequence =
            error.code == ErrorCode::OutOfOrderSequence || error.code == ErrorCode::UnknownProducerId;
        if !is_consequence || self.last_failure.is_none() {
            self.failed(format!("the last answer: {error}"), Some(error.code));
        }
        let answer = match error.code {
            // The batch was written earlier. The broker remembers its sequence, but not its offset.
            ErrorCode::DuplicateSequence => {
                return self.deliver(Written::UNKNOWN);
            }
            ErrorCode::OutOfOrderSequence
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
                if shared.config.idempotent() =>
            {
                Answer::Sequence
            }
            // An earlier batch waits for its retry, which this refusal must not prevent.
            _ if shared.config.stop_after_refusal && self.window.is_halted() => Answer::Retry,
            ErrorCode::MessageTooLarge => {
                if let Some(batch) = self.window.replace(Batch::split_if_many) {
                    self.fail_refused(batch, error, shared);
                }
                return;
            }
            _ if error.retriable() == Retriable::No => Answer::Fatal,
            _ => Answer::Retry,
        };
        if self.apply_leader_hint(&error, shared) {
            self.reroute.leader_named = true;
        } else {
            self.reroute.pause |= answer == Answer::Retry;
            self.reroute.refresh |= error.retriable() == Retriable::AfterRefresh;
        }
        let is_in_doubt = self.window.doubt_oldest(answer == Answer::Retry && error.maybe_written());
        let verdict = self.window.answer(answer);
        // Pause, so that a leader that refuses each new epoch is not asked without end.
        self.reroute.pause |= self.window.needs_epoch();
        if error.code == ErrorCode::OffsetConflict {
            self.backoff.reset();
            self.window.leave_gap();
        }
        let error = match is_in_doubt && error.may_fit_later() {
            true => ApiError::new(
                ErrorCode::WriteInterrupted,
                format!("an attempt without an answer may still be written. The last one: {}", error.message),
            ),
            false => error,
        };
        match verdict {
            Verdict::Settled(batch) => self.fail_refused(batch, error, shared),
            Verdict::AlreadyWritten(mut batch) => batch.delivered(Written::UNKNOWN),
            Verdict::Kept => {}
        }
    }

    /// Reports the refusal of a batch that has left the window.
    pub(super) fn fail_refused(&mut self, mut batch: Batch, error: ApiError, shared: &Shared) {
        if shared.config.stop_after_refusal {
            let later = ApiError::new(
                error.code,
                "not written, because an earlier record of its partition was refused",
            );
            self.stopped = Some(DeliveryError::Refused(Arc::new(later)));
        }
        batch.fail(DeliveryError::Refused(Arc::new(error)));
    }

    /// Applies the answer's hint about the partition's leader, if it has one.
    fn apply_leader_hint(&self, error: &ApiError, shared: &Shared) -> bool {
        let Some(Detail::NotLeader { leader, endpoint, epoch }) = &error.detail else { return false };
        let (topic, partition) = (self.queue.topic.as_str(), self.queue.partition);
        shared.client.cache().apply_leader_hint(topic, partition, *leader, endpoint, *epoch)
    }
}
