//! The rights that each request needs. A service does not compile if one of its requests has no entry here.
//!
//! Everything is checked before anything is looked up, so a refusal does not tell whether a resource exists.
//! A request that names several resources needs the right on all of them. If only the operation can find out
//! which resources a request affects, it checks those before its first change. `docs/reference/permissions.md` has
//! all rights.

use super::{Access, ClientAccess};
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ClassicCall, QueueCall};
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Operate, Read, Write,
};
use thalweg_types::access::{Operation, Resource, ScramChange, Verdict};
use thalweg_types::queue::settings::DEAD_LETTER_TOPIC;

/// A request whose rights can be checked.
pub trait CheckedRequest {
    /// Whether the call changes the cluster. The audit log contains all such calls.
    fn is_change(&self) -> bool {
        false
    }

    /// Checks that the caller has all rights that the request needs.
    ///
    /// Errors: `PERMISSION_DENIED`.
    fn check(&self, access: &Access) -> Result<(), ApiError>;
}

fn groups(access: &Access, operation: Operation, ids: &[String]) -> Result<(), ApiError> {
    ids.iter().try_for_each(|id| access.check(operation, Resource::group(id)))
}

fn transactions(access: &Access, operation: Operation, ids: &[String]) -> Result<(), ApiError> {
    ids.iter().try_for_each(|id| access.check(operation, Resource::transactional_id(id)))
}

/// The requests that need one right on the cluster.
macro_rules! on_the_cluster {
    ($( $operation:ident, $is_change:literal: $($request:ident),+; )+) => {
        $($(
            impl CheckedRequest for v1::$request {
                fn is_change(&self) -> bool {
                    $is_change
                }

                fn check(&self, access: &Access) -> Result<(), ApiError> {
                    access.check($operation, Resource::CLUSTER)
                }
            }
        )+)+
    };
}

on_the_cluster! {
    Operate, true: DrainBrokerRequest, UnregisterBrokerRequest, UnregisterCoordinatorRequest, AlterBalancerRequest;
    // The object store can have the topics of all users, and those of other clusters. The operations check
    // the topics, groups and subjects.
    Alter, true: AddVoterRequest, RemoveVoterRequest, RestoreStoredTopicRequest, ClaimStoreRequest;
    Alter, true: RestoreStoredTopicsRequest;
    Alter, false: ListStoredTopicsRequest;
    Describe, false: ListReassignmentsRequest, ListSetAsideRequest, DescribeFeaturesRequest,
        DescribeBrokerRequest, ListTokensRequest, ListUsersRequest, ListAccessRulesRequest,
        ListRolesRequest, ListQuotasRequest, DescribeRegistryRequest, DescribeBalancerRequest,
        DescribeMirrorsRequest;
}

/// The requests that change who may do what. Their handler also compares the change with the caller's own rights.
macro_rules! of_managers {
    ($($request:ident),+) => {
        $(
            impl CheckedRequest for v1::$request {
                fn is_change(&self) -> bool {
                    true
                }

                fn check(&self, access: &Access) -> Result<(), ApiError> {
                    access.check_manager()
                }
            }
        )+
    };
}

of_managers! {
    CreateTokenRequest, DeleteTokenRequest, CreateUserRequest, SetPasswordRequest, DeleteUserRequest,
    AddAccessRulesRequest, RemoveAccessRulesRequest, AlterRolesRequest, SetQuotaRequest
}

/// The requests of super users: what they do, and each with whether it is a change.
macro_rules! of_super_users {
    ($what:literal; $($request:ident: $is_change:expr;)+) => {
        $(
            impl CheckedRequest for v1::$request {
                fn is_change(&self) -> bool {
                    let is_change: fn(&Self) -> bool = $is_change;
                    is_change(self)
                }

                fn check(&self, access: &Access) -> Result<(), ApiError> {
                    access.check_super_user($what)
                }
            }
        )+
    };
}

