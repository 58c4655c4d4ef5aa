//! A client that writes the frames of HTTP/2 itself, for calls that no gRPC library makes.

use crate::harness::{Certificates, within};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// The kinds of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;

// The flags of frames.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The reason of a reset: the client no longer needs the answer.
const CANCEL: u32 = 8;

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// A connection with TLS. Frames are collected, and sent together.
pub struct Frames {
    connection: Box<dyn Stream>,
    unsent: Vec<u8>,
    calls: u32,
}

impl Frames {
    /// Connects to `host:port`.
    pub async fn connect(files: &Certificates, address: &str) -> Frames {
        let tls = files.tls(None);
        let connection = within("connecting", tls.connect(address, || TcpStream::connect(address))).await;
        let mut frames =
            Frames { connection: Box::new(connection.unwrap()), unsent: PREFACE.to_vec(), calls: 0 };
        frames.add(SETTINGS, 0, 0, &[]);
        frames
    }

    /// Adds a call with one encoded message. Returns the number of its stream.
    pub fn call(&mut self, path: &str, token: Option<&str>, message: &[u8]) -> u32 {
        let stream = 2 * self.calls + 1;
        self.calls += 1;
        let credential = token.map(|token| format!("Bearer {token}"));
        let headers = [
            (":method", "POST"),
            (":scheme", "https"),
            (":authority", "localhost"),
            (":path", path),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let mut block = Vec::new();
        for (name, value) in
            headers.into_iter().chain(credential.as_deref().map(|text| ("authorization", text)))
        {
            // A header without compression: a zero, then the name and the value, each after its length.
            block.push(0);
            for text in [name, value] {
                assert!(text.len() < 127, "a longer text needs more than one byte for its length");
                block.push(text.len() as u8);
                block.extend_from_slice(text.as_bytes());
            }
        }
        self.add(HEADERS, END_HEADERS, stream, &block);
        self.add(
            DATA,
            END_STREAM,
            stream,
            &[&[0][..], &(message.len() as u32).to_be_bytes(), message].concat(),
        );
        stream
    }

    /// Adds the reset of a call.
    pub fn reset(&mut self, stream: u32) {
        self.add(RESET, 0, stream, &CANCEL.to_be_bytes());
    }

    /// Sends the frames, and waits until the server has read them. Fails if it closes the connection.
    pub async fn deliver(&mut self) -> io::Result<()> {
        self.add(PING, 0, 0, &[0; 8]);
        self.send().await?;
        while !matches!(self.receive().await?, (PING, ACK, ..)) {}
        Ok(())
    }

    /// Sends the frames, and waits for the end of a call. Returns whether the answer has a message. A refusal
    /// has none.
    pub async fn is_answered(&mut self, stream: u32) -> bool {
        self.send().await.unwrap();
        loop {
            match self.receive().await.unwrap() {
                (_, _, other, _) if other != stream => {}
                (DATA, _, _, 1..) => return true,
                (RESET, ..) => return false,
                (DATA | HEADERS, flags, ..) if flags & END_STREAM != 0 => return false,
                _ => {}
            }
        }
    }

    fn add(&mut self, kind: u8, flags: u8, stream: u32, body: &[u8]) {
        let len = (body.len() as u32).to_be_bytes();
        self.unsent.extend([&len[1..], &[kind, flags], &stream.to_be_bytes(), body].concat());
    }

    async fn send(&mut self) -> io::Result<()> {
        let bytes = std::mem::take(&mut self.unsent);
        within("sending frames", self.connection.write_all(&bytes)).await?;
        within("sending frames", self.connection.flush()).await
    }

    /// Reads a frame. Returns its kind, flags, stream and length.
    async fn receive(&mut self) -> io::Result<(u8, u8, u32, usize)> {
        let mut head = [0; 9];
        within("a frame", self.connection.read_exact(&mut head)).await?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        within("the rest of a frame", self.connection.read_exact(&mut body)).await?;
        Ok((kind, flags, u32::from_be_bytes(stream), body.len()))
    }
}
