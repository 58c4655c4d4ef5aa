//! The codec of all calls: prost, with buffers for messages of up to a megabyte.
//!
//! tonic's default codec grows its buffer step by step, so a large batch is copied several times. This codec
//! makes room for the whole message first.
//!
//! Before a message is decoded, its repeated fields are counted; see [`scan`].

use crate::scan;
use bytes::{Buf, Bytes};
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, EncodeBuf};
use tonic::codec::{Codec as TonicCodec, Decoder as TonicDecoder, Encoder as TonicEncoder};

/// The initial size of a buffer, in bytes. Small, because every call allocates two.
const BUFFER_SIZE: usize = 1024;
/// The number of encoded bytes that are collected before they are passed to HTTP/2. A large message thus gets its own
/// buffer and its own frame, and the receiver can use it without a copy.
const YIELD_THRESHOLD: usize = 64 * 1024;

/// Encodes messages of type `T` and decodes messages of type `U`.
#[derive(Debug, Clone)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Codec(PhantomData)
    }
}

pub(crate) fn settings() -> BufferSettings {
    BufferSettings::new(BUFFER_SIZE, YIELD_THRESHOLD)
}

impl<T, U> TonicCodec for Codec<T, U>
where
    T: prost::Message + Send + 'static,
    U: prost::Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = Encoder<T>;
    type Decoder = Decoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        Encoder(PhantomData)
    }

    fn decoder(&mut self) -> Self::Decoder {
        Decoder(PhantomData)
    }
}

/// Encodes messages of type `T`.
#[derive(Debug)]
pub struct Encoder<T>(PhantomData<T>);

impl<T: prost::Message> TonicEncoder for Encoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        encode(&message, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

/// Decodes messages of type `U`, after a check of the number of repeated elements.
#[derive(Debug)]
pub struct Decoder<U>(PhantomData<U>);

impl<U> TonicDecoder for Decoder<U>
where
    U: prost::Message + Default + 'static,
{
    type Item = U;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(bytes).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

/// Like [`Codec`], but leaves the received messages encoded.
#[derive(Debug)]
pub struct Undecoded<T>(PhantomData<T>);

impl<T> Default for Undecoded<T> {
    fn default() -> Self {
        Undecoded(PhantomData)
    }
}

impl<T: prost::Message + Send + 'static> TonicCodec for Undecoded<T> {
    type Encode = T;
    type Decode = Bytes;
    type Encoder = Encoder<T>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        Encoder(PhantomData)
    }

    fn decoder(&mut self) -> Self {
        Undecoded::default()
    }
}

impl<T> TonicDecoder for Undecoded<T> {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(bytes.copy_to_bytes(bytes.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

/// Appends one message to a buffer.
pub(crate) fn encode(message: &impl prost::Message, buffer: &mut EncodeBuf<'_>) {
    // Otherwise the first field after a batch would move the batch to a larger buffer.
    buffer.reserve(message.encoded_len());
    message.encode_raw(buffer);
}

/// Decodes one message. A malformed message has the status `INTERNAL`, as gRPC specifies.
pub fn decode<U: prost::Message + Default + 'static>(bytes: impl Buf) -> Result<U, Status> {
    // The transport collects a message in one buffer before it is decoded.
    debug_assert_eq!(bytes.chunk().len(), bytes.remaining());
    scan::check::<U>(bytes.chunk())?;
    U::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
mod tests;
