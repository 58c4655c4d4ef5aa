//! Keeps the pages of other sites away. A browser lets any page send requests to this port, also on loopback.

use crate::Settings;
use crate::error::HttpError;
use http::header::{self, HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use std::net::IpAddr;
use tonic::body::Body;

/// The header that the console sends with each request. A browser asks before it lets a page of another site send it,
/// and this port never agrees.
const CONSOLE_HEADER: &str = "thalweg-console";

/// The headers of every answer. The page may load nothing from other hosts, and other sites may not embed anything. The
/// hash is that of the script in `index.html`.
const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self' 'sha256-Y0XQXim+tYaQcAlmS1dYZNrXaA35dbh2JJjuetb29NM='; \
         style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, some browsers would send the page's own requests with the origin `null`.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
    // Else nginx holds back the records of a stream.
    ("x-accel-buffering", "no"),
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

/// Whether a host is an address, or has a known name. Another site can make its own name point to this machine (DNS
/// rebinding). It cannot do that with an IP address or with `localhost`.
fn check_name(authority: Option<&Authority>, allowed: &[String]) -> Result<(), HttpError> {
    let host = authority.map_or("", Authority::host).trim_end_matches('.');
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let matches = |name: &str| name == "*" || name.eq_ignore_ascii_case(host);
    if is_address || matches("localhost") || allowed.iter().any(|name| matches(name)) {
        return Ok(());
    }
    Err(HttpError::refused(
        StatusCode::FORBIDDEN,
        format!("this broker does not answer to the host name {host:?}"),
        "use an IP address or localhost, or start the broker with --http-host NAME. If a proxy has put this name into \
         the header Host, let it pass the client's on",
    ))
}

/// Refuses a request for a host name that is not one of `allowed`.
pub(crate) fn check_host<B>(request: &Request<B>, allowed: &[String]) -> Result<(), HttpError> {
    check_name(authority(request).as_ref(), allowed)
}

/// Where a request comes from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A program other than a browser, as far as the request tells.
    Program,
    /// A page of this port, or the browser's address bar.
    OwnPage,
    /// A page of this origin, which the settings allow.
    AllowedPage(HeaderValue),
}

/// Refuses a request that a page of another site has caused, unless its origin is allowed.
pub(crate) fn check_origin<B>(request: &Request<B>, settings: &Settings) -> Result<Caller, HttpError> {
    // Browsers send the first header only over TLS and to loopback.
    let (site, origin) = (request.headers().get("sec-fetch-site"), request.headers().get(ORIGIN));
    let named =
        origin.and_then(|origin| origin.to_str().ok()?.split_once("://")?.1.parse::<Authority>().ok());
    match (site, origin) {
        (None, None) => Ok(Caller::Program),
        (None, Some(origin)) if is_dns_name(origin.as_bytes()) => Ok(Caller::Program),
        (Some(site), _) if site == "same-origin" || site == "none" => Ok(Caller::OwnPage),
        (None, _) if named.is_some() && named == authority(request) => Ok(Caller::OwnPage),
        // A proxy has changed the header Host. So the origin has the name that the browser knows.
        (None, _) if request.headers().contains_key(CONSOLE_HEADER) => {
            check_name(named.as_ref(), &settings.hosts).map(|()| Caller::OwnPage)
        }
        (_, Some(origin)) if settings.origins.iter().any(|allowed| origin == allowed) => {
            Ok(Caller::AllowedPage(origin.clone()))
        }
        (_, Some(origin)) => Err(other_site(format!(
            "pages of other sites may not use this API, and this one is of {origin:?}"
        ))),
        (_, None) => Err(other_site("pages of other sites may not use this API")),
    }
}

/// Whether an origin is a bare DNS name, as senders of CloudEvents 1.0 write it. A browser's origin has a scheme, or
/// is `null`.
fn is_dns_name(origin: &[u8]) -> bool {
    origin.contains(&b'.') && origin.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(byte))
}

