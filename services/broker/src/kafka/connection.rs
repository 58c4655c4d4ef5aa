//! One connection. Its answers leave in the order of the requests.
//!
//! A Produce is appended as soon as it is read, also while earlier ones wait for their acknowledgements. Every
//! other request begins when all earlier ones are answered, and no request begins before it is answered.

use super::KafkaPort;
use super::call::Call;
use super::frames::{Frames, SMALL_BYTES};
use super::login::Login;
use super::mirror_source;
use super::socket::{self, Outgoing};
use crate::access::{CallOrigin, Caller, ClientAccess, Protocol};
use crate::kafka::metrics::KafkaMetrics;
use crate::operations::measure::{Measurement, worst};
use bytes::Bytes;
use futures_util::FutureExt;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::Fetcher;
use thalweg_kafka::{Answering, Greeted, Head, Kind, ProtocolError, Response, Session};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_runtime::server::Accepted;
use thalweg_types::ErrorCode;
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// The most requests that have begun and are not answered. Clients send 5.
const MAX_BEGUN: usize = 64;
/// How long the requests of a closed connection go on. A client may leave its group and close at once.
const AFTER_CLOSE: Duration = Duration::from_secs(1);

/// Why a connection ends.
#[derive(Debug)]
pub enum End {
    /// The peer has closed it, or it is broken.
    Closed,
    /// The peer has sent or read nothing for too long.
    Silent,
    /// A request was too slow while the broker was at its limit for incomplete requests.
    NoRoom,
    /// The credential of the peer has expired or was revoked.
    CredentialEnded,
    /// The peer has sent something that has no answer.
    Protocol(ProtocolError),
}

impl From<ProtocolError> for End {
    fn from(error: ProtocolError) -> End {
        End::Protocol(error)
    }
}

/// A request that has begun, and what must live until its response is sent.
struct Begun {
    api: &'static str,
    since: Instant,
    measurement: Measurement,
    answer: Answering,
    held: Held,
}

struct Held {
    /// `None` for a greeting.
    call: Option<Arc<Call>>,
    /// The bytes of the request, against the limit of the connection.
    _bytes: Charge,
    /// Lets the next request begin when it is dropped.
    _answered: Option<oneshot::Sender<()>>,
}

/// Serves a connection until it ends or the broker stops.
pub async fn serve(port: Arc<KafkaPort>, Accepted { io, remote, peer, handshake }: Accepted) {
    let _open = port.metrics.connection();
    let login = Login::new(&port, remote.map(|remote| remote.ip()), peer, handshake);
    let budget = Arc::clone(port.operations.answer_budget(CallOrigin::Client));
    let (mut from, mut to) = socket::split(io, port.server.stall_timeout, budget);
    let end = match serve_requests(&port, &mut from, &mut to, login).await {
        Ok(login) => mirror_source::serve(&port, to.join(from), login).await,
        Err(end) => end,
    };
    match end {
        End::Protocol(error) if port.warnings.is_due() => {
            tracing::warn!(?remote, %error, "a connection to the port for Kafka's protocol is closed");
        }
        End::Protocol(error) => tracing::debug!(?remote, %error, "a connection for Kafka's protocol ends"),
        end => tracing::debug!(?remote, ?end, "a connection for Kafka's protocol ends"),
    }
}

/// Serves Kafka's protocol. Returns the login if the connection goes on with gRPC.
async fn serve_requests<'a>(
    port: &KafkaPort,
    from: impl AsyncRead + Unpin,
    to: &mut Outgoing,
    login: Login<'a>,
) -> Result<Login<'a>, End> {
    let login_ended = login.ended();
    let fetcher = Arc::new(Fetcher::default());
    let (begun, to_answer) = mpsc::channel(MAX_BEGUN);
    let answering = answer_all(to, to_answer, &port.metrics);
    tokio::pin!(answering);
    let ends_with_connection = AtomicBool::new(false);
    let beginning = async {
        tokio::select! {
            ended = begin_all(port, from, login, &fetcher, begun, &ends_with_connection) => {
                (ended, if ends_with_connection.load(Ordering::Relaxed) { Duration::ZERO } else { AFTER_CLOSE })
            }
            end = login_ended => (Err(end), Duration::ZERO),
            () = port.operations.run_fetcher(&fetcher) => (Err(End::Closed), AFTER_CLOSE),
            () = port.shutdown.triggered() => (Err(End::Closed), port.server.drain_deadline),
        }
    };
    tokio::select! {
        biased;
        (ended, rest) = beginning => {
            // Even a timeout of zero lasts until the timer's next tick.
            if !rest.is_zero() {
                let _ = timeout(rest, &mut answering).await;
            }
            ended
        }
        end = &mut answering => Err(end),
    }
}

