//! Checks of requests about queues. Each error names the invalid field.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;
use thalweg_cluster_logs::BrokerContext;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_filter::Filter;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::config::SchemaValidation;
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::queue::settings::{FILTER, PRIORITY};
use thalweg_types::queue::{LOCK_DURATIONS, MAX_PAUSE, MAX_REASON_BYTES, MAX_RECORDS, MAX_TOPICS, Priority};
use thalweg_types::{ErrorCode, TopicName};

/// Checks the topics of a worker.
pub fn topics(names: &[String], field: &str) -> Result<Vec<v1::TopicPartitions>, ApiError> {
    if names.is_empty() || names.len() > MAX_TOPICS {
        return Err(ApiError::invalid(field, format!("name 1 to {MAX_TOPICS} topics")));
    }
    let checked = names.iter().map(|name| match TopicName::new(name) {
        Ok(_) => Ok(v1::TopicPartitions { topic: name.clone(), ..Default::default() }),
        Err(error) => Err(ApiError::new(ErrorCode::InvalidTopicName, error.to_string()).with_field(field)),
    });
    checked.collect()
}

/// Checks the topics that ConfigureQueue adds to a queue.
pub fn added_topics(context: &BrokerContext, names: &[String]) -> Result<(), ApiError> {
    if names.is_empty() {
        return Ok(());
    }
    topics(names, "topics")?;
    match missing_topics(context, names).first() {
        Some(missing) => Err(unknown_topic(missing).with_field("topics")),
        None => Ok(()),
    }
}

/// Checks that the topics of a queue's priorities exist.
pub fn priority(context: &BrokerContext, text: &str) -> Result<(), ApiError> {
    // The coordinator checks the syntax of the setting.
    let Some(priority) = Priority::parse(text) else { return Ok(()) };
    let image = context.metadata.image();
    for name in priority.topics().iter().map(TopicName::as_str) {
        if image.topic(name).is_none() {
            return Err(unknown_topic(name).with_field(PRIORITY));
        }
    }
    Ok(())
}

/// The topics that do not exist.
pub fn missing_topics(context: &BrokerContext, names: &[String]) -> Vec<String> {
    let image = context.metadata.image();
    names.iter().filter(|name| image.topic(name).is_none()).cloned().collect()
}

/// Checks that a topic and its partition exist, if they are named.
pub fn selection(context: &BrokerContext, topic: &str, partition: Option<i32>) -> Result<(), ApiError> {
    if topic.is_empty() {
        return Ok(());
    }
    let count = context.metadata.partition_count(topic).ok_or_else(|| unknown_topic(topic))?;
    if let Some(index) = partition
        && !(0..count.cast_signed()).contains(&index)
    {
        let message = format!("topic {topic} has no partition {index}");
        return Err(ApiError::new(ErrorCode::UnknownPartition, message));
    }
    Ok(())
}

/// Whether the caller may read all topics of a queue.
pub fn may_read_all(caller: &Caller, queue: &v1::DescribeQueueResponse) -> bool {
    queue.topics().into_iter().all(|topic| caller.access.may(Operation::Read, Resource::topic(topic)))
}

/// Parses the filter of a queue.
pub fn filter(text: &str) -> Result<Filter, ApiError> {
    Filter::strict(text).map_err(|error| {
        ApiError::new(ErrorCode::InvalidConfig, format!("{FILTER}: {error}")).with_field(FILTER)
    })
}

/// Checks that a number is in a range.
pub fn number<T: PartialOrd + Display>(
    value: T,
    allowed: RangeInclusive<T>,
    field: &str,
) -> Result<(), ApiError> {
    if allowed.contains(&value) {
        return Ok(());
    }
    Err(ApiError::invalid(field, format!("{field} must be from {} to {}", allowed.start(), allowed.end())))
}

/// Checks the duration of a lock, if it is set.
pub fn lock_duration(ms: Option<u32>, field: &str) -> Result<(), ApiError> {
    duration(ms, LOCK_DURATIONS, field)
}

fn duration(ms: Option<u32>, allowed: RangeInclusive<Duration>, field: &str) -> Result<(), ApiError> {
    if ms.is_none_or(|ms| allowed.contains(&Duration::from_millis(ms.into()))) {
        return Ok(());
    }
    let min = allowed.start().as_millis();
    let max = allowed.end().as_millis();
    Err(ApiError::invalid(field, format!("{field} must be from {min} to {max} ms")))
}

/// Checks settlements, and shortens their reasons.
pub fn settlements(all: &mut [v1::Settlement]) -> Result<(), ApiError> {
    if all.is_empty() || all.len() > MAX_RECORDS as usize {
        return Err(ApiError::invalid("settlements", format!("send 1 to {MAX_RECORDS} settlements")));
    }
    for (index, one) in all.iter_mut().enumerate() {
        settlement(one).map_err(|error| {
            let field = format!("settlements[{index}].{}", error.field.as_deref().unwrap_or_default());
            error.with_field(field)
        })?;
        truncate(&mut one.reason, MAX_REASON_BYTES);
    }
    Ok(())
}

/// Shortens a text to at most `max_bytes`, without splitting a character.
fn truncate(text: &mut String, max_bytes: usize) {
    let mut end = text.len().min(max_bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
}

fn settlement(one: &v1::Settlement) -> Result<(), ApiError> {
    if one.topic.is_empty() || one.topic.len() > TopicName::MAX_LEN {
        return Err(ApiError::invalid("topic", "name the topic of the delivery"));
    }
    if one.offset < 0 || one.last_offset.is_some_and(|last| last < one.offset) {
        return Err(ApiError::invalid("offset", "an offset is 0 or more, and last_offset is not below it"));
    }
    match v1::Outcome::try_from(one.outcome) {
        Ok(v1::Outcome::Snooze) if one.duration_ms.is_none() => {
            Err(ApiError::invalid("duration_ms", "a snooze needs a duration"))
        }
        Ok(v1::Outcome::Release | v1::Outcome::Snooze) => {
            duration(one.duration_ms, Duration::ZERO..=MAX_PAUSE, "duration_ms")
        }
        Ok(v1::Outcome::Renew) => lock_duration(one.duration_ms, "duration_ms"),
        Ok(_) if one.duration_ms.is_some() => {
            Err(ApiError::invalid("duration_ms", "only a release, a snooze and a renewal have a duration"))
        }
        Ok(_) => Ok(()),
        Err(_) => {
            Err(ApiError::invalid("outcome", "1 accept, 2 release, 3 reject, 4 renew, 5 return, 6 snooze"))
        }
    }
}

/// Checks that a topic can take dead letters. With `may_be_missing`, it can be created later.
pub fn dead_letter_topic(context: &BrokerContext, name: &str, may_be_missing: bool) -> Result<(), ApiError> {
    let refuse = |why: &str| {
        Err(ApiError::new(ErrorCode::InvalidConfig, format!("topic {name} cannot take dead letters: {why}")))
    };
    if is_reserved(name) {
        return refuse("it is internal");
    }
    let image = context.metadata.image();
    let Some(topic) = image.topic(name) else {
        // The coordinator checks the syntax of the setting.
        if may_be_missing || TopicName::new(name).is_err() {
            return Ok(());
        }
        return Err(unknown_topic(name));
    };
    if topic.config.cleanup_policy.compact {
        return refuse("it is compacted, so it would lose letters");
    }
    let validation = topic.config.key_schema_validation.max(topic.config.value_schema_validation);
    if validation != SchemaValidation::Off {
        return refuse("it validates records, so it would refuse letters");
    }
    Ok(())
}