/// The refusal of a page of another site.
pub(crate) fn other_site(message: impl Into<String>) -> HttpError {
    let remedy = "call the API from a program, or start the broker with --http-allow-origin ORIGIN";
    HttpError::refused(StatusCode::FORBIDDEN, message, remedy)
}

impl Caller {
    /// Whether the caller may use the console's login. An allowed page needs a token of its own.
    pub(crate) fn may_use_cookie(&self) -> bool {
        !matches!(self, Caller::AllowedPage(_))
    }

    /// The answer, if a browser asks what an allowed page may send.
    pub(crate) fn preflight<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        if request.method() != Method::OPTIONS || self.may_use_cookie() {
            return None;
        }
        let lines = request.headers().get_all(header::ACCESS_CONTROL_REQUEST_HEADERS).into_iter();
        let wanted = lines.flat_map(|line| line.to_str().unwrap_or_default().split(',')).map(str::trim);
        let allowed =
            Vec::from_iter(wanted.filter(|name| *name != "*" && !name.eq_ignore_ascii_case(CONSOLE_HEADER)));
        let response = Response::builder()
            .status(StatusCode::NO_CONTENT)
            .header(header::ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, POST, PUT, PATCH, DELETE")
            .header(header::ACCESS_CONTROL_ALLOW_HEADERS, allowed.join(", "))
            .header(header::ACCESS_CONTROL_MAX_AGE, 600)
            .header("access-control-allow-private-network", "true");
        let mut response = response.body(Body::empty()).ok()?;
        self.add_headers(&mut response);
        Some(response)
    }

    /// Adds the headers that this kind of caller needs.
    pub(crate) fn add_headers(&self, response: &mut Response<Body>) {
        let (status, headers) = (response.status(), response.headers_mut());
        match self {
            // Some programs send their password only when they are asked. A browser would open a dialog.
            Caller::Program if status == StatusCode::UNAUTHORIZED => {
                headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Thalweg\""));
            }
            Caller::AllowedPage(origin) => {
                let exposed = "retry-after, grpc-status, grpc-message, grpc-status-details-bin, thalweg-warning, \
                    thalweg-error-code, thalweg-retriable, thalweg-maybe-written, \
                    thalweg-end-offset, thalweg-may-fit-later";
                headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
                headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(exposed));
                // `sendBeacon` needs it. The cookie does not count for this caller.
                headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
                headers.append(header::VARY, ORIGIN.into());
            }
            Caller::Program | Caller::OwnPage => {}
        }
    }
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

    fn caller(headers: &[(&str, &str)]) -> Option<Caller> {
        let settings = Settings {
            hosts: vec!["console.example".to_owned()],
            origins: vec!["https://shop.example".to_owned()],
            path_prefix: String::new(),
            cluster_id: String::new(),
            max_body_bytes: 0,
        };
        check_origin(&request(&[&[("host", "localhost:9790")], headers].concat()), &settings).ok()
    }

    #[test]
    fn the_console_is_known_behind_a_proxy_and_nobody_else_can_pass_for_it() {
        let console = (CONSOLE_HEADER, "1");
        assert_eq!(caller(&[("origin", "http://console.example:8080"), console]), Some(Caller::OwnPage));
        assert_eq!(caller(&[("origin", "http://console.example:8080")]), None);
        assert_eq!(caller(&[("origin", "http://rebound.example:8080"), console]), None);
        assert_eq!(caller(&[("origin", "http://localhost"), ("sec-fetch-site", "same-site"), console]), None);
        let shop = caller(&[("origin", "https://shop.example")]).unwrap();
        let mut question = request(&[("access-control-request-headers", "authorization,*, Thalweg-Console")]);
        *question.method_mut() = Method::OPTIONS;
        assert_eq!(
            shop.preflight(&question).unwrap().headers()["access-control-allow-headers"],
            "authorization"
        );
        assert!(!shop.may_use_cookie());
    }

    #[test]
    fn requests_of_other_sites_are_refused() {
        let allows = |name, value| caller(&[(name, value)]).is_some();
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
