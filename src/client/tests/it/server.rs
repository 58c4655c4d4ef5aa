//! A gRPC server with several services, for the fake brokers.
//!
//! tonic's router would need a feature that the program does not have, and the tests would then compile tonic
//! again (design/build.md).

use std::collections::HashMap;
use std::convert::Infallible;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tower::util::BoxCloneService;
use tower::{Service, ServiceExt};

/// The services of a server, by their names.
#[derive(Default)]
pub struct Server(HashMap<&'static str, BoxCloneService<Request<Body>, Response<Body>, Infallible>>);

impl Server {
    /// Adds a generated server.
    pub fn with<S>(mut self, service: S) -> Server
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>,
        S: NamedService + Clone + Send + 'static,
    {
        self.0.insert(S::NAME, BoxCloneService::new(service));
        self
    }

    /// Serves the listener's connections in a task.
    pub fn spawn(self, listener: TcpListener) {
        let Server(services) = self;
        let route = tower::service_fn(move |request: Request<Body>| {
            let name = request.uri().path().split('/').nth(1).unwrap();
            services[name].clone().oneshot(request)
        });
        let incoming = TcpListenerStream::new(listener);
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(route, incoming));
    }
}
