//! Checks the partitions that a client assigns to a FetchStream. A partition that it may not read gets an
//! error, and the others are read.

use super::Access;
use futures_util::future::Either;
use futures_util::{Stream, StreamExt, stream};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{MAX_RESOURCE_NAME_LEN, Operation, Resource};
use tokio::sync::mpsc;
use tonic::Status;

/// How many refused partitions may wait until the client reads their errors.
const MAX_WAITING_ERRORS: usize = 20_000;

type Message = Result<v1::FetchStreamResponse, Status>;

/// Serves a stream with `serve`, which gets only the partitions that the caller may read.
pub fn check_assignments<S, A, F>(
    access: Access,
    inbound: S,
    serve: F,
) -> impl Stream<Item = Message> + use<S, A, F>
where
    F: FnOnce(AllowedAssignments<S>) -> A,
    A: Stream<Item = Message> + Send + 'static,
{
    let (errors, refused) = mpsc::channel(MAX_WAITING_ERRORS);
    let is_checked = !matches!(access, Access::Unlimited);
    let answers = serve(AllowedAssignments { access, inbound, errors });
    if !is_checked {
        return Either::Left(answers);
    }
    Either::Right(stream::unfold((Box::pin(answers), refused), |(mut answers, mut refused)| async move {
        let message = tokio::select! {
            biased;
            Some(data) = refused.recv() => Ok(v1::FetchStreamResponse { data: Some(data) }),
            message = answers.next() => message?,
        };
        Some((message, (answers, refused)))
    }))
}

/// The messages of a client, without the partitions that it may not read.
pub struct AllowedAssignments<S> {
    access: Access,
    inbound: S,
    errors: mpsc::Sender<v1::PartitionData>,
}

impl<S> AllowedAssignments<S> {
    /// Removes the partitions that the caller may not read. Returns whether any are left.
    ///
    /// Errors: `INVALID_REQUEST` (a name is too long), `THROTTLED`.
    fn check(&self, assign: &mut v1::FetchStreamAssign) -> Result<bool, ApiError> {
        // The error of a partition contains the name of its topic, so such a name must end the stream.
        for wanted in assign.partitions.iter().filter(|wanted| wanted.topic.len() > MAX_RESOURCE_NAME_LEN) {
            self.access.check(Operation::Read, Resource::topic(&wanted.topic))?;
        }
        let mut all_told = true;
        assign.partitions.retain(|wanted| {
            let Err(error) = self.access.check(Operation::Read, Resource::topic(&wanted.topic)) else {
                return true;
            };
            let data = v1::PartitionData {
                topic: wanted.topic.clone(),
                partition: wanted.partition,
                next_offset: wanted.offset,
                tag: wanted.tag,
                error: Some(error.to_proto()),
                ..Default::default()
            };
            all_told &= self.errors.try_send(data).is_ok();
            false
        });
        if !all_told {
            let message = "too many partitions were refused, and their errors were not read";
            return Err(ApiError::new(ErrorCode::Throttled, message));
        }
        Ok(!assign.partitions.is_empty())
    }
}

impl<S> Stream for AllowedAssignments<S>
where
    S: Stream<Item = Result<v1::FetchStreamRequest, Status>> + Unpin,
{
    type Item = Result<v1::FetchStreamRequest, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            let mut message = ready!(this.inbound.poll_next_unpin(context));
            if let Some(Ok(v1::FetchStreamRequest { command: Some(Command::Assign(assign)) })) = &mut message
                && !matches!(this.access, Access::Unlimited)
                && !assign.partitions.is_empty()
            {
                match this.check(assign) {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(error) => return Poll::Ready(Some(Err(error.to_status()))),
                }
            }
            return Poll::Ready(message);
        }
    }
}
