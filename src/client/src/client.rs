//! [`Client`]: the connections to a cluster, and its metadata.

use crate::broker_watch::watch_brokers;
use crate::consumer::StaticMembers;
use crate::ids::random_number;
use crate::metadata::{AnswerVersion, Leader, MetadataCache, TopicMetadata};
use crate::net::{Channels, Connector, TcpConnector, check_credentials_to};
use crate::producer::Producers;
use crate::proto::cluster_service_client::ClusterServiceClient;
use crate::trace::Tracing;
use crate::{ClientConfig, ClientError, ConfigError, proto};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, PartitionId};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

/// The largest answer to a control call, in bytes.
pub(crate) const MAX_CONTROL_MESSAGE: usize = 64 << 20;
/// How long the client looks for a broker with current metadata. It is a small part of a producer's lease.
const OTHER_BROKERS_LIMIT: Duration = Duration::from_millis(500);

/// A connection to a Thalweg cluster, and the factory of everything else in this crate.
///
/// Cloning is cheap: clones share connections and metadata.
///
/// ```no_run
/// # async fn example() -> Result<(), thalweg_client::ClientError> {
/// use thalweg_client::{Client, ClientConfig};
///
/// let client = Client::connect(ClientConfig::new(["broker-1:9292", "broker-2:9292"])).await?;
/// let topic = client.metadata("greetings").await?;
/// println!("{} has {} partitions", topic.name, topic.partitions.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    config: ClientConfig,
    bootstrap: Vec<Arc<str>>,
    channels: Channels,
    metadata: MetadataCache,
    /// The index in the endpoint list of the broker that gets the first control call. The initial value is
    /// random, to spread clients over the brokers. The index changes only when that broker fails: the broker
    /// already knows the changes that this client has made.
    first_endpoint: AtomicUsize,
    tracing: Tracing,
    /// The task that keeps the brokers' addresses up to date.
    broker_watch: OnceLock<AbortOnDrop>,
    /// Notified when the client gets a producer, reader or consumer. Then the address task starts at once.
    in_use: Arc<Notify>,
    producers: Producers,
    static_members: StaticMembers,
    /// The sentence about the first leader that could not be reached.
    forwarding: watch::Sender<Option<String>>,
}

/// Aborts the task when dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A reference for the client's own tasks. It does not keep the client alive.
pub(crate) struct WeakClient(Weak<Inner>);

impl WeakClient {
    /// The client, unless its last handle is dropped.
    pub(crate) fn upgrade(&self) -> Option<Client> {
        self.0.upgrade().map(|inner| Client { inner })
    }
}

impl Client {
    /// Connects to a cluster over TCP. Fails if no broker answers within
    /// [`connect_timeout`](ClientConfig::connect_timeout).
    ///
    /// `config` is a [`ClientConfig`], or the address of a broker, such as `"127.0.0.1:9292"`.
    pub fn connect(config: impl Into<ClientConfig>) -> impl Future<Output = Result<Client, ClientError>> {
        Client::connect_with(config.into(), TcpConnector)
    }

    /// Connects like [`connect`](Self::connect), but opens byte streams with `connector`.
    pub async fn connect_with(
        config: ClientConfig,
        connector: impl Connector,
    ) -> Result<Client, ClientError> {
        let channels = Channels::new(config.clone(), Arc::new(connector));
        Client::open(Client::with_channels(config, channels)?).await
    }

    /// Makes a client for the same cluster that has its own connections and metadata.
    pub async fn fresh(&self) -> Result<Client, ClientError> {
        let client = Client::with_channels(self.inner.config.clone(), self.inner.channels.fresh())?;
        // The brokers of the bootstrap list may have been replaced.
        client.cache().copy_brokers(self.cache(), |endpoint| self.channels().reach(endpoint).has_answered());
        Client::open(client).await
    }

    /// A client that has not called any broker yet.
    pub(crate) fn unconnected(config: ClientConfig) -> Result<Client, ClientError> {
        let channels = Channels::new(config.clone(), Arc::new(TcpConnector));
        Client::with_channels(config, channels)
    }

