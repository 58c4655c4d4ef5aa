//! Checks the commands of a group member on a Subscribe stream, and the records that it gets.

use super::Access;
use super::answers::FilteredAnswer;
use super::requests::CheckedRequest;
use futures_util::future::Either;
use futures_util::{Stream, StreamExt};
use thalweg_proto::v1;
use tonic::Status;

/// Serves a stream with `serve`. The stream ends with an error when the member sends a command that it may
/// not send.
pub fn check_member<S, A, F>(
    access: Access,
    inbound: S,
    serve: F,
) -> impl Stream<Item = Result<v1::SubscribeResponse, Status>> + use<S, A, F>
where
    F: FnOnce(Either<S, CheckedCommands>) -> A,
    S: Stream<Item = Result<v1::SubscribeRequest, Status>> + Send + Unpin + 'static,
    A: Stream<Item = Result<v1::SubscribeResponse, Status>>,
{
    if matches!(access, Access::Unlimited) {
        return Either::Left(serve(Either::Left(inbound)));
    }
    let commands = access.clone();
    let checked = inbound.map(move |command| {
        let command = command?;
        command.check(&commands)?;
        Ok(command)
    });
    Either::Right(serve(Either::Right(checked.boxed())).map(move |answer| {
        let mut answer = answer?;
        answer.filter(&access)?;
        Ok(answer)
    }))
}

/// The commands that the member may send.
pub type CheckedCommands = futures_util::stream::BoxStream<'static, Result<v1::SubscribeRequest, Status>>;
