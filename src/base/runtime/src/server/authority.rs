//! Accepts calls with any `:authority`.
//!
//! A gRPC client whose target lists several addresses sends the whole list as the authority. The HTTP/2 library
//! resets such a call, and has no setting for it. No gRPC port of Thalweg uses the authority, so it is overwritten
//! before the library reads it.
//!
//! The new value is as long as the encoded one. So its entry in the library's table of headers is not larger
//! than the client's, and the library has every entry that the client may refer to.

mod scan;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::net::BoxedIo;
use scan::Scanner;

/// An HTTP/2 connection after its preface. Readers get a valid authority in each call.
pub(super) struct AnyAuthority {
    io: BoxedIo,
    scanner: Scanner,
}

impl AnyAuthority {
    pub(super) fn new(io: BoxedIo) -> AnyAuthority {
        AnyAuthority { io, scanner: Scanner::default() }
    }
}

impl AsyncRead for AnyAuthority {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buf))?;
        self.scanner.scan(&mut buf.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for AnyAuthority {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&len[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Frames with each form of the field. `huffman` is the high bit of the value's length.
    fn frames(value: u8, huffman: u8) -> Vec<u8> {
        let lookalike = [0x41, 3, b'a', b',', b'b'];
        let fields = [
            // A size of the table, fields from the tables, and an empty authority.
            &[0x3f, 0xe1, 0x1f, 0x83, 0xff, 0x01, 0x01, huffman][..],
            &[0x41, huffman | 3, value, value, value],
            &[0x44, 5],
            &lookalike,
            &[0x40, 10],
            b":authority",
            &[huffman | 0x7f, 3],
            &[value; 130],
            &[0x10, 10],
            b":authoritx",
            &[0x81, b','],
            &[0x0f, 0x00, 1, b',', 0x11, huffman | 1, value],
        ]
        .concat();
        let (first, second) = fields.split_at(25);
        let padded = [&[5][..], &lookalike, first, &lookalike].concat();
        [frame(0, 0, &lookalike), frame(4, 0, &[]), frame(1, 0x28, &padded), frame(9, 4, second)].concat()
    }

    #[test]
    fn only_authorities_change_however_the_bytes_arrive() {
        for huffman in [0, 0x80] {
            let sent = frames(b',', huffman).repeat(2);
            for size in 1..=sent.len() {
                let (mut scanner, mut read) = (Scanner::default(), sent.clone());
                read.chunks_mut(size).for_each(|bytes| scanner.scan(bytes));
                assert_eq!(read, frames(b'x', 0).repeat(2), "in pieces of {size}");
            }
        }
    }
}
