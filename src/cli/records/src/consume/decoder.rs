//! [`Decoder`]: has a broker turn the records of a chunk into JSON.

use bytes::Bytes;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Admin, ChunkRecords, ClientError, proto};
use thalweg_proto::schema_calls::decode_with_times;
use tokio::runtime::Handle;

/// The most records that are decoded ahead of their printing, and the bytes after which no more are.
const AHEAD: (usize, usize) = (1_000, 1 << 20);
/// How often a call is repeated after the client's time limit has passed.
const RETRIES: usize = 9;

/// Yields the JSON of a chunk's records, in their order.
pub struct Decoder<'a> {
    admin: &'a Admin,
    iso_times: bool,
    records: ChunkRecords<'a>,
    decoded: std::vec::IntoIter<proto::DecodedRecord>,
}

impl<'a> Decoder<'a> {
    /// A decoder for these records.
    pub fn new(admin: &'a Admin, iso_times: bool, records: ChunkRecords<'a>) -> Decoder<'a> {
        Decoder { admin, iso_times, records, decoded: Vec::new().into_iter() }
    }

    /// The JSON of the next record. Blocks the thread.
    pub fn next(&mut self) -> Result<Option<proto::DecodedRecord>, CliError> {
        if self.decoded.len() == 0 {
            let (mut ahead, mut bytes, admin) = (Vec::new(), 0, self.admin);
            while ahead.len() < AHEAD.0 && bytes < AHEAD.1 {
                // The printer reports a damaged record when it gets there.
                let Some(Ok(record)) = self.records.next_record() else { break };
                let (key, value) =
                    (record.key.map(Bytes::copy_from_slice), record.value.map(Bytes::copy_from_slice));
                let headers = record.headers.iter().filter(|header| header.key.ends_with(b"_schema_id"));
                let headers = headers
                    .map(|header| proto::Header::new(header.key, header.value.map(Bytes::copy_from_slice)));
                bytes += key.iter().chain(&value).map(Bytes::len).sum::<usize>();
                ahead.push(proto::Record { key, value, headers: headers.collect(), ..Default::default() });
            }
            let decoding =
                decode_with_times(&ahead, self.iso_times, |request| decode_with_retries(admin, request));
            self.decoded =
                Handle::current().block_on(decoding).map_err(|error| refused(error, None))?.into_iter();
        }
        Ok(self.decoded.next())
    }
}

/// With a low byte quota, the records that were fetched ahead can delay this call beyond the client's time limit.
async fn decode_with_retries(
    admin: &Admin,
    request: proto::DecodeRecordsRequest,
) -> Result<proto::DecodeRecordsResponse, ClientError> {
    for _ in 0..RETRIES {
        match admin.decode_records(&request).await {
            Err(error) if error.retriable() => eprintln!("warning: still waiting to decode records: {error}"),
            result => return result,
        }
    }
    admin.decode_records(&request).await
}
