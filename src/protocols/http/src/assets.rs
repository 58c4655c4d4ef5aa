//! The files of the console, and the OpenAPI file. `just console` builds the former from `console/`.

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use std::io::Read;
use std::sync::LazyLock;
use thalweg_types::crc32c;
use tonic::body::Body;

/// The path, the type and the content of each file.
const FILES: [(&str, &str, &[u8]); 6] = [
    ("/", "text/html; charset=utf-8", include_bytes!("../assets/index.html")),
    ("/app.js", "text/javascript; charset=utf-8", include_bytes!("../assets/app.js")),
    ("/app.css", "text/css; charset=utf-8", include_bytes!("../assets/app.css")),
    ("/icon.svg", "image/svg+xml", include_bytes!("../assets/icon.svg")),
    ("/licenses.txt", "text/plain; charset=utf-8", include_bytes!("../assets/licenses.txt")),
    ("/openapi.json", "application/json", include_bytes!("../openapi.json")),
];

/// The contents of the [`FILES`] with gzip.
static COMPRESSED: LazyLock<[Option<Bytes>; FILES.len()]> = LazyLock::new(|| {
    FILES.map(|(.., bytes)| {
        let mut compressed = Vec::new();
        GzEncoder::new(bytes, Compression::default())
            .read_to_end(&mut compressed)
            .ok()
            .map(|_| compressed.into())
    })
});

/// The answer, if the request asks for one of the files. They need no credential.
pub(crate) fn answer(request: &Request<()>) -> Option<Response<Body>> {
    let index = FILES.iter().position(|(path, ..)| *path == request.uri().path())?;
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return None;
    }
    let (_, kind, plain) = FILES[index];
    let mut response = Response::builder().header(CONTENT_TYPE, kind).header(CACHE_CONTROL, "no-cache");
    let mut bytes = Bytes::from_static(plain);
    let accepted = request.headers().get(ACCEPT_ENCODING).and_then(|codings| codings.to_str().ok());
    if accepted.is_some_and(|codings| codings.split(',').any(|coding| coding.trim() == "gzip"))
        && let Some(compressed) = &COMPRESSED[index]
    {
        (response, bytes) = (response.header(CONTENT_ENCODING, "gzip"), compressed.clone());
    }
    let tag = HeaderValue::try_from(format!("\"{:x}-{:x}\"", bytes.len(), crc32c::of(&bytes))).ok()?;
    let response = response.header(ETAG, &tag).header(VARY, ACCEPT_ENCODING);
    match request.headers().get(IF_NONE_MATCH) == Some(&tag) {
        true => response.status(StatusCode::NOT_MODIFIED).body(Body::empty()).ok(),
        false => response.body(Body::new(Full::new(bytes))).ok(),
    }
}
