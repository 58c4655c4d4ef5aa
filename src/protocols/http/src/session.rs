//! The console's login. Only gRPC-Web uses its cookie.

use crate::cookie::Cookie;
use crate::credential::bearer;
use crate::error::HttpError;
use crate::json_response;
use crate::query::Query;
use crate::upstream::Upstream;
use http::header::SET_COOKIE;
use http::request::Parts;
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::json;
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_proto::v1::login_service_client::LoginServiceClient;
use tonic::body::Body;

/// How long a login with a password lasts: a working day.
const LIFETIME_MS: u64 = 10 * 3_600_000;

/// The body of `POST /session`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Login {
    Password { user: String, password: String },
    Token { token: String },
}

/// Serves `POST /session`. Each answer stores one part of the cookie, and tells how many there are. The page asks for
/// the others with `part`.
pub(crate) async fn log_in(
    mut upstream: Upstream,
    cookie: &Cookie,
    mut query: Query,
    head: &Parts,
    body: &[u8],
) -> Result<Response<Body>, HttpError> {
    let part = query.number("part")?.unwrap_or(0);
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
            let credential = bearer(token.trim().as_bytes());
            upstream.credentials =
                vec![credential.ok_or_else(|| HttpError::invalid("a token is one line", remedy))?];
            AccessServiceClient::new(upstream).describe_caller(v1::DescribeCallerRequest {}).await?;
            token.trim().to_owned()
        }
    };
    let parts = cookie.store(&head.headers, &token);
    let parts = parts
        .ok_or_else(|| HttpError::invalid("the token does not fit into cookies", "use a smaller token"))?;
    let mut response = json_response(StatusCode::OK, &json!({"parts": parts.len()}));
    let lines = parts.get(part).cloned().into_iter().chain(cookie.remove(&head.headers, parts.len()));
    response.headers_mut().extend(lines.map(|line| (SET_COOKIE, line)));
    Ok(response)
}

/// Serves `DELETE /session`. A login with a password ends. Another token stays valid.
pub(crate) async fn log_out(mut upstream: Upstream, cookie: &Cookie, head: &Parts) -> Response<Body> {
    upstream.credentials = Vec::from_iter(cookie.token(&head.headers).and_then(|token| bearer(&token)));
    let ended =
        AccessServiceClient::new(upstream).logout(v1::LogoutRequest {}).await.map_err(HttpError::from);
    let mut response = match ended.err().filter(|error| error.status != StatusCode::UNAUTHORIZED) {
        Some(error) => error.into_response(),
        None => json_response(StatusCode::OK, &json!({})),
    };
    // The browser forgets the token in any case.
    response.headers_mut().extend(cookie.remove(&head.headers, 0).map(|line| (SET_COOKIE, line)));
    response
}
