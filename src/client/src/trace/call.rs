//! [`Traced`]: adds the trace context to the metadata of unary calls.

use super::inject;
use crate::net::BrokerChannel;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};

/// A connection whose calls carry the current trace context, if there is one.
#[derive(Debug, Clone)]
pub(crate) struct Traced {
    channel: BrokerChannel,
    /// How long the caller waits for an answer.
    timeout: Option<Duration>,
}

impl Traced {
    pub(crate) fn new(channel: BrokerChannel) -> Traced {
        Traced { channel, timeout: None }
    }

    /// Tells the server how long the caller waits. So the server can answer why a call takes long, before the
    /// caller gives up.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Traced {
        Traced { timeout: Some(timeout), ..self }
    }
}

impl Service<Request<Body>> for Traced {
    type Response = Response<Body>;
    type Error = tonic::Status;
    type Future = <BrokerChannel as Service<Request<Body>>>::Future;

    fn poll_ready(
        &mut self,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), Self::Error>> {
        Service::<Request<Body>>::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        inject(request.headers_mut());
        if let Some(timeout) = self.timeout {
            // At most eight digits, as gRPC demands: about 27 hours in milliseconds.
            let millis = timeout.as_millis().clamp(1, 99_999_999);
            if let Ok(value) = format!("{millis}m").parse() {
                request.headers_mut().entry("grpc-timeout").or_insert(value);
            }
        }
        Service::<Request<Body>>::call(&mut self.channel, request)
    }
}
