//! Describes mirrors: the metadata, and what the brokers know about the progress.

use crate::problem::shortened;
use crate::{Mirrors, count, find, peer, spec, status};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use thalweg_metadata::mirror::{Mirror, Pause, Phase, TopicMirror};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::v1::MirrorState;
use thalweg_proto::{ApiError, v1};

pub async fn describe(
    mirrors: &Mirrors,
    request: v1::DescribeMirrorsRequest,
) -> Result<v1::DescribeMirrorsResponse, ApiError> {
    // Without the controllers, the last known metadata has to do.
    mirrors.local.wait_for_current_metadata().await;
    let image = mirrors.context.metadata.snapshot();
    if !request.name.is_empty() {
        find(&image, &request.name)?;
    }
    let wanted = image.mirrors().iter().filter(|(name, _)| request.name.is_empty() || **name == request.name);
    let descriptions =
        Vec::from_iter(wanted.map(|(name, mirror)| describe_one(mirrors, &image, name, mirror)));
    Ok(v1::DescribeMirrorsResponse { mirrors: join_all(descriptions).await })
}

pub async fn describe_one(
    mirrors: &Mirrors,
    image: &MetadataImage,
    name: &str,
    mirror: &Mirror,
) -> v1::MirrorDescription {
    let mut description = v1::MirrorDescription {
        name: name.to_owned(),
        bootstrap: mirror.spec.access.bootstrap.clone(),
        source_cluster_id: mirror.spec.source_cluster.clone(),
        settings: Some(spec::settings_of(&mirror.spec)),
        problems: Vec::from_iter(recovery_problem(name, mirror)),
        ..Default::default()
    };
    description.set_state(match mirror.pause {
        _ if mirror.is_promoted => MirrorState::Promoted,
        Some(_) => MirrorState::Paused,
        None => MirrorState::Mirroring,
    });
    let mut progress: BTreeMap<String, v1::MirrorTopic> = BTreeMap::new();
    for (broker, result) in peer::statuses(mirrors, name).await {
        let report = match result {
            Ok(report) => report,
            Err(error) => {
                description.problems.push(format!("broker {broker} does not report: {}", error.message));
                continue;
            }
        };
        description.offsets_age_ms = description.offsets_age_ms.or(report.offsets_age_ms);
        description.problems.extend(report.problems);
        description.notes.extend(report.notes);
        for topic in report.topics {
            match progress.get_mut(&topic.name) {
                Some(sum) => status::add(sum, topic),
                None => _ = progress.insert(topic.name.clone(), topic),
            }
        }
    }
    let topics = image.topics_of_mirror(name);
    let topics =
        topics.map(|(topic, origin)| topic_of(mirror, topic, origin, progress.remove(topic.name.as_str())));
    v1::MirrorDescription {
        topics: topics.collect(),
        problems: shortened(description.problems),
        notes: shortened(description.notes),
        ..description
    }
}

/// Describes a topic. `progress` has the figures of its leaders.
pub fn topic_of(
    mirror: &Mirror,
    topic: &TopicImage,
    origin: &TopicMirror,
    progress: Option<v1::MirrorTopic>,
) -> v1::MirrorTopic {
    let partitions = count(topic.partitions.len());
    let progress = progress.unwrap_or_default();
    let mut described = v1::MirrorTopic {
        name: topic.name.to_string(),
        partitions,
        warnings: origin.warnings.clone(),
        ..Default::default()
    };
    // The lag of only some partitions would be too low.
    if progress.partitions == partitions {
        described.lag = progress.lag;
        described.lag_ms = progress.lag_ms;
    }
    let state = match &origin.phase {
        Phase::Copying if mirror.pause.is_some() => MirrorState::Paused,
        Phase::Copying => {
            let offline = topic.partitions().find(|(_, partition)| !partition.is_online());
            let offline = offline.map(|(index, _)| format!("{}-{index} has no leader", topic.name));
            described.problem = offline.unwrap_or(progress.problem);
            MirrorState::Mirroring
        }
        Phase::Failed(reason) => {
            described.problem.clone_from(reason);
            MirrorState::Failed
        }
        Phase::Promoting { .. } => MirrorState::Promoting,
        Phase::Promoted(promotion) => {
            let aborted = promotion.aborted.iter().map(|one| v1::AbortedMirrorTransaction {
                partition: one.partition.get(),
                producer_id: one.producer_id.get(),
                first_offset: one.first_offset.get(),
            });
            described.aborted = aborted.collect();
            described.is_source_fenced = promotion.is_source_fenced;
            MirrorState::Promoted
        }
        Phase::Released => MirrorState::Promoted,
    };
    described.set_state(state);
    described
}

/// The problems of a mirror that the metadata has.
pub fn stored_problems(image: &MetadataImage, name: &str, mirror: &Mirror) -> Vec<String> {
    let mut problems = Vec::from_iter(recovery_problem(name, mirror));
    for (topic, origin) in image.topics_of_mirror(name) {
        if let Phase::Failed(reason) = &origin.phase {
            problems.push(format!("topic {} is not copied: {reason}", topic.name));
        }
        problems.extend(origin.warnings.iter().map(|warning| format!("topic {}: {warning}", topic.name)));
    }
    problems
}

fn recovery_problem(name: &str, mirror: &Mirror) -> Option<String> {
    (mirror.pause == Some(Pause::Recovered) && !mirror.is_promoted).then(|| {
        format!(
            "it is paused, because the controllers were restored. If it was promoted before that, run `thalweg mirror \
             promote {name} --force`. Otherwise run `thalweg mirror resume {name}`"
        )
    })
}
