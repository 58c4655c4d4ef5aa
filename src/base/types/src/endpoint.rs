//! The address of a service.

use crate::limits::MAX_HOST_LEN;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// The address of a service.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// A DNS name or an IP address (IPv6 without brackets). 1 to [`MAX_HOST_LEN`] bytes.
    pub host: String,
    /// The TCP port, never 0.
    pub port: u16,
}

/// The text is not a valid `host:port`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint is \"host:port\" with a port from 1 to 65535")]
pub struct EndpointError;

impl Endpoint {
    /// Checks the host and the port.
    pub fn new(host: &str, port: u16) -> Result<Endpoint, EndpointError> {
        let endpoint = Endpoint { host: host.to_owned(), port };
        if endpoint.is_valid() { Ok(endpoint) } else { Err(EndpointError) }
    }

    /// Whether the host and the port keep the rules of their fields.
    pub fn is_valid(&self) -> bool {
        let host = self.host.as_str();
        let plain =
            host.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b':' | b'[' | b']' | b'/' | b'@'));
        !host.is_empty()
            && host.len() <= MAX_HOST_LEN
            && self.port != 0
            && (plain || host.parse::<Ipv6Addr>().is_ok())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, port) = text.rsplit_once(':').ok_or(EndpointError)?;
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if bracketed.is_none() && host.contains(':') {
            return Err(EndpointError);
        }
        Endpoint::new(bracketed.unwrap_or(host), port.parse().map_err(|_| EndpointError)?)
    }
}
