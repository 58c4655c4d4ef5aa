//! Topics that requests name by their ids, and topics that are set aside.

use crate::cluster::{look_up, topic_id};
use crate::codes;
use crate::operations::Operations;
use crate::session::Call;
use kafka_wire_core::{StrBytes, Uuid};
use thalweg_types::TopicId;

/// The name of the topic with this id, also if it is set aside. It is empty if no topic has the id. Answers by id have
/// no names, so the caller does not learn it.
pub(crate) async fn name_of(operations: &dyn Operations, id: Uuid) -> StrBytes {
    let id = TopicId(id.to_bytes());
    if let Some(name) = operations.topic_name(id) {
        return name.into();
    }
    let set_aside = operations.set_aside_topics().await;
    set_aside
        .iter()
        .find(|(_, topic)| topic.id == id)
        .map(|(name, _)| name.as_str().into())
        .unwrap_or_default()
}

/// The id of the topic with this name, also if it is set aside. It is zero if there is no such topic.
pub(crate) async fn id_of(call: &Call, name: &str) -> Uuid {
    let found = look_up(call, Some(&[name.to_owned()])).await.unwrap_or_default();
    if let Some(topic) = found.topics.iter().find_map(|one| one.topic.as_ref()) {
        return topic_id(topic);
    }
    call.operations
        .set_aside_topics()
        .await
        .get(name)
        .map_or(Uuid::ZERO, |topic| Uuid::from_bytes(topic.id.0))
}

/// The code for a partition of a topic. If the topic is set aside, its leader seems to be elsewhere: a client then
/// keeps its position and tries again.
pub(crate) async fn unless_set_aside(operations: &dyn Operations, topic: &str, code: i16) -> i16 {
    let is_set_aside =
        code == codes::UNKNOWN_TOPIC_OR_PARTITION && operations.set_aside_topics().await.contains_key(topic);
    if is_set_aside { codes::NOT_LEADER_OR_FOLLOWER } else { code }
}
