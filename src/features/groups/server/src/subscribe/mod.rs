//! Subscribe: a group member on one stream.
//!
//! ```text
//!   client ── commands ─────► ┌──────────────┐ ── heartbeats, commits ──► the coordinator
//!                             │ one task     │
//!   client ◄── two messages ──└──────────────┘ ◄── records, by credit ─── the leaders (relay)
//!              ahead
//! ```
//!
//! The task does not depend on the client's reading: it sends heartbeats even if the client does not read. It
//! takes data from the relay only when there is room for the client, and reads the client's next command only
//! when the earlier ones are on their way. So its memory is bounded, whatever the client and the servers do.

mod commits;
mod member;
mod partitions;
mod progress;

use super::options::Options;
use crate::Groups;
use futures_util::StreamExt;
use member::StreamMember;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors;
use thalweg_cluster_logs::stream::{MessageStream, Stopping};
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic_prost::prost::Message;

/// Messages that may wait for the transport.
const QUEUED_MESSAGES: usize = 2;
/// While no more commands fit into a leader's queue: how often to check whether the leader has taken some.
const RECHECK: Duration = Duration::from_millis(5);
/// How long a client may take to read the last messages after the stream has ended.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The default size of one message in bytes.
const DEFAULT_CHUNK_BYTES: u32 = 1024 * 1024;

/// A message that waits for the transport, with its memory.
type Queued = Result<(v1::SubscribeResponse, Charge), Status>;
type Out = mpsc::Sender<Queued>;

/// Serves one stream of this client.
pub fn serve(
    groups: Arc<Groups>,
    caller: Caller,
    inbound: MessageStream<v1::SubscribeRequest>,
) -> MessageStream<v1::SubscribeResponse> {
    let (out, answers) = mpsc::channel(QUEUED_MESSAGES);
    tokio::spawn(async move {
        // If the client disconnects, the member stays in the group until its session expires. The client may
        // come back.
        let lost = caller.access.clone().lost();
        let ended = tokio::select! {
            biased;
            // The transport notices lost rights only while the client reads. Without this, the heartbeats
            // would go on.
            error = lost => Err(error.to_status()),
            ended = run(groups, caller, inbound, &out) => ended,
            () = out.closed() => return,
        };
        if let Err(status) = ended {
            let _ = tokio::time::timeout(FLUSH_TIMEOUT, out.send(Err(status))).await;
        }
    });
    ReceiverStream::new(answers).map(|queued: Queued| queued.map(|(message, _charge)| message)).boxed()
}

async fn run(
    groups: Arc<Groups>,
    caller: Caller,
    mut inbound: MessageStream<v1::SubscribeRequest>,
    out: &Out,
) -> Result<(), Status> {
    let mut stopping = Stopping::new(groups.context.shutdown.clone());
    let first = tokio::select! {
        biased;
        () = stopping.wait() => return Err(errors::shutting_down().to_status()),
        first = inbound.next() => first,
    };
    let Some(first) = first.transpose()? else { return Ok(()) };
    let Some(Command::Start(start)) = first.command else {
        return Err(ApiError::invalid("start", "the first message must be start").to_status());
    };
    let (checked, fetch) = check(&groups, start)?;
    let mut guard = groups.member_streams.register(
        checked.options.group.clone(),
        checked.options.member.clone(),
        caller.access.principal().cloned(),
    );
    let mut member = StreamMember::new(Arc::clone(&groups), caller, checked, fetch);
    let mut inbound = Some(inbound);
    let mut room = None;
    loop {
        member.advance();
        if let Some(ended) = member.take_end() {
            drop(room);
            send_remaining(out, &mut member, &groups.context.answers).await;
            return ended.map_err(Status::from);
        }
        if room.is_some()
            && let Some(event) = member.next_event()
            && let Some(permit) = room.take()
        {
            let permit: mpsc::Permit<'_, _> = permit;
            permit.send(Ok(charged(event, &groups.context.answers)));
            continue;
        }
        let can_read = member.has_room();
        let wake = member.next_wake();
        let wake = if can_read { wake } else { wake.min(Instant::now() + RECHECK) };
        let has_room = room.is_some();
        let wants_room = member.has_something_to_send();
        tokio::select! {
            biased;
            () = stopping.wait() => return Err(errors::shutting_down().to_status()),
            () = guard.replaced() => return Err(taken_over().to_status()),
            // Commands come before data, so that a seek does not wait behind data that it makes useless.
            received = next_command(&mut inbound), if can_read => match received {
                Some(Ok(message)) => member.handle_command(message).map_err(Status::from)?,
                Some(Err(status)) => return Err(status),
                None => member.client_finished(),
            },
            permit = out.reserve(), if !has_room && wants_room => match permit {
                Ok(permit) => room = Some(permit),
                Err(_) => return Ok(()),
            },
            data = member.wait(has_room) => if let Some(data) = data {
                member.handle_data(data);
            },
            () = tokio::time::sleep_until(wake) => {}
        }
    }
}

/// The checked options of a stream, without those for the relay.
struct CheckedStart {
    options: Options,
    revoke_timeout: Duration,
}

fn check(
    groups: &Groups,
    start: v1::SubscribeStart,
) -> Result<(CheckedStart, v1::FetchStreamStart), ApiError> {
    let most = groups.context.config.limits.max_chunk_bytes;
    let chunk =
        start.max_chunk_bytes.unwrap_or(DEFAULT_CHUNK_BYTES.min(u32::try_from(most).unwrap_or(u32::MAX)));
    if chunk == 0 || chunk as usize > most {
        return Err(ApiError::invalid("start.max_chunk_bytes", format!("1 to {most} bytes")));
    }
    let options = Options::of(start.options, "start.options")?;
    let revoke_timeout = start.revoke_timeout_ms.map(|ms| Duration::from_millis(ms.into()));
    let revoke_timeout = revoke_timeout.unwrap_or(options.rebalance);
    if revoke_timeout.is_zero() || revoke_timeout > options.rebalance {
        let message = "1 ms to max_poll_interval_ms";
        return Err(ApiError::invalid("start.revoke_timeout_ms", message));
    }
    let fetch = v1::FetchStreamStart {
        report_failures: false,
        offsets_only: false,
        format: options.format,
        isolation_level: options.isolation,
        max_chunk_bytes: Some(chunk),
        routing: v1::Routing::AnyBroker as i32,
    };
    Ok((CheckedStart { options, revoke_timeout }, fetch))
}

async fn next_command(
    inbound: &mut Option<MessageStream<v1::SubscribeRequest>>,
) -> Option<Result<v1::SubscribeRequest, Status>> {
    let Some(stream) = inbound else { return std::future::pending().await };
    let received = stream.next().await;
    if received.is_none() {
        *inbound = None;
    }
    received
}

fn charged(event: Event, budget: &Arc<ByteBudget>) -> (v1::SubscribeResponse, Charge) {
    let message = v1::SubscribeResponse { event: Some(event) };
    let charge = budget.charge(message.encoded_len());
    (message, charge)
}

async fn send_remaining(out: &Out, member: &mut StreamMember, budget: &Arc<ByteBudget>) {
    let until = Instant::now() + FLUSH_TIMEOUT;
    while let Some(event) = member.next_event() {
        let message = Ok(charged(event, budget));
        if !matches!(tokio::time::timeout_at(until, out.send(message)).await, Ok(Ok(()))) {
            return;
        }
    }
}

fn taken_over() -> ApiError {
    let message = "another stream uses this member id; give each process its own member id";
    ApiError::new(ErrorCode::FencedMemberEpoch, message)
}
