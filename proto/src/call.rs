//! Unary calls, for the generated clients and servers.
//!
//! tonic's code for a call is generic over both messages, so the compiler would translate it again for each method
//! in each crate. The functions here pass messages to tonic without their types. `build.rs` makes the generated code
//! use them. Streams keep their types, because `Streaming<T>` is a part of the generated API.

use crate::codec::{AnyCodec, CallMessage, Codec, Incoming, Outgoing};
use std::marker::PhantomData;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::{Codec as TonicCodec, EnabledCompressionEncodings};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, BoxFuture, StdError, http};
use tonic::server::{ClientStreamingService, ServerStreamingService, StreamingService, UnaryService};
use tonic::{Request, Response, Status};

/// Makes a unary call.
pub(crate) async fn unary<C, T: CallMessage, U: CallMessage>(
    client: &mut tonic::client::Grpc<C>,
    request: Request<T>,
    path: PathAndQuery,
    _: Codec<T, U>,
) -> Result<Response<U>, Status>
where
    C: GrpcService<Body>,
    C::ResponseBody: Send + 'static,
    <C::ResponseBody as HttpBody>::Error: Into<StdError>,
{
    let answer = client.unary(request.map(outgoing), path, AnyCodec::decoding::<U>()).await?;
    Ok(answer.map(received))
}

/// Hides the type of a message.
fn outgoing<T: CallMessage>(message: T) -> Outgoing {
    Box::new(message)
}

/// Restores the type of a message that `AnyCodec::decoding::<U>()` has decoded.
fn received<U: CallMessage>(message: Incoming) -> U {
    *message.downcast().expect("the codec was made for this type")
}

/// Serves one call that receives messages of type `U` and sends messages of type `T`. It has the methods of
/// `tonic::server::Grpc` that the generated code uses.
pub(crate) struct Server<T, U> {
    settings: Settings,
    messages: PhantomData<fn(U) -> T>,
}

/// The compression and the size limits of a service.
#[derive(Clone, Copy, Default)]
struct Settings {
    accept: EnabledCompressionEncodings,
    send: EnabledCompressionEncodings,
    max_request_bytes: Option<usize>,
    max_answer_bytes: Option<usize>,
}

impl Settings {
    fn server<C: TonicCodec>(self, codec: C) -> tonic::server::Grpc<C> {
        tonic::server::Grpc::new(codec)
            .apply_compression_config(self.accept, self.send)
            .apply_max_message_size_config(self.max_request_bytes, self.max_answer_bytes)
    }
}

impl<T: CallMessage, U: CallMessage> Server<T, U> {
    pub(crate) fn new(_: Codec<T, U>) -> Self {
        Server { settings: Settings::default(), messages: PhantomData }
    }

    pub(crate) fn apply_compression_config(
        mut self,
        accept: EnabledCompressionEncodings,
        send: EnabledCompressionEncodings,
    ) -> Self {
        (self.settings.accept, self.settings.send) = (accept, send);
        self
    }

    pub(crate) fn apply_max_message_size_config(
        mut self,
        request: Option<usize>,
        answer: Option<usize>,
    ) -> Self {
        (self.settings.max_request_bytes, self.settings.max_answer_bytes) = (request, answer);
        self
    }

    pub(crate) fn unary<S, B>(
        &mut self,
        method: S,
        request: http::Request<B>,
    ) -> impl Future<Output = http::Response<Body>> + use<S, B, T, U>
    where
        S: UnaryService<U, Response = T, Future = BoxFuture<Response<T>, Status>> + Send + 'static,
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        serve_unary(self.settings, AnyCodec::decoding::<U>(), AnyMethod::new(method), request)
    }

    pub(crate) async fn server_streaming<S, B>(
        &mut self,
        method: S,
        request: http::Request<B>,
    ) -> http::Response<Body>
    where
        S: ServerStreamingService<U, Response = T, ResponseStream: Send + 'static>,
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        self.settings.server(Codec::<T, U>::default()).server_streaming(method, request).await
    }

    pub(crate) async fn client_streaming<S, B>(
        &mut self,
        method: S,
        request: http::Request<B>,
    ) -> http::Response<Body>
    where
        S: ClientStreamingService<U, Response = T>,
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        self.settings.server(Codec::<T, U>::default()).client_streaming(method, request).await
    }

    pub(crate) async fn streaming<S, B>(
        &mut self,
        method: S,
        request: http::Request<B>,
    ) -> http::Response<Body>
    where
        S: StreamingService<U, Response = T, ResponseStream: Send + 'static> + Send,
        B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    {
        self.settings.server(Codec::<T, U>::default()).streaming(method, request).await
    }
}

async fn serve_unary<B>(
    settings: Settings,
    codec: AnyCodec,
    method: AnyMethod,
    request: http::Request<B>,
) -> http::Response<Body>
where
    B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
{
    settings.server(codec).unary(method, request).await
}

/// The answer of any unary method.
type AnyAnswer = BoxFuture<Response<Outgoing>, Status>;

/// Any unary method.
struct AnyMethod(Box<dyn FnMut(Request<Incoming>) -> AnyAnswer + Send>);

impl AnyMethod {
    fn new<S, T: CallMessage, U: CallMessage>(mut method: S) -> AnyMethod
    where
        S: UnaryService<U, Response = T, Future = BoxFuture<Response<T>, Status>> + Send + 'static,
    {
        AnyMethod(Box::new(move |request| {
            let answer = method.call(request.map(received));
            Box::pin(async { Ok(answer.await?.map(outgoing)) })
        }))
    }
}

impl UnaryService<Incoming> for AnyMethod {
    type Response = Outgoing;
    type Future = AnyAnswer;

    fn call(&mut self, request: Request<Incoming>) -> AnyAnswer {
        (self.0)(request)
    }
}

#[cfg(test)]
mod tests;
