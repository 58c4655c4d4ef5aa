//! The APIs that are served, with their versions and limits.

use crate::frame::{Header, ProtocolError, Response};
use crate::session::{Call, Settings};
use crate::{
    access, cluster, codes, fetch, groups, offsets, produce, quorum, replicas, share, topics, transactions,
};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kafka_wire::api_versions_response::{ApiVersion as Announced, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_wire::{self as wire, KafkaMessage, KafkaRequest};
use kafka_wire_core::{ApiVersion, Decoder, KafkaDecode, VersionRange};
use std::ops::RangeInclusive;

/// The key of Produce.
pub(crate) const PRODUCE: i16 = 0;
/// The key of SaslHandshake.
pub(crate) const SASL_HANDSHAKE: i16 = 17;
/// The key of ApiVersions.
pub(crate) const API_VERSIONS: i16 = 18;

/// The largest request of any API, in bytes. It is Kafka's `socket.request.max.bytes`.
pub(crate) const MAX_PRODUCE_BYTES: usize = 100 << 20;
/// The largest request before the login, in bytes.
pub(crate) const MAX_GREETING_BYTES: usize = 512 << 10;
const MIB: usize = 1 << 20;
/// The most entries in a list of a request. An entry of one byte can take a hundred in memory.
const ENTRIES: usize = 10_000;

/// Thalweg's own API, which only mirrors are told about. Neither request nor response has a body. After it, the connection
/// speaks gRPC, with the login that it has. So a mirror needs no second address and no second credential.
pub(crate) static BEGIN_GRPC: Api = Api {
    key: 20_000,
    kind: Kind::Call,
    versions: 0..=0,
    max_bytes: 1_024,
    max_elements: 0,
    request_name: "BeginGrpc",
    flexible: None,
};

/// How the requests of an API are admitted, and which quota they use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Allowed before the login. Uses no quota.
    Greeting,
    /// A write. Uses the quota of sent bytes.
    Produce,
    /// A read. Uses the quota of received bytes.
    Fetch,
    /// A read that also settles records. It begins at once, and only its records wait for the quota of
    /// received bytes.
    ShareFetch,
    /// A call of a group's member, which could lose its partitions if it had to wait. Uses no quota.
    Member,
    /// Any other call. Uses the quota of calls.
    Call,
}

/// An API that is served.
#[derive(Debug)]
pub struct Api {
    /// The number that stands for it in requests.
    pub key: i16,
    /// How its requests are admitted.
    pub kind: Kind,
    /// The versions that are served.
    pub versions: RangeInclusive<i16>,
    /// The largest request, in bytes.
    pub max_bytes: usize,
    /// The most entries in a list of a request.
    pub max_elements: usize,
    request_name: &'static str,
    flexible: Option<VersionRange>,
}

impl Api {
    const fn of<R: KafkaRequest>(
        kind: Kind,
        versions: RangeInclusive<i16>,
        max_bytes: usize,
        max_elements: usize,
    ) -> Api {
        let (request_name, flexible) = (<R as KafkaMessage>::NAME, R::FLEXIBLE_VERSIONS);
        Api { key: R::API_KEY.value(), kind, versions, max_bytes, max_elements, request_name, flexible }
    }

    /// Kafka's name of the API.
    pub fn name(&self) -> &'static str {
        self.request_name.trim_end_matches("Request")
    }

    /// Whether a request could undo what its client has done on another connection after it has closed this one.
    pub(crate) fn is_harmful_if_late(&self) -> bool {
        let harmful = [
            wire::OffsetCommitRequest::API_KEY,
            wire::JoinGroupRequest::API_KEY,
            wire::InitProducerIdRequest::API_KEY,
        ];
        self.changes_transaction() || harmful.iter().any(|key| key.value() == self.key)
    }

    /// Whether a request adds something to the open transaction of its producer, or ends it. A Produce is not counted.
    pub(crate) fn changes_transaction(&self) -> bool {
        let keys = [
            wire::AddPartitionsToTxnRequest::API_KEY,
            wire::AddOffsetsToTxnRequest::API_KEY,
            wire::TxnOffsetCommitRequest::API_KEY,
            wire::EndTxnRequest::API_KEY,
        ];
        keys.iter().any(|key| key.value() == self.key)
    }

    /// The API of a request. ApiVersions is found in every version, because its answer names the right ones.
    pub(crate) fn find(key: i16, version: i16) -> Result<&'static Api, ProtocolError> {
        let is_meant =
            |api: &&Api| api.key == key && (api.versions.contains(&version) || key == API_VERSIONS);
        APIS.iter().chain([&BEGIN_GRPC]).find(is_meant).ok_or(ProtocolError::Unsupported { key, version })
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        self.flexible.is_some_and(|flexible| version >= flexible.min().value())
    }
}

