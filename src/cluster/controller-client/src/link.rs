//! [`Controllers`]: calls to the controllers. Each call goes to the controller that answered last, and on a
//! failure to the next one.

use super::addresses::Addresses;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::codec::MAX_IMAGE_BYTES;
use thalweg_proto::ApiError;
use thalweg_proto::calls::{AnyResponse, downcast, was_not_sent};
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_types::ErrorCode;
use thalweg_types::backoff::Backoff;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// The largest size of a message around a metadata image, in bytes.
const MESSAGE_SLACK: usize = 64 * 1024;

/// Opens a new connection to `host:port`. The error explains why the text is not an address.
pub type Dial = Arc<dyn Fn(&str) -> Result<Channel, String> + Send + Sync>;

/// The cluster's controllers: those of the configuration, and those that the metadata names.
pub struct Controllers {
    dial: Dial,
    addresses: Addresses,
    // One connection to each controller, for calls. The session and the metadata watch have their own.
    channels: Mutex<HashMap<Arc<str>, Channel>>,
    timing: Timing,
}

/// Time limits and pauses for calls to the controllers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Time limit for one call to one controller.
    pub call: Duration,
    /// Time limit for the answer that opens a session.
    pub session_answer: Duration,
    /// The pauses after failures.
    pub backoff: Backoff,
}

/// Whether to retry a failed call, which may have been carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// Always. Carrying out the call twice does no harm.
    Safe,
    /// Only if a controller has refused the call, or the call was not sent.
    IfRefused,
    /// Never. The caller must know the result of each attempt.
    Not,
}

/// The controller that an attempt calls.
#[derive(Debug, Clone)]
pub struct Target {
    /// The controller's address.
    pub address: Arc<str>,
    /// The connection for calls.
    pub channel: Channel,
}

impl Controllers {
    /// Sets the controllers' addresses, each as `host:port`. Connects at the first call. Fails with the first
    /// text that is not an address.
    pub fn new(configured: &[String], dial: Dial, timing: Timing) -> Result<Controllers, String> {
        for address in configured {
            dial(address)?;
        }
        Ok(Controllers { dial, addresses: Addresses::new(configured), channels: Mutex::default(), timing })
    }

    /// The controllers' addresses.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// The time limits and pauses.
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Adds the controllers that the metadata names.
    pub fn learn(&self, image: &MetadataImage) {
        if self.addresses.learn(image) {
            let known = self.addresses.all();
            self.channels.lock().retain(|address, _| known.contains(address));
        }
    }

    /// Opens a new connection that is not shared.
    pub fn own_channel(&self, address: &str) -> Result<Channel, ApiError> {
        (self.dial)(address).map_err(|error| unreachable(address, &error))
    }

    fn target(&self) -> Result<Target, ApiError> {
        let address = self.addresses.favourite();
        let mut channels = self.channels.lock();
        let channel = match channels.get(&address) {
            Some(channel) => channel.clone(),
            None => {
                let channel = self.own_channel(&address)?;
                channels.insert(Arc::clone(&address), channel.clone());
                channel
            }
        };
        Ok(Target { address, channel })
    }

    /// A client of the controllers' internal service.
    pub fn client(channel: &Channel) -> ControllerServiceClient<Channel> {
        ControllerServiceClient::new(channel.clone())
            .max_decoding_message_size(MAX_IMAGE_BYTES + MESSAGE_SLACK)
    }

