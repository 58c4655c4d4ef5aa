//! An encoded produce request, whose plain records become a batch in one pass.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_proto::plain::PlainRequest;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{codec, v1};

const NOW: Timestamp = Timestamp(1_000);

fuzz_target!(|message: &[u8]| {
    let message = Bytes::copy_from_slice(message);
    let Some(plain) = PlainRequest::decode(message.clone()) else { return };
    let Some(batch) = plain.to_batch(1 << 20, NOW, |_| true) else { return };

    let mut request: v1::ProduceRequest = codec::decode(message).unwrap();
    let Some(Payload::Records(set)) = request.payload.take() else {
        panic!("the request has no plain records")
    };
    let mut expected = BatchBuilder::new(Compression::None, 0);
    for record in &set.records {
        let headers = Vec::from_iter(record.stored_headers());
        let timestamp = record.timestamp_ms.map_or(NOW, Timestamp);
        expected.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
    }
    assert_eq!(plain.request, request);
    assert_eq!(batch.finish(ProducerStamp::NONE), expected.finish(ProducerStamp::NONE));
});
