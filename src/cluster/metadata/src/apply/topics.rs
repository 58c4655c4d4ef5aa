//! Commands that create, configure and delete topics.

use super::backup::{check_name_is_free, check_not_restoring};
use super::coordinators::reassign_shards;
use super::mirror::{check_not_copied, with_epochs};
use super::partitions::{check_assignments, check_room, check_total, choose_replicas, new_partition};
use super::{existing_topic, find_changes_of, is_active_in, put_changes, rules};
use crate::backup::Restoring;
use crate::command::{AlterTopicConfig, CreateTopic, DeleteTopic, PlacementSpec, Response, TopicRef};
use crate::election;
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::shards::FIXED_SETTINGS;
use std::sync::Arc;
use thalweg_types::config::{self, ConfigError, Overrides, TopicConfig};
use thalweg_types::feature_level::HISTORY_LEVEL;
use thalweg_types::internal_topics::{DELAYED_TOPIC, SCHEMAS_TOPIC};
use thalweg_types::limits::{
    MAX_CONFIG_ENTRIES, MAX_CONFIG_KEY_LEN, MAX_REPLICATION_FACTOR, MAX_TOPICS_TO_PURGE, sizes_at,
};
use thalweg_types::{ErrorCode, MetadataVersion, Refusal, TopicId};

pub(super) fn create(image: &mut MetadataImage, command: &CreateTopic) -> Result<Response, Refusal> {
    if !image.topics.contains_key(&command.name) {
        check_name_is_free(image, &command.name)?;
    }
    insert(image, command, None)
}

/// Creates a topic, whether or not a restore has reserved its name.
pub(super) fn insert(
    image: &mut MetadataImage,
    command: &CreateTopic,
    restoring: Option<Arc<Restoring>>,
) -> Result<Response, Refusal> {
    if image.topics.contains_key(&command.name) {
        let message = format!("topic \"{}\" exists already; choose another name", command.name);
        return Err(Refusal::field(ErrorCode::TopicAlreadyExists, "name", message));
    }
    let is_used = image.topic_names.contains_key(&command.id)
        || image.to_purge.contains(&command.id)
        || image.deleted_topic(command.id).is_some();
    if command.id == TopicId::default() || is_used {
        let message = format!("topic id {} is already used or all zeros; generate another one", command.id);
        return Err(Refusal::field(ErrorCode::InvalidRequest, "topic_id", message));
    }
    check_topic_count(image)?;
    let overrides = normalized(&command.overrides, "configs")?;
    check_level(image, &overrides, "configs")?;
    let config = TopicConfig::resolve(&overrides).map_err(|error| config_refusal(&error, "configs"))?;
    let replicas = match &command.placement {
        PlacementSpec::Counts { partitions, replication_factor } => {
            let partitions = check_total(*partitions, "partitions")?;
            check_room(image, partitions, "partitions")?;
            let factor = check_factor(*replication_factor)?;
            choose_replicas(image, partitions, factor, command.seed, None)?
        }
        PlacementSpec::Explicit(assignments) => {
            let partitions = i32::try_from(assignments.len()).unwrap_or(i32::MAX);
            check_room(image, check_total(partitions, "assignments")?, "assignments")?;
            check_assignments(image, assignments, None)?;
            assignments.clone()
        }
    };

    let partitions: Vec<_> =
        replicas.into_iter().map(|replicas| Arc::new(new_partition(image, replicas))).collect();
    image.counts.add(&partitions);
    let topic = TopicImage {
        id: command.id,
        name: command.name.clone(),
        partitions,
        overrides: Arc::new(overrides),
        config: Arc::new(config),
        internal: command.internal,
        configured: MetadataVersion(0),
        awaits_offsets: false,
        offsets_recovered: image.last_loss_of_offsets(),
        restoring,
        mirror: None,
    };
    image.topic_names.insert(topic.id, topic.name.clone());
    image.topics.insert(topic.name.clone(), Arc::new(topic));
    reassign_shards(image, None);
    super::shard_loss::note_new_topic(image, &command.name);
    Ok(Response::Topic { name: command.name.clone(), id: command.id })
}

pub(super) fn delete(image: &mut MetadataImage, command: &DeleteTopic) -> Result<Response, Refusal> {
    let topic = remove(image, &command.topic)?;
    purge_objects(image, &topic);
    Ok(Response::Topic { name: topic.name.clone(), id: topic.id })
}

