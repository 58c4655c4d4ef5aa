//! Warns about subscribed topics that do not exist. The group accepts them, because they may be created later.

use super::heartbeats::Command;
use crate::Client;
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_types::{ErrorCode, TopicName};
use tokio::sync::mpsc::WeakUnboundedSender;

/// After this time, the client's cache has the topics that the member reads. They then need no call.
const DELAY: Duration = Duration::from_secs(3);

/// Logs a warning for each missing topic, unless the membership with these commands ends first.
pub(super) fn warn_later(
    client: Client,
    topics: BTreeSet<TopicName>,
    commands: WeakUnboundedSender<Command>,
) {
    tokio::spawn(async move {
        tokio::time::sleep(DELAY).await;
        for topic in topics.iter().take_while(|_| commands.strong_count() > 0) {
            let found = client.metadata(topic.as_str()).await;
            if found.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopic)) {
                tracing::warn!(%topic, "a subscribed topic does not exist; the member reads it when it is created");
            }
        }
    });
}
