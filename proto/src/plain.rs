//! Converts the plain records of an encoded produce request to a batch in one pass, without decoding them to
//! messages.
//!
//! This covers the usual request only. For anything else the functions return `None`, and the caller decodes the
//! request as a whole. So errors and special cases have one implementation.

#[cfg(test)]
mod tests;

use crate::scan::{MAX_HEADERS, MAX_RECORDS};
use crate::v1;
use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{self, DecodeContext, WireType, decode_key, decode_varint};
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, Header};
use thalweg_types::compression::Compression;
use thalweg_types::units::check_epoch_millis;

/// The field `records` of a `ProduceRequest`.
const REQUEST_RECORDS: u32 = 3;
/// The field `records` of a `RecordSet`.
const SET_RECORD: u32 = 1;

// The fields of a `Record`.
const RECORD_KEY: u32 = 1;
const RECORD_VALUE: u32 = 2;
const RECORD_HEADER: u32 = 3;
const RECORD_TIMESTAMP: u32 = 4;
const RECORD_OFFSET: u32 = 5;
const RECORD_TIMESTAMP_TYPE: u32 = 6;

// The fields of a `Header`.
const HEADER_KEY: u32 = 1;
const HEADER_VALUE: u32 = 2;

/// A produce request whose plain records are still encoded.
#[derive(Debug)]
pub struct PlainRequest {
    /// The request without its payload.
    pub request: v1::ProduceRequest,
    /// The encoded `RecordSet`.
    records: Bytes,
}

impl PlainRequest {
    /// Decodes all fields of a `ProduceRequest` but its records. `None` if the message is malformed, does not have
    /// exactly one set of plain records, or has an encoding.
    pub fn decode(mut message: Bytes) -> Option<PlainRequest> {
        let mut request = v1::ProduceRequest::default();
        let mut records = None;
        while message.has_remaining() {
            let (number, wire_type) = decode_key(&mut message).ok()?;
            let context = DecodeContext::default();
            match number {
                // The general decoder may refuse a group.
                _ if wire_type == WireType::StartGroup => return None,
                REQUEST_RECORDS if records.is_some() => return None,
                REQUEST_RECORDS => {
                    let records = records.insert(Bytes::new());
                    encoding::bytes::merge(wire_type, records, &mut message, context).ok()?;
                }
                _ => request.merge_field(number, wire_type, &mut message, context).ok()?,
            }
        }
        if request.payload.is_some() || request.has_encoding() {
            return None;
        }
        // A slice would keep the whole message in memory.
        request.topic_id = Bytes::copy_from_slice(&request.topic_id);
        Some(PlainRequest { request, records: records? })
    }

    /// Builds an uncompressed batch of the records. Those without a timestamp get `now`.
    ///
    /// `None` if there is no record, a record is not valid, the batch would have more than `max_bytes`, or
    /// `is_ordinary` is false for the key of a header.
    pub fn to_batch(
        &self,
        max_bytes: usize,
        now: Timestamp,
        is_ordinary: impl Fn(&str) -> bool,
    ) -> Option<BatchBuilder> {
        let mut rest = &self.records[..];
        if rest.len() > max_bytes {
            return None;
        }
        // A record takes a few bytes more in a batch.
        let capacity = 2 * HEADER_LEN + rest.len() + rest.len() / 8;
        let mut batch = BatchBuilder::with_buffer(Compression::None, max_bytes, Vec::with_capacity(capacity));
        let mut headers = Vec::new();
        let mut headers_left = MAX_HEADERS;
        while !rest.is_empty() {
            let (SET_RECORD, Value::Bytes(mut fields)) = take_field(&mut rest)? else { return None };
            let mut key = None;
            let mut value = None;
            let mut timestamp = now;
            headers.clear();
            while !fields.is_empty() {
                match take_field(&mut fields)? {
                    (RECORD_KEY, Value::Bytes(bytes)) => key = Some(bytes),
                    (RECORD_VALUE, Value::Bytes(bytes)) => value = Some(bytes),
                    (RECORD_HEADER, Value::Bytes(bytes)) => {
                        headers_left = headers_left.checked_sub(1)?;
                        headers.push(ordinary_header(bytes, &is_ordinary)?);
                    }
                    (RECORD_TIMESTAMP, Value::Number(millis)) => {
                        timestamp = check_epoch_millis(millis.cast_signed()).ok()?;
                    }
                    (RECORD_OFFSET | RECORD_TIMESTAMP_TYPE, Value::Number(_)) => {}
                    _ => return None,
                }
            }
            let index = batch.append(timestamp, key, value, &headers);
            if batch.len() > max_bytes || index as usize >= MAX_RECORDS {
                return None;
            }
        }
        (!batch.is_empty()).then_some(batch)
    }
}

/// Parses an encoded `Header`. `None` if it is malformed, has a raw key, or its key is not ordinary.
fn ordinary_header(mut fields: &[u8], is_ordinary: impl Fn(&str) -> bool) -> Option<Header<'_>> {
    let mut key = "";
    let mut value = None;
    while !fields.is_empty() {
        match take_field(&mut fields)? {
            (HEADER_KEY, Value::Bytes(bytes)) => key = str::from_utf8(bytes).ok()?,
            (HEADER_VALUE, Value::Bytes(bytes)) => value = Some(bytes),
            _ => return None,
        }
    }
    is_ordinary(key).then_some(Header { key: key.as_bytes(), value })
}

/// The value of an encoded field.
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Takes the next field of a message: its number and its value. `None` if it is malformed or has another wire type.
#[inline]
fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let varint = decode_varint(rest).ok()?;
    match wire_type {
        WireType::Varint => Some((number, Value::Number(varint))),
        WireType::LengthDelimited => {
            let bytes = rest.split_off(..usize::try_from(varint).ok()?)?;
            Some((number, Value::Bytes(bytes)))
        }
        _ => None,
    }
}
