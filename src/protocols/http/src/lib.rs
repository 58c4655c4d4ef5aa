//! The HTTP front end of a broker: the web console, the public services as gRPC-Web, the HTTP API
//! (design/protocols.md), and Confluent's API for schemas.
//!
//! It has no access to the broker. Each request becomes gRPC calls in the same process, with the caller's own
//! credential. So rights, quotas and the audit log exist once. The response to a failed request has its `ApiError` as an
//! extension, for metrics and the log.
#![forbid(unsafe_code)]

mod assets;
mod body;
mod cloud_events;
mod cookie;
mod credential;
mod dead_jobs;
mod delays;
mod error;
mod groups;
mod guard;
mod input;
mod line;
mod message_ids;
mod operation;
mod query;
mod queues;
mod read;
mod record_headers;
mod registry;
mod schemas;
mod sender;
mod session;
mod topics;
mod upstream;
mod webhook;
mod write;
mod written;

pub use upstream::{Admission, SentRecords};

use body::Bodies;
use cookie::Cookie;
use error::{HttpError, JSON};
use futures_util::future::BoxFuture;
use guard::Caller;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, Version};
use http_body::Body as _;
use query::Query;
use registry::RegistryError;
use std::sync::Arc;
use thalweg_runtime::server::{Calls, WebFront};
use tonic::body::Body;
use tonic_web::GrpcWebLayer;
use tower::{Layer, ServiceExt};
use upstream::Upstream;

/// The methods of `/topics/NAME/records`.
const RECORD_METHODS: &str = "GET, HEAD, POST, OPTIONS";

