//! Reads the first bytes of a connection. Connections that do not start with HTTP/2's preface are closed
//! before they use further resources.

use super::LogLimit;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use http::Version;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::net::BoxedIo;
use crate::server::authority::AnyAuthority;
use crate::server::linger;
use crate::server::unread::Unread;

/// The first bytes of every HTTP/2 client (RFC 9113, 3.4).
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The answer to a request in HTTP/1.
const HTTP1_ANSWER: &str = "HTTP/1.1 505 HTTP Version Not Supported\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
    This is a Thalweg server, and this port speaks gRPC over HTTP/2. Use the command `thalweg`, a gRPC client, or grpcurl.\n\
    The web console and the HTTP API have the port of --http-listen.\n";

/// Limits the warnings about Kafka's clients.
static KAFKA_CLIENTS: LogLimit = LogLimit::new();

/// Waits for the preface, which readers of the result get again. Returns `Ok(None)` if the peer closes the
/// connection without sending anything, as port probes do. Fails if the peer sends something else, unless that is
/// HTTP/1 and the port `is_web`. Such a port needs the true `:authority`.
pub(super) async fn read_preface(
    mut io: BoxedIo,
    remote: Option<SocketAddr>,
    is_web: bool,
) -> io::Result<Option<(Unread, Version)>> {
    let mut seen = [0; PREFACE.len()];
    let mut len = 0;
    while len < PREFACE.len() {
        let read = io.read(&mut seen[len..]).await?;
        if read == 0 {
            return if len == 0 { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
        len += read;
        if seen[..len] != PREFACE[..len] {
            // A request in HTTP/1 begins with its method.
            if seen[0].is_ascii_uppercase() {
                if is_web {
                    return Ok(Some((
                        Unread::new(Bytes::copy_from_slice(&seen[..len]), io),
                        Version::HTTP_11,
                    )));
                }
                io.write_all(HTTP1_ANSWER.as_bytes()).await?;
                linger::close(io).await;
            }
            // A request in Kafka's protocol begins with its length in 4 bytes, and a client's first one is short.
            if seen[0] == 0 && KAFKA_CLIENTS.is_due() {
                tracing::warn!(
                    ?remote,
                    "a client seems to speak Kafka's protocol, and this port speaks gRPC; use the port of --kafka-listen"
                );
            }
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer does not speak HTTP/2"));
        }
    }
    let io = if is_web { io } else { Box::new(AnyAuthority::new(io)) };
    Ok(Some((Unread::new(Bytes::from_static(PREFACE), io), Version::HTTP_2)))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    async fn after(bytes: &[u8]) -> io::Result<Option<Unread>> {
        let (mut client, server) = tokio::io::duplex(64);
        client.write_all(bytes).await.unwrap();
        drop(client);
        Ok(read_preface(Box::new(server), None, false).await?.map(|(io, _)| io))
    }

    #[tokio::test]
    async fn readers_get_the_preface_again() {
        let bytes = [PREFACE.as_slice(), b"rest"].concat();
        let mut io = after(&bytes).await.unwrap().unwrap();
        let mut read = Vec::new();
        // Small reads, so that the preface is read in several pieces.
        let mut small = [0; 5];
        loop {
            let len = io.read(&mut small).await.unwrap();
            if len == 0 {
                break;
            }
            read.extend_from_slice(&small[..len]);
        }
        assert_eq!(read, bytes);
    }

    #[tokio::test]
    async fn a_connection_without_the_preface_is_refused() {
        assert!(after(b"").await.unwrap().is_none());
        for bytes in
            [&b"GET / HTTP/1.1\r\n\r\n"[..], b"PRI * HTTP/2.0", b"\0", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r!"]
        {
            assert!(after(bytes).await.is_err(), "{bytes:?}");
        }
    }
}