// A backup has the records and secrets of all users.
of_super_users! {
    "use backups";
    CreateRestorePointRequest: |request| request.ticket == 0;
    ListRestorePointsRequest: |_| false;
    RestoreBackupRequest: |_| true;
    DescribeRestoreRequest: |_| false;
    CancelRestoreRequest: |_| true;
}

// A mirror writes topics, offsets, schemas and access rules, and lets brokers connect to other machines.
of_super_users! {
    "manage mirrors";
    CreateMirrorRequest: |_| true;
    AlterMirrorRequest: |_| true;
    PromoteMirrorRequest: |request| !request.dry_run;
    RecopyMirrorTopicRequest: |_| true;
    DeleteMirrorRequest: |_| true;
}

/// The requests of everyone who has authenticated. Their answers contain only what the caller may see.
macro_rules! of_everyone {
    ($($request:ident),+) => {
        $(
            impl CheckedRequest for v1::$request {
                fn check(&self, _: &Access) -> Result<(), ApiError> {
                    Ok(())
                }
            }
        )+
    };
}

of_everyone! {
    DescribeClusterRequest, MetadataRequest, WatchMetadataRequest, ListTopicsRequest,
    ListDeletedTopicsRequest, ListTransactionsRequest, DescribeCallerRequest
}

/// The requests about topics and other resources with names.
macro_rules! by_name {
    ($( $request:ident, $is_change:expr, |$self:ident, $access:ident| $check:expr; )+) => {
        $(
            impl CheckedRequest for v1::$request {
                fn is_change(&$self) -> bool {
                    $is_change
                }

                fn check(&$self, $access: &Access) -> Result<(), ApiError> {
                    $check
                }
            }
        )+
    };
}