/// Reads the requests and begins them, up to a BeginGrpc. `ends_with_connection` gets that field of the newest one.
async fn begin_all<'a>(
    port: &KafkaPort,
    from: impl AsyncRead + Unpin,
    mut login: Login<'a>,
    fetcher: &Arc<Fetcher>,
    begun: mpsc::Sender<Begun>,
    ends_with_connection: &AtomicBool,
) -> Result<Login<'a>, End> {
    let (mut frames, mut session) = (Frames::new(port, from), Session::new(Arc::clone(&port.settings)));
    let in_flight = ByteBudget::new(port.in_flight_bytes);
    let mut earlier: Option<oneshot::Receiver<()>> = None;
    let address = login.address;
    let measure = |api: Option<&str>| port.operations.requests().begin(Protocol::Kafka, api, address);
    loop {
        in_flight.room().await;
        // Reading on while a request waits shows when the peer closes the connection.
        let head = frames.head(&session, || in_flight.used() > 0).await;
        if let Err(End::Protocol(error)) = &head {
            count_refusal(&measure(frames.api_name()), None, error);
        }
        let head = head?;
        let measurement = measure(Some(head.name));
        let since = Instant::now();
        let mut call = None;
        if head.kind != Kind::Greeting {
            let access =
                login.access().await.inspect_err(|error| count_refusal(&measurement, None, error))?;
            measurement.identify(&access);
            let access = access.for_call(format_args!("kafka/{}", head.name));
            let caller = Caller { protocol: Protocol::Kafka, ..Caller::client(access, login.address, None) };
            call = Some(Arc::new(Call::new(
                Arc::clone(&port.operations),
                caller,
                head.kind,
                Arc::clone(fetcher),
            )));
        }
        // A request that cannot begin stays in the socket.
        let may_begin = async {
            if let Some(answered) = earlier.take() {
                let _ = answered.await;
            }
            if let Some(call) = &call {
                call.wait_for_quota(head.len).await;
            }
        };
        tokio::select! {
            biased;
            () = may_begin => {}
            () = frames.closed().then(|()| sleep(AFTER_CLOSE)) => return Err(End::Closed),
        }
        let slot = begun.reserve().await.map_err(|_| End::Closed)?;
        let frame = read_frame(port, &mut frames, head)
            .await
            .inspect_err(|end| count_incomplete(&measurement, end))?;
        ends_with_connection.store(head.ends_with_connection, Ordering::Relaxed);
        let bytes = in_flight.charge(frame.len());
        let refused = |error: &ProtocolError| count_refusal(&measurement, call.as_deref(), error);
        let (answer, refusal) = match &call {
            Some(call) => (session.begin(frame, Arc::<Call>::clone(call)).await.inspect_err(refused)?, None),
            None => {
                let Greeted { response, refusal } =
                    session.greet(frame, &mut login).await.inspect_err(refused)?;
                (std::future::ready(Ok(response)).boxed(), refusal.inspect(refused))
            }
        };
        let mut answered = None;
        if head.kind != Kind::Produce {
            let (sender, receiver) = oneshot::channel();
            (answered, earlier) = (Some(sender), Some(receiver));
        }
        let held = Held { call, _bytes: bytes, _answered: answered };
        slot.send(Begun { api: head.name, since, measurement, answer, held });
        refusal.map_or(Ok(()), Err)?;
        if head.begins_grpc {
            return Ok(login);
        }
    }
}

