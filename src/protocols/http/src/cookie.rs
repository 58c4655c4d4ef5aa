//! [`Cookie`]: keeps the token of the console's login in the browser, where scripts cannot read it.
//!
//! A small token is one cookie, in base64. A large one is compressed and split, because a browser keeps 4 KiB in a cookie,
//! and nginx accepts 4 KiB of headers in an answer and 8 KiB of cookies in a request. The first part begins with the
//! number of parts and a dot.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use http::header::{COOKIE, ORIGIN};
use http::{HeaderMap, HeaderValue};
use std::io::Read;
use thalweg_types::crc32c;

/// The most characters in one part.
const PART_LEN: usize = 2_800;
/// The most parts.
const MAX_PARTS: usize = 16;
/// The largest token, in bytes.
const MAX_TOKEN_BYTES: u64 = 64 << 10;
/// With this prefix, a browser accepts the cookie only over TLS, and only from this very host.
const SECURE_PREFIX: &str = "__Host-";

/// The cookie of one cluster.
pub(crate) struct Cookie {
    name: String,
}

impl Cookie {
    pub(crate) fn of(cluster_id: &str) -> Cookie {
        Cookie { name: format!("thalweg-{:x}", crc32c::of(cluster_id.as_bytes())) }
    }

    fn name_of(&self, part: usize) -> String {
        if part == 0 { self.name.clone() } else { format!("{}-{part}", self.name) }
    }

    fn part<'a>(&self, request: &'a HeaderMap, part: usize) -> Option<&'a str> {
        let wanted = self.name_of(part);
        let lines =
            request.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookies = lines.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='));
        let own = cookies.filter(|(name, _)| name.strip_prefix(SECURE_PREFIX).unwrap_or(name) == wanted);
        Some(own.max_by_key(|(name, _)| name.len())?.1)
    }

    /// The token in the cookies of a request.
    pub(crate) fn token(&self, request: &HeaderMap) -> Option<Vec<u8>> {
        let first = self.part(request, 0)?;
        let Some((count, first)) = first.split_once('.') else { return BASE64.decode(first).ok() };
        let others =
            (1..count.parse().ok().filter(|count| *count <= MAX_PARTS)?).map(|part| self.part(request, part));
        unpack(&BASE64.decode([Some(first)].into_iter().chain(others).collect::<Option<String>>()?).ok()?)
    }

    /// The header `set-cookie` for each part of a token. `None` if the token is too large.
    pub(crate) fn store(&self, request: &HeaderMap, token: &str) -> Option<Vec<HeaderValue>> {
        let plain = BASE64.encode(token);
        if plain.len() <= PART_LEN {
            return Some(vec![self.header(request, 0, &plain)?]);
        }
        let packed = BASE64.encode(pack(token)?);
        let count = Some(packed.len().div_ceil(PART_LEN)).filter(|count| *count <= MAX_PARTS)?;
        let part = |part: usize| {
            let text = &packed[part * PART_LEN..packed.len().min((part + 1) * PART_LEN)];
            self.header(request, part, &if part == 0 { format!("{count}.{text}") } else { text.to_owned() })
        };
        (0..count).map(part).collect()
    }

    /// The headers `set-cookie` that remove the parts from `first` on.
    pub(crate) fn remove(&self, request: &HeaderMap, first: usize) -> impl Iterator<Item = HeaderValue> {
        let stored = (first..MAX_PARTS).filter(|part| *part == 0 || self.part(request, *part).is_some());
        stored.filter_map(|part| self.header(request, part, "; Max-Age=0"))
    }

    fn header(&self, request: &HeaderMap, part: usize, value: &str) -> Option<HeaderValue> {
        let is_secure = request.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
        let (prefix, secure) = if is_secure { (SECURE_PREFIX, "; Secure") } else { ("", "") };
        format!("{prefix}{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}", self.name_of(part))
            .try_into()
            .ok()
    }
}

/// Compresses a token. The claims of a JSON Web Token compress much better without their base64. They follow a line end.
fn pack(token: &str) -> Option<Vec<u8>> {
    let decoded = match token.splitn(3, '.').collect::<Vec<_>>()[..] {
        [header, claims, signature] => BASE64
            .decode(claims)
            .ok()
            .map(|claims| [format!("{header}.{signature}\n").into_bytes(), claims].concat()),
        _ => None,
    };
    let mut packed = Vec::new();
    ZlibEncoder::new(decoded.as_deref().unwrap_or(token.as_bytes()), Compression::best())
        .read_to_end(&mut packed)
        .ok()?;
    Some(packed)
}

fn unpack(packed: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    ZlibDecoder::new(packed).take(MAX_TOKEN_BYTES).read_to_end(&mut bytes).ok()?;
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Some(bytes) };
    let (header, signature) = str::from_utf8(&bytes[..end]).ok()?.split_once('.')?;
    Some(format!("{header}.{}.{signature}", BASE64.encode(&bytes[end + 1..])).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_of_any_size_comes_back_within_the_limits_of_browsers_and_nginx() {
        let hex = |seed: u32| {
            format!("{:08x}", crc32c::of(seed.wrapping_mul(2_654_435_761).to_string().as_bytes()))
        };
        let group = |at: u32| {
            format!("\"{}-{}-{}-{}\",", hex(4 * at), hex(4 * at + 1), hex(4 * at + 2), hex(4 * at + 3))
        };
        let groups = String::from_iter((0..200).map(group));
        let cookie = Cookie::of("cluster");
        for token in
            ["small".to_owned(), format!("eyJh.{}.c2ln", BASE64.encode(&groups)), format!("a.{groups}.b.c")]
        {
            let parts = cookie.store(&HeaderMap::new(), &token).unwrap();
            assert!(parts.iter().all(|part| part.len() < 3_000));
            let pairs =
                Vec::from_iter(parts.iter().map(|part| part.to_str().unwrap().split(';').next().unwrap()));
            let request: HeaderMap = HeaderMap::from_iter([(COOKIE, pairs.join("; ").parse().unwrap())]);
            assert!(request[COOKIE].len() < 7_000);
            assert_eq!(cookie.token(&request).unwrap(), token.as_bytes());
            assert_eq!(cookie.remove(&request, 0).count(), parts.len());
        }
    }
}
