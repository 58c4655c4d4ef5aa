//! The command `ElectLeaders`: moves leaderships on request. The rules are in
//! [`election`](crate::election).

use super::{
    TopicChanges, existing_partition, existing_topic, find_changes, is_active_in, put_changes, rules,
};
use crate::command::{ElectLeaders, Response};
use crate::election::{self, Rules};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use std::collections::BTreeSet;
use thalweg_types::limits::MAX_ELECTIONS;
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicPartition};

pub(super) fn elect(image: &mut MetadataImage, command: &ElectLeaders) -> Result<Response, Refusal> {
    if command.partitions.len() > MAX_ELECTIONS {
        let message =
            format!("at most {MAX_ELECTIONS} partitions can be named; to select all partitions, name none");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "partitions", message));
    }
    let active = is_active_in(image);
    let rule = |partition: &PartitionImage, topic: &TopicImage| {
        let rules = rules(image, topic, &active);
        if !command.unclean {
            if image.is_slow(partition.preferred_leader()) {
                return None;
            }
            election::elect_preferred(partition, rules)
        } else if partition.is_online() {
            None
        } else {
            election::elect_if_offline(partition, Rules { unclean: true, ..rules })
        }
    };
    let changes = if command.partitions.is_empty() {
        find_changes(image, rule)
    } else {
        let named: BTreeSet<&TopicPartition> = command.partitions.iter().collect();
        let mut changes: Vec<TopicChanges> = Vec::new();
        for at in named {
            let topic = existing_topic(image, &at.topic, "partitions")?;
            let before = existing_partition(topic, at.partition, "partitions")?;
            let Some(after) = rule(before, topic) else { continue };
            // The partition exists, so its index is not negative.
            let change = (usize::try_from(at.partition.get()).unwrap_or(usize::MAX), after);
            match changes.last_mut().filter(|last| last.topic == at.topic) {
                Some(last) => last.partitions.push(change),
                None => changes.push(TopicChanges { topic: at.topic.clone(), partitions: vec![change] }),
            }
        }
        changes
    };
    drop(active);
    let mut elected = Vec::new();
    for TopicChanges { topic, partitions } in &changes {
        // The index is below MAX_PARTITIONS_PER_TOPIC.
        elected.extend(
            partitions
                .iter()
                .map(|(index, _)| TopicPartition::new(topic.clone(), PartitionId(*index as i32))),
        );
    }
    put_changes(image, changes);
    Ok(Response::Elected(elected))
}
