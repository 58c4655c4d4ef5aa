//! [`Upstream`]: the broker's gRPC services, called on behalf of one HTTP request.

use crate::credential;
use crate::record_headers::TRACE_HEADERS;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Extensions, HeaderValue, Request, Response};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::v1;
use thalweg_runtime::server::{Calls, ObservedCall};
use tonic::body::Body;
use tower::Service;

/// An extension that all calls of one HTTP request share. With it, the broker checks the quotas of bytes only
/// once for the request. A later call must not wait, because the request holds shared memory or locks by then.
/// It must not be refused either, because each retry would use up the quota again with the earlier calls.
#[derive(Debug, Clone, Default)]
pub struct Admission(Arc<AtomicBool>);

impl Admission {
    /// Notes that a call with records or schemas has begun.
    pub fn grant(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether such a call has begun.
    pub fn is_granted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// An extension of a request that counts the records of a read. A read of the HTTP API sends only some of the
/// records that it gets from Tail, so the broker does not count those.
pub trait SentRecords: Send + Sync {
    /// Counts records of this topic that the client gets.
    fn count(&self, topic: &str, records: &mut dyn Iterator<Item = &v1::Record>);
}

/// A transport for the generated clients. Each call has the request's credential, trace context and connection.
/// A call can succeed although some of its items have failed, so the caller must check each item.
#[derive(Clone)]
pub(crate) struct Upstream {
    calls: Calls,
    /// The values of the header `authorization`.
    pub(crate) credentials: Vec<HeaderValue>,
    trace: [Option<(&'static str, HeaderValue)>; 2],
    connection: Extensions,
    admission: Admission,
}

impl Upstream {
    pub(crate) fn new(calls: Calls, head: &Parts) -> Upstream {
        let credentials = credential::of_request(&head.headers);
        let trace = TRACE_HEADERS.map(|name| Some((name, head.headers.get(name)?.clone())));
        Upstream {
            calls,
            credentials,
            trace,
            connection: head.extensions.clone(),
            admission: Admission::default(),
        }
    }

    /// Whom to tell of a failure after the head of the response.
    pub(crate) fn observer(&self) -> Option<Arc<dyn ObservedCall>> {
        self.connection.get().cloned()
    }

    /// The counter of the records that a read sends.
    pub(crate) fn sent_records(&self) -> Option<Arc<dyn SentRecords>> {
        self.connection.get().cloned()
    }
}

impl Service<Request<Body>> for Upstream {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <Calls as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.calls.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        for credential in &self.credentials {
            request.headers_mut().append(AUTHORIZATION, credential.clone());
        }
        for (name, value) in self.trace.iter().flatten() {
            request.headers_mut().insert(*name, value.clone());
        }
        request.headers_mut().insert(ITEM_ERRORS_HEADER, HeaderValue::from_static(ITEM_ERRORS_IN_RESPONSE));
        request.extensions_mut().extend(self.connection.clone());
        request.extensions_mut().insert(self.admission.clone());
        self.calls.call(request)
    }
}
