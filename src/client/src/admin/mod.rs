//! The admin client: topics, consumer groups, offsets and the cluster.

mod access;
mod backups;
mod cluster;
mod delays;
mod deleted_topics;
mod groups;
mod mirrors;
mod offsets;
mod placement;
mod queue_pause;
mod queues;
mod replicas;
mod schemas;
mod topics;
mod transactions;

pub use cluster::BrokerReport;
pub use offsets::PartitionOffsets;
pub(crate) use offsets::{in_present_topic, resolve};

use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::admin_service_client::AdminServiceClient;
use crate::proto::cluster_service_client::ClusterServiceClient;
use crate::trace::Traced;
use crate::{Client, ClientError, proto};
use std::collections::BTreeMap;

/// Creates, describes and changes topics, consumer groups and the cluster.
///
/// Each call retries retriable failures within the client's `request_timeout`. If the answer to a change is
/// lost and the retry is refused because the change is already made (such as `TOPIC_ALREADY_EXISTS`), the
/// call succeeds.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), thalweg_client::ClientError> {
/// use thalweg_client::NewTopic;
///
/// let admin = client.admin();
/// admin.create_topic(NewTopic::new("accounts").partitions(6).config("cleanup.policy", "compact")).await?;
/// for topic in admin.list_topics().await? {
///     println!("{}", topic.name);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Admin {
    client: Client,
}

/// A topic to create with [`Admin::create_topic`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The name: 1 to 249 characters of `a-z`, `A-Z`, `0-9`, `.`, `_` and `-`.
    pub name: String,
    /// The number of partitions. `None` uses the cluster's default.
    pub partitions: Option<i32>,
    /// The number of replicas of each partition. `None` uses the cluster's default.
    pub replication_factor: Option<i32>,
    /// Topic settings that differ from the defaults, for example `retention.ms`.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with the cluster's default settings.
    pub fn new(name: impl Into<String>) -> NewTopic {
        NewTopic { name: name.into(), ..NewTopic::default() }
    }

    /// Sets the number of partitions.
    #[must_use]
    pub fn partitions(mut self, partitions: i32) -> NewTopic {
        self.partitions = Some(partitions);
        self
    }

    /// Sets the number of replicas of each partition.
    #[must_use]
    pub fn replication_factor(mut self, replicas: i32) -> NewTopic {
        self.replication_factor = Some(replicas);
        self
    }

    /// Sets a topic setting, for example `retention.ms` to `7d`.
    #[must_use]
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> NewTopic {
        self.configs.insert(key.into(), value.into());
        self
    }
}

impl Admin {
    pub(crate) fn new(client: Client) -> Admin {
        Admin { client }
    }
}

fn admin(channel: Traced) -> AdminServiceClient<Traced> {
    AdminServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}

fn cluster(channel: Traced) -> ClusterServiceClient<Traced> {
    ClusterServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}

/// Checks the result of a call that concerns exactly one item.
fn only<T>(results: Vec<T>, split: impl FnOnce(T) -> Option<proto::Error>) -> Result<(), ClientError> {
    let result = results.into_iter().next().ok_or(ClientError::Protocol("an answer has no result"))?;
    match split(result) {
        Some(error) => Err(thalweg_proto::ApiError::from_proto(&error).into()),
        None => Ok(()),
    }
}

/// The error for a page that does not follow the previous one. Reading on would never end.
const REPEATED_PAGE: ClientError = ClientError::Protocol("a broker has repeated a page of a list");
