//! The HTTP front end of a broker: the web console, the public services as gRPC-Web, and the HTTP API (ADR 45).
//!
//! It has no access to the broker. Each request becomes gRPC calls in the same process, with the caller's own
//! credential. So rights, quotas and the audit log exist once.
#![forbid(unsafe_code)]

mod assets;
mod body;
mod error;
mod guard;
mod query;
mod read;
mod session;
mod topics;
mod upstream;
mod write;

use body::Bodies;
use error::{HttpError, JSON};
use futures_util::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::{Method, Request, Response, StatusCode};
use query::Query;
use std::sync::Arc;
use thalweg_runtime::server::{Calls, WebFront};
use tonic::body::Body;
use tonic_web::GrpcWebLayer;
use tower::{Layer, ServiceExt};
use upstream::Upstream;

/// The settings of the front end.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The host names that requests may have, besides IP addresses and `localhost`. `*` allows all.
    pub hosts: Vec<String>,
    /// The cluster's id. It keeps the cookies of several clusters on one host apart.
    pub cluster_id: String,
    /// The largest body of a request, in bytes.
    pub max_body_bytes: usize,
}

/// Answers the requests of a broker's HTTP port.
#[derive(Debug)]
pub struct Front {
    settings: Settings,
    bodies: Bodies,
}

impl Front {
    /// A front end with these settings.
    pub fn new(settings: Settings) -> Front {
        Front { bodies: Bodies::new(settings.max_body_bytes), settings }
    }

    async fn route(&self, mut request: Request<Body>, calls: Calls) -> Result<Response<Body>, HttpError> {
        guard::check_host(&request, &self.settings.hosts)?;
        if let Some(asset) = assets::answer(&request) {
            return Ok(asset);
        }
        guard::check_origin(&request)?;
        let cookie = session::Cookie::of(&self.settings.cluster_id);
        if is_grpc_web(&request) {
            cookie.authorize(request.headers_mut());
            let Ok(response) = GrpcWebLayer::new().layer(calls).oneshot(request).await;
            return Ok(response.map(Body::new));
        }
        let (head, body) = request.into_parts();
        let (upstream, query) =
            (Upstream::new(calls, &head), Query::parse(head.uri.query().unwrap_or_default()));
        let path =
            Vec::from_iter(head.uri.path().trim_matches('/').split('/').take(4).map(query::decode_path));
        let path = Vec::from_iter(path.iter().map(String::as_str));
        match (&path[..], &head.method) {
            (["topics"], &Method::GET) => topics::list(upstream, query).await,
            (["topics", name], &Method::PUT) => {
                topics::create(upstream, name, query, &body::read_small(&head, body).await?).await
            }
            (["topics", name, "records"], &Method::GET) => read::read(upstream, name, query).await,
            (["topics", name, "records"], &Method::POST) => {
                let options = write::Options::parse(query, &head.headers)?;
                let body = self.bodies.read(upstream.clone(), &head, body, options.has_lines()).await?;
                write::write(upstream, name, &options, &body.bytes).await
            }
            (["session"], &Method::POST) => {
                cookie.log_in(upstream, &head, &body::read_small(&head, body).await?).await
            }
            (["session"], &Method::DELETE) => cookie.log_out(upstream, &head).await,
            (["topics"], _) => Err(HttpError::wrong_method("GET")),
            (["topics", _], _) => Err(HttpError::wrong_method("PUT")),
            (["topics", _, "records"], _) => Err(HttpError::wrong_method("GET, POST")),
            (["session"], _) => Err(HttpError::wrong_method("POST, DELETE")),
            _ => Err(HttpError::refused(
                StatusCode::NOT_FOUND,
                "this path does not exist",
                "use /topics or /topics/NAME/records; /openapi.json describes them. gRPC has the port of --listen",
            )),
        }
    }
}

impl WebFront for Front {
    fn answer(self: Arc<Self>, request: Request<Body>, calls: Calls) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let mut response = self.route(request, calls).await.unwrap_or_else(HttpError::into_response);
            guard::add_headers(response.headers_mut());
            response
        })
    }
}

fn is_grpc_web(request: &Request<Body>) -> bool {
    request
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc-web"))
        && !request.uri().path().starts_with("/topics")
}

/// An answer with one line of JSON.
fn json_response(status: StatusCode, value: &serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::new(format!("{value}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// Parses bytes as a query and as the body of a write. For the fuzz target.
pub fn check_write(query: &str, body: &[u8]) -> bool {
    let options = write::Options::parse(Query::parse(query), &http::HeaderMap::new());
    options.and_then(|options| options.records(&bytes::Bytes::copy_from_slice(body))).is_ok()
}
