//! Session streams: heartbeats and their answers on one stream. The end of the stream also shows that the
//! process may be gone. Shared by brokers and coordinators.

use crate::process_kind::{Incarnation, ProcessKind};
use crate::quorum::no_leader;
use crate::session_tracker::SessionTracker;
use futures_util::stream::{self, BoxStream, StreamExt};
use thalweg_proto::ApiError;
use thalweg_runtime::Shutdown;
use thalweg_types::{ErrorCode, MetadataVersion};
use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};

/// Maximum number of answers that wait to be sent.
const MAX_QUEUED_ANSWERS: usize = 4;

/// Handles the heartbeats of one kind of process.
pub trait HeartbeatHandler: Clone + Send + Sync + 'static {
    /// The kind of process.
    type Kind: ProcessKind;
    /// The request message on the stream.
    type Request: Send + 'static;
    /// The response message on the stream.
    type Response: Send + 'static;
    /// One heartbeat.
    type Heartbeat: Copy + Send + Sync;
    /// The answer to a heartbeat.
    type Answer: Copy + PartialEq + Send + Sync;

    /// Tracks the sessions of these processes.
    fn tracker(&self) -> &SessionTracker<Self::Kind>;
    /// Extracts the heartbeat from a request.
    fn heartbeat(request: Self::Request) -> Result<Self::Heartbeat, ApiError>;
    /// Wraps an answer in a response message.
    fn response(answer: Self::Answer) -> Self::Response;
    /// Stores what a request contains besides the heartbeat.
    fn note(&self, _: &Self::Request) {}
    /// The process that sent the heartbeat.
    fn sender(heartbeat: &Self::Heartbeat) -> Incarnation<Self::Kind>;
    /// Whether the heartbeat says that the process is stopping.
    fn is_stopping(heartbeat: &Self::Heartbeat) -> bool;
    /// Whether to send another answer as soon as it changes, without waiting for the next heartbeat.
    fn is_pending(heartbeat: &Self::Heartbeat, answer: &Self::Answer) -> bool;
    /// Handles a heartbeat and does what it asks for.
    fn take(&self, heartbeat: Self::Heartbeat)
    -> impl Future<Output = Result<Self::Answer, ApiError>> + Send;
    /// Called after the stream of a stopping process has ended, with its last heartbeat and answer.
    fn after_shutdown(&self, _: Self::Heartbeat, _: Self::Answer) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// The answer according to the current image. An error ends the stream.
    fn answer(&self, heartbeat: &Self::Heartbeat) -> Result<Self::Answer, ApiError>;
}

/// Handles heartbeats from a stream and answers each. Also sends an answer when it changes.
pub fn serve<S: HeartbeatHandler>(
    handler: S,
    inbound: Streaming<S::Request>,
    shutdown: Shutdown,
) -> BoxStream<'static, Result<S::Response, Status>> {
    let (answers, receiver) = mpsc::channel(MAX_QUEUED_ANSWERS);
    let changed = handler.tracker().quorum().published().feed.version();
    let session = Session { handler, changed, inbound, answers, sender: None, last: None };
    tokio::spawn(session.run(shutdown));
    stream::unfold(receiver, |mut receiver| async { receiver.recv().await.map(|answer| (answer, receiver)) })
        .boxed()
}

/// The stream of one process.
struct Session<S: HeartbeatHandler> {
    handler: S,
    changed: watch::Receiver<MetadataVersion>,
    inbound: Streaming<S::Request>,
    answers: mpsc::Sender<Result<S::Response, Status>>,
    /// The process that owns the stream. It cannot change.
    sender: Option<Incarnation<S::Kind>>,
    /// The last heartbeat and its answer.
    last: Option<(S::Heartbeat, S::Answer)>,
}

/// Why a stream ended.
enum Ended {
    /// The other side closed it or disconnected.
    Broken,
    /// This controller ended it, with an error for the other side if there is one.
    Here(Option<ApiError>),
}

impl From<ApiError> for Ended {
    fn from(error: ApiError) -> Ended {
        Ended::Here(Some(error))
    }
}

impl<S: HeartbeatHandler> Session<S> {
    async fn run(mut self, shutdown: Shutdown) {
        let mut status = self.handler.tracker().quorum().status();
        let ended = loop {
            let pending =
                self.last.as_ref().is_some_and(|(heartbeat, answer)| S::is_pending(heartbeat, answer));
            let done = tokio::select! {
                next = self.inbound.message() => match next {
                    Ok(Some(request)) => self.take(request).await,
                    Ok(None) | Err(_) => Err(Ended::Broken),
                },
                changed = self.changed.changed(), if pending => match changed {
                    Ok(()) => self.send_change().await,
                    Err(_) => Err(Ended::Here(None)),
                },
                changed = status.changed() => match changed {
                    Ok(()) if status.borrow_and_update().serving => Ok(()),
                    _ => Err(no_leader().into()),
                },
                () = shutdown.triggered() => {
                    let message = "this controller is stopping; ask another";
                    Err(ApiError::new(ErrorCode::ShuttingDown, message).into())
                }
            };
            if let Err(ended) = done {
                break ended;
            }
        };
        if let Ended::Here(Some(error)) = &ended {
            // The other side may already be gone.
            let _ = self.answers.send(Err(error.to_status())).await;
        }
        let stopping = self.last.is_some_and(|(heartbeat, _)| S::is_stopping(&heartbeat));
        if let Some(sender) = self.sender {
            self.handler.tracker().closed(sender, matches!(ended, Ended::Broken) && !stopping);
        }
        if let (true, Ended::Broken, Some((heartbeat, answer))) = (stopping, ended, self.last) {
            self.handler.after_shutdown(heartbeat, answer).await;
        }
    }

    async fn take(&mut self, request: S::Request) -> Result<(), Ended> {
        self.handler.note(&request);
        let heartbeat = S::heartbeat(request)?;
        let sender = S::sender(&heartbeat);
        if self.sender.is_some_and(|known| known != sender) {
            let message = format!("a session belongs to one incarnation of one {}", S::Kind::NAME);
            return Err(ApiError::invalid(S::Kind::ID_FIELD, message).into());
        }
        let answer = self.handler.take(heartbeat).await?;
        if self.sender.is_none() {
            self.sender = Some(sender);
            self.handler.tracker().opened(sender);
        }
        self.last = Some((heartbeat, answer));
        self.send(answer).await
    }

    async fn send_change(&mut self) -> Result<(), Ended> {
        let Some((heartbeat, before)) = self.last else { return Ok(()) };
        let answer = self.handler.answer(&heartbeat)?;
        if answer == before {
            return Ok(());
        }
        self.last = Some((heartbeat, answer));
        self.send(answer).await
    }

    async fn send(&self, answer: S::Answer) -> Result<(), Ended> {
        self.answers.send(Ok(S::response(answer))).await.map_err(|_| Ended::Broken)
    }
}
