//! Checks of requests from clients. Each error names the invalid field.

use crate::Groups;
use std::ops::RangeInclusive;
use std::time::Duration;
use thalweg_cluster_logs::caller::Access;
use thalweg_coordinator_client::ids::{Ids, client_id};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::ids::MAX_ID_LEN;
use thalweg_types::group::timeouts::{DEFAULT_REBALANCE_TIMEOUT, REBALANCE_TIMEOUTS, SESSION_TIMEOUTS};
use thalweg_types::group::{Assignor, GroupId, Subscription};
use thalweg_types::{ErrorCode, TopicId, TopicName};

/// The most topics that one member may name.
pub const MAX_TOPICS: usize = thalweg_group_rules::heartbeat::MAX_TOPICS;
/// The most bytes that the names of those topics may have together.
pub const MAX_SUBSCRIPTION_BYTES: usize = thalweg_group_rules::heartbeat::MAX_SUBSCRIPTION_BYTES;
/// The most bytes of a topic pattern.
pub const MAX_PATTERN: usize = thalweg_group_rules::heartbeat::MAX_PATTERN;
/// The most partitions that one call may name.
pub const MAX_PARTITIONS: usize = 10_000;
/// The most partitions that one member may report as its own.
pub const MAX_OWNED: usize = 100_000;
/// The longest time that the answer to a heartbeat may be held, in milliseconds.
const MAX_HEARTBEAT_WAIT_MS: u32 = 60_000;

/// Checks `session.timeout.ms`. `None`: the coordinator applies its default.
pub fn session(ms: Option<u32>, field: &str) -> Result<Option<Duration>, ApiError> {
    ms.map(|ms| within(ms, SESSION_TIMEOUTS, field)).transpose()
}

/// Checks `max.poll.interval.ms`. A member also has this time to give back revoked partitions.
pub fn rebalance(ms: Option<u32>, field: &str) -> Result<Duration, ApiError> {
    ms.map_or(Ok(DEFAULT_REBALANCE_TIMEOUT), |ms| within(ms, REBALANCE_TIMEOUTS, field))
}

fn within(ms: u32, range: RangeInclusive<Duration>, field: &str) -> Result<Duration, ApiError> {
    let value = Duration::from_millis(ms.into());
    if range.contains(&value) {
        return Ok(value);
    }
    Err(ApiError::invalid(field, format!("{} to {} ms", range.start().as_millis(), range.end().as_millis())))
}

/// Checks a subscription. `field` is its place in the request.
pub fn subscription(requested: &v1::GroupSubscription, field: &str) -> Result<Subscription, ApiError> {
    let wrong = |part: &str, message: String| Err(ApiError::invalid(format!("{field}.{part}"), message));
    if requested.topics.is_empty() && requested.pattern.is_empty() {
        return wrong("topics", "name at least one topic, or a pattern".to_owned());
    }
    if requested.topics.len() > MAX_TOPICS {
        return wrong("topics", format!("a member names at most {MAX_TOPICS} topics"));
    }
    if requested.topics.iter().map(String::len).sum::<usize>() > MAX_SUBSCRIPTION_BYTES {
        let message =
            format!("the names of a member's topics have at most {MAX_SUBSCRIPTION_BYTES} bytes together");
        return wrong("topics", message);
    }
    if requested.pattern.len() > MAX_PATTERN {
        return wrong("pattern", format!("a pattern has at most {MAX_PATTERN} bytes"));
    }
    if requested.rack.len() > MAX_ID_LEN {
        return wrong("rack", format!("a rack has at most {MAX_ID_LEN} bytes"));
    }
    if !requested.assignor.is_empty()
        && let Err(error) = requested.assignor.parse::<Assignor>()
    {
        return wrong("assignor", error.to_string());
    }
    let topics = requested.topics.iter().map(|name| TopicName::new(name)).collect::<Result<_, _>>();
    let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    Ok(Subscription {
        topics: topics.map_err(|error| ApiError::invalid(format!("{field}.topics"), error.to_string()))?,
        pattern: some(&requested.pattern),
        rack: some(&requested.rack).map(Into::into),
        assignor: some(&requested.assignor),
        reader: None,
    })
}