/// The future of a response.
pub type Answering = BoxFuture<'static, Result<Response, ProtocolError>>;

/// Adds to a response how long its client must wait. One response has no field for that.
macro_rules! with_throttle_time {
    (DescribeQuorumRequest, $response:ident, $call:ident) => {
        $response
    };
    ($Request:ident, $response:ident, $call:ident) => {{
        let mut response = $response;
        response.throttle_time_ms = $call.operations.throttle_time_ms();
        response
    }};
}

/// Defines [`APIS`] and the functions that decode and serve their requests. Each line has the request, its
/// kind, its versions, its limits in bytes and entries, and the function that answers it. Produce and Fetch encode
/// or decode by themselves, and the session answers greetings.
macro_rules! apis {
    ($($Request:ident, $kind:ident, $versions:expr, $bytes:expr, $entries:expr, $serve:path;)+) => {
        /// All APIs that are served.
        pub static APIS: &[Api] = &[
            Api::of::<wire::ProduceRequest>(Kind::Produce, 3..=13, MAX_PRODUCE_BYTES, ENTRIES),
            Api::of::<wire::FetchRequest>(Kind::Fetch, 4..=18, MIB, ENTRIES),
            Api::of::<wire::SaslHandshakeRequest>(Kind::Greeting, 0..=1, MAX_GREETING_BYTES, ENTRIES),
            Api::of::<wire::ApiVersionsRequest>(Kind::Greeting, 0..=5, MAX_GREETING_BYTES, ENTRIES),
            Api::of::<wire::SaslAuthenticateRequest>(Kind::Greeting, 0..=2, MAX_GREETING_BYTES, ENTRIES),
            $(Api::of::<wire::$Request>(Kind::$kind, $versions, $bytes, $entries),)+
        ];

        /// Decodes a request other than Produce and greetings. The future answers it.
        pub(crate) fn serve(call: Call, body: Decoder) -> Result<Answering, ProtocolError> {
            $(if call.header.api.key == wire::$Request::API_KEY.value() {
                let request: wire::$Request = decode(&call.header, body)?;
                return Ok(Box::pin(async move {
                    let response = $serve(&call, request).await;
                    call.header.respond(&with_throttle_time!($Request, response, call))
                }));
            })+
            let request = decode(&call.header, body)?;
            Ok(async move { fetch::fetch(&call, request).await }.boxed())
        }

        /// Decodes a whole request, and does not serve it. For fuzzing.
        pub fn check_request(frame: Bytes) -> Result<(), ProtocolError> {
            let (header, body) = Header::decode(frame)?;
            $(if header.api.key == wire::$Request::API_KEY.value() {
                return decode::<wire::$Request>(&header, body).map(drop);
            })+
            match header.api.key {
                PRODUCE => produce::decode(&header, body).map(drop),
                SASL_HANDSHAKE => decode::<wire::SaslHandshakeRequest>(&header, body).map(drop),
                API_VERSIONS => decode::<wire::ApiVersionsRequest>(&header, body).map(drop),
                _ if header.api.kind == Kind::Greeting => decode::<wire::SaslAuthenticateRequest>(&header, body).map(drop),
                _ => decode::<wire::FetchRequest>(&header, body).map(drop),
            }
        }
    };
}