/// The settings of the front end.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The host names that requests may have, besides IP addresses and `localhost`. `*` allows all.
    pub hosts: Vec<String>,
    /// The origins whose pages may use the API, as browsers write them.
    pub origins: Vec<String>,
    /// A path that a proxy leaves before the paths of requests. May be empty.
    pub path_prefix: String,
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

    /// The name of the gRPC method that does the main work of a request. With gRPC-Web, it can be any text.
    pub fn operation<'a, B>(&self, request: &'a Request<B>) -> Option<&'a str> {
        operation::of(
            request.method().as_str(),
            behind_prefix(request.uri().path(), &self.settings.path_prefix),
        )
    }

    /// Answers a request that the guards let through.
    async fn guarded(
        &self,
        request: Request<()>,
        body: &mut Body,
        calls: Calls,
    ) -> Result<Response<Body>, HttpError> {
        guard::check_host(&request, &self.settings.hosts)?;
        if let Some(asset) = assets::answer(&request) {
            return Ok(asset);
        }
        let caller = guard::check_origin(&request, &self.settings)?;
        if let Some(answer) = caller.preflight(&request) {
            return Ok(answer);
        }
        let mut response = self
            .serve(request.into_parts().0, body, calls, &caller)
            .await
            .unwrap_or_else(HttpError::into_response);
        caller.add_headers(&mut response);
        Ok(response)
    }

    async fn serve(
        &self,
        mut head: Parts,
        body: &mut Body,
        calls: Calls,
        caller: &Caller,
    ) -> Result<Response<Body>, HttpError> {
        let cookie = Cookie::of(&self.settings.cluster_id);
        if is_grpc_web(&head) {
            credential::prepare_call(&mut head.headers, caller.may_use_cookie().then_some(&cookie));
            let Ok(response) = GrpcWebLayer::new()
                .layer(calls)
                .oneshot(Request::from_parts(head, std::mem::take(body)))
                .await;
            return Ok(response.map(Body::new));
        }
        if registry::has_path(head.uri.path()) {
            let answer = registry::serve(Upstream::new(calls, &head), &self.bodies, &head, body).await;
            return Ok(answer.unwrap_or_else(RegistryError::into_response));
        }
        let mut query = Query::parse(head.uri.query().unwrap_or_default());
        let path =
            Vec::from_iter(head.uri.path().trim_matches('/').split('/').take(4).map(query::decode_path));
        let path = Vec::from_iter(path.iter().map(String::as_str));
        if let ["topics", _, "records"] = path[..] {
            // `EventSource` and some webhooks cannot send headers.
            credential::move_from_url(&mut query, &mut head.headers)?;
        }
        let upstream = Upstream::new(calls, &head);
        let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
        match (&path[..], method) {
            (["topics"], &Method::GET) => topics::list(upstream, query).await,
            (["topics", name], &Method::GET) => topics::describe(upstream, name, query).await,
            (["topics", name], &Method::PUT) => {
                topics::create(upstream, name, query, &body::read_small(&head, body).await?).await
            }
            (["topics", name], &Method::DELETE) => topics::delete(upstream, name, query).await,
            (["topics", name, "records"], &Method::GET) => {
                read::read(upstream, name, query, &head.headers).await
            }
            (["topics", name, "records"], &Method::POST) => {
                let options = write::Options::parse(query, &head.headers)?;
                write::write(upstream, name, options, &self.bodies, &head, body).await
            }
            (["topics", name, "records"], &Method::OPTIONS) => {
                webhook::handshake(upstream, name, query, &head.headers).await
            }
            (["topics", name, "delayed"], &Method::GET) => delays::list(upstream, name, query).await,
            (["topics", name, "delayed"], &Method::PATCH) => delays::reschedule(upstream, name, query).await,
            (["topics", name, "delayed"], &Method::DELETE) => delays::cancel(upstream, name, query).await,
            (["groups"], &Method::GET) => groups::list(upstream, query).await,
            (["groups", id], &Method::GET) => groups::describe(upstream, id, query).await,
            (["groups", id], &Method::PATCH) => {
                groups::configure(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues"], &Method::GET) => queues::list(upstream, query).await,
            (["queues"], _) => Err(HttpError::wrong_method("GET, HEAD")),
            (["queues", id], &Method::GET) => queues::describe(upstream, id, query).await,
            (["queues", id], &Method::PATCH) => {
                queues::configure(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", id, "receive"], &Method::POST) => {
                queues::receive(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", id, "settle"], &Method::POST) => {
                queues::settle(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", id, "dead"], &Method::GET) => dead_jobs::list(upstream, id, query).await,
            (["queues", id, "retry"], &Method::POST) => {
                dead_jobs::retry(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", id, "redrive"], &Method::POST) => {
                dead_jobs::redrive(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", id, "discard"], &Method::POST) => {
                dead_jobs::discard(upstream, id, query, &body::read_small(&head, body).await?).await
            }
            (["queues", _, "dead"], _) => Err(HttpError::wrong_method("GET, HEAD")),
            (["queues" | "groups", _], _) => Err(HttpError::wrong_method("GET, HEAD, PATCH")),
            (["queues", _, "receive" | "settle" | "retry" | "redrive" | "discard"], _) => {
                Err(HttpError::wrong_method("POST"))
            }
            (["session"], _) if !caller.may_use_cookie() => {
                Err(guard::other_site("only the console can log in"))
            }
            (["session"], &Method::POST) => {
                session::log_in(upstream, &cookie, query, &head, &body::read_small(&head, body).await?).await
            }
            (["session"], &Method::DELETE) => Ok(session::log_out(upstream, &cookie, &head).await),
            (["topics"] | ["groups"], _) => Err(HttpError::wrong_method("GET, HEAD")),
            (["topics", _], _) => Err(HttpError::wrong_method("GET, HEAD, PUT, DELETE")),
            (["topics", _, "records"], _) => Err(HttpError::wrong_method(RECORD_METHODS)),
            (["topics", _, "delayed"], _) => Err(HttpError::wrong_method("GET, HEAD, PATCH, DELETE")),
            (["session"], _) => Err(HttpError::wrong_method("POST, DELETE")),
            _ => Err(HttpError::refused(
                StatusCode::NOT_FOUND,
                format!("the path {} does not exist", head.uri.path()),
                "use /topics, /topics/NAME/records, /groups or /queues; /openapi.json describes them. Schemas are at /subjects. If a proxy \
                 passes its own path on, name that with --http-path-prefix. gRPC has the port of --listen",
            )),
        }
    }
}

impl WebFront for Front {
    fn answer(self: Arc<Self>, request: Request<Body>, calls: Calls) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let is_head = request.method() == Method::HEAD;
            let (is_http2, mut body) = (request.version() == Version::HTTP_2, Body::empty());
            let mut request = request.map(|sent| body = sent);
            remove_prefix(&mut request, &self.settings.path_prefix);
            let refuse = match registry::has_path(request.uri().path()) {
                true => |error| RegistryError::from(error).into_response(),
                false => HttpError::into_response,
            };
            let mut response = self.guarded(request, &mut body, calls).await.unwrap_or_else(refuse);
            if is_http2 {
                body::discard(body).await;
            }
            guard::add_headers(response.headers_mut());
            if is_head {
                let length =
                    std::mem::take(response.body_mut()).size_hint().exact().filter(|length| *length > 0);
                response.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, length.into())));
            }
            response
        })
    }
}

/// Removes what a proxy has left before the path: the prefix, and further slashes.
fn remove_prefix(request: &mut Request<()>, prefix: &str) {
    let whole = request.uri().path_and_query().map_or("", |path| path.as_str());
    let path = behind_prefix(whole, prefix);
    if path.len() + 1 < whole.len() {
        let mut parts = request.uri().clone().into_parts();
        parts.path_and_query = format!("/{path}").parse().ok();
        if let Ok(uri) = parts.try_into() {
            *request.uri_mut() = uri;
        }
    }
}

/// A path without the prefix and without leading slashes.
fn behind_prefix<'a>(whole: &'a str, prefix: &str) -> &'a str {
    let path = whole.trim_start_matches('/');
    let behind = path
        .strip_prefix(prefix.trim_matches('/'))
        .filter(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    behind.unwrap_or(path).trim_start_matches('/')
}

