//! The checks that a restore passes before it changes anything.

use super::drive::add_topic;
use super::room::needed_bytes;
use super::source::RestoreSource;
use crate::{Backups, peer, requires_access};
use futures_util::future::join_all;
use thalweg_backup_format::SavedTopic;
use thalweg_backup_format::select::{invalid, storage_error};
use thalweg_metadata::backup::{BackupChange, RestoreScope};
use thalweg_metadata::{Command, MetadataImage, dry_run};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::AccessChange;
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;

/// The most lost extents that an error names.
const MAX_NAMED_LOSSES: usize = 10;

/// Applies the restore's first steps to a copy of the metadata, and returns that.
pub fn check_metadata(source: &RestoreSource, image: &MetadataImage) -> Result<MetadataImage, ApiError> {
    let (_, mut trial) = dry_run(image, &Command::Backup(BackupChange::BeginRestore(source.spec.clone())))?;
    for target in source.targets() {
        let step = Command::Backup(BackupChange::Step(source.spec.id, add_topic(&target)));
        let (_, next) = dry_run(&trial, &step).map_err(|refusal| {
            let error = ApiError::from(refusal);
            ApiError { message: format!("topic {}: {}", target.name, error.message), ..error }
        })?;
        trial = next;
    }
    Ok(trial)
}

/// Checks that the request has made the choices that can open data to more callers.
pub fn check_consent(
    source: &RestoreSource,
    request: &v1::RestoreBackupRequest,
    image: &MetadataImage,
) -> Result<(), ApiError> {
    let mut changes = source.point.access.iter().flatten().flatten();
    // A point of 0.11 does not tell, but rules and credentials have no other use.
    let was_secured = source
        .point
        .requires_access
        .unwrap_or_else(|| changes.clone().any(|change| !matches!(change, AccessChange::SetQuota(_))));
    if was_secured && !requires_access(image) && !request.allow_open {
        let message = "the point is from a cluster with access control, which this cluster does not require; everybody \
                       could read the restored records";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("allow_open"));
    }
    let has_credentials =
        changes.any(|change| matches!(change, AccessChange::AddUser(_) | AccessChange::AddToken(_)));
    let replaces_access = matches!(source.spec.scope, RestoreScope::Cluster { with_access: true, .. });
    if has_credentials && replaces_access && !request.with_access {
        let message = "the point has users or tokens, and those that were revoked since then would be valid again; \
                       choose whether they return";
        return Err(invalid("with_access", message));
    }
    Ok(())
}

/// Checks that the brokers can read the point, and have room for the topics as `trial` places them. A whole restore
/// keeps the topics' ids, so no broker may have earlier logs with these.
pub async fn check_brokers(
    backups: &Backups,
    source: &RestoreSource,
    image: &MetadataImage,
    trial: &MetadataImage,
) -> Result<(), ApiError> {
    let keeps_ids = source.targets().iter().any(|target| target.id == target.saved.id);
    let refused = |message: String| Err(ApiError::new(ErrorCode::PolicyViolation, message));
    if let Some(down) = image.brokers().find(|broker| broker.fenced && keeps_ids) {
        return refused(format!("broker {} is down; start it, or unregister it", down.id));
    }
    let brokers = Vec::from_iter(image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id));
    let pings = join_all(brokers.iter().map(|broker| peer::ping(backups, *broker, image.version()))).await;
    let location = &*source.series.store.location;
    let needed = needed_bytes(backups, source, trial);
    for (broker, state) in brokers.into_iter().zip(pings) {
        let state = state?;
        if !state.read.iter().any(|read| read == location) {
            return refused(format!(
                "broker {broker} does not have {location} as --backup or --restore-from"
            ));
        }
        if !state.imports_state && (!keeps_ids || source.spec.skips_lost_records) {
            return refused(format!("broker {broker} is too old for this restore; finish the upgrade"));
        }
        let needed = needed.get(&broker).copied().unwrap_or(0);
        if let Some(room) =
            state.room.map(|room| room.for_restore(&source.spec)).filter(|room| *room < needed)
        {
            let message = format!(
                "broker {broker} would get {} MiB, and has room for {} MiB",
                needed.div_ceil(1 << 20),
                room >> 20
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("disk_space"));
        }
    }
    if keeps_ids {
        let set_aside = backups.local.set_aside_topics().await;
        let is_set_aside = |topic: &&SavedTopic| set_aside.contains_key(topic.name.as_str());
        if let Some(topic) = source.point.topics.iter().find(is_set_aside) {
            return refused(format!(
                "the brokers have set aside data of {}, which may be newer; see: thalweg cluster set-aside",
                topic.name
            ));
        }
    }
    Ok(())
}

/// Checks that the store lists every object that the restore reads. If the restore leaves out lost records, returns
/// a warning about them instead.
pub async fn check_objects(source: &RestoreSource) -> Result<Option<String>, ApiError> {
    let sizes = source.series.object_sizes().await.map_err(storage_error)?;
    let mut needed = Vec::from_iter(source.targets().iter().map(|target| target.saved));
    let logs = source.imported_kinds().into_iter().filter_map(|kind| kind.log()).chain([TRANSACTIONS_TOPIC]);
    needed.extend(logs.filter_map(|name| source.point.internal_topic(name)));
    needed.sort_by_key(|topic| topic.name.as_str());
    needed.dedup_by_key(|topic| topic.id);
    let mut lost = Vec::new();
    for topic in needed {
        for (index, partition) in topic.partitions() {
            lost.extend(source.series.lost(partition, &sizes).map(|(_, error)| (&topic.name, index, error)));
        }
    }
    if lost.is_empty() {
        return Ok(None);
    }
    let named =
        lost.iter().take(MAX_NAMED_LOSSES).map(|(topic, index, error)| format!("{topic}-{index}, {error}"));
    let mut named = Vec::from_iter(named);
    if lost.len() > named.len() {
        named.push(format!("and {} more", lost.len() - named.len()));
    }
    let message = format!("point {} has lost records: {}", source.key.id, named.join("; "));
    if source.spec.skips_lost_records {
        return Ok(Some(message));
    }
    Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("objects"))
}
