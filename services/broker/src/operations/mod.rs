//! [`Operations`]: everything that a caller can ask a broker for, whatever protocol it uses (ADR 40).
//!
//! A front end decodes a request, calls an operation with a [`Caller`], and encodes the answer. It has no
//! access to the parts behind the operations, so it cannot skip a check. Each operation checks the caller's
//! rights, notes changes in the audit log, counts the memory of its answer, and removes from the answer what
//! the caller may not see.

mod admin;
mod cluster;
mod connections;
mod describe;
mod login;
mod queues;
mod reassignments;
mod records;
mod shared_epoch;
mod stored;
mod streams;
mod table;
mod transactions;
pub mod usage;
mod users;

use crate::access::{AccessControl, AnyRequest, Caller, CheckedRequest, FilteredAnswer, Passwords};
use crate::byte_budget::Charge;
use crate::delay::Delays;
use crate::forward::Forwarder;
use crate::group::{Groups, classic, options};
use crate::local::Local;
use crate::produce::Writes;
use crate::queue::Queues;
use crate::schemas::Schemas;
use crate::search::Searches;
use crate::transaction::Transactions;
use std::net::IpAddr;
use std::sync::Arc;
use thalweg_client::trace::Tracing;
use thalweg_core::Timestamp;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::metadata::Endpoint;
use thalweg_proto::internal::v1::{ClassicCall, ClassicReply, DescribeQuorumResponse};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The operations of one broker.
pub struct Operations {
    local: Arc<Local>,
    writes: Arc<Writes>,
    forwarder: Arc<Forwarder>,
    admin: admin::Admin,
    cluster: cluster::Cluster,
    delays: Arc<Delays>,
    groups: Arc<Groups>,
    queues: Arc<Queues>,
    records: records::Records,
    schemas: Arc<Schemas>,
    searches: Searches,
    transactions: transactions::TransactionCalls,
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
        local: &Arc<Local>,
        writes: &Arc<Writes>,
        forwarder: &Arc<Forwarder>,
        transactions: &Arc<Transactions>,
        groups: Arc<Groups>,
        queues: Arc<Queues>,
        access: Arc<AccessControl>,
    ) -> Operations {
        Operations {
            local: Arc::clone(local),
            writes: Arc::clone(writes),
            forwarder: Arc::clone(forwarder),
            admin: admin::Admin { local: Arc::clone(local), forwarder: Arc::clone(forwarder) },
            cluster: cluster::Cluster(Arc::clone(forwarder)),
            records: records::Records(Arc::clone(forwarder)),
            delays: Arc::clone(&writes.delays),
            schemas: Arc::clone(&writes.schemas),
            searches: Searches::new(Arc::clone(forwarder)),
            transactions: transactions::TransactionCalls {
                transactions: Arc::clone(transactions),
                forwarder: Arc::clone(forwarder),
            },
            users: users::Users { local: Arc::clone(local), access, passwords: Passwords::default() },
            groups,
            queues,
        }
    }

    /// Turns credentials into rights.
    pub fn access_control(&self) -> &Arc<AccessControl> {
        &self.users.access
    }

    /// How this broker traces calls.
    pub fn tracing(&self) -> &Tracing {
        self.local.engine.replicas.tracing()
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
        checked(caller, "classic_group", call, |call| classic::step(&self.groups, caller, call)).await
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
        self.local.controller.describe_quorum(self.local.config.intervals.controller_call).await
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

    /// The topics of a subscription that the caller may read and that do not exist.
    pub fn missing_topics(&self, caller: &Caller, subscription: &v1::GroupSubscription) -> Vec<String> {
        let may_read = |topic: &String| caller.access.may(Operation::Read, Resource::topic(topic));
        match subscription.topics.iter().all(may_read) {
            true => options::missing_topics(&self.groups, subscription),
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
    T: FilteredAnswer,
    D: Into<Answer<T>>,
    W: Future<Output = Result<D, ApiError>>,
{
    let access = &caller.access;
    request.check(access)?;
    let change = if request.is_change() { access.begin_change(name, &request) } else { None };
    let outcome = work(request).await;
    if let Some(change) = change {
        change.end(outcome.as_ref().map(drop));
    }
    let mut answer: Answer<T> = outcome?.into();
    answer.message.filter(access)?;
    Ok(answer)
}
