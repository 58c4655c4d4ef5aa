//! Keeps tokens and passwords off unencrypted connections that leave this machine.

use crate::{ClientConfig, ConfigError};
use std::net::SocketAddr;

/// Fails unless a token or password may be sent to `endpoint` (`host:port`).
pub fn check_credentials_to(config: &ClientConfig, endpoint: &str) -> Result<(), ConfigError> {
    if config.tls.is_some() || config.allow_plaintext_credentials || is_loopback(endpoint) {
        return Ok(());
    }
    let reason = format!(
        "refusing to send a token or password to {endpoint} without TLS; turn TLS on, or set this option if \
         the network is trusted"
    );
    Err(ConfigError::new("allow_plaintext_credentials", reason))
}

/// Names other than `localhost` are not resolved, because the connection could get another result.
fn is_loopback(endpoint: &str) -> bool {
    match endpoint.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => endpoint.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_gets_credentials_without_tls_unless_allowed() {
        let config = ClientConfig::new(["localhost:9292"]);
        for local in
            ["localhost:1", "LOCALHOST:1", "127.0.0.1:1", "127.8.9.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"]
        {
            assert_eq!(check_credentials_to(&config, local), Ok(()), "{local}");
        }
        let allowed = config.clone().allow_plaintext_credentials(true);
        for remote in
            ["broker:1", "192.0.2.1:1", "[2001:db8::1]:1", "localhost.example:1", "127.0.0.1.example:1"]
        {
            let error = check_credentials_to(&config, remote).unwrap_err();
            assert!(error.reason.contains(remote), "{error}");
            assert_eq!(check_credentials_to(&allowed, remote), Ok(()), "{remote}");
        }
    }
}
