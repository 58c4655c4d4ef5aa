//! Keeps the pages of other sites away. A browser lets any page send requests to this port, also on loopback.

use crate::error::HttpError;
use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use std::net::IpAddr;

/// The headers of every answer. The page may load nothing from other hosts, and other sites may not embed anything.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, some browsers would send the page's own requests with the origin `null`.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Adds those of the [`HEADERS`] that are not set.
pub(crate) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// The host and the port that the client has asked for.
fn authority<B>(request: &Request<B>) -> Option<Authority> {
    let named = || request.headers().get(HOST)?.as_bytes().try_into().ok();
    request.uri().authority().cloned().or_else(named)
}

/// Refuses a host name that is not one of `allowed`. Another site can make its own name point to this machine (DNS
/// rebinding). It cannot do that with an IP address or with `localhost`.
pub(crate) fn check_host<B>(request: &Request<B>, allowed: &[String]) -> Result<(), HttpError> {
    let authority = authority(request);
    let host = authority.as_ref().map_or("", Authority::host).trim_end_matches('.');
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let matches = |name: &str| name == "*" || name.eq_ignore_ascii_case(host);
    if is_address || matches("localhost") || allowed.iter().any(|name| matches(name)) {
        return Ok(());
    }
    Err(HttpError::refused(
        StatusCode::FORBIDDEN,
        format!("this broker does not answer to the host name {host:?}"),
        "use an IP address or localhost, or start the broker with --http-host NAME",
    ))
}

/// Refuses a request that a page of another site has caused. Programs other than browsers send neither header.
pub(crate) fn check_origin<B>(request: &Request<B>) -> Result<(), HttpError> {
    let is_own = match (request.headers().get("sec-fetch-site"), request.headers().get(ORIGIN)) {
        (Some(site), _) => site == "same-origin" || site == "none",
        (None, Some(origin)) => {
            let named = origin.to_str().ok().and_then(|origin| origin.split_once("://")?.1.parse().ok());
            named.is_some() && named == authority(request)
        }
        (None, None) => true,
    };
    is_own.then_some(()).ok_or_else(|| {
        let remedy = "call it from a program, or from the console at /";
        HttpError::refused(StatusCode::FORBIDDEN, "pages of other sites may not use this API", remedy)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Request<()> {
        headers
            .iter()
            .fold(Request::builder(), |request, (name, value)| request.header(*name, *value))
            .body(())
            .unwrap()
    }

    #[test]
    fn only_addresses_and_known_names_are_served() {
        let allows = |host| check_host(&request(&[("host", host)]), &["Console.example".to_owned()]).is_ok();
        for host in
            ["127.0.0.1:9790", "[::1]:1", "10.0.0.7", "localhost", "LOCALHOST.:80", "console.example:443"]
        {
            assert!(allows(host), "{host}");
        }
        for host in ["", "other.example", "localhost.other.example", "127.0.0.1.other.example", "a b"] {
            assert!(!allows(host), "{host}");
        }
    }

    #[test]
    fn requests_of_other_sites_are_refused() {
        let allows =
            |name, value| check_origin(&request(&[("host", "localhost:9790"), (name, value)])).is_ok();
        assert!(
            allows("origin", "http://localhost:9790")
                && allows("sec-fetch-site", "none")
                && allows("accept", "*/*")
        );
        for origin in ["null", "http://localhost:3000", "http://localhost", "https://other.example"] {
            assert!(!allows("origin", origin), "{origin}");
        }
        assert!(!allows("sec-fetch-site", "same-site") && !allows("sec-fetch-site", "cross-site"));
    }
}
