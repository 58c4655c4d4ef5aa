//! The reflection services. Each decodes its descriptors at its first call, because most servers never get one.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic_reflection::server::{Builder, Error};
use tower::{Service, ServiceExt};

use crate::layers::status_response;

/// The services that every server with reflection has.
const STANDARD_SERVICES: [&str; 3] = [
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
];

/// What reflection tells about a server.
#[derive(Clone)]
pub(super) struct Described {
    /// Encoded `FileDescriptorSet`s. They also have the services of other ports.
    pub descriptors: Vec<&'static [u8]>,
    /// The names of the server's own services.
    pub services: Vec<&'static str>,
}

impl Described {
    /// The service that `build` makes: one version of reflection.
    pub fn service<S>(&self, build: fn(Builder<'static>) -> Result<S, Error>) -> Reflection<S> {
        Reflection { described: self.clone(), build, built: Arc::new(OnceLock::new()) }
    }

    fn builder(&self) -> Builder<'static> {
        let standard = [
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            // Each version lists the other one, and tools describe every service that is listed.
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
            // Tools need these to show the details of errors.
            tonic_types::pb::FILE_DESCRIPTOR_SET,
        ];
        let sets = self.descriptors.iter().copied().chain(standard);
        let builder = sets.fold(Builder::configure(), Builder::register_encoded_file_descriptor_set);
        self.services.iter().copied().chain(STANDARD_SERVICES).fold(builder, Builder::with_service_name)
    }
}

/// One version of reflection. Its clones share the decoded descriptors.
#[derive(Clone)]
pub(super) struct Reflection<S> {
    described: Described,
    build: fn(Builder<'static>) -> Result<S, Error>,
    built: Arc<OnceLock<Result<S, Error>>>,
}

impl<S: NamedService> NamedService for Reflection<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Reflection<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.built.get_or_init(|| (self.build)(self.described.builder())) {
            Ok(service) => Box::pin(service.clone().oneshot(request)),
            Err(error) => {
                let status = Status::internal(format!("reflection cannot use the descriptors: {error}"));
                Box::pin(std::future::ready(Ok(status_response(status))))
            }
        }
    }
}