/// Lets the brokers delete the objects of a removed topic.
pub(super) fn purge_objects(image: &mut MetadataImage, topic: &TopicImage) {
    if topic.uses_tier() && image.to_purge.len() < MAX_TOPICS_TO_PURGE {
        Arc::make_mut(&mut image.to_purge).insert(topic.id);
    }
}

/// Removes a topic from those that clients see, and returns it.
pub(super) fn remove(image: &mut MetadataImage, topic: &TopicRef) -> Result<Arc<TopicImage>, Refusal> {
    let topic = match topic {
        TopicRef::Name(name) => existing_topic(image, name, "name")?,
        TopicRef::Id(id) => image.topic_by_id(*id).ok_or_else(|| {
            let message = format!("there is no topic of id {id}; it may have been deleted");
            Refusal::field(ErrorCode::UnknownTopic, "topic_id", message)
        })?,
    };
    let topic = Arc::clone(topic);
    if topic.internal {
        let message = format!("topic \"{}\" is internal and cannot be deleted", topic.name);
        return Err(Refusal::field(ErrorCode::PolicyViolation, "name", message));
    }
    check_not_restoring(&topic)?;
    take_out(image, &topic);
    Ok(topic)
}

/// Removes a topic without any check.
pub(super) fn take_out(image: &mut MetadataImage, topic: &TopicImage) {
    image.counts.remove(&topic.partitions);
    image.topic_names.remove(&topic.id);
    image.topics.remove(&topic.name);
    reassign_shards(image, None);
}

/// Applies a user's change of settings.
pub(super) fn alter_config(
    image: &mut MetadataImage,
    command: &AlterTopicConfig,
) -> Result<Response, Refusal> {
    let before = Arc::clone(existing_topic(image, &command.name, "topic")?);
    let mut next = image.clone();
    let done = reconfigure(&mut next, command)?;
    let after = existing_topic(&next, &command.name, "topic")?;
    check_not_copied(&before, &after.overrides)?;
    // A leader that serves the new epoch has stopped taking writes. So a mirror can tell that it has them all.
    if before.config.replaced_by.is_none() && after.config.replaced_by.is_some() {
        let raised = with_epochs(after, |_, own| own.next());
        put_changes(&mut next, vec![raised]);
    }
    *image = next;
    Ok(done)
}

/// Changes settings, also those that a topic gets from its source.
pub(super) fn reconfigure(
    image: &mut MetadataImage,
    command: &AlterTopicConfig,
) -> Result<Response, Refusal> {
    let before = Arc::clone(existing_topic(image, &command.name, "topic")?);
    check_not_restoring(&before)?;
    let done = Response::Topic { name: before.name.clone(), id: before.id };
    let set = normalized(&command.set, "set")?;
    check_level(image, &set, "set")?;
    check_removals(command, &before, image.feature_level)?;

    let mut overrides = before.overrides.as_ref().clone();
    command.remove.iter().for_each(|key| {
        overrides.remove(key);
    });
    overrides.extend(set);
    let config = TopicConfig::resolve(&overrides).map_err(|error| config_refusal(&error, "set"))?;
    if overrides == *before.overrides {
        return Ok(done);
    }
    if before.internal
        && [SCHEMAS_TOPIC, DELAYED_TOPIC].contains(&before.name.as_str())
        && let Some((key, _)) =
            FIXED_SETTINGS.iter().find(|(key, _)| overrides.get(*key) != before.overrides.get(*key))
    {
        let lost = if before.name.as_str() == SCHEMAS_TOPIC { "schemas" } else { "delayed records" };
        let message = format!("{key} of {} cannot be changed, because it could lose {lost}", before.name);
        return Err(Refusal::field(ErrorCode::PolicyViolation, "set", message));
    }
    if before.internal && !config.backup_enable {
        let message =
            format!("{} cannot be left out of backups, because every restore needs it", before.name);
        return Err(Refusal::field(ErrorCode::PolicyViolation, "set", message));
    }
    let is_in_store =
        |one: &Arc<PartitionImage>| one.tier.as_ref().is_some_and(|tier| tier.may_have_records());
    if config.cleanup_policy.compact && before.partitions.iter().any(is_in_store) {
        return Err(config_refusal(&ConfigError::CompactedInStore, "set"));
    }

    // Older voters would not store this field.
    let configured = if image.feature_level >= HISTORY_LEVEL { image.version } else { before.configured };
    let (overrides, config) = (Arc::new(overrides), Arc::new(config));
    let after = TopicImage { overrides, config, configured, ..before.as_ref().clone() };
    let switches_tier = after.config.remote_storage_enable != before.config.remote_storage_enable;
    image.topics.insert(command.name.clone(), Arc::new(after));
    if switches_tier {
        super::awaited_offsets::give_up(image, before.id);
    }
    if let Some(topic) = image.topic(command.name.as_str()) {
        // The change may allow unclean elections, so partitions without a leader may get one. It may also
        // lower min.insync.replicas, so that more records can be committed, which eligible replicas may lack.
        let active = is_active_in(image);
        let changes = find_changes_of(topic, |partition| {
            election::elect_if_offline(partition, rules(image, topic, &active))
        });
        drop(active);
        put_changes(image, vec![changes]);
    }
    Ok(done)
}

