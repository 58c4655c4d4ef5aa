//! Unary calls, for the generated clients and servers.
//!
//! tonic's code for a call is generic over both messages, so the compiler would translate it again for each
//! method in each crate. The functions here pass messages to tonic without their types. The generator makes
//! the generated code use them. Streams keep their types, because `Streaming<T>` is a part of the API.

use crate::codec::{AnyCodec, CallMessage, Incoming, Outgoing};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::EnabledCompressionEncodings;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, BoxFuture, StdError, http};
use tonic::server::UnaryService;
use tonic::{GrpcMethod, Request, Response, Status};

/// The future of a method of a generated service trait.
pub type Answering<'a, A> = Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;
/// The future of a generated server.
type Serving = BoxFuture<http::Response<Body>, std::convert::Infallible>;

/// Makes a unary call. `path` is `/package.Service/Method`.
pub(crate) async fn unary<C>(
    client: &mut tonic::client::Grpc<C>,
    mut request: Request<Outgoing>,
    path: &'static str,
    codec: AnyCodec,
) -> Result<Response<Incoming>, Status>
where
    C: GrpcService<Body>,
    C::ResponseBody: Send + 'static,
    <C::ResponseBody as HttpBody>::Error: Into<StdError>,
{
    client
        .ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let (service, method) = path[1..].split_once('/').expect("a generated path names a service and a method");
    request.extensions_mut().insert(GrpcMethod::new(service, method));
    client.unary(request, PathAndQuery::from_static(path), codec).await
}

/// Hides the type of a request that a client sends.
pub(crate) fn untyped_request<T: CallMessage>(request: Request<T>) -> Request<Outgoing> {
    request.map(outgoing)
}

/// Restores the type of an answer that a client has received.
pub(crate) fn typed_answer<T: CallMessage>(answer: Response<Incoming>) -> Response<T> {
    answer.map(received)
}

/// Hides the type of the answer of a server's method.
pub(crate) fn untyped_answer<T: CallMessage>(mut answer: Answering<'_, T>) -> Answering<'_, Outgoing> {
    Box::pin(poll_fn(move |context| answer.as_mut().poll(context).map_ok(|answer| answer.map(outgoing))))
}

/// Hides the type of a message.
fn outgoing<T: CallMessage>(message: T) -> Outgoing {
    Box::new(message)
}

/// Restores the type of a message that `AnyCodec::decoding::<T>()` has decoded.
pub(crate) fn received<T: CallMessage>(message: Incoming) -> T {
    *message.downcast().expect("the codec was made for this type")
}

/// Lets a generated server serve an HTTP request with one of its unary methods.
macro_rules! serve {
    ($server:ident.$method:ident($request:ident as $Request:ty)) => {
        crate::call::Server {
            accept: $server.accept_compression_encodings,
            send: $server.send_compression_encodings,
            max_request_bytes: $server.max_decoding_message_size,
            max_answer_bytes: $server.max_encoding_message_size,
            codec: crate::codec::AnyCodec::decoding::<$Request>(),
        }
        .serve($request, &$server.inner, |service, request| {
            crate::call::untyped_answer(service.$method(request.map(crate::call::received::<$Request>)))
        })
    };
}
pub(crate) use serve;

/// Serves one unary call, with the compression and the size limits of its service.
pub(crate) struct Server {
    pub(crate) accept: EnabledCompressionEncodings,
    pub(crate) send: EnabledCompressionEncodings,
    pub(crate) max_request_bytes: Option<usize>,
    pub(crate) max_answer_bytes: Option<usize>,
    pub(crate) codec: AnyCodec,
}

impl Server {
    /// Decodes the request, calls `method` of `service`, and encodes the answer.
    #[inline(never)]
    pub(crate) fn serve<S, B>(
        self,
        request: http::Request<B>,
        service: &Arc<S>,
        method: fn(&S, Request<Incoming>) -> Answering<'_, Outgoing>,
    ) -> Serving
    where
        S: Send + Sync + 'static,
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        let service = Arc::clone(service);
        let method = AnyMethod(Box::new(move |request| {
            let service = Arc::clone(&service);
            Box::pin(async move { method(&service, request).await })
        }));
        self.serve_any(request, method)
    }

    /// The part of [`serve`](Self::serve) that is the same for all services.
    fn serve_any<B>(self, request: http::Request<B>, method: AnyMethod) -> Serving
    where
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        let mut server = tonic::server::Grpc::new(self.codec)
            .apply_compression_config(self.accept, self.send)
            .apply_max_message_size_config(self.max_request_bytes, self.max_answer_bytes);
        Box::pin(async move { Ok(server.unary(method, request).await) })
    }
}

/// Any unary method of any service.
struct AnyMethod(Box<dyn Fn(Request<Incoming>) -> Answering<'static, Outgoing> + Send>);

impl UnaryService<Incoming> for AnyMethod {
    type Response = Outgoing;
    type Future = Answering<'static, Outgoing>;

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        (self.0)(request)
    }
}

#[cfg(test)]
mod tests;
