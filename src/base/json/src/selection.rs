//! Filters, priorities and tenants as JSON, for the command line and the HTTP API.

use crate::bytes_json;
use serde_json::{Value, json};
use thalweg_proto::{PriorityBacklog, v1};

/// Converts the offsets from which a queue's filter applies.
pub fn filter_starts_json(starts: &[v1::QueueFilterStart]) -> Value {
    starts.iter().map(|start| place_json(&start.topic, start.partition, start.offset)).collect()
}

/// Converts a group's new filter, with the offsets from which it applies.
pub fn group_filter_json(group: &str, filter: &str, offsets: &[v1::CommittedOffset]) -> Value {
    let starts = offsets.iter().map(|start| place_json(&start.topic, start.partition, start.offset));
    json!({
        "group": group,
        "filter": (!filter.is_empty()).then_some(filter),
        "filter_starts": Value::from_iter(starts),
    })
}

/// Converts the backlog of each priority of a queue.
pub fn priorities_json(queue: &v1::DescribeQueueResponse) -> Value {
    let convert = |one: PriorityBacklog<'_>| json!({"priority": one.priority, "topics": one.topics, "backlog": one.backlog});
    queue.priorities().into_iter().map(convert).collect()
}

/// Converts the largest tenants of a queue.
pub fn tenants_json(queue: &v1::DescribeQueueResponse) -> Value {
    let convert = |tenant: &v1::QueueTenant| {
        json!({
            "name": bytes_json(tenant.name.as_deref()),
            "unnamed": tenant.is_unnamed,
            "waiting": tenant.waiting,
            "locked": tenant.locked,
            "retrying": tenant.retrying,
            "record": place_json(&tenant.topic, tenant.partition, tenant.offset),
        })
    };
    queue.tenants.iter().map(convert).collect()
}

fn place_json(topic: &str, partition: i32, offset: i64) -> Value {
    json!({"topic": topic, "partition": partition, "offset": offset})
}