    /// A client of the controllers' admin service.
    pub fn admin(channel: &Channel) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(channel.clone()).max_decoding_message_size(MAX_IMAGE_BYTES + MESSAGE_SLACK)
    }

    /// Makes a call to the preferred controller, and then to the others, for at most `within`.
    ///
    /// # Errors
    ///
    /// - The error that a controller answered.
    /// - `CONTROLLER_NOT_AVAILABLE` if no controller was reached.
    /// - `REQUEST_TIMED_OUT` if the called controller did not answer. The change may still happen.
    pub async fn call<T, F>(
        &self,
        repeat: Repeat,
        within: Duration,
        make: impl Fn(Target) -> F + Send + Sync,
    ) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send,
    {
        self.call_boxed(repeat, within, boxed(make)).await.map(downcast)
    }

    /// Returns the retry loop as a boxed future, so that it is compiled only in this crate.
    fn call_boxed<'a>(
        &'a self,
        repeat: Repeat,
        within: Duration,
        make: BoxedCall<'a>,
    ) -> BoxFuture<'a, Result<AnyResponse, ApiError>> {
        Box::pin(self.retry(repeat, within, make))
    }

    async fn retry(
        &self,
        repeat: Repeat,
        within: Duration,
        make: BoxedCall<'_>,
    ) -> Result<AnyResponse, ApiError> {
        let deadline = Instant::now() + within;
        let mut backoff = self.timing.backoff;
        let mut tried = 0;
        loop {
            let target = self.target()?;
            let address = Arc::clone(&target.address);
            let left = deadline.saturating_duration_since(Instant::now());
            let attempt = left.min(self.timing.call);
            let outcome = tokio::time::timeout(attempt, make(target)).await;
            let (error, refused) = match outcome {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) => match ApiError::from_status(&status) {
                    Some(error) if error.code == ErrorCode::ControllerNotAvailable => (error, true),
                    // The controller lost its leader during the call, or the Raft group did not agree in
                    // time.
                    Some(error) if error.code == ErrorCode::RequestTimedOut => (error, false),
                    Some(error) => return Err(error),
                    None if was_not_sent(&status) => (unreachable(&address, &status.to_string()), true),
                    None => (unanswered(&address, &status.to_string()), false),
                },
                Err(_) => (unanswered(&address, "no answer in time"), false),
            };
            self.addresses.turn_from(&address);
            tried += 1;
            let again = match repeat {
                Repeat::Safe => true,
                Repeat::IfRefused => refused,
                Repeat::Not => false,
            };
            // Tries the next controller at once, and pauses after each round over all of them.
            let wait = match tried % self.addresses.count() {
                0 => backoff.next_pause(rand::random()),
                _ => Duration::ZERO,
            };
            if !again || Instant::now() + wait >= deadline {
                return Err(error);
            }
            tracing::debug!(controller = %address, %error, "controller call failed; trying on");
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
        }
    }
}

impl fmt::Debug for Controllers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controllers").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// A function that makes one attempt of a call. It has no type parameters, so all methods share one copy of
/// the retry loop.
type BoxedCall<'a> = Box<dyn Fn(Target) -> BoxFuture<'a, Result<AnyResponse, Status>> + Send + Sync + 'a>;

fn boxed<'a, T, F>(make: impl Fn(Target) -> F + Send + Sync + 'a) -> BoxedCall<'a>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send + 'a,
{
    Box::new(move |target| {
        let attempt = make(target);
        Box::pin(async move {
            let response: AnyResponse = Box::new(attempt.await?);
            Ok(response)
        })
    })
}

/// A request with a gRPC timeout header, which tells the controller how long the caller waits. It asks for the
/// errors of single items in the response.
pub fn timed<T>(message: T, within: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ITEM_ERRORS_HEADER, MetadataValue::from_static(ITEM_ERRORS_IN_RESPONSE));
    request.set_timeout(within);
    request
}

/// The error for a controller that did not answer.
pub fn unreachable(address: &str, why: &str) -> ApiError {
    ApiError::new(
        ErrorCode::ControllerNotAvailable,
        format!("the controller at {address} gave no answer: {why}"),
    )
}

/// The error for a controller that may have received the call but did not answer.
fn unanswered(address: &str, why: &str) -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        format!(
            "the controller at {address} gave no answer: {why}; the change may still happen: look before you retry"
        ),
    )
}

/// Whether the status means that the controller cannot answer at the moment.
pub(super) fn is_unavailable(status: &Status) -> bool {
    // Only a status of the transport has a source. A stream that is reset has the code INTERNAL.
    let is_broken = status.code() == Code::Internal && std::error::Error::source(status).is_some();
    is_broken
        || matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::Unknown | Code::DeadlineExceeded
        )
}
