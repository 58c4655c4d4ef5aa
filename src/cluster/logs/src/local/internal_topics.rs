//! Whether an internal topic exists. Only if it certainly does not, a caller may be told that a schema, a
//! transactional id or a delayed record is not there.

use super::LocalBroker;
use crate::CallFuture;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::RestoreScope;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::internal_topics::{DELAYED_TOPIC, OFFSETS_TOPIC};

/// How long a client's request waits for the controllers.
const CONTROLLER_WAIT: Duration = Duration::from_secs(1);

impl LocalBroker {
    /// Whether the cluster has an internal topic that is created at its first use. If it has, this broker's
    /// metadata has it too.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE` if nobody can tell yet.
    pub fn has_internal_topic<'a>(&'a self, name: &'a str) -> CallFuture<'a, bool> {
        Box::pin(async move {
            let exists = || self.engine.metadata.image().topic(name).is_some_and(|topic| topic.internal);
            if exists() {
                return Ok(true);
            }
            match self.doubt_about(name).await {
                _ if exists() => Ok(true),
                None => Ok(false),
                Some(why) => {
                    let message = format!("it is not known yet what {name} has: {why}");
                    Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
                }
            }
        })
    }

    /// Why a topic that this broker's metadata lacks may exist, or come back.
    async fn doubt_about(&self, name: &str) -> Option<&'static str> {
        const UNCONFIRMED: &str = "the controllers do not answer; retry";
        const SET_ASIDE: &str = "the controllers have lost the topic, and it is not restored yet; retry, or see: \
            thalweg cluster set-aside list";
        // Another broker may have created it a moment ago.
        if !self.wait_for_current_metadata().await {
            return Some(UNCONFIRMED);
        }
        if self.engine.replicas.logs().set_aside().iter().any(|log| log.partition.topic.as_str() == name) {
            return Some(SET_ASIDE);
        }
        let image = self.engine.metadata.snapshot();
        if image
            .running_restore()
            .is_some_and(|restore| matches!(restore.spec.scope, RestoreScope::Cluster { .. }))
        {
            return Some("the cluster is being restored from a backup; retry");
        }
        if image.was_recovered() {
            match self.all_set_aside_topics().await {
                None => return Some(UNCONFIRMED),
                Some(topics) if topics.contains_key(name) => return Some(SET_ASIDE),
                Some(_) => {}
            }
        }
        if !looks_new(&image, name) {
            return None;
        }
        match self.controller.may_have_old_data(CONTROLLER_WAIT).await {
            Ok(false) => None,
            Ok(true) => Some(
                "the controllers were started with --cluster-id, and wait for brokers that may have earlier data; \
                 start all brokers and a coordinator, and retry",
            ),
            Err(_) => Some(UNCONFIRMED),
        }
    }
}

/// Whether the metadata can be that of controllers which have replaced lost ones, and have not heard of the
/// brokers' data yet. They create or restore the topic of the groups only when they have.
fn looks_new(image: &MetadataImage, name: &str) -> bool {
    // Delayed records need no coordinator, so their cluster may never get that topic.
    if name == DELAYED_TOPIC { image.topics().next().is_none() } else { image.topic(OFFSETS_TOPIC).is_none() }
}
