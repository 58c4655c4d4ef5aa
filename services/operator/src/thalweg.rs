//! The operator's interface to Thalweg clusters, and its implementation with the SDK. Tests replace it.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;
use thalweg_client::{Admin, Client, ClientConfig, ClientError, NewTopic, Tls, Token, proto};
use thalweg_proto::access::{operation_to_proto, quota_to_proto, resource_type_to_proto, rule_to_proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{AccessRule, Principal, Quota, ResourceType};

/// Maximum number of clusters with an open connection. A further one replaces another.
const MAX_LINKS: usize = 64;
/// Timeout for connecting to a cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a call, including retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a call to a cluster failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CallError {
    /// The error code, if the cluster answered.
    pub code: Option<ErrorCode>,
    /// Whether a retry may succeed.
    pub retriable: bool,
    /// The message for users.
    pub message: String,
}

impl From<ClientError> for CallError {
    fn from(error: ClientError) -> CallError {
        CallError { code: error.code(), retriable: error.retriable(), message: error.to_string() }
    }
}

/// The state of a broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerView {
    /// Its id.
    pub id: i32,
    /// Whether the broker is fenced.
    pub fenced: bool,
    /// Whether all replicas are being moved off the broker.
    pub draining: bool,
    /// The number of its replicas.
    pub replicas: u32,
    /// How many of its replicas cannot be moved: every other broker already has the partition, the
    /// partition has no leader, or its topic is deleted and can still be undeleted.
    pub stuck: u32,
    /// How many of its replicas cannot be moved, because no other broker has enough free disk space.
    pub without_room: u32,
}

/// The data that a broker has set aside. A drain does not move it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum SetAside {
    /// The broker has none.
    #[default]
    Nothing,
    /// The broker has some. Holds a sentence with the remedy.
    Data(String),
    /// The broker is down, so nobody knows.
    Unknown,
}

/// The state of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterView {
    /// Its id.
    pub id: String,
    /// Its brokers, by id.
    pub brokers: Vec<BrokerView>,
    /// The id of the leading controller; 0 if there is none.
    pub controller_leader: u64,
    /// The number of partitions with too few in-sync replicas.
    pub under_replicated: u32,
    /// The number of partitions without a leader.
    pub offline: u32,
    /// The id of the cluster from whose backup it was restored.
    pub restored_from: Option<String>,
}

impl ClusterView {
    /// Whether this is the cluster with this id, or was restored from its backup.
    pub fn continues(&self, id: &str) -> bool {
        self.id == id || self.restored_from.as_deref() == Some(id)
    }

    /// The broker with this id.
    pub fn broker(&self, id: i32) -> Option<&BrokerView> {
        self.brokers.iter().find(|broker| broker.id == id)
    }
}

/// The state of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicView {
    /// Its id.
    pub id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of the first partition, without those that a reassignment is adding.
    pub replication_factor: i32,
    /// The configuration overrides.
    pub configs: BTreeMap<String, String>,
    /// The broker's warnings about the topic's durability.
    pub warnings: Vec<String>,
}

/// A token of a user, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TokenView {
    /// Its id.
    pub id: String,
    /// The note about its use.
    pub label: String,
}

/// What a cluster knows about a user.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UserView {
    /// Whether the brokers' settings allow everything to the user.
    pub is_super_user: bool,
    /// Whether the user can log in with a password.
    pub has_password: bool,
    /// Whether Kafka's clients can use the password with both mechanisms of SCRAM.
    pub has_scram: bool,
    /// The tokens, except those of logins.
    pub tokens: Vec<TokenView>,
    /// The access rules for the user itself.
    pub rules: BTreeSet<AccessRule>,
    /// The roles, as `role:NAME`.
    pub roles: BTreeSet<Principal>,
    /// The user's own quota.
    pub quota: Option<Quota>,
}

impl UserView {
    /// Whether somebody has made the user.
    pub fn exists(&self) -> bool {
        self.has_password
            || !self.tokens.is_empty()
            || !self.rules.is_empty()
            || !self.roles.is_empty()
            || self.quota.is_some()
    }
}

