//! FetchStream for clients that know only one broker. A [`Relay`] reads each partition from its leader, and
//! continues at the new leader when the leader changes.

use super::relay::{Relay, Skips};
use super::skip_notices::SkipNotices;
use crate::ClusterLogs;
use crate::logs::MAX_PARTITIONS;
use crate::read::{Format, fetch_stream, read_bound};
use crate::stream::{MessageStream, Stopping};
use futures_util::future::Either;
use futures_util::{FutureExt, StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::{ApiError, v1};
use tonic::Status;

/// While no more commands fit into a broker's queue: how often to check whether the broker has taken some.
const RECHECK: Duration = Duration::from_millis(5);

/// Serves one stream. This broker's own FetchStream serves streams with `ROUTING_LEADER_ONLY` and rejects
/// invalid ones.
pub fn serve(
    logs: Arc<ClusterLogs>,
    mut inbound: MessageStream<v1::FetchStreamRequest>,
) -> MessageStream<v1::FetchStreamResponse> {
    let opening = async move {
        let mut stopping = Stopping::of(&logs.local.engine);
        let first = tokio::select! {
            biased;
            () = stopping.wait() => None,
            first = inbound.next() => first,
        };
        match &first {
            Some(Ok(v1::FetchStreamRequest { command: Some(Command::Start(start)) }))
                if is_relayed(&logs, start) =>
            {
                let skips = if start.report_failures { Skips::Never } else { Skips::OnceRead };
                let relay = Relay::new(logs, *start, skips);
                let relayed =
                    Relayed { relay, skip_notices: SkipNotices::default(), inbound, stopping, done: false };
                Either::Right(stream::unfold(relayed, |mut relayed| async move {
                    let message = relayed.next().await?;
                    Some((message.map(|data| v1::FetchStreamResponse { data: Some(data) }), relayed))
                }))
            }
            _ => Either::Left(fetch_stream::serve(
                Arc::clone(&logs.local),
                Arc::clone(&logs.local.answers),
                stream::iter(first).chain(inbound).boxed(),
                MAX_PARTITIONS,
            )),
        }
    };
    opening.flatten_stream().boxed()
}

/// Whether to relay the stream. This broker's own stream reports what is wrong with an invalid `start`.
fn is_relayed(logs: &ClusterLogs, start: &v1::FetchStreamStart) -> bool {
    let any = v1::Routing::try_from(start.routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    let chunk = start.max_chunk_bytes.map_or(1, |bytes| bytes as usize);
    any && (1..=logs.local.config.limits.max_chunk_bytes).contains(&chunk)
        && Format::of(start.format).is_ok()
        && read_bound(start.isolation_level).is_ok()
}

struct Relayed {
    relay: Relay,
    skip_notices: SkipNotices,
    inbound: MessageStream<v1::FetchStreamRequest>,
    stopping: Stopping,
    done: bool,
}

impl Relayed {
    async fn next(&mut self) -> Option<Result<v1::PartitionData, Status>> {
        while !self.done {
            let room = self.relay.has_room();
            let message = tokio::select! {
                biased;
                () = self.stopping.wait() => {
                    self.done = true;
                    return Some(Err(errors::shutting_down().to_status()));
                }
                // Commands come first, so that a seek does not wait behind data that it makes useless.
                message = self.inbound.next(), if room => message,
                data = self.relay.next() => match self.skip_notices.pass(data) {
                    Some(data) => return Some(Ok(data)),
                    None => continue,
                },
                // Nothing signals that there is room again, so check again after a pause.
                () = tokio::time::sleep(RECHECK), if !room => continue,
            };
            match self.command(message) {
                Ok(()) => {}
                Err(status) => {
                    self.done = true;
                    return Some(Err(status));
                }
            }
        }
        None
    }

    fn command(&mut self, message: Option<Result<v1::FetchStreamRequest, Status>>) -> Result<(), Status> {
        let Some(message) = message else {
            self.done = true;
            return Ok(());
        };
        match message?.command {
            Some(Command::Start(_)) => Err(invalid("start", "start is the first message, once")),
            Some(Command::Assign(assign)) => self.assign(assign).map_err(Status::from),
            Some(Command::Unassign(unassign)) => {
                unassign.partitions.iter().for_each(|at| self.skip_notices.forget(&at.topic, at.partition));
                let partitions = unassign.partitions.into_iter();
                self.relay.unassign(partitions.map(|partition| (partition.topic, partition.partition)));
                Ok(())
            }
            Some(Command::Credit(more)) => {
                self.relay.allow(more);
                Ok(())
            }
            None => Err(invalid("command", "say start, assign, unassign or credit")),
        }
    }

    fn assign(&mut self, assign: v1::FetchStreamAssign) -> Result<(), ApiError> {
        let new = assign.partitions.iter().filter(|p| !self.relay.has(&p.topic, p.partition)).count();
        if assign.partitions.len() > MAX_PARTITIONS || self.relay.len() + new > MAX_PARTITIONS {
            return Err(ApiError::invalid(
                "assign.partitions",
                format!("at most {MAX_PARTITIONS} partitions on one stream"),
            ));
        }
        assign.partitions.iter().for_each(|at| self.skip_notices.forget(&at.topic, at.partition));
        self.relay.assign(assign.partitions);
        Ok(())
    }
}

fn invalid(field: &str, message: &str) -> Status {
    ApiError::invalid(field, message).to_status()
}
