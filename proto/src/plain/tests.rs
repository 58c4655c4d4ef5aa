//! The conversion in one pass gives the same batch as the general decoder, or none.

use super::*;
use thalweg_types::batch::ProducerStamp;
use v1::produce_request::Payload;

const NOW: Timestamp = Timestamp(1_000);

fn request(records: Vec<v1::Record>) -> v1::ProduceRequest {
    let payload = Some(Payload::Records(v1::RecordSet { records }));
    v1::ProduceRequest { topic: "t".into(), partition: Some(3), payload, acks: 3, ..Default::default() }
}

fn with_header(header: v1::Header) -> v1::Record {
    v1::Record { headers: vec![header], ..Default::default() }
}

/// Records with each field absent, empty and set.
fn samples() -> Vec<v1::Record> {
    let full = v1::Record {
        key: Some("key".into()),
        value: Some(vec![7; 200].into()),
        headers: vec![v1::Header::new("ä".as_bytes(), Some("one".into())), v1::Header::new(b"", None)],
        timestamp_ms: Some(1_700_000_000_005),
        offset: -9,
        timestamp_type: 2,
        key_schema: None,
        value_schema: None,
    };
    let empty = v1::Record {
        key: Some(Bytes::new()),
        value: Some(Bytes::new()),
        timestamp_ms: Some(0),
        ..with_header(v1::Header::new(b"h", Some(Bytes::new())))
    };
    vec![full, v1::Record::default(), empty]
}

fn in_one_pass(message: &[u8], max_bytes: usize) -> Option<(v1::ProduceRequest, Bytes)> {
    let plain = PlainRequest::decode(Bytes::copy_from_slice(message))?;
    let batch = plain.to_batch(max_bytes, NOW, |key| key != "special")?;
    Some((plain.request, batch.finish(ProducerStamp::NONE)))
}

fn in_two_passes(message: &[u8]) -> (v1::ProduceRequest, Bytes) {
    let mut request = v1::ProduceRequest::decode(message).unwrap();
    let Some(Payload::Records(set)) = request.payload.take() else { panic!("no plain records") };
    let mut batch = BatchBuilder::new(Compression::None, 0);
    for record in &set.records {
        let headers = Vec::from_iter(record.stored_headers());
        let timestamp = record.timestamp_ms.map_or(NOW, Timestamp);
        batch.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
    }
    (request, batch.finish(ProducerStamp::NONE))
}

#[test]
fn a_usual_request_is_converted_up_to_the_size_limit() {
    let message = request(samples()).encode_to_vec();
    let expected = in_two_passes(&message);
    assert_eq!(in_one_pass(&message, expected.1.len()), Some(expected.clone()));
    assert_eq!(in_one_pass(&message, expected.1.len() - 1), None);
}

#[test]
fn a_changed_or_cut_message_is_never_read_differently() {
    let message = request(samples()).encode_to_vec();
    let mut converted = 0;
    for index in 0..message.len() {
        let changed = (0..=u8::MAX).map(|byte| [&message[..index], &[byte], &message[index + 1..]].concat());
        for other in changed.chain([message[..index].to_vec()]) {
            if let Some(result) = in_one_pass(&other, usize::MAX) {
                assert_eq!(result, in_two_passes(&other), "{other:?}");
                converted += 1;
            }
        }
    }
    assert!(converted > 200 * 256, "each change of a value's byte is valid");
}

#[test]
fn special_and_invalid_requests_are_left_to_the_general_decoder() {
    let usual = request(samples()).encode_to_vec();
    let batch = v1::ProduceRequest { payload: Some(Payload::RecordBatch("b".into())), ..Default::default() };
    let many_headers =
        v1::Record { headers: vec![v1::Header::default(); MAX_HEADERS + 1], ..Default::default() };
    let records = [
        Vec::new(),
        vec![v1::Record { timestamp_ms: Some(-1), ..Default::default() }],
        vec![v1::Record { timestamp_ms: Some(1_800_000_000), ..Default::default() }],
        vec![with_header(v1::Header::new(b"special", None))],
        vec![with_header(v1::Header::new(b"\xff", None))],
        vec![many_headers],
        vec![v1::Record::default(); MAX_RECORDS + 1],
    ];
    let several_payloads = [usual.repeat(2), [usual, batch.encode_to_vec()].concat()];
    let messages =
        records.map(|records| request(records).encode_to_vec()).into_iter().chain(several_payloads);
    for (index, message) in messages.enumerate() {
        assert!(in_one_pass(&message, usize::MAX).is_none(), "case {index}");
    }
    let most = request(vec![v1::Record::default(); MAX_RECORDS]).encode_to_vec();
    assert!(in_one_pass(&most, usize::MAX).is_some());
}
