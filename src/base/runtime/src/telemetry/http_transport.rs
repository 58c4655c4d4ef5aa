//! [`HttpTransport`]: sends OTLP requests as `http/protobuf`.

use std::error::Error;
use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use thalweg_tls::Tls;
use tokio::net::TcpStream;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::collector_tls::CollectorTls;
use crate::net::BoxedIo;

/// The largest answer that is read, as for gRPC.
const MAX_ANSWER_BYTES: usize = 4 << 20;
/// The statuses after which OTLP allows a retry.
const RETRIABLE: [u16; 4] = [429, 502, 503, 504];

type BoxError = Box<dyn Error + Send + Sync>;

/// The connection of one signal. It opens at its first use, and opens again after a failure.
#[derive(Debug)]
pub(super) struct HttpTransport {
    endpoint: Uri,
    path: String,
    files: Option<CollectorTls>,
    tls: OnceLock<Tls>,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl HttpTransport {
    /// Sends to `path` at the host of `endpoint`, with TLS if there are `files`.
    pub(super) fn new(endpoint: Uri, path: String, files: Option<CollectorTls>) -> HttpTransport {
        HttpTransport { endpoint, path, files, tls: OnceLock::new(), connection: None }
    }

    /// Sends one message and returns the answer. A failure has the gRPC status that means the same for retries.
    pub(super) async fn post(&mut self, headers: HeaderMap, message: Vec<u8>) -> Result<Bytes, Status> {
        let answer = self.exchange(headers, message).await;
        let answer = answer.map_err(|error| Status::unavailable(error.to_string()))?;
        if answer.status().is_success() {
            return Ok(answer.into_body());
        }
        let message = format!("POST {}: {}", self.path, answer.status());
        if !RETRIABLE.contains(&answer.status().as_u16()) {
            return Err(Status::failed_precondition(message));
        }
        let seconds =
            answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
        let delay = seconds.map(|seconds| Duration::from_secs(seconds.into()));
        Err(Status::with_error_details(Code::Unavailable, message, ErrorDetails::with_retry_info(delay)))
    }

    async fn exchange(&mut self, headers: HeaderMap, message: Vec<u8>) -> Result<Response<Bytes>, BoxError> {
        let mut request = Request::post(&self.path)
            .header(HOST, self.endpoint.authority().map_or("", |authority| authority.as_str()))
            .header(CONTENT_TYPE, "application/x-protobuf")
            .header(USER_AGENT, concat!("thalweg/", env!("CARGO_PKG_VERSION")))
            .body(Full::from(message))?;
        request.headers_mut().extend(headers);
        // A request that fails or is cancelled drops its connection.
        let mut connection = match self.connection.take() {
            Some(open) if !open.is_closed() => open,
            _ => self.connect().await?,
        };
        connection.ready().await?;
        let (head, body) = connection.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await?.to_bytes();
        self.connection = Some(connection);
        Ok(Response::from_parts(head, body))
    }

    async fn connect(&self) -> io::Result<SendRequest<Full<Bytes>>> {
        let port = self.endpoint.port_u16().unwrap_or(if self.files.is_some() { 443 } else { 80 });
        let address = format!("{}:{port}", self.endpoint.host().unwrap_or_default());
        let socket = TcpStream::connect(&address).await?;
        socket.set_nodelay(true)?;
        let stream: BoxedIo = match self.files.clone() {
            Some(files) => Box::new(files.load(&self.tls).await?.connect_http1(&address, socket).await?),
            None => Box::new(socket),
        };
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(sender)
    }
}
