//! Tests of the choice between the records that a key has in several partitions, and of outdated copies.

use super::bounds::Bounds;
use super::copy::TableCopy;
use super::order::Order;
use super::progress::{Offsets, Outdated, Progress};
use crate::ConsumerRecord;
use bytes::Bytes;
use serde_json::Value;
use std::time::{Duration, SystemTime};
use thalweg_types::{LeaderEpoch, Offset, PartitionId, Timestamp, TopicId, TopicName};

fn bounds(counts: Vec<u32>, has_broker_times: bool) -> Bounds {
    Bounds {
        at: SystemTime::now(),
        topic_id: TopicId::default(),
        tombstone_life: Duration::from_hours(24),
        counts,
        has_broker_times,
        starts: Offsets::from([(PartitionId(0), Offset::ZERO)]),
        ends: Offsets::from([(PartitionId(0), Offset(9))]),
    }
}

fn data(text: &Value) -> Option<Bytes> {
    text.as_str().map(|text| Bytes::copy_from_slice(text.as_bytes()))
}

/// Reads the partitions in this order, and returns the key's value.
fn load(case: &Value, partitions: &[Value]) -> Result<Option<Bytes>, Outdated> {
    let topic = TopicName::new("t").unwrap();
    let counts = serde_json::from_value(case["counts"].clone()).unwrap();
    let order = Order::new(&bounds(counts, case["has_broker_times"].as_bool().unwrap()));
    let mut copy = TableCopy::new(topic.clone(), 1 << 20, order);
    let mut starts = Offsets::new();
    for part in partitions {
        let partition = PartitionId(part["partition"].as_i64().unwrap() as i32);
        let start = part["start"].as_i64().unwrap();
        starts.insert(partition, Offset(start));
        for (offset, one) in (start..).zip(part["records"].as_array().unwrap()) {
            let record = ConsumerRecord {
                topic: topic.clone(),
                partition,
                offset: Offset(offset),
                leader_epoch: LeaderEpoch::NONE,
                timestamp: Timestamp(one["timestamp"].as_i64().unwrap()),
                key: data(&case["key"]),
                value: data(&one["value"]),
                headers: Vec::new(),
            };
            copy.apply(vec![record], None).unwrap();
        }
    }
    copy.order.note_loaded(&copy.records.read(), &starts);
    for partition in case["later_trims"].as_array().into_iter().flatten() {
        starts.insert(PartitionId(partition.as_i64().unwrap() as i32), Offset(100));
    }
    copy.drop_before(&starts);
    copy.order.check()?;
    let records = copy.records.read();
    Ok(records.values().next().and_then(|record| record.value.clone()))
}

#[test]
fn the_shared_cases_hold_in_each_order_of_partitions() {
    let text = include_str!("../../../../tests/conformance/table-order.json");
    for case in serde_json::from_str::<Vec<Value>>(text).unwrap() {
        let mut partitions = case["partitions"].as_array().unwrap().clone();
        // The two reversals in turn give each order of up to three partitions.
        for turn in 0..6 {
            partitions[turn % 2..].reverse();
            let found = load(&case, &partitions);
            match case["error"].as_str() {
                Some(words) => assert!(found.is_err_and(|doubt| doubt.to_string().contains(words)), "{case}"),
                None => assert_eq!(found, Ok(data(&case["value"])), "{case}"),
            }
        }
    }
}

#[test]
fn another_timestamp_type_or_a_trim_of_unread_records_outdates_a_copy() {
    let first = bounds(vec![1], true);
    let mut progress = Progress::new(&first);
    assert_eq!(progress.note_bounds(bounds(vec![1], false), &first.starts), Err(Outdated::TimestampType));
    let trimmed = Bounds { starts: first.ends.clone(), ..first.clone() };
    assert_eq!(progress.note_bounds(trimmed, &first.starts), Err(Outdated::Truncated));
}