/// Checks a heartbeat and returns its group.
pub fn heartbeat(request: &v1::HeartbeatRequest, ids: Ids) -> Result<GroupId, ApiError> {
    let group = ids.group(&request.group_id, "group_id")?;
    ids.member(&request.member_id, "member_id")?;
    ids.instance(&request.instance_id, "instance_id")?;
    client_id(&request.client_id, "client_id")?;
    if request.member_epoch < -2 {
        return Err(ApiError::invalid("member_epoch", "an epoch must be -2 or more"));
    }
    let joins = request.member_epoch == 0;
    match &request.subscription {
        Some(requested) => drop(subscription(requested, "subscription")?),
        None if joins => {
            return Err(ApiError::invalid("subscription", "a member that joins must name its topics"));
        }
        None => {}
    }
    let session = session(request.session_timeout_ms, "session_timeout_ms")?;
    rebalance(request.rebalance_timeout_ms, "rebalance_timeout_ms")?;
    let wait = request.max_wait_ms();
    if wait > MAX_HEARTBEAT_WAIT_MS {
        let message = format!("an answer may be held for at most {MAX_HEARTBEAT_WAIT_MS} ms");
        return Err(ApiError::invalid("max_wait_ms", message));
    }
    // Without a named session timeout, only the coordinator knows the timeout. It answers after half of it.
    if session.is_some_and(|session| Duration::from_millis(wait.into()) > session / 2) {
        return Err(ApiError::invalid(
            "max_wait_ms",
            "an answer may be held for at most half of the session timeout",
        ));
    }
    if let Some(has) = &request.has {
        let count: usize = has.topics.iter().map(|topic| topic.partitions.len()).sum();
        if count > MAX_OWNED {
            return Err(ApiError::invalid("has", format!("a member has at most {MAX_OWNED} partitions")));
        }
        for topic in &has.topics {
            topic_id(&topic.topic_id, "has.topics.topic_id")?;
            indexes(&topic.partitions, "has.topics.partitions")?;
        }
    }
    Ok(group)
}

/// The longest time that the answer to a heartbeat may be held in a session with this timeout.
pub fn longest_wait(session: Duration) -> Duration {
    (session / 2).min(Duration::from_millis(MAX_HEARTBEAT_WAIT_MS.into()))
}

/// Checks a topic id.
pub fn topic_id(bytes: &[u8], field: &str) -> Result<TopicId, ApiError> {
    bytes.try_into().map(TopicId).map_err(|_| ApiError::invalid(field, "a topic's id has 16 bytes"))
}

fn indexes(partitions: &[i32], field: &str) -> Result<(), ApiError> {
    match partitions.iter().find(|partition| **partition < 0) {
        Some(bad) => {
            Err(ApiError::invalid(field, format!("{bad} is not a valid partition: partitions count from 0")))
        }
        None => Ok(()),
    }
}

/// Checks the offsets of a commit.
pub fn offsets(offsets: &[v1::OffsetToCommit], field: &str) -> Result<(), ApiError> {
    if offsets.is_empty() || offsets.len() > MAX_PARTITIONS {
        return Err(ApiError::invalid(field, format!("commit 1 to {MAX_PARTITIONS} partitions at once")));
    }
    for offset in offsets {
        topic_name(&offset.topic, &format!("{field}.topic"))?;
        if offset.partition < 0 {
            return Err(ApiError::invalid(format!("{field}.partition"), "partitions count from 0"));
        }
        if !offset.topic_id.is_empty() {
            topic_id(&offset.topic_id, &format!("{field}.topic_id"))?;
        }
    }
    Ok(())
}

/// Checks a topic name. The topic need not exist.
pub fn topic_name(name: &str, field: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name).map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Checks partitions that are listed by topic. In the result each topic has its name, even if the request has
/// only the topic id. The id of a topic that the caller may not see is treated like an unknown id.
pub fn topics(
    groups: &Groups,
    access: &Access,
    mut topics: Vec<v1::TopicPartitions>,
    field: &str,
) -> Result<Vec<v1::TopicPartitions>, ApiError> {
    let count: usize = topics.iter().map(|topic| topic.partitions.len().max(1)).sum();
    if count > MAX_PARTITIONS {
        return Err(ApiError::invalid(field, format!("name at most {MAX_PARTITIONS} partitions")));
    }
    let image = groups.context.metadata.image();
    for topic in &mut topics {
        indexes(&topic.partitions, &format!("{field}.partitions"))?;
        let id = if topic.topic_id.is_empty() {
            None
        } else {
            Some(topic_id(&topic.topic_id, &format!("{field}.topic_id"))?)
        };
        if topic.topic.is_empty() {
            let id = id.ok_or_else(|| ApiError::invalid(format!("{field}.topic"), "name the topic"))?;
            let may_see = |name: &str| access.check(Operation::Describe, Resource::topic(name)).is_ok();
            let found = image.topic_by_id(id).filter(|found| may_see(found.name.as_str()));
            let found = found.ok_or_else(|| {
                let message = format!("no topic has the id {id}");
                ApiError::new(ErrorCode::UnknownTopic, message).with_field(format!("{field}.topic_id"))
            })?;
            topic.topic = found.name.to_string();
        } else {
            topic_name(&topic.topic, &format!("{field}.topic"))?;
        }
    }
    Ok(topics)
}

