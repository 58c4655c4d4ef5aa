//! Gives up the records of one lost segment, on an operator's request.

use super::leader::Leader;
use super::repair::live_offsets;
use super::task::StepError;
use crate::replicas::Partition;
use std::ops::Range;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset};
use tokio::sync::oneshot;

/// A request to a replica's task. Only that task changes the manifest.
#[derive(Debug)]
pub(super) struct SkipRequest {
    offset: Offset,
    response: oneshot::Sender<Result<Range<Offset>, ApiError>>,
}

/// Replaces the lost segment that contains `offset` with a gap, and returns the offsets of the gap. This
/// broker must lead the partition. Repeating the call succeeds.
///
/// Errors: `INVALID_REQUEST` unless the records are certainly lost.
pub async fn skip_lost_segment(partition: &Partition, offset: Offset) -> Result<Range<Offset>, ApiError> {
    if !partition.uses_tier() {
        return Err(not_in_store(partition, offset));
    }
    if partition.role().settings.is_mirror {
        let message =
            "a mirror must not lack records of its source; run `thalweg mirror recopy`, or promote it first";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    partition.tier().broker().map_err(|error| refusal(error.into()))?;
    let not_ready = || ApiError::new(ErrorCode::LeaderNotAvailable, "the leader is not ready; retry");
    let task = partition.tier().task().ok_or_else(not_ready)?;
    let (response, result) = oneshot::channel();
    task.send(SkipRequest { offset, response }).await.map_err(|_| not_ready())?;
    result.await.map_err(|_| not_ready())?
}

impl Leader<'_> {
    /// Serves a request, unless its caller has given up.
    pub(super) async fn serve(&mut self, request: SkipRequest) {
        if !request.response.is_closed() {
            let result = self.skip(request.offset).await;
            self.report_losses();
            drop(request.response.send(result));
        }
    }

    pub(super) async fn skip(&mut self, offset: Offset) -> Result<Range<Offset>, ApiError> {
        let manifest = self.prepare().await.map_err(refusal)?;
        let segment = match manifest.segments_from(offset).first() {
            Some(segment) if offset >= manifest.start() => segment,
            _ => return Err(not_in_store(self.partition, offset)),
        };
        let offsets = live_offsets(&manifest, segment);
        if segment.is_gap() {
            return Ok(offsets);
        }
        let first = offsets.start;
        let last = offsets.end.advance(-1);
        let records = format!("the records {first} to {last} of {}", self.subject);
        let not_lost = |reason| ApiError::invalid("offset", format!("{records} are not lost: {reason}"));
        match self.read_all(&manifest, segment).await {
            Ok(()) => return Err(not_lost("their object is readable")),
            Err(error) if error.is_loss() => {}
            Err(error) => return Err(refusal(error.into())),
        }
        if self.upload_again(&manifest, segment).await.map_err(refusal)? {
            return Err(not_lost("a replica had them, and they are uploaded again"));
        }
        self.replace_with_gap(&manifest, segment).await.map_err(refusal)?;
        tracing::warn!(partition = self.subject, %first, %last, "lost records are skipped on request");
        Ok(offsets)
    }
}

fn not_in_store(partition: &Partition, offset: Offset) -> ApiError {
    let at = partition.topic_partition();
    ApiError::invalid("offset", format!("the offset {offset} of {at} is not in the object store"))
}

fn refusal(error: StepError) -> ApiError {
    match error {
        StepError::Controllers(error) => error,
        error => ApiError::new(ErrorCode::InvalidRequest, format!("nothing was skipped: {error}")),
    }
}
