//! [`GrpcServer`]: a server with its services, health and reflection.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use tokio::net::TcpListener;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic_health::server::HealthReporter;
use tonic_reflection::server::Builder;
use tower::Service;

use super::addresses::Addresses;
use super::connection::Shared;
use super::reflection::Described;
use super::routes::RoutesBuilder;
use super::unsent::ResponseLimit;
use super::windows::Windows;
use super::{
    CallObserver, HealthHandle, LogLimit, Routes, ServerConfig, ServerConfigError, WebFront, accept,
};
use crate::Shutdown;
use crate::byte_budget::ByteBudget;
use crate::layers::deadline::DeadlineLayer;
use crate::layers::stall::StallGuard;
use crate::layers::trace::TraceLayer;
use crate::methods::MethodTable;
use crate::metrics::CallMetrics;
use crate::net::Incoming;
use crate::supervisor::{BoxError, TaskOutput};

/// Why a server cannot be built. A retry does not help.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// A limit is invalid.
    #[error(transparent)]
    Config(#[from] ServerConfigError),
    /// Two services have the same name.
    #[error("the service {0} was added twice")]
    Twice(&'static str),
    /// The bytes are not a descriptor set.
    #[error("the descriptors cannot be read: {0}")]
    Descriptors(#[from] prost::DecodeError),
}

/// The result of serving and draining.
#[must_use]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drained {
    /// The number of connections that were closed at the drain deadline with running calls. Their clients see
    /// a lost connection.
    pub cut: usize,
}

/// A drain that closes connections at the deadline is still successful, so the supervised task does not fail.
impl TaskOutput for Drained {
    fn into_result(self) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Builds a [`GrpcServer`].
pub struct GrpcServerBuilder {
    name: String,
    config: ServerConfig,
    routes: RoutesBuilder,
    names: Vec<&'static str>,
    twice: Option<&'static str>,
    descriptors: Vec<&'static [u8]>,
}

impl GrpcServerBuilder {
    /// Sets the limits.
    #[must_use]
    pub fn config(mut self, config: ServerConfig) -> Self {
        self.config = config;
        self
    }

    /// Adds a service. The health service reports it as SERVING.
    #[must_use]
    pub fn service<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send,
    {
        self.names.push(S::NAME);
        self.add(service)
    }

    /// Adds an encoded `FileDescriptorSet`. Reflection returns it. It also tells which methods are unary, and
    /// only those get the default deadline.
    #[must_use]
    pub fn descriptors(mut self, encoded: &'static [u8]) -> Self {
        self.descriptors.push(encoded);
        self
    }

    fn add<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send,
    {
        let twice = self.routes.add(service);
        self.twice = self.twice.or(twice);
        self
    }

    /// Checks the parts and builds the server. Adds the health service and, if there are descriptors,
    /// reflection (v1 and v1alpha).
    pub fn build(mut self) -> Result<GrpcServer, BuildError> {
        self.config.validate()?;
        let reporter = HealthReporter::new();
        let health = tonic_health::server::HealthService::from_health_reporter(reporter.clone());
        self = self.add(tonic_health::pb::health_server::HealthServer::new(health));

        let mut methods = MethodTable::default();
        methods.add_descriptors(tonic_health::pb::FILE_DESCRIPTOR_SET)?;
        if !self.descriptors.is_empty() {
            for encoded in &self.descriptors {
                methods.add_descriptors(encoded)?;
            }
            let described = Described { descriptors: self.descriptors.clone(), services: self.names.clone() };
            self = self.add(described.service(Builder::build_v1));
            self = self.add(described.service(Builder::build_v1alpha));
        }
        if let Some(name) = self.twice {
            return Err(BuildError::Twice(name));
        }
        Ok(GrpcServer {
            name: self.name,
            config: self.config,
            routes: self.routes.build(),
            metrics: CallMetrics::new(&methods),
            methods: Arc::new(methods),
            health: HealthHandle::new(reporter, self.names),
            web: None,
            observer: None,
            response_limit: None,
        })
    }
}

/// A gRPC server that is ready to serve.
#[derive(Debug)]
pub struct GrpcServer {
    name: String,
    config: ServerConfig,
    routes: Routes,
    methods: Arc<MethodTable>,
    metrics: CallMetrics,
    health: HealthHandle,
    web: Option<Arc<dyn WebFront>>,
    observer: Option<Arc<dyn CallObserver>>,
    response_limit: Option<Arc<ResponseLimit>>,
}

impl GrpcServer {
    /// Starts a builder with the default limits. `name` is the server's name in the log.
    pub fn builder(name: impl Into<String>) -> GrpcServerBuilder {
        GrpcServerBuilder {
            name: name.into(),
            config: ServerConfig::default(),
            routes: RoutesBuilder::default(),
            names: Vec::new(),
            twice: None,
            descriptors: Vec::new(),
        }
    }

    /// Makes this a port for HTTP/1.1 and HTTP/2, on which only `front` calls the services.
    #[must_use]
    pub fn behind(self, name: impl Into<String>, front: Arc<dyn WebFront>) -> GrpcServer {
        GrpcServer { name: name.into(), web: Some(front), ..self }
    }

    /// Tells `observer` about each call.
    #[must_use]
    pub fn observed_by(self, observer: Arc<dyn CallObserver>) -> GrpcServer {
        GrpcServer { observer: Some(observer), ..self }
    }

    /// Counts the responses to paths that begin with `path_prefix` against `budget`, until they are written. Closes
    /// a connection that does not read one of them when the budget [reclaims](ByteBudget::reclaim) the memory.
    #[must_use]
    pub fn limit_responses(self, path_prefix: &'static str, budget: Arc<ByteBudget>) -> GrpcServer {
        let limit = ResponseLimit { budget, path_prefix, warnings: LogLimit::new() };
        GrpcServer { response_limit: Some(Arc::new(limit)), ..self }
    }

    /// A handle to change the reported health, also while serving.
    pub fn health(&self) -> HealthHandle {
        self.health.clone()
    }

    /// The call counters of this server.
    pub fn metrics(&self) -> CallMetrics {
        self.metrics.clone()
    }

    /// The limits.
    pub fn config(&self) -> &ServerConfig {
        &self.config
    }

    /// The services.
    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    /// Serves a TCP listener. See [`serve`](Self::serve).
    pub async fn serve_listener(self, listener: TcpListener, shutdown: Shutdown) -> Drained {
        let nodelay = self.config.tcp_nodelay;
        self.serve(Incoming::from_listener(listener, nodelay), shutdown).await
    }

    /// Serves connections until `shutdown`, and then drains them.
    ///
    /// During the drain the server accepts no new connections, reports NOT_SERVING and sends GOAWAY. Running
    /// calls may end until the drain deadline. Streaming handlers must watch the shutdown themselves and end.
    /// Connections that are still open at the deadline are closed. The result contains their number.
    pub async fn serve(self, incoming: Incoming, shutdown: Shutdown) -> Drained {
        let shared = Arc::new(Shared {
            trace: TraceLayer::new(self.metrics).with_observer(self.observer),
            stall: StallGuard::new(self.config.stall_timeout, Arc::clone(&self.methods)),
            deadline: DeadlineLayer::new(self.config.unary_timeout, self.methods),
            windows: Windows::new(self.config.receive_window_budget),
            addresses: Addresses::new(&self.config),
            config: self.config,
            routes: self.routes,
            web: self.web,
            response_limit: self.response_limit,
            drain: Shutdown::new(),
            cut: Shutdown::new(),
        });
        let connections = TaskTracker::new();
        tracing::info!(server = self.name, services = ?shared.routes.names(), "serving");
        // If this future is dropped early, its connections must end too.
        let cut_on_drop = CutOnDrop(shared.cut.clone());
        let (addresses, metrics) = (&shared.addresses, shared.trace.metrics());
        let gate = accept::Gate {
            max_connections: shared.config.max_connections,
            addresses,
            refusals: metrics.refusals(),
        };
        let serve = |tls, accepted, admitted, number| {
            super::connection::serve(Arc::clone(&shared), tls, accepted, admitted, number)
        };
        accept::accept(incoming, gate, &connections, &shutdown, serve).await;
        tracing::info!(server = self.name, connections = connections.len(), "draining");
        self.health.end().await;
        let cut = accept::drain(&shared, &connections).await;
        drop(cut_on_drop);
        if cut > 0 {
            tracing::warn!(server = self.name, connections = cut, "cut connections at the drain deadline");
        } else {
            tracing::info!(server = self.name, "drained");
        }
        Drained { cut }
    }
}

struct CutOnDrop(Shutdown);

impl Drop for CutOnDrop {
    fn drop(&mut self) {
        self.0.trigger();
    }
}