/// Counts a request that ends its connection.
fn count_refusal(measurement: &Measurement, call: Option<&Call>, error: &ProtocolError) {
    let causes = call.map(Call::take_errors).unwrap_or_default();
    match (error, worst(error.errors(&causes))) {
        (ProtocolError::RefusedWithoutAcks(_), Some(cause)) => measurement.end_dropped_write(&cause),
        (_, cause) => measurement.end(cause.as_ref()),
    }
}

/// Counts a request whose rest has not arrived in time.
fn count_incomplete(measurement: &Measurement, end: &End) {
    let error = match end {
        End::Silent => ApiError::new(ErrorCode::InvalidRequest, "the rest of the request did not arrive"),
        End::NoRoom => ApiError::new(ErrorCode::Throttled, "the broker has too many incomplete requests"),
        _ => return,
    };
    measurement.end(Some(&error));
}

/// Counts a request that has a response.
fn count_answer(measurement: &Measurement, call: Option<&Call>, response: &Response) {
    if response.failures.is_empty() {
        return measurement.end(None);
    }
    let causes = call.map(Call::take_errors).unwrap_or_default();
    measurement.end(worst(response.failures.errors(&causes)).as_ref());
}

/// Reads the rest of a request, when the broker has room for it.
async fn read_frame(
    port: &KafkaPort,
    frames: &mut Frames<'_, impl AsyncRead + Unpin>,
    head: Head,
) -> Result<Bytes, End> {
    let is_produce = head.kind == Kind::Produce;
    if is_produce {
        port.operations.room_for_writes().await;
    }
    let frame = frames.whole(head.len).await?;
    if is_produce && head.len > SMALL_BYTES {
        // Others may have taken the room meanwhile. A request that waits counts like an incomplete one.
        let _waiting = port.half_received.charge(head.len - SMALL_BYTES);
        port.operations.room_for_writes().await;
    }
    // If this broker was paused, the client may have given up and used another one.
    if head.is_harmful_if_late(&frame) && frames.is_closed().await {
        return Err(End::Closed);
    }
    Ok(frame)
}

/// Waits for the answers and sends them. Those that are ready together share a write.
async fn answer_all(to: &mut Outgoing, mut begun: mpsc::Receiver<Begun>, metrics: &KafkaMetrics) -> End {
    let mut unsent = Unsent::default();
    let answering = async {
        loop {
            let Some(Begun { api, since, measurement, answer, held }) =
                unsent.send_unless_ready(to, begun.recv()).await?
            else {
                return Ok(());
            };
            let response = unsent.send_unless_ready(to, answer).await?;
            let call = held.call.as_deref();
            let response = response.inspect_err(|error| count_refusal(&measurement, call, error))?;
            count_answer(&measurement, call, &response);
            metrics.answered(api, since.elapsed());
            if let Some(call) = call {
                call.count_response(response.pieces.iter().map(Bytes::len).sum());
            }
            unsent.pieces.extend(response.pieces);
            unsent.held.push(held);
        }
    };
    let ended: Result<(), End> = answering.await;
    let sent = unsent.send(to).await;
    ended.and(sent).err().unwrap_or(End::Closed)
}

/// Responses that are not written to the socket yet.
#[derive(Default)]
struct Unsent {
    pieces: VecDeque<Bytes>,
    held: Vec<Held>,
}

impl Unsent {
    /// Waits for `next`. Sends the responses first, unless `next` is ready at once and they are few.
    async fn send_unless_ready<T>(
        &mut self,
        to: &mut Outgoing,
        next: impl Future<Output = T>,
    ) -> Result<T, End> {
        tokio::pin!(next);
        if !self.held.is_empty() {
            if self.held.len() < MAX_BEGUN
                && let Some(ready) = next.as_mut().now_or_never()
            {
                return Ok(ready);
            }
            self.send(to).await?;
        }
        Ok(next.await)
    }

    async fn send(&mut self, to: &mut Outgoing) -> Result<(), End> {
        // After an error the pieces are gone, so that none is sent twice.
        let mut pieces = std::mem::take(&mut self.pieces);
        to.send(&mut pieces).await?;
        self.pieces = pieces;
        self.held.drain(..).filter_map(|held| held.call).for_each(|call| call.read_ahead());
        Ok(())
    }
}