by_name! {
    CreateTopicsRequest, !self.validate_only, |self, access| {
        access.check_topics(Create, self.topics.iter().map(|topic| &topic.name))
    };
    DeleteTopicsRequest, !self.validate_only, |self, access| access.check_topics(Delete, &self.names);
    UndeleteTopicRequest, true, |self, access| {
        [Read, Create, Write].into_iter().try_for_each(|needed| access.check(needed, Resource::topic(&self.name)))
    };
    PurgeDeletedTopicRequest, true, |self, access| access.check(Delete, Resource::topic(&self.name));
    DescribeTopicsRequest, false, |self, access| access.check_topics(Describe, &self.names);
    DescribeUsageRequest, false, |self, access| {
        access.check_topics(Describe, &self.topics)?;
        if self.include_brokers { access.check(Describe, Resource::CLUSTER) } else { Ok(()) }
    };
    CreatePartitionsRequest, !self.validate_only, |self, access| access.check(Alter, Resource::topic(&self.topic));
    DescribeConfigsRequest, false, |self, access| match self.topic.as_str() {
        // The defaults.
        "" => Ok(()),
        topic => access.check(DescribeConfigs, Resource::topic(topic)),
    };
    AlterConfigsRequest, !self.validate_only, |self, access| access.check(AlterConfigs, Resource::topic(&self.topic));
    ReassignPartitionsRequest, !self.validate_only, |self, access| {
        access.check(Operate, Resource::CLUSTER)?;
        match &self.add_replicas {
            Some(add) if add.topics.is_empty() => access.check(Operate, Resource::ALL_TOPICS)?,
            Some(add) => access.check_topics(Operate, &add.topics)?,
            None => {}
        }
        access.check_topics(Operate, self.reassignments.iter().map(|one| &one.topic))
    };
    ElectLeadersRequest, true, |self, access| {
        access.check(Operate, Resource::CLUSTER)?;
        // The controllers also elect all preferred leaders by themselves.
        if self.unclean && self.partitions.is_empty() {
            access.check(Operate, Resource::ALL_TOPICS)?;
        }
        access.check_topics(Operate, self.partitions.iter().map(|one| &one.topic))
    };
    UpgradeFeaturesRequest, !self.validate_only, |self, access| access.check(Operate, Resource::CLUSTER);
    DeleteSetAsideRequest, true, |self, access| set_aside(access, &self.topics);
    RestoreSetAsideRequest, true, |self, access| set_aside(access, &self.topics);
    // The errors have the object store's messages, which are about the brokers' setup.
    SkipLostSegmentRequest, true, |self, access| {
        access.check(Alter, Resource::CLUSTER)?;
        access.check(Delete, Resource::topic(&self.topic))
    };
    DeleteRecordsRequest, true, |self, access| {
        access.check_topics(Delete, self.partitions.iter().map(|partition| &partition.topic))
    };

    ProduceRequest, false, |self, access| access.check_produce(self);
    InitProducerRequest, false, |self, access| match self.transactional_id.as_str() {
        "" => Ok(()),
        id => access.check(Write, Resource::transactional_id(id)),
    };
    FetchRequest, false, |self, access| {
        access.check_topics(Read, self.partitions.iter().map(|partition| &partition.topic))
    };
    SearchRequest, false, |self, access| access.check(Read, Resource::topic(&self.topic));
    TailRequest, false, |self, access| access.check(Read, Resource::topic(&self.topic));
    ListOffsetsRequest, false, |self, access| {
        access.check_topics(Describe, self.partitions.iter().map(|partition| &partition.topic))
    };

    JoinRequest, false, |self, access| member(access, self.options.as_ref());
    PollRequest, false, |self, access| {
        access.check(Read, Resource::group(&self.group_id))?;
        subscription(access, self.subscription.as_ref())
    };
    HeartbeatRequest, false, |self, access| {
        access.check(Read, Resource::group(&self.group_id))?;
        subscription(access, self.subscription.as_ref())
    };
    LeaveRequest, false, |self, access| access.check(Read, Resource::group(&self.group_id));
    CommitOffsetsRequest, false, |self, access| {
        access.check(Read, Resource::group(&self.group_id))?;
        access.check_topics(Read, self.offsets.iter().map(|offset| &offset.topic))
    };
    FetchOffsetsRequest, false, |self, access| access.check(Describe, Resource::group(&self.group_id));
    ListGroupsRequest, false, |self, access| access.check_topics(Describe, Some(&self.topic).filter(|name| !name.is_empty()));
    DescribeGroupsRequest, false, |self, access| groups(access, Describe, &self.group_ids);
    DeleteGroupsRequest, true, |self, access| groups(access, Delete, &self.group_ids);
    DeleteOffsetsRequest, true, |self, access| access.check(Delete, Resource::group(&self.group_id));
    // The handler checks the topics, because they can also be named by id, or not at all.
    ResetOffsetsRequest, !self.dry_run, |self, access| access.check(Read, Resource::group(&self.group_id));
    ConfigureGroupRequest, true, |self, access| access.check(AlterConfigs, Resource::group(&self.group_id));

    WorkRequest, false, |self, access| {
        self.start.as_ref().map_or(Ok(()), |start| worker(access, &start.group_id, &start.topics))?;
        access.check_topics(Read, self.settlements.iter().map(|one| &one.topic))
    };
    ReceiveRequest, false, |self, access| worker(access, &self.group_id, &self.topics);
    SettleRequest, false, |self, access| worker(access, &self.group_id, self.settlements.iter().map(|one| &one.topic));
    ConfigureQueueRequest, !self.validate_only, |self, access| {
        access.check(AlterConfigs, Resource::group(&self.group_id))?;
        let topics = self.added_topics();
        if !topics.is_empty() {
            worker(access, &self.group_id, &topics)?;
        }
        let dead_letters = self.set.get(DEAD_LETTER_TOPIC).map(|name| name.trim()).filter(|name| !name.is_empty());
        dead_letters.map_or(Ok(()), |topic| access.check(Write, Resource::topic(topic)))
    };
    DescribeQueueRequest, false, |self, access| {
        if !self.settings_only {
            access.check(Describe, Resource::group(&self.group_id))?;
        }
        access.check(DescribeConfigs, Resource::group(&self.group_id))
    };
    // The coordinator leaves out the topics that the caller may not read.
    ListDeadRecordsRequest, false, |self, access| {
        access.check(Describe, Resource::group(&self.group_id))?;
        access.check_topics(Read, Some(&self.topic).filter(|name| !name.is_empty()))
    };
    GetDeadRecordRequest, false, |self, access| {
        access.check(Describe, Resource::group(&self.group_id))?;
        access.check(Read, Resource::topic(&self.topic))
    };
    // The operation checks the dead-letter topic, and the topic of each letter.
    RedriveDeadLettersRequest, true, |self, access| {
        redriver(access, &self.group_id)?;
        access.check_topics(Write, Some(&self.topic).filter(|name| !name.is_empty()))
    };
    DiscardDeadRecordsRequest, true, |self, access| worker(access, &self.group_id, Some(&self.topic).filter(|name| !name.is_empty()));
    RetryDeadRecordsRequest, true, |self, access| worker(access, &self.group_id, Some(&self.topic).filter(|name| !name.is_empty()));

    DescribeDelaysRequest, false, |self, access| access.check_topics(Describe, Some(&self.topic).filter(|name| !name.is_empty()));
    ListDelayedRecordsRequest, false, |self, access| access.check(Read, Resource::topic(&self.topic));
    RescheduleDelayedRecordsRequest, false, |self, access| access.check(Write, Resource::topic(&self.topic));
    CancelDelayedRecordsRequest, self.all || self.undeliverable, |self, access| {
        access.check(if self.all || self.undeliverable { Delete } else { Write }, Resource::topic(&self.topic))
    };

    // The registry checks the other rights: they depend on its versions and references.
    RegisterSchemaRequest, true, |self, access| self.id.map_or(Ok(()), |_| access.check(Alter, Resource::CLUSTER));
    ImportSchemasRequest, !self.dry_run, |self, access| access.check(Alter, Resource::CLUSTER);
    FindSchemaRequest, false, |self, _access| Ok(());
    CheckSchemaRequest, false, |self, _access| Ok(());
    GetSchemaRequest, false, |self, _access| Ok(());
    GetSchemaVersionRequest, false, |self, _access| Ok(());
    ListSchemaVersionsRequest, false, |self, _access| Ok(());
    DescribeSubjectRequest, false, |self, _access| Ok(());
    DecodeRecordsRequest, false, |self, _access| Ok(());
    EncodeValuesRequest, false, |self, _access| Ok(());
    DeleteSchemaVersionsRequest, true, |self, access| access.check(Delete, Resource::subject(&self.subject));
    ConfigureSubjectRequest, true, |self, access| {
        let affects_all = self.subject.is_empty() || self.begin_empty;
        // An import takes ids, which all subjects share.
        if affects_all || self.set.is_some_and(|set| set.mode() == v1::SubjectMode::Import) {
            access.check(Alter, Resource::CLUSTER)?;
        }
        access.check(AlterConfigs, if affects_all { Resource::ALL_SUBJECTS } else { Resource::subject(&self.subject) })
    };

    AddOffsetsRequest, false, |self, access| {
        access.check(Write, Resource::transactional_id(&self.transactional_id))?;
        self.commit.as_ref().map_or(Ok(()), |commit| commit.check(access))
    };
    EndTransactionRequest, false, |self, access| {
        access.check(Write, Resource::transactional_id(&self.transactional_id))
    };
    DescribeTransactionsRequest, false, |self, access| transactions(access, Describe, &self.transactional_ids);
    AbortTransactionRequest, true, |self, access| match &self.partition {
        // This can lose records of a transaction that is alive.
        Some(partition) => {
            access.check(Alter, Resource::CLUSTER)?;
            access.check(Write, Resource::topic(&partition.topic))
        }
        None => access.check(Write, Resource::transactional_id(&self.transactional_id)),
    };
    ResolveTransactionRequest, true, |self, access| {
        access.check(Alter, Resource::CLUSTER)?;
        // No coordinator knows which topics the transaction has.
        access.check(Write, Resource::ALL_TOPICS)
    };
    DescribeProducersRequest, false, |self, access| {
        access.check_topics(Read, self.partitions.iter().map(|partition| &partition.topic))
    };

    // The handler notes a login that it ends. Other calls change nothing, and everyone can repeat them.
    LogoutRequest, false, |self, _access| Ok(());
    CheckAccessRequest, false, |self, access| {
        let own = access.principal().map_or("", |principal| principal.as_str());
        match self.principal.as_str() {
            "" => Ok(()),
            principal if principal == own => Ok(()),
            _ => access.check(Describe, Resource::CLUSTER),
        }
    };

    SubscribeRequest, false, |self, access| match &self.command {
        Some(Command::Start(start)) => member(access, start.options.as_ref()),
        Some(Command::Subscription(wanted)) => subscription(access, Some(wanted)),
        Some(Command::Commit(commit)) => access.check_topics(Read, commit.offsets.iter().map(|offset| &offset.topic)),
        _ => Ok(()),
    };
}

