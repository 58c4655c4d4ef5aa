//! Commands that register, fence, drain and remove brokers.

use super::{current_broker, deletion, find_changes, is_active_in, is_visible_ascii, put_changes, rules};
use crate::command::{BrokerRef, DrainBroker, RegisterBroker, Response};
use crate::election::{self, ReturnedData};
use crate::image::{BrokerRegistration, MetadataImage, PartitionImage};
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_types::limits::{
    MAX_BROKERS, MAX_LOG_DIR_ID_LEN, MAX_LOG_DIRS, MAX_NEEDED_LOG_DIRS, MAX_RACK_LEN,
};
use thalweg_types::{BrokerEpoch, BrokerId, Endpoint, ErrorCode, Refusal};

pub(super) fn register(image: &mut MetadataImage, command: &RegisterBroker) -> Result<Response, Refusal> {
    check_registration(image, command)?;
    let before = image.broker(command.id).map(Arc::clone);
    if let Some(before) = &before {
        if before.incarnation == command.incarnation {
            // The broker did not receive the answer to its first attempt.
            return Ok(Response::BrokerRegistered { epoch: before.epoch });
        }
        if before.is_active() && !shares_log_dir(before, command) {
            let message = format!(
                "broker {} is alive at {}; stop it, or give this one another id",
                command.id, before.internal_endpoint
            );
            return Err(Refusal::field(ErrorCode::DuplicateBrokerId, "broker_id", message));
        }
    } else if image.brokers.len() >= MAX_BROKERS {
        let message =
            format!("the cluster has {MAX_BROKERS} brokers, the most it can have; unregister one first");
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }

    // A Raft index never reaches i64::MAX.
    let epoch = BrokerEpoch(i64::try_from(image.version.get()).unwrap_or(i64::MAX));
    let registration = BrokerRegistration {
        id: command.id,
        epoch,
        incarnation: command.incarnation,
        endpoint: command.endpoint.clone(),
        internal_endpoint: command.internal_endpoint.clone(),
        rack: command.rack.clone(),
        log_dirs: command.log_dirs.clone(),
        // The broker is fenced until its first heartbeat after it has applied the metadata.
        fenced: true,
        in_controlled_shutdown: false,
        draining: before.as_ref().is_some_and(|before| before.draining),
        slow: false,
        needed_log_dirs: Vec::new(),
        requires_access: command.requires_access,
        kafka_endpoints: command.kafka_endpoints.clone(),
    };
    put(image, registration.clone());
    if let Some(before) = before {
        let needed_log_dirs = update_partitions(image, &before, command);
        if !needed_log_dirs.is_empty() {
            put(image, BrokerRegistration { needed_log_dirs, ..registration });
        }
    }
    Ok(Response::BrokerRegistered { epoch })
}

/// Updates the partitions of a broker that has a new process. The leaderships of the old process end. Data
/// that the new process lacks decides whether its replicas stay in the ISR. Returns the log directories that
/// would bring lost partitions back.
///
/// The metadata does not record which log directory holds a partition. So one missing directory makes all
/// partitions of the broker uncertain.
fn update_partitions(
    image: &mut MetadataImage,
    before: &BrokerRegistration,
    command: &RegisterBroker,
) -> Vec<String> {
    let has_all = |dirs: &[String]| dirs.iter().all(|dir| command.log_dirs.contains(dir));
    let closed_cleanly = command.clean_shutdown_epoch == Some(before.epoch);
    let disks_are_back = !before.needed_log_dirs.is_empty() && has_all(&before.needed_log_dirs);
    let whole = has_all(&before.log_dirs);
    let active = is_active_in(image);
    let changes = find_changes(image, |partition, topic| {
        let returned = match () {
            () if !whole => ReturnedData::Missing,
            // Not `Missing`: if no other replica has the records, this broker still has most of them.
            () if command.damaged => ReturnedData::Uncertain,
            () if topic.config.write_caching && !closed_cleanly => ReturnedData::Uncertain,
            () => ReturnedData::Complete,
        };
        election::after_registration(
            partition,
            command.id,
            returned,
            disks_are_back,
            rules(image, topic, &active),
        )
    });
    drop(active);
    put_changes(image, changes);
    deletion::distrust_copies(image, command.id, |topic| {
        command.damaged || (topic.config.write_caching && !closed_cleanly)
    });

    let lost = |partition: &Arc<PartitionImage>| partition.lost && partition.isr == [command.id];
    if !image.topics().any(|topic| topic.partitions.iter().any(lost)) {
        return Vec::new();
    }
    let mut needed = if disks_are_back { Vec::new() } else { before.needed_log_dirs.clone() };
    if !whole {
        needed.extend(before.log_dirs.iter().filter(|dir| !before.needed_log_dirs.contains(dir)).cloned());
    }
    needed.truncate(MAX_NEEDED_LOG_DIRS);
    needed
}

pub(super) fn fence(image: &mut MetadataImage, broker: BrokerRef) -> Result<Response, Refusal> {
    let registration = current_broker(image, broker)?;
    if registration.fenced {
        return Ok(Response::Done);
    }
    let registration = BrokerRegistration { fenced: true, ..registration.as_ref().clone() };
    put(image, registration);
    let active = is_active_in(image);
    let changes = find_changes(image, |partition, topic| {
        election::after_fencing(partition, broker.id, rules(image, topic, &active))
    });
    drop(active);
    put_changes(image, changes);
    Ok(Response::Done)
}