apis! {
    ListOffsetsRequest, Call, 1..=11, MIB, ENTRIES, offsets::list;
    MetadataRequest, Call, 0..=13, MIB, 10 * ENTRIES, cluster::metadata;
    OffsetCommitRequest, Member, 2..=10, MIB, ENTRIES, groups::commit_offsets;
    OffsetFetchRequest, Member, 1..=10, MIB, ENTRIES, groups::fetch_offsets;
    FindCoordinatorRequest, Member, 0..=6, MIB, ENTRIES, cluster::find_coordinator;
    JoinGroupRequest, Member, 0..=9, 8 * MIB, ENTRIES, groups::join;
    HeartbeatRequest, Member, 0..=4, MIB, ENTRIES, groups::heartbeat;
    LeaveGroupRequest, Member, 0..=5, MIB, ENTRIES, groups::leave;
    SyncGroupRequest, Member, 0..=5, 8 * MIB, ENTRIES, groups::sync;
    DescribeGroupsRequest, Call, 0..=6, MIB, ENTRIES, groups::describe;
    ListGroupsRequest, Call, 0..=5, MIB, ENTRIES, groups::list;
    CreateTopicsRequest, Call, 2..=7, MIB, ENTRIES, topics::create;
    DeleteTopicsRequest, Call, 1..=6, MIB, ENTRIES, topics::delete;
    DeleteRecordsRequest, Call, 0..=2, MIB, ENTRIES, offsets::delete_records;
    InitProducerIdRequest, Call, 0..=5, MIB, ENTRIES, transactions::init_producer;
    OffsetForLeaderEpochRequest, Call, 2..=4, MIB, ENTRIES, offsets::for_leader_epoch;
    DescribeConfigsRequest, Call, 1..=4, MIB, ENTRIES, topics::describe_configs;
    AlterConfigsRequest, Call, 0..=2, MIB, ENTRIES, topics::replace_configs;
    DescribeLogDirsRequest, Call, 1..=5, MIB, ENTRIES, replicas::describe_log_dirs;
    CreatePartitionsRequest, Call, 0..=3, MIB, ENTRIES, topics::add_partitions;
    DeleteGroupsRequest, Call, 0..=3, MIB, ENTRIES, groups::delete;
    IncrementalAlterConfigsRequest, Call, 0..=1, MIB, ENTRIES, topics::alter_configs;
    OffsetDeleteRequest, Call, 0..=0, MIB, ENTRIES, groups::delete_offsets;
    DescribeClusterRequest, Call, 0..=2, MIB, ENTRIES, cluster::describe;
    ConsumerGroupHeartbeatRequest, Member, 0..=1, MIB, ENTRIES, groups::consumer_heartbeat;
    ConsumerGroupDescribeRequest, Call, 0..=1, MIB, ENTRIES, groups::describe_consumers;
    ListConfigResourcesRequest, Call, 0..=1, MIB, ENTRIES, topics::list_config_resources;
    DescribeTopicPartitionsRequest, Call, 0..=0, MIB, ENTRIES, cluster::describe_partitions;

    ShareGroupHeartbeatRequest, Member, 1..=1, MIB, ENTRIES, share::heartbeat;
    ShareGroupDescribeRequest, Call, 1..=1, MIB, ENTRIES, share::describe;
    ShareFetchRequest, ShareFetch, 1..=2, MIB, ENTRIES, share::fetch;
    ShareAcknowledgeRequest, Member, 1..=2, MIB, ENTRIES, share::acknowledge;
    DescribeShareGroupOffsetsRequest, Call, 0..=1, MIB, ENTRIES, share::describe_offsets;
    AlterShareGroupOffsetsRequest, Call, 0..=0, MIB, ENTRIES, share::alter_offsets;
    DeleteShareGroupOffsetsRequest, Call, 0..=0, MIB, ENTRIES, share::delete_offsets;

    AlterReplicaLogDirsRequest, Call, 1..=2, MIB, ENTRIES, replicas::alter_log_dirs;
    ElectLeadersRequest, Call, 0..=2, MIB, ENTRIES, replicas::elect_leaders;
    AlterPartitionReassignmentsRequest, Call, 0..=1, MIB, ENTRIES, replicas::reassign;
    ListPartitionReassignmentsRequest, Call, 0..=0, MIB, ENTRIES, replicas::list_reassignments;
    DescribeQuorumRequest, Call, 0..=2, MIB, ENTRIES, quorum::describe;
    UnregisterBrokerRequest, Call, 0..=0, MIB, ENTRIES, quorum::unregister_broker;
    AddRaftVoterRequest, Call, 0..=1, MIB, ENTRIES, quorum::add_voter;
    RemoveRaftVoterRequest, Call, 0..=0, MIB, ENTRIES, quorum::remove_voter;

    AddPartitionsToTxnRequest, Call, 0..=5, MIB, ENTRIES, transactions::add_partitions;
    AddOffsetsToTxnRequest, Call, 0..=4, MIB, ENTRIES, transactions::add_group;
    EndTxnRequest, Call, 0..=5, MIB, ENTRIES, transactions::end;
    TxnOffsetCommitRequest, Call, 0..=5, MIB, ENTRIES, transactions::commit_offsets;
    DescribeProducersRequest, Call, 0..=0, MIB, ENTRIES, transactions::describe_producers;
    DescribeTransactionsRequest, Call, 0..=0, MIB, ENTRIES / 10, transactions::describe;
    ListTransactionsRequest, Call, 0..=2, MIB, ENTRIES, transactions::list;

    DescribeAclsRequest, Call, 1..=3, MIB, ENTRIES, access::describe_acls;
    CreateAclsRequest, Call, 1..=3, MIB, ENTRIES, access::create_acls;
    DeleteAclsRequest, Call, 1..=3, MIB, ENTRIES / 10, access::delete_acls;
    DescribeClientQuotasRequest, Call, 0..=1, MIB, ENTRIES, access::describe_quotas;
    AlterClientQuotasRequest, Call, 0..=1, MIB, ENTRIES / 10, access::alter_quotas;
    DescribeUserScramCredentialsRequest, Call, 0..=0, MIB, ENTRIES, access::describe_users;
    AlterUserScramCredentialsRequest, Call, 0..=0, MIB, ENTRIES / 10, access::alter_users;
    CreateDelegationTokenRequest, Call, 1..=3, MIB, ENTRIES, access::create_token;
    RenewDelegationTokenRequest, Call, 1..=2, MIB, ENTRIES, access::renew_token;
    ExpireDelegationTokenRequest, Call, 1..=2, MIB, ENTRIES, access::expire_token;
    DescribeDelegationTokenRequest, Call, 1..=3, MIB, ENTRIES, access::describe_tokens;
}

