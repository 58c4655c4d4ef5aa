//! Parses addresses. Each function can be the `value_parser` of a command-line flag.

use std::fmt;
use std::str::FromStr;

/// The largest number of addresses in a list.
pub const MAX_HOST_PORTS: usize = 1_000;

/// The longest host name (RFC 1035).
const MAX_HOST_LEN: usize = 253;

/// What is wrong with a value, and how to write it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text is not an address.
    #[error("`{text}` is not an address: {reason}; write HOST:PORT, as in broker-0:9092 or [::1]:9092")]
    HostPort {
        /// The text.
        text: String,
        /// The reason.
        reason: &'static str,
    },
}

/// A host (name or IP address) and a port. In text, an IPv6 address has brackets; in `host` it has none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HostPort {
    /// A host name, IPv4 address or IPv6 address. Never empty.
    pub host: String,
    /// The TCP port. When listening, 0 selects a free port.
    pub port: u16,
}

impl HostPort {
    /// Whether the text is a host and a port.
    pub fn is_valid(text: &str) -> bool {
        text.parse::<HostPort>().is_ok()
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for HostPort {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let fail = |reason| ParseError::HostPort { text: text.to_owned(), reason };
        let text = text.trim();
        let (host, port) = text.rsplit_once(':').ok_or_else(|| fail("the port is missing"))?;
        if text.contains("://") || text.contains('/') {
            return Err(fail("a scheme or path does not belong here"));
        }
        let host = if let Some(inner) = host.strip_prefix('[') {
            let inner = inner.strip_suffix(']').ok_or_else(|| fail("the bracket is not closed"))?;
            inner
                .parse::<std::net::Ipv6Addr>()
                .map_err(|_| fail("what stands in brackets is not an IPv6 address"))?;
            inner
        } else if host.contains(':') {
            return Err(fail("an IPv6 address needs brackets"));
        } else {
            host
        };
        if host.is_empty() {
            return Err(fail("the host is missing"));
        }
        if host.len() > MAX_HOST_LEN {
            return Err(fail("the host is longer than 253 characters"));
        }
        if !host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':')) {
            return Err(fail("the host holds characters that no host name has"));
        }
        // `parse` alone would also accept a plus sign.
        if port.is_empty() || !port.bytes().all(|b| b.is_ascii_digit()) {
            return Err(fail("the port is not a number"));
        }
        let port = port.parse().map_err(|_| fail("the port is over 65535"))?;
        Ok(Self { host: host.to_owned(), port })
    }
}

/// Parses `HOST:PORT[,HOST:PORT...]`: at least one address, at most [`MAX_HOST_PORTS`], and no duplicates.
pub fn parse_host_ports(text: &str) -> Result<Vec<HostPort>, ParseError> {
    let fail = |reason| ParseError::HostPort { text: text.to_owned(), reason };
    let mut found = Vec::new();
    for part in text.split(',') {
        if part.trim().is_empty() {
            return Err(fail("the list has an empty entry"));
        }
        let next: HostPort = part.parse()?;
        if found.contains(&next) {
            return Err(fail("the list names an address twice"));
        }
        if found.len() == MAX_HOST_PORTS {
            return Err(fail("the list is longer than 1000 addresses"));
        }
        found.push(next);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        for (text, host, port) in [
            ("broker-0:9092", "broker-0", 9092),
            ("127.0.0.1:0", "127.0.0.1", 0),
            (" my_host.svc.cluster.local:65535 ", "my_host.svc.cluster.local", 65535),
            ("[::1]:80", "::1", 80),
        ] {
            let parsed: HostPort = text.parse().unwrap();
            assert_eq!((parsed.host.as_str(), parsed.port), (host, port));
            assert_eq!(parsed.to_string(), text.trim());
        }
        for (text, reason) in [
            ("", "port is missing"),
            ("broker", "port is missing"),
            (":9092", "host is missing"),
            ("broker:", "not a number"),
            ("broker:+1", "not a number"),
            ("broker:65536", "over 65535"),
            ("http://broker:1", "scheme"),
            ("::1:9092", "brackets"),
            ("[::1:9092", "not closed"),
            ("[nope]:1", "IPv6"),
            ("a b:1", "characters"),
        ] {
            let error = text.parse::<HostPort>().unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains("HOST:PORT"), "{text}: {error}");
        }
        let long = format!("{}:1", "a".repeat(MAX_HOST_LEN + 1));
        assert!(long.parse::<HostPort>().unwrap_err().to_string().contains("253"));
    }

    #[test]
    fn address_lists() {
        let list = parse_host_ports("a:1, b:2,[::1]:3").unwrap();
        assert_eq!(list.iter().map(ToString::to_string).collect::<Vec<_>>(), ["a:1", "b:2", "[::1]:3"]);
        for (text, reason) in [("", "empty"), ("a:1,", "empty"), ("a:1,a:1", "twice"), ("a:1,b", "port")] {
            let error = parse_host_ports(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
        let many: Vec<_> = (0..=MAX_HOST_PORTS).map(|n| format!("h{n}:1")).collect();
        assert!(parse_host_ports(&many.join(",")).unwrap_err().to_string().contains("longer"));
    }
}
