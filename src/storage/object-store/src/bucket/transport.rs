//! The HTTP client of a bucket, and its retries.
//!
//! Most requests fail quickly, because their callers report the error and try again. The requests of an
//! upload are retried for longer: if one part fails for good, the whole segment must be sent again.
//!
//! A request fails when it makes no progress, and not because a slow link makes it long.

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{Certificate, ClientOptions, RetryConfig};
use reqwest::{Method, StatusCode};
use ring::rand::{SecureRandom, SystemRandom};
use std::time::Duration;
use thalweg_types::backoff::Backoff;
use tokio::time::Instant;

/// The maximum number of retries by `object_store`.
const QUICK_RETRIES: usize = 3;
/// After this time, `object_store` does not retry a request.
const QUICK_RETRY_TIME: Duration = Duration::from_secs(10);
/// How long a request of an upload is retried. It exceeds [`QUICK_RETRY_TIME`], so the two kinds of retries
/// do not multiply.
const UPLOAD_RETRY_TIME: Duration = Duration::from_secs(30);
/// The minimum number of attempts for a request of an upload. A single timeout can use up the retry time.
const UPLOAD_ATTEMPTS: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// How long a request may make no progress, unless the user has set the option `timeout`.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// A request waits for its response as long as its body takes at this rate, in bytes per second. The system ends a
/// connection earlier if the body stops flowing.
const SLOWEST_UPLOAD: u32 = 16 << 10;
/// The endings of the keys that an upload writes. These objects never change, so a retry is always safe.
const UPLOADED: [&str; 4] = [".log", ".bundle", ".manifest", ".page"];

/// The retries that `object_store` makes for every request.
pub(super) fn quick_retries() -> RetryConfig {
    RetryConfig { max_retries: QUICK_RETRIES, retry_timeout: QUICK_RETRY_TIME, ..RetryConfig::default() }
}

/// Builds the HTTP clients for the store and for the services that issue credentials.
#[derive(Debug)]
pub(super) struct Connector {
    /// The CAs to trust besides those of the machine.
    pub private_cas: Vec<Certificate>,
    /// Whether the user has set the option `timeout`, which limits whole requests.
    pub has_timeout: bool,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options =
            self.private_cas.iter().cloned().fold(options.clone(), ClientOptions::with_root_certificate);
        let client = if self.has_timeout {
            connect(options)?
        } else {
            let options = options.with_timeout_disabled();
            HttpClient::new(ProgressLimits {
                without_body: connect(options.clone().with_read_timeout(IDLE_TIME))?,
                with_body: connect(options)?,
            })
        };
        Ok(HttpClient::new(UploadRetries(client)))
    }
}

fn connect(options: ClientOptions) -> object_store::Result<HttpClient> {
    let connector = ReqwestConnector::default();
    // The machine may have no CAs. Plain HTTP needs none, and HTTPS then reports an unknown issuer.
    connector.connect(&options).or_else(|_| connector.connect(&options.with_no_system_certificates(true)))
}

/// Ends the requests that make no progress. The client's limit for a read also runs while a body is sent, so
/// requests with a body need a client without it.
#[derive(Debug)]
pub(super) struct ProgressLimits {
    pub without_body: HttpClient,
    pub with_body: HttpClient,
}

#[async_trait]
impl HttpService for ProgressLimits {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let bytes = u32::try_from(request.body().content_length()).unwrap_or(u32::MAX);
        if bytes == 0 {
            return self.without_body.execute(request).await;
        }
        let exchange = async {
            // The responses to these requests are small.
            let (head, body) = self.with_body.execute(request).await?.into_parts();
            Ok(HttpResponse::from_parts(head, body.bytes().await?.into()))
        };
        let limit = IDLE_TIME + Duration::from_secs(1) * (bytes / SLOWEST_UPLOAD);
        tokio::time::timeout(limit, exchange)
            .await
            .map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?
    }
}

/// Retries the requests of uploads, with exponential backoff.
#[derive(Debug)]
pub(super) struct UploadRetries(pub HttpClient);

#[async_trait]
impl HttpService for UploadRetries {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !is_upload(&request) {
            return self.0.execute(request).await;
        }
        let begun = Instant::now();
        let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
        let mut attempts = 0;
        loop {
            let result = self.send(request.clone()).await;
            attempts += 1;
            let is_exhausted = attempts >= UPLOAD_ATTEMPTS && begun.elapsed() >= UPLOAD_RETRY_TIME;
            if is_exhausted || !is_transient(&result) {
                return result;
            }
            tracing::debug!(path = request.uri().path(), attempts, "retrying a request of an upload");
            tokio::time::sleep(backoff.next_pause(jitter())).await;
        }
    }
}

impl UploadRetries {
    /// Sends a request once. S3 reports a timeout with the status 400, which this changes to 408.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.execute(request).await?;
        if response.status() != StatusCode::BAD_REQUEST {
            return Ok(response);
        }
        let (mut head, body) = response.into_parts();
        let body = body.bytes().await?;
        if String::from_utf8_lossy(&body).contains("<Code>RequestTimeout</Code>") {
            head.status = StatusCode::REQUEST_TIMEOUT;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn is_upload(request: &HttpRequest) -> bool {
    // The client for Google encodes dots.
    let path = request.uri().path().replace("%2E", ".");
    [Method::PUT, Method::POST].contains(request.method()) && UPLOADED.iter().any(|end| path.ends_with(end))
}

fn is_transient(result: &Result<HttpResponse, HttpError>) -> bool {
    match result {
        Ok(response) => matches!(response.status().as_u16(), 408 | 429 | 500 | 502 | 503 | 504),
        // A refused connection or certificate means an outage, which is reported at once.
        Err(error) => error.kind() != HttpErrorKind::Connect,
    }
}

/// Returns a random number from 0 to 1.
fn jitter() -> f64 {
    let mut byte = [0];
    SystemRandom::new().fill(&mut byte).map_or(0.0, |()| f64::from(byte[0]) / 256.0)
}