/// Decodes a body. Kafka ignores bytes after it, and some clients send such bytes.
pub(crate) fn decode<R: KafkaDecode>(header: &Header, mut body: Decoder) -> Result<R, ProtocolError> {
    Ok(R::decode(&mut body, ApiVersion::new(header.version))?)
}

fn announce(api: &Api) -> Announced {
    // librdkafka before 2.11.1 does not compress unless Produce is announced from version 0 (KAFKA-18659).
    let min_version = if api.key == PRODUCE { 0 } else { *api.versions.start() };
    message!(Announced { api_key: api.key, min_version, max_version: *api.versions.end() })
}

/// Whether Kafka accepts a text as the name or the version of a client's software.
fn is_software(text: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_alphanumeric();
    let is_inner = |character: char| is_plain(character) || matches!(character, '-' | '.');
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.chars().all(is_inner)
}

/// With this feature, clients that know KIP-890 give each transaction its own epoch.
const TRANSACTIONS: &str = "transaction.version";
/// Kafka's features with their levels. Tools take the level 25 of the metadata for Kafka 4.0.
const FEATURES: [(&str, i16); 3] = [("group.version", 1), ("metadata.version", 25), (TRANSACTIONS, 2)];

/// Answers ApiVersions.
pub(crate) fn api_versions(
    settings: &Settings,
    header: &Header,
    body: Decoder,
    serves_grpc: bool,
) -> Result<Response, ProtocolError> {
    if !header.is_served() {
        // The client then asks in a version that is known.
        let api_keys = vec![announce(header.api)];
        return header.respond(&message!(wire::ApiVersionsResponse {
            error_code: codes::UNSUPPORTED_VERSION,
            api_keys
        }));
    }
    let request: wire::ApiVersionsRequest = decode(header, body)?;
    if header.version >= 3
        && !(is_software(&request.client_software_name) && is_software(&request.client_software_version))
    {
        return header.respond(&message!(wire::ApiVersionsResponse { error_code: codes::INVALID_REQUEST }));
    }
    // A client can name whom it expects here, because another broker may have got this address.
    let mut is_another = request.node_id >= 0 && request.node_id != settings.me.get();
    is_another |= request.cluster_id.is_some_and(|id| id.as_str() != &*settings.cluster_id.0);
    if is_another {
        return header
            .respond(&message!(wire::ApiVersionsResponse { error_code: codes::REBOOTSTRAP_REQUIRED }));
    }
    let mut response = message!(wire::ApiVersionsResponse { api_keys: APIS.iter().map(announce).collect() });
    if serves_grpc && header.client_id.as_str() == crate::source::CLIENT_ID {
        response.api_keys.push(announce(&BEGIN_GRPC));
    }
    if header.version >= 3 {
        response.finalized_features_epoch = 1;
        response.supported_features = Vec::from_iter(FEATURES.map(|(name, level)| {
            message!(SupportedFeatureKey { name: name.into(), min_version: 1, max_version: level })
        }));
        response.finalized_features = Vec::from_iter(FEATURES.map(|(name, level)| {
            message!(FinalizedFeatureKey {
                name: name.into(),
                min_version_level: level,
                max_version_level: level
            })
        }));
    }
    header.respond(&response)
}