/// The calls to one cluster. Cheap to clone.
pub trait ClusterApi: Clone + Send + Sync + 'static {
    /// The state of the cluster and its brokers.
    fn cluster(&self) -> impl Future<Output = Result<ClusterView, CallError>> + Send;
    /// The number of partitions that are moving.
    fn moving(&self) -> impl Future<Output = Result<usize, CallError>> + Send;
    /// The largest replication factor of the users' topics; 0 without any. A drain lowers that of internal topics.
    fn largest_factor(&self) -> impl Future<Output = Result<i32, CallError>> + Send;
    /// Why the replicas of a broker would not fit on the others. `None` if they fit.
    fn drain_obstacle(&self, broker: i32) -> impl Future<Output = Result<Option<String>, CallError>> + Send;
    /// Asks a broker for the data that it has set aside.
    fn set_aside(&self, broker: i32) -> impl Future<Output = Result<SetAside, CallError>> + Send;
    /// Starts to move all replicas off a broker. With `cancel`, allows the broker to hold replicas again.
    /// Returns the number of replicas on the broker after the change.
    fn drain(&self, broker: i32, cancel: bool) -> impl Future<Output = Result<u32, CallError>> + Send;
    /// Removes a stopped and empty broker from the metadata. Succeeds if the broker is already removed.
    fn unregister(&self, broker: i32) -> impl Future<Output = Result<(), CallError>> + Send;
    /// The topic with this name, if it exists.
    fn topic(&self, name: &str) -> impl Future<Output = Result<Option<TopicView>, CallError>> + Send;
    /// Creates a topic.
    fn create_topic(&self, topic: NewTopic) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Fails with `ForceRequired` if more partitions would break something. Changes nothing.
    fn check_growth(&self, name: &str, total: i32) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Increases the number of partitions to `total`. With `force`, also if that breaks something.
    fn grow_topic(
        &self,
        name: &str,
        total: i32,
        force: bool,
    ) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Sets some configuration keys of a topic and resets others to their default.
    fn configure_topic(
        &self,
        name: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Deletes a topic. Succeeds if the topic is already deleted.
    fn delete_topic(&self, name: &str) -> impl Future<Output = Result<(), CallError>> + Send;
    /// What the cluster knows about a user.
    fn user(&self, user: &Principal) -> impl Future<Output = Result<UserView, CallError>> + Send;
    /// Adds and removes access rules. At most 1,000 each.
    fn change_rules(
        &self,
        add: &[AccessRule],
        remove: &[AccessRule],
    ) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Gives roles to a user and takes others away.
    fn change_roles(
        &self,
        user: &Principal,
        add: &[Principal],
        remove: &[Principal],
    ) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Sets the quota of a user. One without limits removes it.
    fn set_quota(&self, quota: &Quota) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Sets a password that Kafka's clients can use with SCRAM. `replaces`: the user has a password already.
    fn set_password(
        &self,
        user: &Principal,
        password: &str,
        replaces: bool,
    ) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Removes the password of a user.
    fn remove_password(&self, user: &Principal) -> impl Future<Output = Result<(), CallError>> + Send;
    /// Creates a token and returns its text.
    fn create_token(
        &self,
        user: &Principal,
        label: &str,
    ) -> impl Future<Output = Result<String, CallError>> + Send;
    /// Deletes a token. Succeeds if the token is already deleted.
    fn delete_token(&self, id: &str) -> impl Future<Output = Result<(), CallError>> + Send;
}

/// Connects to clusters.
pub trait Connect: Send + Sync + 'static {
    /// A connection to a cluster.
    type Link: ClusterApi;
    /// Connects to a cluster. `bootstrap` contains the addresses of brokers, `host:port` each.
    fn connect(&self, bootstrap: &[String]) -> impl Future<Output = Result<Self::Link, CallError>> + Send;
    /// Drops the connection to a cluster that did not answer, so that the next call connects again.
    fn forget(&self, bootstrap: &[String]);
}

/// Connects to clusters with the SDK, and keeps the connections.
#[derive(Default)]
pub struct SdkConnect {
    tls: Option<Tls>,
    token: Option<Token>,
    links: Mutex<BTreeMap<Vec<String>, SdkLink>>,
}

impl SdkConnect {
    /// Encrypts the connections with `tls`, and tells the brokers by `token` who the operator is.
    pub fn new(tls: Option<Tls>, token: Option<Token>) -> SdkConnect {
        SdkConnect { tls, token, ..SdkConnect::default() }
    }
}

impl Connect for SdkConnect {
    type Link = SdkLink;

    async fn connect(&self, bootstrap: &[String]) -> Result<SdkLink, CallError> {
        if let Some(link) = self.links.lock().get(bootstrap) {
            return Ok(link.clone());
        }
        let mut config = ClientConfig::new(bootstrap.iter().cloned());
        config.client_id = "thalweg-operator".to_owned();
        config.connect_timeout = CONNECT_TIMEOUT;
        config.tls = self.tls.clone();
        config.token = self.token.clone();
        config.request_timeout = REQUEST_TIMEOUT;
        let link = SdkLink { admin: Client::connect(config).await?.admin() };
        let mut links = self.links.lock();
        if links.len() >= MAX_LINKS {
            links.pop_first();
        }
        links.insert(bootstrap.to_vec(), link.clone());
        Ok(link)
    }