    fn with_channels(config: ClientConfig, channels: Channels) -> Result<Client, ClientError> {
        if config.bootstrap.is_empty() {
            return Err(
                ConfigError::new("bootstrap", "no broker is named; give at least one host:port").into()
            );
        }
        config.bootstrap.iter().try_for_each(|endpoint| channels.check_token_to(endpoint))?;
        let bootstrap = config.bootstrap.iter().map(|endpoint| Arc::from(endpoint.as_str())).collect();
        let metadata = MetadataCache::default();
        let first_endpoint = AtomicUsize::new(random_number() as usize);
        let tracing = Tracing::of_client(env!("CARGO_PKG_NAME"), &config.bootstrap);
        let broker_watch = OnceLock::new();
        let in_use = Arc::new(Notify::new());
        let forwarding = watch::Sender::new(None);
        let inner = Inner {
            config,
            bootstrap,
            channels,
            metadata,
            first_endpoint,
            tracing,
            broker_watch,
            in_use,
            producers: Producers::default(),
            static_members: StaticMembers::default(),
            forwarding,
        };
        Ok(Client { inner: Arc::new(inner) })
    }

    async fn open(client: Client) -> Result<Client, ClientError> {
        let limit = client.config().connect_timeout;
        let cluster = client
            .call_within(limit, |channel| async move {
                let mut service =
                    ClusterServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
                service.describe_cluster(proto::DescribeClusterRequest {}).await
            })
            .await?;
        client.channels().set_cluster(&cluster.cluster_id);
        let version = AnswerVersion { version: cluster.metadata_version, maybe_outdated: false };
        client.inner.metadata.set_brokers(&cluster.brokers, version);
        // Fails now, rather than at the first call that happens to go to such a broker.
        client.endpoints().iter().try_for_each(|endpoint| client.channels().check_token_to(endpoint))?;
        let in_use = Arc::clone(&client.inner.in_use);
        let broker_watch = tokio::spawn(watch_brokers(WeakClient(Arc::downgrade(&client.inner)), in_use));
        let _ = client.inner.broker_watch.set(AbortOnDrop(broker_watch.abort_handle()));
        Ok(client)
    }

    /// The producers that were made from this client or its clones.
    pub(crate) fn producers(&self) -> &Producers {
        &self.inner.producers
    }

    /// The consumers with an instance id that were made from this client or its clones.
    pub(crate) fn static_members(&self) -> &StaticMembers {
        &self.inner.static_members
    }

    /// A part that reads or writes was made: the client keeps the brokers' addresses up to date from now on.
    pub(crate) fn begin_use(&self) {
        self.inner.in_use.notify_one();
    }

    /// Returns a topic's metadata. The cache answers if its entry is younger than
    /// [`metadata_max_age`](ClientConfig::metadata_max_age).
    pub async fn metadata(&self, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        match self.inner.metadata.topic(topic, self.inner.config.metadata_max_age) {
            Some(known) => Ok(known),
            None => self.refresh(topic).await,
        }
    }

    /// Fetches a topic's metadata from a broker.
    pub(crate) async fn refresh(&self, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        Ok(self.fetch_metadata(topic).await?.0)
    }

    /// Like [`refresh`](Self::refresh), but asks the other brokers too if one lags behind or has lost the
    /// controllers. Accepts such metadata if no broker has better within [`OTHER_BROKERS_LIMIT`], because an outage
    /// of the controllers must not stop writes.
    pub(crate) async fn refresh_current(&self, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        let (mut metadata, mut is_current) = self.fetch_metadata(topic).await?;
        let deadline = Instant::now() + OTHER_BROKERS_LIMIT;
        for _ in 1..self.endpoints().len() {
            if is_current {
                break;
            }
            let Ok(fetched) = timeout_at(deadline, self.fetch_metadata(topic)).await else {
                self.rotate_endpoints();
                break;
            };
            (metadata, is_current) = fetched?;
        }
        Ok(metadata)
    }

    /// Also returns whether the broker's metadata is current. If not, the next call asks another broker.
    async fn fetch_metadata(&self, topic: &str) -> Result<(Arc<TopicMetadata>, bool), ClientError> {
        let request = proto::MetadataRequest { topics: vec![topic.to_owned()] };
        let answer = self
            .call_quick(|channel| {
                let request = request.clone();
                async move {
                    let service = ClusterServiceClient::new(channel);
                    service.max_decoding_message_size(MAX_CONTROL_MESSAGE).metadata(request).await
                }
            })
            .await?;
        let version = AnswerVersion::from(&answer);
        if !answer.brokers.is_empty() {
            self.inner.metadata.set_brokers(&answer.brokers, version);
        }
        let result = answer.topics.into_iter().find(|found| found.name == topic);
        let result = result.ok_or(ClientError::Protocol("the topic that was asked for is missing"))?;
        let (found, error) = match (result.topic, result.error.as_ref().map(ApiError::from_proto)) {
            (_, Some(error)) if error.code == ErrorCode::UnknownTopic => (None, Some(error)),
            (_, Some(error)) => return Err(error.into()),
            (Some(found), None) => {
                let found = TopicMetadata::from_proto(&found).map_err(ClientError::Protocol)?;
                if found.name.as_str() != topic {
                    return Err(ClientError::Protocol("the topic has another name than was asked for"));
                }
                (Some(found), None)
            }
            (None, None) => return Err(ClientError::Protocol("a topic has neither metadata nor an error")),
        };
        let learned = self.inner.metadata.learn_topic(topic, found, version);
        let is_current = !learned.is_ignored && !version.maybe_outdated;
        if !is_current {
            self.rotate_endpoints();
        }
        let metadata = learned.topic.ok_or_else(|| error.unwrap_or_else(|| unknown_topic(topic)))?;
        Ok((metadata, is_current))
    }

