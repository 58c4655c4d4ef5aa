//! A small HTTP/1.0 client. Each request has its own connection, and the answer ends with it.

use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// An answer.
#[derive(Debug)]
pub struct HttpAnswer {
    /// Such as 200.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpAnswer {
    /// The value of a header, whose name has only small letters.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The body as JSON, or null.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// Sends a request. `line` is its method and path, and each header is a whole line. The host is `localhost` unless a
/// header names another.
pub async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    line: &str,
    headers: &[&str],
    body: &[u8],
) -> io::Result<()> {
    let length = format!("content-length: {}", body.len());
    let is_unset =
        |default: &&str| !headers.iter().any(|set| set.split(':').next() == default.split(':').next());
    let headers = ["host: localhost", &length].into_iter().filter(is_unset).chain(headers.iter().copied());
    let head = format!("{line} HTTP/1.0\r\n{}\r\n\r\n", Vec::from_iter(headers).join("\r\n"));
    stream.write_all(&[head.as_bytes(), body].concat()).await
}

/// Sends a request as [`send`] does, and reads the whole answer.
pub async fn call(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    line: &str,
    headers: &[&str],
    body: &[u8],
) -> io::Result<HttpAnswer> {
    send(&mut stream, line, headers, body).await?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    let status =
        head.split(' ').nth(1).and_then(|status| status.parse().ok()).ok_or(io::ErrorKind::InvalidData)?;
    Ok(HttpAnswer { status, head, body: bytes.split_off(end + 4) })
}
