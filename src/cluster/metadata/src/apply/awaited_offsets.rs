//! Begins and ends the time in which the groups of a topic wait for their saved offsets.

use crate::command::Response;
use crate::image::{MetadataImage, TopicImage};
use std::sync::Arc;
use thalweg_types::feature_level::AWAITED_OFFSETS_LEVEL;
use thalweg_types::{MetadataVersion, TopicId};

/// Holds back the groups of a topic that a restore has just created.
pub(super) fn begin_restore(image: &mut MetadataImage, id: TopicId) {
    if image.feature_level >= AWAITED_OFFSETS_LEVEL {
        update(image, id, |topic| topic.awaits_offsets = true);
    }
}

pub(super) fn end_restore(image: &mut MetadataImage, id: TopicId) -> Response {
    update(image, id, |topic| topic.awaits_offsets = false);
    Response::Done
}

pub(super) fn end_recovery(image: &mut MetadataImage, ids: &[TopicId], lost_at: MetadataVersion) -> Response {
    // A broker with the metadata of another history must not end the wait for a future loss.
    let lost_at = lost_at.min(image.last_loss_of_offsets());
    for id in ids {
        update(image, *id, |topic| topic.offsets_recovered = topic.offsets_recovered.max(lost_at));
    }
    Response::Done
}

/// Ends all waiting of a topic, without its saved offsets.
pub(super) fn give_up(image: &mut MetadataImage, id: TopicId) {
    let lost_at = image.last_loss_of_offsets();
    update(image, id, |topic| {
        topic.awaits_offsets = false;
        topic.offsets_recovered = lost_at;
    });
}

/// Changes a topic, unless it was deleted.
fn update(image: &mut MetadataImage, id: TopicId, change: impl FnOnce(&mut TopicImage)) {
    if let Some(name) = image.topic_names.get(&id)
        && let Some(topic) = image.topics.get_mut(name)
    {
        change(Arc::make_mut(topic));
    }
}