    /// Returns the leader of a partition. Fetches the metadata if the cache names no leader.
    pub(crate) async fn leader(&self, topic: &str, partition: PartitionId) -> Result<Leader, ClientError> {
        let known = self.metadata(topic).await?;
        if let Some(leader) = self.cache().leader(topic, partition) {
            return Ok(leader);
        }
        let known = if known.partition(partition).is_none() { self.refresh(topic).await? } else { known };
        if known.partition(partition).is_none() {
            return Err(unknown_partition(&known, partition).into());
        }
        self.refresh(topic).await?;
        self.cache().leader(topic, partition).ok_or_else(|| {
            ApiError::new(
                ErrorCode::LeaderNotAvailable,
                format!("{topic}-{partition} has no leader at the moment"),
            )
            .into()
        })
    }

    /// Waits until this client first cannot reach a leader at its advertised address, and sends or reads
    /// through another broker instead. Returns a sentence for people, which is also logged. `None` if the
    /// client is dropped before.
    pub fn forwarding_notice(&self) -> impl Future<Output = Option<String>> + Send + use<> {
        let mut notice = self.inner.forwarding.subscribe();
        async move { notice.wait_for(Option::is_some).await.ok()?.clone() }
    }

    /// Notes that the broker at `via` forwards the records of the leader at `leader`.
    pub(crate) fn note_forwarding(&self, leader: &str, via: &str) {
        self.inner.forwarding.send_if_modified(|notice| {
            if notice.is_some() {
                return false;
            }
            let text = format!(
                "a broker cannot be reached at its advertised address {leader}, so {via} forwards its records, which is slower"
            );
            tracing::warn!("{text}");
            *notice = Some(text);
            true
        });
    }

    /// The client's configuration.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.config
    }

    /// The tracer that the process had when this client was made.
    pub(crate) fn tracing(&self) -> &Tracing {
        &self.inner.tracing
    }

    pub(crate) fn channels(&self) -> &Channels {
        &self.inner.channels
    }

    pub(crate) fn cache(&self) -> &MetadataCache {
        &self.inner.metadata
    }

    /// The endpoints for a control call, in the order to try: known brokers, then the bootstrap list.
    /// Advertised addresses that seem closed come last.
    pub(crate) fn endpoints(&self) -> Vec<Arc<str>> {
        let mut endpoints = self.inner.metadata.endpoints();
        endpoints.retain(|endpoint| self.config().may_connect_to(endpoint));
        for endpoint in &self.inner.bootstrap {
            if !endpoints.contains(endpoint) {
                endpoints.push(Arc::clone(endpoint));
            }
        }
        let (mut endpoints, closed): (Vec<_>, Vec<_>) =
            endpoints.into_iter().partition(|endpoint| self.closed_at(endpoint).is_none());
        if !endpoints.is_empty() {
            let first = self.inner.first_endpoint.load(Ordering::Relaxed) % endpoints.len();
            endpoints.rotate_left(first);
        }
        endpoints.extend(closed);
        endpoints
    }

    /// Fails unless a request with a password may be sent to all brokers.
    pub(crate) fn check_password_allowed(&self) -> Result<(), ConfigError> {
        self.endpoints().iter().try_for_each(|endpoint| check_credentials_to(self.config(), endpoint))
    }

    /// Lets the next endpoint get the first control call, because the current one does not answer.
    pub(crate) fn rotate_endpoints(&self) {
        self.inner.first_endpoint.fetch_add(1, Ordering::Relaxed);
    }
}

/// The error for a topic that was deleted.
fn unknown_topic(topic: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopic, format!("topic \"{topic}\" does not exist any more"))
        .with_field("topic")
}

/// The error for a partition that the topic does not have.
pub(crate) fn unknown_partition(topic: &TopicMetadata, partition: PartitionId) -> ApiError {
    let message =
        format!("topic {} has no partition {partition}; it has {}", topic.name, topic.partitions.len());
    ApiError::new(ErrorCode::UnknownPartition, message).with_field("partition")
}