    fn forget(&self, bootstrap: &[String]) {
        self.links.lock().remove(bootstrap);
    }
}

/// A connection to a cluster with the SDK.
#[derive(Clone)]
pub struct SdkLink {
    admin: Admin,
}

impl ClusterApi for SdkLink {
    async fn cluster(&self) -> Result<ClusterView, CallError> {
        Ok(cluster_view(self.admin.describe_cluster().await?))
    }

    async fn moving(&self) -> Result<usize, CallError> {
        Ok(self.admin.list_reassignments(&[]).await?.len())
    }

    async fn largest_factor(&self) -> Result<i32, CallError> {
        let topics = self.admin.list_all_topics().await?;
        Ok(topics
            .iter()
            .filter(|topic| !topic.internal)
            .map(|topic| topic.replication_factor)
            .max()
            .unwrap_or(0))
    }

    async fn drain_obstacle(&self, broker: i32) -> Result<Option<String>, CallError> {
        let request = proto::DescribeBalancerRequest { check_drains: true, dry_run: false };
        let loads = self.admin.describe_balancer(request).await?.brokers;
        let load = loads.into_iter().find(|load| load.broker_id == broker);
        Ok(load.map(|load| load.drain_obstacle).filter(|obstacle| !obstacle.is_empty()))
    }

    async fn set_aside(&self, broker: i32) -> Result<SetAside, CallError> {
        Ok(match self.admin.set_aside_on_broker(broker).await?.as_deref() {
            None => SetAside::Unknown,
            Some([]) => SetAside::Nothing,
            Some([first, ..]) => SetAside::Data(format!("{}; what helps: {}", first.message, first.remedy)),
        })
    }

    async fn drain(&self, broker: i32, cancel: bool) -> Result<u32, CallError> {
        Ok(self.admin.drain_broker(broker, cancel).await?)
    }

    async fn unregister(&self, broker: i32) -> Result<(), CallError> {
        unless(self.admin.unregister_broker(broker).await, ErrorCode::UnknownBroker)
    }