pub(super) fn unfence(image: &mut MetadataImage, broker: BrokerRef) -> Result<Response, Refusal> {
    let registration = current_broker(image, broker)?;
    if registration.in_controlled_shutdown {
        let message = format!("broker {} asked to stop; restart it to bring it back", broker.id);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if !registration.fenced {
        return Ok(Response::Done);
    }
    let registration = BrokerRegistration { fenced: false, ..registration.as_ref().clone() };
    put(image, registration);
    let active = is_active_in(image);
    let changes = find_changes(image, |partition, topic| match partition.is_online() {
        true => None,
        false => election::elect_if_offline(partition, rules(image, topic, &active)),
    });
    drop(active);
    put_changes(image, changes);
    Ok(Response::Done)
}

pub(super) fn begin_shutdown(image: &mut MetadataImage, broker: BrokerRef) -> Result<Response, Refusal> {
    let registration = current_broker(image, broker)?;
    if !registration.in_controlled_shutdown {
        let registration =
            BrokerRegistration { in_controlled_shutdown: true, ..registration.as_ref().clone() };
        put(image, registration);
    }
    // The broker may repeat the request, because another replica may have caught up since.
    let active = is_active_in(image);
    let changes = find_changes(image, |partition, topic| {
        election::after_shutdown_request(partition, broker.id, rules(image, topic, &active))
    });
    drop(active);
    put_changes(image, changes);
    Ok(Response::Done)
}

pub(super) fn set_slow(image: &mut MetadataImage, slow: &[BrokerId]) -> Response {
    let changed = image.brokers().filter(|broker| broker.slow != slow.contains(&broker.id));
    for broker in Vec::from_iter(changed.cloned()) {
        put(image, BrokerRegistration { slow: !broker.slow, ..broker.as_ref().clone() });
    }
    let active = is_active_in(image);
    let changes = find_changes(image, |partition, topic| {
        let next = image.without_slow_brokers(topic, partition)?;
        election::finish(partition, next, rules(image, topic, &active))
    });
    drop(active);
    put_changes(image, changes);
    Response::Done
}

pub(super) fn drain(image: &mut MetadataImage, command: DrainBroker) -> Result<Response, Refusal> {
    let registration = image.broker(command.id).ok_or_else(|| {
        let message = format!("there is no broker {}", command.id);
        Refusal::field(ErrorCode::UnknownBroker, "broker_id", message)
    })?;
    let draining = !command.cancel;
    if registration.draining != draining {
        let registration = BrokerRegistration { draining, ..registration.as_ref().clone() };
        put(image, registration);
    }
    Ok(Response::Done)
}

pub(super) fn unregister(image: &mut MetadataImage, broker: BrokerRef) -> Result<Response, Refusal> {
    current_broker(image, broker)?;
    let held = image.replicas_of(broker.id);
    if held > 0 {
        let message =
            format!("broker {} holds replicas of {held} partitions; move or delete them first", broker.id);
        return Err(Refusal::field(ErrorCode::InvalidRequest, "broker_id", message));
    }
    Arc::make_mut(&mut image.brokers).remove(&broker.id);
    Ok(Response::Done)
}

fn put(image: &mut MetadataImage, registration: BrokerRegistration) {
    Arc::make_mut(&mut image.brokers).insert(registration.id, Arc::new(registration));
}

/// A process locks its log directories. So if the new process has a directory of the old one, the old process
/// has ended.
fn shares_log_dir(before: &BrokerRegistration, command: &RegisterBroker) -> bool {
    command.log_dirs.iter().any(|dir| before.log_dirs.contains(dir))
}

fn check_registration(image: &MetadataImage, command: &RegisterBroker) -> Result<(), Refusal> {
    let invalid =
        |field: &str, message: String| Err(Refusal::field(ErrorCode::InvalidRequest, field, message));
    match (&image.cluster_id, &command.cluster_id) {
        (Some(ours), Some(theirs)) if ours != theirs => {
            let message =
                format!("broker {} has data of cluster {theirs}, but this is cluster {ours}", command.id);
            return Err(Refusal::field(ErrorCode::InconsistentClusterId, "cluster_id", message));
        }
        _ => {}
    }
    if command.id.get() < 0 {
        return invalid("broker_id", format!("a broker's id is 0 or more, not {}", command.id));
    }
    for (field, endpoint) in
        [("endpoint", &command.endpoint), ("internal_endpoint", &command.internal_endpoint)]
    {
        if !Endpoint::is_valid(endpoint) {
            return invalid(field, format!("{field} must be \"host:port\" with a port from 1 to 65535"));
        }
    }
    if command.rack.as_ref().is_some_and(|rack| !is_visible_ascii(rack, MAX_RACK_LEN)) {
        return invalid("rack", format!("a rack is 1 to {MAX_RACK_LEN} visible ASCII characters"));
    }
    let distinct: BTreeSet<&String> = command.log_dirs.iter().collect();
    if command.log_dirs.is_empty()
        || command.log_dirs.len() > MAX_LOG_DIRS
        || distinct.len() != command.log_dirs.len()
    {
        let message = format!("a broker has 1 to {MAX_LOG_DIRS} log directories, each with its own id");
        return invalid("log_directory_ids", message);
    }
    if !command.log_dirs.iter().all(|id| is_visible_ascii(id, MAX_LOG_DIR_ID_LEN)) {
        let message = format!("a log directory's id is 1 to {MAX_LOG_DIR_ID_LEN} visible ASCII characters");
        return invalid("log_directory_ids", message);
    }
    Ok(())
}
