//! TLS for the services and the Rust SDK. [`Tls`] reads certificates from files, notices when the files
//! change, and opens encrypted connections.
#![forbid(unsafe_code)]

mod accept;
mod certificate;
mod connect;
mod error;
mod expiry;
mod files;
mod foreign;
mod load;
mod name;
#[cfg(test)]
mod openssl_tests;
mod read_ahead;
mod reload;
#[cfg(test)]
mod tests;
mod text;
mod trust;

pub use accept::Accepted;
pub use error::TlsError;
pub use expiry::Expiry;
pub use files::private_key;
pub use foreign::ForeignTls;
pub use load::{ServerOptions, crypto_provider, parse_cas, trusted_cas};
pub use name::{LOOPBACK_NAMES, OWN_CA_NAME, principal};
pub use read_ahead::ReadAhead;
pub use reload::Tls;
pub use text::{TextError, decode_text};

pub use tokio_rustls;

/// The most encrypted bytes that wait for the socket. With the 64 KiB of rustls, a large transfer needs four
/// times as many system calls, and wakes the peer as often. An idle connection has no buffer.
const WRITE_BYTES: usize = 256 << 10;
