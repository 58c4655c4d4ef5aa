//! The console's login. The token stays in a cookie that scripts cannot read, and only gRPC-Web uses it.

use crate::error::HttpError;
use crate::json_response;
use crate::upstream::Upstream;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{AUTHORIZATION, COOKIE, ORIGIN, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use serde::Deserialize;
use serde_json::json;
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_proto::v1::login_service_client::LoginServiceClient;
use tonic::body::Body;

/// How long a login with a password lasts: a working day.
const LIFETIME_MS: u64 = 10 * 3_600_000;
/// Browsers drop a cookie of more than 4,096 bytes.
const MAX_TOKEN_BYTES: usize = 3_000;
/// With this prefix, a browser accepts the cookie only over TLS, and only from this very host.
const SECURE_PREFIX: &str = "__Host-";

/// The body of `POST /session`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Login {
    Password { user: String, password: String },
    Token { token: String },
}

/// The cookie of one cluster.
pub(crate) struct Cookie {
    name: String,
}

impl Cookie {
    pub(crate) fn of(cluster_id: &str) -> Cookie {
        Cookie { name: format!("thalweg-{:x}", crc32c::crc32c(cluster_id.as_bytes())) }
    }

    /// The value for the header `authorization`, if the request has the cookie.
    fn credential(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let lines =
            headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookies = lines.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='));
        let own = cookies.filter(|(name, _)| name.strip_prefix(SECURE_PREFIX).unwrap_or(name) == self.name);
        let (_, value) = own.max_by_key(|(name, _)| name.len())?;
        bearer(&URL_SAFE_NO_PAD.decode(value).ok()?)
    }

    /// Turns the cookie into the request's credential, unless it has one.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) {
        if let Some(credential) = self.credential(headers) {
            headers.entry(AUTHORIZATION).or_insert(credential);
        }
        headers.remove(COOKIE);
    }

    /// An answer that stores the token, or removes it.
    fn set(&self, head: &Parts, token: Option<&str>) -> Response<Body> {
        let is_secure =
            head.headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
        let (prefix, secure) = if is_secure { (SECURE_PREFIX, "; Secure") } else { ("", "") };
        let value = token.map_or("; Max-Age=0".to_owned(), |token| URL_SAFE_NO_PAD.encode(token));
        let cookie = format!("{prefix}{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}", self.name);
        let mut response = json_response(StatusCode::OK, &json!({}));
        response.headers_mut().extend(HeaderValue::try_from(cookie).map(|cookie| (SET_COOKIE, cookie)));
        response
    }

    /// Serves `POST /session`.
    pub(crate) async fn log_in(
        &self,
        mut upstream: Upstream,
        head: &Parts,
        body: &[u8],
    ) -> Result<Response<Body>, HttpError> {
        let remedy = r#"send {"user": …, "password": …} or {"token": …}"#;
        let token = match serde_json::from_slice(body)
            .map_err(|_| HttpError::invalid("the body is not a login", remedy))?
        {
            Login::Password { user, password } => {
                let principal = if user.starts_with("user:") { user } else { format!("user:{user}") };
                let request = v1::LoginRequest { principal, password, lifetime_ms: Some(LIFETIME_MS) };
                LoginServiceClient::new(upstream).login(request).await?.into_inner().token
            }
            Login::Token { token } => {
                let credential = bearer(token.trim().as_bytes()).filter(|_| token.len() <= MAX_TOKEN_BYTES);
                let wrong = || {
                    HttpError::invalid(
                        format!("a token is one line of at most {MAX_TOKEN_BYTES} bytes"),
                        remedy,
                    )
                };
                upstream.credentials = vec![credential.ok_or_else(wrong)?];
                AccessServiceClient::new(upstream).describe_caller(v1::DescribeCallerRequest {}).await?;
                token.trim().to_owned()
            }
        };
        Ok(self.set(head, Some(&token)))
    }

    /// Serves `DELETE /session`. A login with a password ends. Another token stays valid.
    pub(crate) async fn log_out(
        &self,
        mut upstream: Upstream,
        head: &Parts,
    ) -> Result<Response<Body>, HttpError> {
        upstream.credentials = Vec::from_iter(self.credential(&head.headers));
        let ended =
            AccessServiceClient::new(upstream).logout(v1::LogoutRequest {}).await.map_err(HttpError::from);
        // The browser forgets the token in any case.
        let mut response = self.set(head, None);
        if let Some(error) = ended.err().filter(|error| error.status != StatusCode::UNAUTHORIZED) {
            let cookie = response.headers_mut().remove(SET_COOKIE);
            response = error.into_response();
            response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
        }
        Ok(response)
    }
}

fn bearer(token: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok()?;
    value.set_sensitive(true);
    Some(value)
}