impl CheckedRequest for Vec<ScramChange> {
    fn is_change(&self) -> bool {
        true
    }

    fn check(&self, access: &Access) -> Result<(), ApiError> {
        access.check_manager()
    }
}

impl CheckedRequest for ClassicCall {
    fn check(&self, access: &Access) -> Result<(), ApiError> {
        access.check(Read, Resource::group(&self.group_id))
    }
}

/// The steps of Kafka's share consumers.
impl CheckedRequest for QueueCall {
    fn check(&self, access: &Access) -> Result<(), ApiError> {
        match &self.step {
            Some(Step::Lock(lock)) => {
                worker(access, &self.group_id, lock.topics.iter().map(|one| &one.topic))
            }
            Some(Step::Settle(settle)) => {
                worker(access, &self.group_id, settle.settlements.iter().map(|one| &one.topic))
            }
            Some(Step::Heartbeat(heartbeat)) => worker(access, &self.group_id, &heartbeat.topics),
            Some(Step::Leave(_)) => worker(access, &self.group_id, []),
            _ => Err(ApiError::invalid("step", "it is not a step of a worker")),
        }
    }
}

/// Checks the right to redrive a queue. Until 0.10 it was a right on the group `NAME.retry`, which still counts.
fn redriver(access: &Access, queue: &str) -> Result<(), ApiError> {
    let helper = format!("{queue}.retry");
    let has_only_older_right = access.verdict(Read, Resource::group(queue)) == Verdict::NoRule
        && access.verdict(Read, Resource::group(&helper)) == Verdict::Allowed;
    if has_only_older_right {
        access.check(Describe, Resource::group(queue))?;
        return access.check(Read, Resource::group(&helper));
    }
    access.check(Read, Resource::group(queue))
}

fn worker<'a>(
    access: &Access,
    group: &str,
    names: impl IntoIterator<Item = &'a String>,
) -> Result<(), ApiError> {
    access.check(Read, Resource::group(group))?;
    access.check_topics(Read, names)
}

fn set_aside(access: &Access, names: &[String]) -> Result<(), ApiError> {
    access.check(Alter, Resource::CLUSTER)?;
    match names.iter().any(|name| name == SET_ASIDE_ACCESS) {
        true => access.check_super_user("restore or give up users, tokens, rules, roles and quotas"),
        false => Ok(()),
    }
}

fn member(access: &Access, options: Option<&v1::MemberOptions>) -> Result<(), ApiError> {
    let Some(options) = options else { return Ok(()) };
    access.check(Read, Resource::group(&options.group_id))?;
    subscription(access, options.subscription.as_ref())
}

/// Checks the topics that a member names. The coordinator leaves out those that match its pattern and that it
/// may not read.
fn subscription(access: &Access, wanted: Option<&v1::GroupSubscription>) -> Result<(), ApiError> {
    wanted.map_or(Ok(()), |wanted| access.check_topics(Read, &wanted.topics))
}
