//! Says what differs from the point after a restore, and what the user should do.

use super::choose::{first_missing, needed_losses};
use super::source::{RestoreSource, TargetTopic};
use crate::Backups;
use thalweg_backup_format::Point;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::RestoreScope;
use thalweg_proto::v1;
use thalweg_types::access::AccessChange;
use thalweg_types::config::TopicConfig;
use thalweg_types::internal_topics::SCHEMAS_TOPIC;

/// The most topics that one warning names.
const MAX_NAMED: usize = 5;

/// The warnings of a restore into the cluster with the metadata `image`.
pub fn warnings(
    backups: &Backups,
    source: &RestoreSource,
    request: &v1::RestoreBackupRequest,
    image: &MetadataImage,
) -> Vec<String> {
    let targets = source.targets();
    let lacks_object_store = |target: &TargetTopic<'_>| {
        backups.local.partitions.tier().is_none()
            && TopicConfig::resolve_lossy(&target.saved.overrides).remote_storage_enable
    };
    let partial = first_missing(&source.point, request);
    let mut warnings = vec![
        partial
            .map(|lack| format!("the point is partial, so transactions may be incomplete. It lacks {lack}")),
        of_topics(
            &targets,
            |target| target.saved.is_excluded,
            "no records return, because of backup.enable=false",
        ),
        of_topics(
            &targets,
            |target| target.replication_factor < target.saved.replication_factor,
            "there are fewer replicas than at the point",
        ),
        of_topics(
            &targets,
            |target| target.saved.partitions.iter().any(|partition| partition.unsaved_from.is_some()),
            "records were deleted before a point could save them; `thalweg backup list` names their offsets",
        ),
        of_topics(&targets, lacks_object_store, "tiered, but the brokers have no --object-store"),
    ];
    warnings.extend(needed_losses(&source.point, request).take(MAX_NAMED).map(|loss| Some(loss.to_string())));
    warnings.extend(request.topics.iter().map(|name| of_generation(&source.point, name, image)));
    let texts = match &source.spec.scope {
        RestoreScope::Cluster { with_access, .. } => vec![
            of_access(&source.point, image).filter(|_| *with_access),
            Some("restart all clients afterwards, because the offsets after the point are used again"),
        ],
        RestoreScope::Topics(_) => vec![of_schemas(source)],
    };
    warnings.extend(texts.into_iter().map(|text| text.map(str::to_owned)));
    warnings.into_iter().flatten().collect()
}

fn of_topics(
    targets: &[TargetTopic<'_>],
    is_meant: impl Fn(&TargetTopic<'_>) -> bool,
    text: &str,
) -> Option<String> {
    let names =
        Vec::from_iter(targets.iter().filter(|target| is_meant(target)).map(|target| target.name.as_str()));
    match names.split_at_checked(MAX_NAMED) {
        _ if names.is_empty() => None,
        Some((named, more @ [_, ..])) => {
            Some(format!("{} and {} more: {text}", named.join(", "), more.len()))
        }
        _ => Some(format!("{}: {text}", names.join(", "))),
    }
}

/// A client may have created the topic again after its deletion, so that the point has only the new one.
fn of_generation(point: &Point, name: &str, image: &MetadataImage) -> Option<String> {
    let chosen = point.topic(name)?;
    let other = image
        .deleted_topics()
        .find(|deleted| deleted.topic.name == chosen.name && deleted.topic.id != chosen.id)?;
    Some(format!(
        "this is not the deleted topic {name}; undelete that one, or if a point has it, name it by its id {}",
        other.topic.id
    ))
}

fn has_access_data(parts: &[Vec<AccessChange>]) -> bool {
    parts.iter().any(|part| !part.is_empty())
}

fn of_access(point: &Point, image: &MetadataImage) -> Option<&'static str> {
    if has_access_data(point.access.as_ref()?) {
        return Some(
            "users, tokens, rules, roles and quotas are replaced by those of the point. Credentials and \
             permissions that were revoked since then are valid again",
        );
    }
    has_access_data(&image.access().parts()).then_some(
        "the point has no users, tokens, rules, roles or quotas, so those of this cluster are removed",
    )
}

fn of_schemas(source: &RestoreSource) -> Option<&'static str> {
    (source.spec.without_schemas && source.point.internal_topic(SCHEMAS_TOPIC).is_some()).then_some(
        "the schemas of the point are not added, so records may name schemas that this cluster lacks",
    )
}
