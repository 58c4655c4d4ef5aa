//! [`Operations`]: everything that a caller can ask a broker for, whatever protocol it uses
//! (design/broker.md).
//!
//! A front end decodes a request, calls an operation with a [`Caller`], and encodes the answer. It has no
//! access to the parts behind the operations, so it cannot skip a check. Each operation checks the caller's
//! rights, notes changes in the audit log, counts the memory of its answer, and removes from the answer what
//! the caller may not see.

mod admin;
mod cluster;
mod connections;
mod decoding;
mod deleted_topics;
mod delivered;
mod describe;
mod encoding;
mod growth;
mod login;
pub mod measure;
mod messages;
mod mirror_source;
mod queues;
mod reads;
mod reassignments;
mod refused_writes;
mod set_aside;
mod shared_epoch;
mod stored;
mod streams;
mod table;
pub mod usage;
mod users;

use crate::access::{
    AccessControl, AnyRequest, CallOrigin, Caller, CheckedRequest, ClientAccess, FilteredAnswer, Passwords,
    Protocol,
};
use crate::controller::ControllerLink;
use crate::features::Features;
use crate::health::warnings::SecurityWarnings;
use bytes::Bytes;
use measure::Requests;
use std::net::IpAddr;
use std::sync::Arc;
use thalweg_backup::Backups;
use thalweg_cluster_logs::{ClusterLogs, Converted, LocalBroker};
use thalweg_delays::Delays;
use thalweg_groups::Groups;
use thalweg_mirror::Mirrors;
use thalweg_proto::internal::v1::{ClassicCall, ClassicReply, DescribeQuorumResponse};
use thalweg_proto::{ApiError, v1};
use thalweg_queues::Queues;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_schemas::Schemas;
use thalweg_search::Searches;
use thalweg_tiering::Tiering;
use thalweg_trace::Tracing;
use thalweg_transactions::Transactions;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{Endpoint, Timestamp};
use tokio::time::Instant;

/// The operations of one broker.
pub struct Operations {
    local: Arc<LocalBroker>,
    controller: Arc<ControllerLink>,
    logs: Arc<ClusterLogs>,
    admin: admin::Admin,
    cluster: cluster::Cluster,
    delays: Arc<Delays>,
    groups: Arc<Groups>,
    queues: Arc<Queues>,
    requests: Arc<Requests>,
    schemas: Arc<Schemas>,
    searches: Arc<Searches>,
    tiering: Arc<Tiering>,
    backups: Arc<Backups>,
    mirrors: Arc<Mirrors>,
    transactions: Arc<Transactions>,
    users: users::Users,
}

/// The answer of an operation.
#[derive(Debug)]
pub struct Answer<T> {
    /// The answer itself.
    pub message: T,
    /// The memory that a large answer counts for. Keep it until the answer is sent.
    pub charge: Option<Charge>,
}

impl<T: FilteredAnswer> From<T> for Answer<T> {
    fn from(message: T) -> Answer<T> {
        Answer { message, charge: None }
    }
}

impl<T: FilteredAnswer> From<(T, Charge)> for Answer<T> {
    fn from((message, charge): (T, Charge)) -> Answer<T> {
        Answer { message, charge: Some(charge) }
    }
}

impl Operations {
    /// The operations on these parts of a broker.
    pub fn new(
        local: &Arc<LocalBroker>,
        controller: &Arc<ControllerLink>,
        features: Features,
        access: Arc<AccessControl>,
        warnings: Arc<SecurityWarnings>,
    ) -> Operations {
        let Features {
            logs,
            transactions,
            schemas,
            delays,
            groups,
            queues,
            searches,
            tiering,
            backups,
            mirrors,
            ..
        } = features;
        let requests = Arc::new(Requests::default());
        let without_acks = requests.meter(Protocol::Grpc, Some("Produce"), None);
        local.on_refusal_without_acks(Box::new(move |error| without_acks.count_dropped_write(error)));
        Operations {
            local: Arc::clone(local),
            controller: Arc::clone(controller),
            admin: admin::Admin {
                local: Arc::clone(local),
                controller: Arc::clone(controller),
                tiering: Arc::clone(&tiering),
                growth: growth::Growth { logs: Arc::clone(&logs), delays: Arc::clone(&delays) },
            },
            cluster: cluster::Cluster {
                local: Arc::clone(local),
                controller: Arc::clone(controller),
                warnings,
                topics_at_risk: Default::default(),
                backups: Arc::clone(&backups),
            },
            users: users::Users {
                local: Arc::clone(local),
                controller: Arc::clone(controller),
                access,
                passwords: Passwords::default(),
                schemas: Arc::clone(&schemas),
            },
            logs,
            delays,
            groups,
            queues,
            requests,
            schemas,
            searches,
            tiering,
            backups,
            mirrors,
            transactions,
        }
    }

    /// Turns credentials into rights.
    pub fn access_control(&self) -> &Arc<AccessControl> {
        &self.users.access
    }

