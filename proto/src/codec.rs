//! The codec of all calls: prost, with buffers for messages of up to a megabyte.
//!
//! tonic's default codec grows an 8 KiB buffer step by step and passes it to HTTP/2 at 32 KiB, so a batch of
//! 1 MiB is copied several times. This codec passes a buffer on when it has the size of a frame.
//!
//! Before a message is decoded, its repeated fields are counted; see [`scan`].

use crate::scan;
use bytes::{Buf, Bytes};
use std::any::Any;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, EncodeBuf};

/// The initial size of an encode buffer, in bytes. Small, because every stream has one.
const BUFFER_SIZE: usize = 8 * 1024;
/// The number of encoded bytes that are collected before they are passed to HTTP/2: the size of a frame.
const YIELD_THRESHOLD: usize = 256 * 1024;

/// The request or the answer of a method.
///
/// prost's own functions are generic, so the compiler would translate them in each crate that calls them.
/// These are translated once, in this crate.
pub trait CallMessage: Send + Sync + 'static {
    /// Decodes a message. Its fields of type `bytes` share the memory of `bytes`.
    ///
    /// Errors: `INVALID_REQUEST` if a field has too many elements, and the status `INTERNAL` if the bytes are
    /// malformed.
    fn read(bytes: Bytes) -> Result<Self, Status>
    where
        Self: Sized;

    /// Appends the encoded message to `buffer`.
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

/// Implements [`CallMessage`] for these types.
macro_rules! call_messages {
    ($($Message:ty,)*) => {$(
        impl CallMessage for $Message {
            #[inline(never)]
            fn read(bytes: Bytes) -> Result<Self, Status> {
                scan::check::<Self>(&bytes)?;
                prost::Message::decode(bytes).map_err(malformed)
            }

            #[inline(never)]
            fn write(&self, buffer: &mut EncodeBuf<'_>) {
                prost::Message::encode_raw(self, buffer);
            }
        }
    )*};
}

include!("generated/call_messages.rs");

#[cold]
fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Encodes messages of type `T` and decodes messages of type `U`.
#[derive(Debug, Clone)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Codec(PhantomData)
    }
}

impl<T: CallMessage, U: CallMessage> tonic::codec::Codec for Codec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Encoder<T>;
    type Decoder = Decoder<U>;

    fn encoder(&mut self) -> Encoder<T> {
        Encoder(T::write)
    }

    fn decoder(&mut self) -> Decoder<U> {
        Decoder(U::read)
    }
}

/// A message of any type that is sent.
pub(crate) type Outgoing = Box<dyn CallMessage>;
/// A message of any type that was received.
pub(crate) type Incoming = Box<dyn Any + Send + Sync>;

/// Encodes messages of any type, and decodes those of one type that is chosen at run time.
pub(crate) struct AnyCodec(fn(Bytes) -> Result<Incoming, Status>);

impl AnyCodec {
    /// A codec that decodes messages of type `U`.
    pub(crate) fn decoding<U: CallMessage>() -> AnyCodec {
        AnyCodec(|bytes| Ok(Box::new(U::read(bytes)?)))
    }
}

impl tonic::codec::Codec for AnyCodec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = Encoder<Outgoing>;
    type Decoder = Decoder<Incoming>;

    fn encoder(&mut self) -> Encoder<Outgoing> {
        Encoder(|message, buffer| message.write(buffer))
    }

    fn decoder(&mut self) -> Decoder<Incoming> {
        Decoder(self.0)
    }
}

/// Encodes messages of type `T`.
#[derive(Debug)]
pub struct Encoder<T>(fn(&T, &mut EncodeBuf<'_>));

impl<T> tonic::codec::Encoder for Encoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.0)(&message, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_SIZE, YIELD_THRESHOLD)
    }
}

/// Decodes messages of type `U`.
#[derive(Debug)]
pub struct Decoder<U>(fn(Bytes) -> Result<U, Status>);

impl<U> tonic::codec::Decoder for Decoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // The transport collects a message in one buffer, so this copies nothing.
        (self.0)(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_SIZE, YIELD_THRESHOLD)
    }
}
