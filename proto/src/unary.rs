//! The code that all unary methods of the generated clients and servers share.
//!
//! tonic's code is generic over the types of the messages, so the compiler would copy it for each of more
//! than 100 methods. Here the messages are boxed, and one copy serves all methods (design/build.md). Boxing a
//! message does not copy its payloads. Streams keep tonic's typed code.

use crate::codec;
use bytes::Bytes;
use prost::Message;
use std::any::Any;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use tonic::client::GrpcService;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EnabledCompressionEncodings, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, BoxFuture, StdError, http, tokio_stream};
use tonic::server::UnaryService;
use tonic::{GrpcMethod, Request, Response, Status};

/// A message of any type that is about to be encoded.
pub(crate) struct Outgoing(Box<dyn Encode>);

impl Outgoing {
    pub(crate) fn new<M: Message + 'static>(message: M) -> Outgoing {
        Outgoing(Box::new(message))
    }
}

/// [`Message::encode`] for trait objects.
trait Encode: Send + Sync {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message> Encode for M {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>) {
        codec::encode(self, buffer);
    }
}

/// A decoded message of any type.
pub(crate) struct Incoming(Box<dyn Any + Send + Sync>);

impl Incoming {
    /// Returns the message. `M` must be the type that was given to [`Codec::decoding`].
    pub(crate) fn downcast<M: 'static>(self) -> M {
        *self.0.downcast().expect("the codec decodes this type")
    }
}

/// Does the same as [`codec::Codec`], for boxed messages.
#[derive(Clone, Copy)]
pub(crate) struct Codec {
    decode: fn(&mut DecodeBuf<'_>) -> Result<Incoming, Status>,
}

impl Codec {
    /// A codec that decodes messages of type `M`.
    pub(crate) fn decoding<M: Message + Default + 'static>() -> Codec {
        Codec { decode: |buffer| Ok(Incoming(Box::new(codec::decode::<M>(buffer)?))) }
    }
}

impl tonic::codec::Codec for Codec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = Codec;
    type Decoder = Codec;

    fn encoder(&mut self) -> Codec {
        *self
    }

    fn decoder(&mut self) -> Codec {
        *self
    }
}

impl Encoder for Codec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_to(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        codec::settings()
    }
}

impl Decoder for Codec {
    type Item = Incoming;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        (self.decode)(buffer).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        codec::settings()
    }
}

/// Sends a request and waits for its response. Compiled once for each type of channel.
pub(crate) async fn call<T>(
    client: &mut tonic::client::Grpc<T>,
    mut request: Request<Outgoing>,
    path: &'static str,
    method: GrpcMethod<'static>,
    codec: Codec,
) -> Result<Response<Incoming>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError> + Send,
{
    client
        .ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    request.extensions_mut().insert(method);
    // A unary request is a stream of one message.
    client.client_streaming(request.map(tokio_stream::once), PathAndQuery::from_static(path), codec).await
}

/// The settings of a generated server.
pub(crate) struct ServerSettings {
    pub(crate) accept_compression_encodings: EnabledCompressionEncodings,
    pub(crate) send_compression_encodings: EnabledCompressionEncodings,
    pub(crate) max_decoding_message_size: Option<usize>,
    pub(crate) max_encoding_message_size: Option<usize>,
}

/// The future that a method of a service's trait returns.
type MethodFuture<'a, R> = Pin<Box<dyn Future<Output = Result<Response<R>, Status>> + Send + 'a>>;
type HandlerFuture = BoxFuture<Response<Outgoing>, Status>;

/// A method of a service, with boxed messages.
pub(crate) struct Handler {
    codec: Codec,
    method: Box<dyn Fn(Request<Incoming>) -> HandlerFuture + Send>,
}

impl Handler {
    pub(crate) fn new<S, M, R>(service: &Arc<S>, method: fn(&S, Request<M>) -> MethodFuture<'_, R>) -> Handler
    where
        S: Send + Sync + 'static,
        M: Message + Default + 'static,
        R: Message + 'static,
    {
        let service = Arc::clone(service);
        let method = move |request: Request<Incoming>| -> HandlerFuture {
            let service = Arc::clone(&service);
            Box::pin(async move {
                let response = method(&service, request.map(Incoming::downcast)).await?;
                Ok(response.map(Outgoing::new))
            })
        };
        Handler { codec: Codec::decoding::<M>(), method: Box::new(method) }
    }
}

impl UnaryService<Incoming> for Handler {
    type Response = Outgoing;
    type Future = HandlerFuture;

    fn call(&mut self, request: Request<Incoming>) -> HandlerFuture {
        (self.method)(request)
    }
}

/// Decodes a request, calls the handler, and encodes its response. Compiled once for each type of body.
pub(crate) fn serve<B>(
    handler: Handler,
    settings: ServerSettings,
    request: http::Request<B>,
) -> BoxFuture<http::Response<tonic::body::Body>, Infallible>
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    let mut server = tonic::server::Grpc::new(handler.codec)
        .apply_compression_config(settings.accept_compression_encodings, settings.send_compression_encodings)
        .apply_max_message_size_config(
            settings.max_decoding_message_size,
            settings.max_encoding_message_size,
        );
    Box::pin(async move { Ok(server.unary(handler, request).await) })
}