fn is_grpc_web(head: &Parts) -> bool {
    head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc-web"))
        && !head.uri.path().starts_with("/topics")
}

/// An answer with one line of JSON.
fn json_response(status: StatusCode, value: &serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::new(format!("{value}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// The answer to a request with several items. `object` has the result of each, and `failures` their errors. With a
/// failure, the status is an error, and the object gets the field `error`.
fn items_response(mut object: serde_json::Value, failures: &[HttpError]) -> Response<Body> {
    let Some(error) = HttpError::most_retriable(failures).map(HttpError::for_request) else {
        return json_response(StatusCode::OK, &object);
    };
    object["error"] = error.to_json();
    error.respond_with(&object)
}

/// Adds the field `warning` to an object, if there are warnings.
fn with_warnings(mut object: serde_json::Value, warnings: &[String]) -> serde_json::Value {
    if !warnings.is_empty() {
        object["warning"] = warnings.join(". ").into();
    }
    object
}

/// Parses the query and the body of a write, which also stands for its headers. For the fuzz target.
pub fn check_write(query: &str, body: &[u8]) -> bool {
    let mut headers = http::HeaderMap::new();
    if let Ok(value) = http::HeaderValue::from_bytes(body) {
        for name in ["ce-specversion", "traceparent", "authorization", "cookie"] {
            headers.insert(name, value.clone());
        }
    }
    Cookie::of("").token(&headers);
    let _ = write::Options::parse(Query::parse(query), &headers);
    let _ = dead_jobs::parse_after(query);
    let _ = queues::settlements(Query::parse(query), body);
    let _ = read::Options::parse("t", Query::parse(query), &headers);
    let has_records = |content_type: &'static str| {
        let headers =
            http::HeaderMap::from_iter([(CONTENT_TYPE, http::HeaderValue::from_static(content_type))]);
        let options = write::Options::parse(Query::parse(query), &headers);
        options.and_then(|options| options.records(&bytes::Bytes::copy_from_slice(body))).is_ok()
    };
    has_records("application/x-ndjson");
    has_records(cloud_events::JSON_BATCH);
    has_records("text/plain")
}
