//! Serves the unary Produce. It gets the request encoded, so that plain records can become a batch in one pass.

use super::failed_items::OnFailedItem;
use super::requests::prepare_write;
use super::services::respond;
use super::{Handler, ignored};
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either};
use opentelemetry::trace::FutureExt;
use std::convert::Infallible;
use std::task::{Context, Poll};
use thalweg_cluster_logs::{Converted, trace};
use thalweg_proto::codec::{self, Undecoded};
use thalweg_proto::v1;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::{Request, Response, Status};

/// The gRPC method that this module serves.
const PATH: &str = "/thalweg.v1.ProducerService/Produce";

/// Serves Produce itself, and passes all other calls to the generated server.
#[derive(Clone)]
pub(super) struct Produce<S> {
    inner: S,
    handler: Handler,
    max_message_bytes: usize,
}

impl<S> Produce<S> {
    /// A request may have at most `max_message_bytes`.
    pub(super) fn new(inner: S, handler: Handler, max_message_bytes: usize) -> Produce<S> {
        Produce { inner, handler, max_message_bytes }
    }
}

impl<S: NamedService> NamedService for Produce<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Produce<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<BoxFuture<'static, Result<Self::Response, Infallible>>, S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != PATH {
            return Either::Right(self.inner.call(request));
        }
        let mut server = Grpc::new(Undecoded::default()).max_decoding_message_size(self.max_message_bytes);
        let method = EncodedWrite(self.handler.clone());
        Either::Left(Box::pin(async move { Ok(server.unary(method, request).await) }))
    }
}

/// The method for a request that is not decoded yet.
struct EncodedWrite(Handler);

impl UnaryService<Bytes> for EncodedWrite {
    type Response = v1::ProduceResponse;
    type Future = BoxFuture<'static, Result<Response<v1::ProduceResponse>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let handler = self.0.clone();
        Box::pin(async move {
            let (metadata, extensions, message) = request.into_parts();
            let (write, converted) = match handler.operations.convert_to_batch(message.clone()) {
                Some((write, converted)) => {
                    // Otherwise the records would be in memory twice until they are acknowledged.
                    drop(message);
                    (write, Some(converted))
                }
                None => (codec::decode(message)?, None),
            };
            handler.write(Request::from_parts(metadata, extensions, write), converted).await
        })
    }
}

impl Handler {
    /// Serves a decoded Produce. `converted` is set if its batch stands for the client's plain records.
    pub(super) async fn write(
        &self,
        mut request: Request<v1::ProduceRequest>,
        converted: Option<Converted>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        let caller = self.caller_of(&request)?;
        let on_failed = OnFailedItem::of(&caller, request.metadata().as_ref())?;
        prepare_write(request.get_mut())?;
        let warnings = ignored::produce(request.get_ref());
        let context =
            trace::of_call(self.operations.tracing(), request.metadata().as_ref(), request.get_ref());
        let writing = self.operations.produce(&caller, request.into_inner());
        let mut result = match context {
            Some(context) => writing.with_context(context).await,
            None => writing.await,
        };
        match (&mut result, converted) {
            (Ok(answer), Some(converted)) => converted.adapt_answer(&mut answer.message),
            (Err(error), Some(converted)) => converted.adapt_error(error),
            (_, None) => {}
        }
        let answer = result?;
        on_failed.check_write(&answer.message)?;
        Ok(respond(answer, warnings))
    }
}