/// Checks that no entry of [`topics`] has the id of another topic than its name, as after the topic was created again.
pub fn ids_fit_names(
    groups: &Groups,
    access: &Access,
    topics: &[v1::TopicPartitions],
    field: &str,
) -> Result<(), ApiError> {
    let image = groups.context.metadata.image();
    for named in topics.iter().filter(|named| !named.topic_id.is_empty()) {
        let field = format!("{field}.topic_id");
        let id = topic_id(&named.topic_id, &field)?;
        let fits = match image.topic(&named.topic) {
            Some(found) => found.id == id,
            // A caller must not learn whether a hidden topic exists.
            None => access.may(Operation::Describe, Resource::topic(&named.topic)),
        };
        if !fits {
            let message =
                format!("there is no topic {} with the id {id}; it may have been deleted", named.topic);
            return Err(ApiError::new(ErrorCode::UnknownTopic, message).with_field(field));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joining() -> v1::HeartbeatRequest {
        v1::HeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            subscription: Some(v1::GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn errors_name_the_invalid_field_of_a_heartbeat() {
        assert!(heartbeat(&joining(), Ids::OF_GRPC).is_ok());
        let field = |change: &dyn Fn(&mut v1::HeartbeatRequest)| {
            let mut request = joining();
            change(&mut request);
            heartbeat(&request, Ids::OF_GRPC).unwrap_err().field.unwrap()
        };
        let subscription_field = |change: &dyn Fn(&mut v1::GroupSubscription)| {
            field(&|request| change(request.subscription.as_mut().unwrap()))
        };
        assert_eq!(field(&|r| r.group_id = String::new()), "group_id");
        assert_eq!(field(&|r| r.group_id = "x".repeat(250)), "group_id");
        assert_eq!(field(&|r| r.member_id = "a\nb".into()), "member_id");
        assert_eq!(field(&|r| r.instance_id = "x".repeat(250)), "instance_id");
        assert_eq!(field(&|r| r.client_id = "x".repeat(250)), "client_id");
        assert_eq!(field(&|r| r.member_epoch = -3), "member_epoch");
        assert_eq!(field(&|r| r.subscription = None), "subscription");
        assert_eq!(field(&|r| r.session_timeout_ms = Some(999)), "session_timeout_ms");
        assert_eq!(field(&|r| r.rebalance_timeout_ms = Some(0)), "rebalance_timeout_ms");
        assert_eq!(field(&|r| r.max_wait_ms = Some(60_001)), "max_wait_ms");
        let with_session = |r: &mut v1::HeartbeatRequest, wait| {
            r.session_timeout_ms = Some(45_000);
            r.max_wait_ms = Some(wait);
        };
        assert_eq!(field(&|r| with_session(r, 22_501)), "max_wait_ms");
        let has = |id: &'static [u8], partition| v1::AssignedPartitions {
            topics: vec![v1::TopicPartitions {
                topic_id: id.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
        };
        assert_eq!(field(&|r| r.has = Some(has(b"short", 0))), "has.topics.topic_id");
        assert_eq!(field(&|r| r.has = Some(has(&[0; 16], -1))), "has.topics.partitions");
        assert_eq!(subscription_field(&|s| s.topics.clear()), "subscription.topics");
        assert_eq!(subscription_field(&|s| s.topics = vec!["a/b".into()]), "subscription.topics");
        assert_eq!(
            subscription_field(&|s| s.topics = vec!["a".into(); MAX_TOPICS + 1]),
            "subscription.topics"
        );
        let long = || vec!["x".repeat(249); MAX_SUBSCRIPTION_BYTES / 249 + 1];
        assert!(long().len() < MAX_TOPICS);
        assert_eq!(subscription_field(&|s| s.topics = long()), "subscription.topics");
        assert_eq!(subscription_field(&|s| s.pattern = "x".repeat(MAX_PATTERN + 1)), "subscription.pattern");
        assert_eq!(subscription_field(&|s| s.assignor = "best".into()), "subscription.assignor");
        assert_eq!(subscription_field(&|s| s.rack = "x".repeat(250)), "subscription.rack");
    }
}
