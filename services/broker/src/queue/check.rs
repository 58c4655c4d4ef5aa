//! Checks of requests about queues. Each error names the invalid field.

use super::Queues;
use std::ops::RangeInclusive;
use std::time::Duration;
use thalweg_core::config::SchemaValidation;
use thalweg_core::queue::{LOCK_DURATIONS, MAX_PAUSE, MAX_REASON_BYTES, MAX_RECORDS, MAX_TOPICS};
use thalweg_core::{ErrorCode, TopicName};
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::{ApiError, v1};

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

/// The topics that do not exist.
pub fn missing(queues: &Queues, names: &[String]) -> Vec<String> {
    let image = queues.groups.engine.metadata.image();
    names.iter().filter(|name| image.topic(name).is_none()).cloned().collect()
}

/// Checks that a topic and its partition exist, as far as they are named.
pub fn selection(queues: &Queues, topic: &str, partition: Option<i32>) -> Result<(), ApiError> {
    match (queues.groups.engine.metadata.partition_count(topic), partition) {
        _ if topic.is_empty() => Ok(()),
        (None, _) => Err(unknown_topic(topic)),
        (Some(count), Some(index)) if !(0..count.cast_signed()).contains(&index) => {
            Err(ApiError::new(ErrorCode::UnknownPartition, format!("topic {topic} has no partition {index}")))
        }
        _ => Ok(()),
    }
}

/// Checks a number. Returns the default if it is absent.
pub fn number(
    value: Option<u32>,
    default: u32,
    allowed: RangeInclusive<u32>,
    field: &str,
) -> Result<u32, ApiError> {
    let wrong =
        || ApiError::invalid(field, format!("{field} must be from {} to {}", allowed.start(), allowed.end()));
    Some(value.unwrap_or(default)).filter(|value| allowed.contains(value)).ok_or_else(wrong)
}

/// Checks the duration of a lock.
pub fn lock(ms: Option<u32>, field: &str) -> Result<(), ApiError> {
    duration(ms, LOCK_DURATIONS, field)
}

fn duration(ms: Option<u32>, allowed: RangeInclusive<Duration>, field: &str) -> Result<(), ApiError> {
    match ms.filter(|ms| !allowed.contains(&Duration::from_millis((*ms).into()))) {
        Some(_) => Err(ApiError::invalid(
            field,
            format!(
                "{field} must be from {} to {} ms",
                allowed.start().as_millis(),
                allowed.end().as_millis()
            ),
        )),
        None => Ok(()),
    }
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
        let end = (0..=one.reason.len().min(MAX_REASON_BYTES)).rfind(|end| one.reason.is_char_boundary(*end));
        one.reason.truncate(end.unwrap_or(0));
    }
    Ok(())
}

fn settlement(one: &v1::Settlement) -> Result<(), ApiError> {
    if one.topic.is_empty() || one.topic.len() > TopicName::MAX_LEN {
        return Err(ApiError::invalid("topic", "name the topic of the delivery"));
    }
    if one.offset < 0 || one.last_offset.is_some_and(|last| last < one.offset) {
        return Err(ApiError::invalid("offset", "an offset is 0 or more, and last_offset is not below it"));
    }
    match v1::Outcome::try_from(one.outcome) {
        Ok(v1::Outcome::Release) => duration(one.duration_ms, Duration::ZERO..=MAX_PAUSE, "duration_ms"),
        Ok(v1::Outcome::Renew) => lock(one.duration_ms, "duration_ms"),
        Ok(_) if one.duration_ms.is_some() => {
            Err(ApiError::invalid("duration_ms", "only a release and a renewal have a duration"))
        }
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::invalid("outcome", "1 accept, 2 release, 3 reject, 4 renew, 5 return")),
    }
}

/// Checks that a topic can take dead letters. With `may_be_missing`, it can be created later.
pub fn dead_letter_topic(queues: &Queues, name: &str, may_be_missing: bool) -> Result<(), ApiError> {
    let refuse = |why: &str| {
        Err(ApiError::new(ErrorCode::InvalidConfig, format!("topic {name} cannot take dead letters: {why}")))
    };
    match queues.groups.engine.metadata.image().topic(name) {
        _ if thalweg_core::metadata::shards::is_reserved(name) => refuse("it is internal"),
        Some(topic) if topic.config.cleanup_policy.compact => {
            refuse("it is compacted, so it would lose letters")
        }
        Some(topic)
            if topic.config.key_schema_validation.max(topic.config.value_schema_validation)
                != SchemaValidation::Off =>
        {
            refuse("it validates records, so it would refuse letters")
        }
        None if !may_be_missing && TopicName::new(name).is_ok() => Err(unknown_topic(name)),
        _ => Ok(()),
    }
}
