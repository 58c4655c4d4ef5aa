//! The compression codecs of record batches. Decompression has a size limit.

mod deflate;
mod inflate;
mod permits;
#[cfg(test)]
mod tests;

pub use permits::{INFLATED_BYTES_WITHOUT_PERMIT, InflatePermit, MAX_INFLATE_PERMITS};

use std::fmt;
use std::io;
use std::str::FromStr;

/// A codec. The numbers are those in the batch's attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    /// Not compressed.
    #[default]
    None = 0,
    /// gzip (RFC 1952).
    Gzip = 1,
    /// snappy. Written in xerial's framing, as by Kafka's Java client. Read in that framing, or raw as
    /// written by librdkafka.
    Snappy = 2,
    /// LZ4 frame format with independent blocks of 64 KiB.
    Lz4 = 3,
    /// Zstandard (RFC 8878) at the default level.
    Zstd = 4,
}

/// The reason why data could not be decompressed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InflateError {
    /// The decompressed data is larger than allowed.
    #[error("the records inflate to more than {limit} bytes")]
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// The data is not valid for the codec.
    #[error("the records are not valid {codec}: {reason}")]
    Malformed {
        /// The codec.
        codec: Compression,
        /// The error message of the codec.
        reason: String,
    },
}

impl Compression {
    /// All codecs.
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// The codec with this number in a batch's attributes.
    pub const fn from_bits(bits: i16) -> Option<Compression> {
        match bits {
            0 => Some(Compression::None),
            1 => Some(Compression::Gzip),
            2 => Some(Compression::Snappy),
            3 => Some(Compression::Lz4),
            4 => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// The codec's number in a batch's attributes.
    pub const fn bits(self) -> i16 {
        self as i16
    }

    /// The name in configurations and on the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }

    /// Compresses `input` and appends the result to `out`.
    ///
    /// Errors: only those that the codec's library reports. There is no I/O that could fail.
    pub fn compress(self, input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Compression::None => {
                out.extend_from_slice(input);
                Ok(())
            }
            Compression::Gzip => deflate::gzip(input, out),
            Compression::Snappy => deflate::snappy(input, out),
            Compression::Lz4 => deflate::lz4(input, out),
            Compression::Zstd => deflate::zstd(input, out),
        }
    }

    /// Decompresses `input` into `out`, which is cleared first. The result has at most `limit` bytes.
    ///
    /// `out` grows to at most `limit` + 1 bytes, and the codec's state needs at most two LZ4 blocks (8 MiB),
    /// whatever size the input claims. After an error, the contents of `out` must not be used.
    pub fn inflate(self, input: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), InflateError> {
        out.clear();
        match self {
            Compression::None => {
                if input.len() > limit {
                    return Err(InflateError::TooLarge { limit });
                }
                out.extend_from_slice(input);
                Ok(())
            }
            Compression::Gzip => inflate::gzip(input, out, limit),
            Compression::Snappy => inflate::snappy(input, out, limit),
            Compression::Lz4 => inflate::lz4(input, out, limit),
            Compression::Zstd => inflate::zstd(input, out, limit),
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The text is not the name of a codec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a codec is none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCompression;

impl FromStr for Compression {
    type Err = UnknownCompression;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Compression::ALL.into_iter().find(|codec| codec.as_str() == name).ok_or(UnknownCompression)
    }
}
