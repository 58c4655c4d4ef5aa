//! Writes dead letters to their topics again.
//!
//! ```text
//!   start ─► read letters ─► claim at the coordinator ─► write copies ─► finish at the coordinator
//!                 ▲                                                                  │
//!                 └───────────────────── the client's next call ◄────────────────────┘
//! ```

mod merge;
mod plan;
mod read;
mod start;
mod verify;
mod write;

use crate::Queues;
use crate::dead_calls::check_selection;
use plan::RedrivePlan;
use read::Chunk;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::decode::weight;
use thalweg_cluster_logs::errors::shutting_down;
use thalweg_coordinator_client::unexpected_reply;
use thalweg_metadata::TopicImage;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ClaimLetters, FinishLetters, LettersReply, QueuedPartition};
use thalweg_proto::v1::{RedriveDeadLettersRequest, RedriveDeadLettersResponse, RedrivePosition};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{PartitionId, Retriable, TopicId, TopicIdPartition};
use tokio::time::Instant;

/// How long one call writes copies at most.
const WRITE_TIME: Duration = Duration::from_secs(5);
/// How long the broker tries to tell the coordinator what it has written, also after the call has ended.
const FINISH_TIME: Duration = Duration::from_secs(60);
/// The pause of a call that finds another redrive at work.
const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// One call of a redrive.
struct Redrive {
    queues: Arc<Queues>,
    caller: Caller,
    request: RedriveDeadLettersRequest,
}

impl Queues {
    /// Serves RedriveDeadLetters.
    pub fn redrive_dead_letters<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        mut request: RedriveDeadLettersRequest,
    ) -> CallFuture<'a, RedriveDeadLettersResponse> {
        Box::pin(async move {
            check_selection(&self.context, &request.topic, request.partition, request.offset)?;
            let resume = request.resume.take();
            let redrive = Redrive { queues: Arc::clone(self), caller: caller.clone(), request };
            match resume {
                None => redrive.start().await,
                Some(position) => redrive.resume(position).await,
            }
        })
    }
}

impl Redrive {
    /// Handles the next letters of one partition.
    async fn resume(self, mut position: RedrivePosition) -> Result<RedriveDeadLettersResponse, ApiError> {
        let topic = self.topic_of(&position)?;
        let Some((index, chunk)) = self.next_chunk(&topic, &position).await? else {
            return Ok(RedriveDeadLettersResponse::default());
        };
        self.caller.access.charge_read_quota(chunk.records.iter().map(weight).sum());
        // A task of its own, so that a client that goes away leaves no claims behind.
        let sending = tokio::spawn(self.send(chunk, position.redrive_id));
        let (response, next_offset) = sending.await.map_err(|_| shutting_down())??;
        position.next_offsets[index] = next_offset;
        Ok(RedriveDeadLettersResponse { resume: unless_complete(position), ..response })
    }

    /// Claims letters, writes them, and reports that. Also returns the offset at which the next call reads.
    async fn send(
        self,
        chunk: Chunk,
        redrive_id: u64,
    ) -> Result<(RedriveDeadLettersResponse, i64), ApiError> {
        let Chunk { partition, offsets, records, charge: _charge } = chunk;
        let sent_end = self.sent_by_older_versions(&partition).await?;
        let mut plan = RedrivePlan::new(partition.clone(), offsets.clone());
        let mut letters = plan.select(records, &self.request, &self.caller.access);
        self.identify(&mut letters).await?;
        let claim = ClaimLetters {
            redrive_id,
            partition: Some(partition),
            letters: letters.iter().map(plan::reference).collect(),
        };
        let (reply, _) =
            self.queues.ask(&self.caller, &self.request.group_id, Step::ClaimLetters(claim)).await?;
        let claimed = reply.letters.ok_or_else(unexpected_reply)?;
        let interrupted = reply.dead.unwrap_or_default().ranges;
        if claimed.is_busy {
            tokio::time::sleep(BUSY_PAUSE).await;
            return Ok((RedriveDeadLettersResponse::default(), offsets.start));
        }
        if claimed.states().count() != letters.len() {
            return Err(unexpected_reply());
        }
        let copies = plan.decide(letters, &claimed, sent_end, &interrupted, &self.request);
        let written = self.write(copies, &mut plan, self.caller.cap(Instant::now() + WRITE_TIME)).await;
        let (finished, response) = if written.is_ok() { plan.complete() } else { plan.interrupted() };

        let finish = Step::FinishLetters(FinishLetters { redrive_id, partitions: vec![finished] });
        self.ask(&Caller::of_broker(Instant::now() + FINISH_TIME), finish).await?;
        match written {
            Ok(()) => Ok((response, offsets.end)),
            Err(error) if response.records > 0 && error.retriable() != Retriable::No => {
                Ok((response, offsets.start))
            }
            Err(error) => Err(error),
        }
    }

    /// The dead-letter topic of a position that the client has sent.
    fn topic_of(&self, position: &RedrivePosition) -> Result<Arc<TopicImage>, ApiError> {
        let invalid = || ApiError::invalid("resume", "it does not fit the dead-letter topic; begin again");
        let id = TopicId(position.topic_id[..].try_into().map_err(|_| invalid())?);
        let topic = self.queues.context.metadata.image().topic_by_id(id).cloned().ok_or_else(invalid)?;
        let resource = Resource::topic(topic.name.as_str());
        self.caller.access.check_unnamed(Operation::Read, resource, "the dead-letter topic")?;
        if position.next_offsets.len() != position.end_offsets.len() {
            return Err(invalid());
        }
        Ok(topic)
    }

    async fn ask(&self, caller: &Caller, step: Step) -> Result<LettersReply, ApiError> {
        let (reply, _) = self.queues.ask(caller, &self.request.group_id, step).await?;
        reply.letters.ok_or_else(unexpected_reply)
    }
}

fn partition_of(topic: &TopicImage, index: usize) -> QueuedPartition {
    QueuedPartition::new(
        &topic.name,
        TopicIdPartition { topic: topic.id, partition: PartitionId(index as i32) },
    )
}

/// The index and the remaining offsets of each partition with letters left.
fn remaining(position: &RedrivePosition) -> Vec<(usize, Range<i64>)> {
    let ranges = position.next_offsets.iter().zip(&position.end_offsets).map(|(next, end)| *next..*end);
    ranges.enumerate().filter(|(_, offsets)| !offsets.is_empty()).collect()
}

fn unless_complete(position: RedrivePosition) -> Option<RedrivePosition> {
    (!remaining(&position).is_empty()).then_some(position)
}