    /// Measures the requests of all front ends.
    pub fn requests(&self) -> &Arc<Requests> {
        &self.requests
    }

    /// How this broker traces calls.
    pub fn tracing(&self) -> &Tracing {
        self.local.engine.replicas.tracing()
    }

    /// See [`ClusterLogs::convert_to_batch`]. It writes nothing, and so needs no right.
    pub fn convert_to_batch(&self, message: Bytes) -> Option<(v1::ProduceRequest, Converted)> {
        self.logs.convert_to_batch(message)
    }

    /// Exchanges a password for a token. The caller needs no credential.
    pub async fn login(
        &self,
        address: Option<IpAddr>,
        deadline: Option<Instant>,
        request: v1::LoginRequest,
    ) -> Result<v1::LoginResponse, ApiError> {
        self.users.login(address, deadline, request).await
    }

    /// Replaces a password. The caller needs no credential but the old password.
    pub async fn change_password(
        &self,
        address: Option<IpAddr>,
        deadline: Option<Instant>,
        request: v1::ChangePasswordRequest,
    ) -> Result<v1::ChangePasswordResponse, ApiError> {
        self.users.change_password(address, deadline, request).await
    }

    /// Takes a step of a member with Kafka's classic protocol.
    pub async fn classic_group(
        &self,
        caller: &Caller,
        call: ClassicCall,
    ) -> Result<Answer<ClassicReply>, ApiError> {
        checked(caller, "classic_group", call, |call| self.groups.classic_step(caller, call)).await
    }

    /// The numbers of partitions and replicas that a new topic gets by default. The controllers tell them for a topic
    /// that is not created.
    pub async fn topic_defaults(&self, caller: &Caller) -> Result<Option<v1::CreateTopicResult>, ApiError> {
        caller.access.check(Operation::DescribeConfigs, Resource::CLUSTER)?;
        let topic =
            v1::NewTopic { name: format!("defaults-{:x}", rand::random::<u128>()), ..Default::default() };
        let tried = self
            .admin
            .create_topics(caller, v1::CreateTopicsRequest { topics: vec![topic], validate_only: true });
        Ok(tried
            .await
            .ok()
            .and_then(|mut answer| answer.results.pop())
            .filter(|result| result.error.is_none()))
    }

    /// The state of the controllers' Raft group.
    pub async fn describe_quorum(&self, caller: &Caller) -> Result<DescribeQuorumResponse, ApiError> {
        caller.access.check(Operation::Describe, Resource::CLUSTER)?;
        self.controller.describe_quorum(self.local.config.intervals.controller_call).await
    }

    /// The id and the address of each controller. They must not reach a caller who may not describe the cluster.
    pub fn controller_endpoints(&self) -> Vec<(u64, Endpoint)> {
        let image = self.local.engine.metadata.image();
        image.controllers().map(|(id, endpoint)| (id.get(), endpoint.clone())).collect()
    }

    /// The cluster's time.
    pub fn now(&self) -> Timestamp {
        self.local.engine.clock.now()
    }

    /// Counts an encoded answer against the memory for answers, until the charge is dropped.
    pub fn charge_answer(&self, bytes: usize) -> Charge {
        self.local.answers.charge(bytes)
    }

    /// The memory for the responses to calls from `origin`.
    pub fn answer_budget(&self, origin: CallOrigin) -> &Arc<ByteBudget> {
        match origin {
            CallOrigin::Client => &self.local.answers,
            CallOrigin::Server { .. } => &self.local.answers_internal,
        }
    }

    /// The topics of a subscription that the caller may read and that do not exist.
    pub fn missing_topics(&self, caller: &Caller, subscription: &v1::GroupSubscription) -> Vec<String> {
        let may_read = |topic: &String| caller.access.may(Operation::Read, Resource::topic(topic));
        match subscription.topics.iter().all(may_read) {
            true => self.groups.missing_topics(subscription),
            false => Vec::new(),
        }
    }
}

/// Does the `work` for a request if the caller has the rights that it needs. `name` stands for the operation
/// in the audit log.
async fn checked<R, T, D, W>(
    caller: &Caller,
    name: &'static str,
    request: R,
    work: impl FnOnce(R) -> W,
) -> Result<Answer<T>, ApiError>
where
    R: CheckedRequest + AnyRequest,
    T: FilteredAnswer + 'static,
    D: Into<Answer<T>>,
    W: Future<Output = Result<D, ApiError>>,
{
    let access = &caller.access;
    request.check(access)?;
    let change = if request.is_change() { access.begin_change(name, &request) } else { None };
    let outcome: Result<Answer<T>, ApiError> = work(request).await.map(Into::into);
    if let Some(change) = change {
        change.end(outcome.as_ref().map(|answer| &answer.message));
    }
    let mut answer = outcome?;
    answer.message.filter(access)?;
    Ok(answer)
}
