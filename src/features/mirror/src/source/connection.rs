//! [`Connection`]: sends requests to one broker of a source, one at a time.

use crate::problem::Problem;
use bytes::{BufMut, Bytes, BytesMut};
use std::io;
use std::time::Duration;
use thalweg_kafka::source::{self as wire, Request, Versions, WireError};
use thalweg_runtime::Dialer;
use thalweg_runtime::net::BoxedIo;
use thalweg_tls::ForeignTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

/// The time limit for opening a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);
/// A connection is given up if a request or a response makes no progress for this time.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The time limit of a whole call.
const CALL_TIME: Duration = Duration::from_secs(300);
/// A connection that was unused for this time is not used again.
const MAX_IDLE: Duration = Duration::from_secs(30);
/// The most memory that is reserved for a response before its bytes arrive.
const MAX_RESERVED: usize = 9 << 20;

/// A connection. It must be dropped after an error, and after a call that was not awaited to its end.
pub struct Connection {
    address: String,
    stream: BoxedIo,
    /// `None` until the broker has told them.
    versions: Option<Versions>,
    correlation_id: i32,
    used_at: Instant,
}

impl Connection {
    /// Connects, and asks for the broker's versions.
    pub async fn open(
        dialer: &Dialer,
        tls: Option<&ForeignTls>,
        address: &str,
    ) -> Result<Connection, Problem> {
        let connecting = async {
            let stream = dialer.connect_plain(address).await?;
            Ok::<BoxedIo, io::Error>(match tls {
                Some(tls) => Box::new(tls.connect(address, stream).await?),
                None => stream,
            })
        };
        let stream = within(CONNECT_TIME, connecting).await;
        let stream =
            stream.map_err(|error| Problem::transient(format!("cannot connect to {address}: {error}")))?;
        let mut connection = Connection {
            address: address.to_owned(),
            stream,
            versions: None,
            correlation_id: 0,
            used_at: Instant::now(),
        };
        let versions = connection.call(&wire::api_versions()).await.map_err(|problem| {
            // With TLS 1.3, a server refuses a certificate only after the handshake.
            let other = if tls.is_some() { "need another client certificate" } else { "need TLS" };
            Problem::transient(format!(
                "{}; is it a port for Kafka's protocol, and does it {other}?",
                problem.message
            ))
        })?;
        connection.versions = Some(versions);
        Ok(connection)
    }

    /// The broker's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether it was used a moment ago.
    pub fn is_fresh(&self) -> bool {
        self.used_at.elapsed() < MAX_IDLE
    }

    /// Ends Kafka's protocol on this connection, and returns it for gRPC.
    pub async fn into_grpc(mut self) -> Result<BoxedIo, Problem> {
        self.call(&wire::begin_grpc()).await?;
        Ok(self.stream)
    }

    /// Sends a request, and waits for its response.
    pub async fn call<T>(&mut self, request: &Request<T>) -> Result<T, Problem> {
        let Some(request) = self.versions.as_ref().map_or(Some(request), |versions| versions.served(request))
        else {
            return Err(Problem::permanent(format!(
                "{} does not serve the needed version of {}; a mirror needs Kafka 3.1 or later",
                self.address,
                request.name()
            )));
        };
        let response = within(CALL_TIME, self.exchange(request)).await;
        self.used_at = Instant::now();
        response.map_err(|error| {
            Problem::transient(format!("{} at {} has failed: {error}", request.name(), self.address))
        })
    }

    async fn exchange<T>(&mut self, request: &Request<T>) -> io::Result<T> {
        let malformed = |error: WireError| io::Error::other(format!("the response is not valid: {error}"));
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = request.encode(self.correlation_id).map_err(io::Error::other)?;
        within(STALL_TIME, self.stream.write_all(&frame)).await?;
        within(STALL_TIME, self.stream.flush()).await?;
        let prefix = self.read(4).await?;
        let len = request.response_len([prefix[0], prefix[1], prefix[2], prefix[3]]).map_err(malformed)?;
        let response = self.read(len).await?;
        request.decode(self.correlation_id, response).map_err(malformed)
    }

    async fn read(&mut self, len: usize) -> io::Result<Bytes> {
        let mut bytes = BytesMut::with_capacity(len.min(MAX_RESERVED));
        while bytes.len() < len {
            let missing = len - bytes.len();
            bytes.reserve(missing.min(MAX_RESERVED));
            if within(STALL_TIME, self.stream.read_buf(&mut (&mut bytes).limit(missing))).await? == 0 {
                return Err(io::Error::other("the broker has closed the connection"));
            }
        }
        Ok(bytes.freeze())
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| Err(io::Error::other(format!("no answer within {} s", limit.as_secs())));
    timeout(limit, work).await.unwrap_or_else(late)
}