/// Checks whether the cluster has room for another topic.
pub(super) fn check_topic_count(image: &MetadataImage) -> Result<(), Refusal> {
    let (most, _) = sizes_at(image.feature_level);
    if image.topics.len() < most {
        return Ok(());
    }
    let message = format!("the cluster has {most} topics, the most it can have; delete some first");
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

/// Refuses the settings that the feature level does not have. Raft logs contain such refused commands.
pub(super) fn check_level(image: &MetadataImage, settings: &Overrides, field: &str) -> Result<(), Refusal> {
    let mut levels = settings.iter().map(|(key, value)| (key, value, config::level_of(key, value)));
    let Some((key, value, level)) = levels.find(|(.., level)| image.feature_level < *level) else {
        return Ok(());
    };
    let message = format!("{key}={value} needs feature level {level}: thalweg cluster features upgrade");
    Err(Refusal::field(ErrorCode::InvalidConfig, format!("{field}[{key}]"), message))
}

fn check_removals(command: &AlterTopicConfig, before: &TopicImage, level: u16) -> Result<(), Refusal> {
    if command.remove.len() > MAX_CONFIG_ENTRIES {
        let message = format!("at most {MAX_CONFIG_ENTRIES} keys can be removed at once");
        return Err(Refusal::field(ErrorCode::InvalidConfig, "unset", message));
    }
    for (index, key) in command.remove.iter().enumerate() {
        let field = format!("unset[{index}]");
        if command.set.contains_key(key) {
            let message = format!("{key} cannot be both set and removed");
            return Err(Refusal::field(ErrorCode::InvalidConfig, field, message));
        }
        let is_known = config::ConfigKey::find(key).is_some() && level >= config::level_of_key(key);
        // A key that only another version knows can still be removed.
        if !is_known && !before.overrides.contains_key(key) {
            return Err(Refusal::field(
                ErrorCode::InvalidConfig,
                field,
                ConfigError::unknown(key).to_string(),
            ));
        }
    }
    Ok(())
}

/// Converts each value to its normalized text form.
pub(super) fn normalized(given: &Overrides, field: &str) -> Result<Overrides, Refusal> {
    if given.len() > MAX_CONFIG_ENTRIES {
        let message =
            format!("at most {MAX_CONFIG_ENTRIES} configuration keys can be set, not {}", given.len());
        return Err(Refusal::field(ErrorCode::InvalidConfig, field, message));
    }
    let one = |(key, value): (&String, &String)| match config::normalize(key, value) {
        Ok(value) => Ok((key.clone(), value)),
        Err(error) => Err(config_refusal(&error, field)),
    };
    given.iter().map(one).collect()
}

pub(super) fn config_refusal(error: &ConfigError, field: &str) -> Refusal {
    let key: String = error.key().chars().take(MAX_CONFIG_KEY_LEN).collect();
    Refusal::field(error.code(), format!("{field}[{key}]"), error.to_string())
}

fn check_factor(given: i32) -> Result<usize, Refusal> {
    let factor = usize::try_from(given).unwrap_or(0);
    if (1..=MAX_REPLICATION_FACTOR).contains(&factor) {
        return Ok(factor);
    }
    let message =
        format!("a topic has 1 to {MAX_REPLICATION_FACTOR} replicas of each partition, not {given}");
    Err(Refusal::field(ErrorCode::InvalidReplicationFactor, "replication_factor", message))
}
