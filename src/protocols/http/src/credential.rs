//! Finds the token of a request, and passes it on as gRPC expects it.

use crate::cookie::Cookie;
use crate::error::HttpError;
use crate::query::Query;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderValue};

/// The parameter for a token in a URL.
const URL_PARAMETER: &str = "access_token";

/// The header `authorization` for a token. `None` if the token is not one line.
pub(crate) fn bearer(token: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// The values of the header `authorization`. The password of Basic authentication is a token, whatever the user is.
pub(crate) fn of_request(headers: &HeaderMap) -> Vec<HeaderValue> {
    let as_bearer = |value: &HeaderValue| basic_password(value).and_then(|token| bearer(token.trim_ascii()));
    headers
        .get_all(AUTHORIZATION)
        .iter()
        .map(|value| as_bearer(value).unwrap_or_else(|| value.clone()))
        .collect()
}

fn basic_password(value: &HeaderValue) -> Option<Vec<u8>> {
    let (scheme, encoded) = value.to_str().ok()?.split_once(' ')?;
    let mut pair = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let colon = pair.iter().position(|byte| *byte == b':')?;
    Some(pair.split_off(colon + 1))
}

/// Gives a call of gRPC-Web its credential. The login's cookie counts before Basic authentication, which may be meant
/// for a proxy.
pub(crate) fn prepare_call(headers: &mut HeaderMap, cookie: Option<&Cookie>) {
    let has_token = headers.get_all(AUTHORIZATION).iter().any(|value| basic_password(value).is_none());
    let login = cookie.filter(|_| !has_token).and_then(|cookie| bearer(&cookie.token(headers)?));
    let credentials = login.map_or_else(|| of_request(headers), |login| vec![login]);
    headers.remove(COOKIE);
    headers.remove(AUTHORIZATION);
    headers.extend(credentials.into_iter().map(|value| (AUTHORIZATION, value)));
}

/// Moves a token from the URL to the header `authorization`, so that all rules for credentials apply to it.
pub(crate) fn move_from_url(query: &mut Query, headers: &mut HeaderMap) -> Result<(), HttpError> {
    if let Some(credential) = query.bytes(URL_PARAMETER)?.as_deref().and_then(bearer) {
        headers.append(AUTHORIZATION, credential);
    }
    Ok(())
}

/// Cuts a message before a token. Errors are logged, and they quote the token if a URL has a wrong separator.
pub(crate) fn without_url_token(message: String) -> String {
    let mut ends = message.match_indices(URL_PARAMETER).map(|(start, name)| start + name.len());
    match ends.find(|end| message[*end..].starts_with(['=', '%'])) {
        Some(end) => {
            format!("{}=... (put ? before the first parameter, and & before each other)", &message[..end])
        }
        None => message,
    }
}
