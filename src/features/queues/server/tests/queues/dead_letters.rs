//! Copies of dead records in a dead-letter topic.

use crate::{Fixture, partition, values};
use std::ops::RangeInclusive;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::decode::{RecordSelection, decode};
use thalweg_cluster_logs::logs::{PartitionRef, ReadRequest};
use thalweg_memory_logs::records;
use thalweg_proto::internal::v1::CopyDeadLettersRequest;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Offset, PartitionId};

/// Copies records of partition 1. Returns the offset at which the next call continues.
async fn copy(fixture: &Fixture, offsets: RangeInclusive<i64>, topic: &str) -> i64 {
    try_copy(fixture, offsets, topic).await.unwrap()
}

async fn try_copy(fixture: &Fixture, offsets: RangeInclusive<i64>, topic: &str) -> Result<i64, ApiError> {
    let dead = v1::DeadRecords {
        offset: *offsets.start(),
        last_offset: *offsets.end(),
        delivery_count: 3,
        reason: "invalid job".into(),
        ..Default::default()
    };
    let request = CopyDeadLettersRequest {
        group_id: "workers".into(),
        partition: Some(partition(1)),
        dead_letter_topic: topic.into(),
        ranges: vec![dead],
    };
    Ok(fixture.queues.copy_dead_letters(request, None).await?.next_offset)
}

async fn read_letters(fixture: &Fixture, topic: &str) -> Vec<v1::Record> {
    let max_bytes = 1 << 20;
    let request = ReadRequest::one(PartitionRef::named(topic, PartitionId(0)), Offset::ZERO, max_bytes);
    let batches = fixture.logs.read(request).await.unwrap().take_one().unwrap().unwrap();
    let all = RecordSelection {
        from: Offset::ZERO,
        until: None,
        max_bytes,
        max_records: 100,
        max_inflated_bytes: max_bytes,
    };
    decode(&batches.bytes, all, &mut Vec::new()).unwrap().records
}

fn header<'a>(letter: &'a v1::Record, name: &str) -> Option<&'a str> {
    let key = format!("thalweg-dead-letter-{name}");
    let header = letter.headers.iter().find(|header| header.key == key)?;
    str::from_utf8(header.value.as_deref()?).ok()
}

fn omitted_parts(letters: &[v1::Record]) -> Vec<Option<&str>> {
    letters.iter().map(|letter| header(letter, "omitted")).collect()
}

/// 6,400 digits that cannot be compressed to less than half of their size.
fn incompressible_text() -> String {
    let numbers = (1..=400_u64).map(|n| format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    String::from_iter(numbers)
}

#[tokio::test(start_paused = true)]
async fn a_letter_names_its_origin_even_if_the_record_was_deleted() {
    let fixture = Fixture::new();
    fixture.logs.create_topic("failed", 1, &[]);
    fixture.append(1, records(&["a", "b", "c"])).await;
    fixture.logs.delete_records("jobs", 1, Offset(1));

    assert_eq!(copy(&fixture, 0..=1, "failed").await, 2);
    let letters = read_letters(&fixture, "failed").await;
    assert_eq!(values(&letters), ["", "b"]);
    assert_eq!(omitted_parts(&letters), [Some("key,value,headers"), None]);
    for (letter, offset) in letters.iter().zip(["0", "1"]) {
        let names = ["topic", "partition", "offset", "error", "group", "deliveries"];
        let origin = names.map(|name| header(letter, name).unwrap());
        assert_eq!(origin, ["jobs", "1", offset, "invalid job", "workers", "3"]);
        for (name, value) in
            ["topic", "partition", "offset", "message", "group", "delivery.count"].iter().zip(origin)
        {
            let kafkas = letter.headers.iter().find(|header| header.key == format!("__dlq.errors.{name}"));
            assert_eq!(kafkas.unwrap().value(), value.as_bytes());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_letter_is_compressed_and_never_shortened() {
    let fixture = Fixture::new();
    fixture.logs.create_topic("failed", 1, &[("max.message.bytes", "1500")]);
    let repeated = "x".repeat(100_000);
    let digits = incompressible_text();
    fixture.append(1, records(&["small", repeated.as_str(), digits.as_str()])).await;

    for offset in 0..=1 {
        assert_eq!(copy(&fixture, offset..=2, "failed").await, offset + 1, "one call writes one batch");
    }
    let refusal = try_copy(&fixture, 2..=2, "failed").await.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::MessageTooLarge);
    let letters = read_letters(&fixture, "failed").await;
    assert_eq!(values(&letters), ["small", repeated.as_str()]);
    assert_eq!(omitted_parts(&letters), [None, None]);
}