    async fn topic(&self, name: &str) -> Result<Option<TopicView>, CallError> {
        match self.admin.describe_topics(&[name.to_owned()]).await {
            Ok(found) => Ok(found.first().map(topic_view)),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn create_topic(&self, topic: NewTopic) -> Result<(), CallError> {
        Ok(self.admin.create_topic(topic).await.map(drop)?)
    }

    async fn check_growth(&self, name: &str, total: i32) -> Result<(), CallError> {
        let request = proto::CreatePartitionsRequest { validate_only: true, ..growth(name, total) };
        Ok(self.admin.create_partitions_with(request).await.map(drop)?)
    }

    async fn grow_topic(&self, name: &str, total: i32, force: bool) -> Result<(), CallError> {
        let request = proto::CreatePartitionsRequest { force, ..growth(name, total) };
        Ok(self.admin.create_partitions_with(request).await.map(drop)?)
    }

    async fn configure_topic(
        &self,
        name: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<(), CallError> {
        Ok(self.admin.alter_configs(name, set, unset).await.map(drop)?)
    }

    async fn delete_topic(&self, name: &str) -> Result<(), CallError> {
        unless(self.admin.delete_topic(name).await, ErrorCode::UnknownTopic)
    }

    async fn user(&self, user: &Principal) -> Result<UserView, CallError> {
        let (admin, name) = (&self.admin, user.to_string());
        let check = proto::CheckAccessRequest {
            principal: name.clone(),
            operation: operation_to_proto(thalweg_types::access::Operation::Alter).into(),
            resource_type: resource_type_to_proto(ResourceType::Cluster).into(),
            ..Default::default()
        };
        let rules = proto::ListAccessRulesRequest { principal: name.clone(), ..Default::default() };
        let roles = proto::ListRolesRequest { principal: name.clone(), ..Default::default() };
        let tokens = admin.list_tokens(Some(&name)).await?.into_iter().filter(|token| !token.is_login);
        // A rule of a newer version may have parts that this version does not know.
        let rules = admin.list_access_rules(rules).await?.into_iter().filter_map(|rule| rule.try_into().ok());
        let roles = admin.list_roles(roles).await?;
        let quota = admin.list_quotas().await?.into_iter().find(|quota| quota.principal == name);
        let password = admin.list_users().await?.into_iter().find(|user| user.principal == name);
        Ok(UserView {
            is_super_user: admin.check_access(check).await?.is_super_user,
            has_password: password.is_some(),
            has_scram: password.is_some_and(|user| user.scram.len() >= 2),
            tokens: tokens.map(|token| TokenView { id: token.id, label: token.label }).collect(),
            rules: rules.collect(),
            roles: roles.iter().filter_map(|member| Principal::role(&member.role).ok()).collect(),
            quota: quota.and_then(|quota| quota.try_into().ok()),
        })
    }

    async fn change_rules(&self, add: &[AccessRule], remove: &[AccessRule]) -> Result<(), CallError> {
        if !add.is_empty() {
            self.admin.add_access_rules(&add.iter().map(rule_to_proto).collect::<Vec<_>>()).await?;
        }
        if !remove.is_empty() {
            self.admin.remove_access_rules(&remove.iter().map(rule_to_proto).collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    async fn change_roles(
        &self,
        user: &Principal,
        add: &[Principal],
        remove: &[Principal],
    ) -> Result<(), CallError> {
        let member = |role: &Principal| proto::RoleMember {
            role: role.role_name().unwrap_or_default().to_owned(),
            principal: user.to_string(),
        };
        let members = |roles: &[Principal]| roles.iter().map(member).collect::<Vec<_>>();
        Ok(self.admin.alter_roles(&members(add), &members(remove)).await?)
    }

    async fn set_quota(&self, quota: &Quota) -> Result<(), CallError> {
        Ok(self.admin.set_quota(quota_to_proto(quota)).await?)
    }

    async fn set_password(&self, user: &Principal, password: &str, replaces: bool) -> Result<(), CallError> {
        if replaces {
            return Ok(self.admin.set_password_with_scram(user.as_str(), password, Some(true)).await?);
        }
        Ok(self.admin.create_user_with_scram(user.as_str(), password, true).await?)
    }

    async fn remove_password(&self, user: &Principal) -> Result<(), CallError> {
        Ok(self.admin.delete_user(user.as_str()).await?)
    }

    async fn create_token(&self, user: &Principal, label: &str) -> Result<String, CallError> {
        Ok(self.admin.create_token(user.as_str(), label, None).await?.token)
    }

    async fn delete_token(&self, id: &str) -> Result<(), CallError> {
        // The id is well-formed, so only an unknown token is an invalid request.
        unless(self.admin.delete_token(id).await, ErrorCode::InvalidRequest)
    }
}

fn growth(topic: &str, total_partitions: i32) -> proto::CreatePartitionsRequest {
    proto::CreatePartitionsRequest { topic: topic.to_owned(), total_partitions, ..Default::default() }
}

fn unless(outcome: Result<(), ClientError>, gone: ErrorCode) -> Result<(), CallError> {
    match outcome {
        Err(error) if error.code() == Some(gone) => Ok(()),
        outcome => Ok(outcome?),
    }
}

/// The state in a description of the cluster.
pub fn cluster_view(found: proto::DescribeClusterResponse) -> ClusterView {
    let broker = |broker: proto::Broker| BrokerView {
        id: broker.id,
        fenced: broker.fenced,
        draining: broker.draining,
        replicas: broker.replica_count,
        stuck: broker
            .drain_nowhere_to_go
            .saturating_add(broker.drain_offline)
            .saturating_add(broker.drain_deleted),
        without_room: broker.drain_no_room,
    };
    let backup = found.backup.unwrap_or_default();
    ClusterView {
        restored_from: Some(backup.restored_from_cluster_id).filter(|id| !id.is_empty()),
        id: found.cluster_id,
        brokers: found.brokers.into_iter().map(broker).collect(),
        controller_leader: found.controller_leader_id,
        under_replicated: found.under_replicated_partitions,
        offline: found.offline_partitions,
    }
}

fn topic_view(topic: &proto::Topic) -> TopicView {
    let factor = topic.partitions.first().map_or(topic.replication_factor, |first| {
        count(first.replicas.len().saturating_sub(first.adding_replicas.len()))
    });
    TopicView {
        id: topic.topic_id.clone(),
        partitions: count(topic.partitions.len()),
        replication_factor: factor,
        configs: topic.configs.clone().into_iter().collect(),
        warnings: topic.warnings.clone(),
    }
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_replicas_do_not_count_for_the_replication_factor() {
        let partition = |replicas: &[i32], adding: &[i32]| proto::Partition {
            replicas: replicas.to_vec(),
            adding_replicas: adding.to_vec(),
            ..Default::default()
        };
        let topic = proto::Topic {
            partitions: vec![partition(&[4, 2, 3, 1], &[4]), partition(&[1, 2, 3], &[])],
            replication_factor: 4,
            ..Default::default()
        };
        let view = topic_view(&topic);
        assert_eq!((view.partitions, view.replication_factor), (2, 3));
    }
}
