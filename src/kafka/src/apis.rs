//! The APIs that are served, with their versions and limits.

use crate::frame::{Header, ProtocolError, Response};
use crate::session::Call;
use crate::{cluster, codes, fetch, groups, offsets, produce, topics};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kafka_wire::api_versions_response::ApiVersion as Announced;
use kafka_wire::{self as wire, KafkaMessage, KafkaRequest};
use kafka_wire_core::{ApiVersion, Decoder, KafkaDecode, VersionRange};
use std::ops::RangeInclusive;

/// The key of Produce.
pub(crate) const PRODUCE: i16 = 0;
/// The key of OffsetCommit.
pub(crate) const OFFSET_COMMIT: i16 = 8;
/// The key of JoinGroup.
pub(crate) const JOIN_GROUP: i16 = 11;
/// The key of ApiVersions.
pub(crate) const API_VERSIONS: i16 = 18;

/// The largest request of any API, in bytes. It is Kafka's `socket.request.max.bytes`.
pub(crate) const MAX_PRODUCE_BYTES: usize = 100 << 20;
const MIB: usize = 1 << 20;
/// The most entries in a list of a request. An entry of one byte can take a hundred in memory.
const ENTRIES: usize = 10_000;

/// An API that is served.
#[derive(Debug)]
pub struct Api {
    /// The number that stands for it in requests.
    pub key: i16,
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
        versions: RangeInclusive<i16>,
        max_bytes: usize,
        max_elements: usize,
    ) -> Api {
        let (request_name, flexible) = (<R as KafkaMessage>::NAME, R::FLEXIBLE_VERSIONS);
        Api { key: R::API_KEY.value(), versions, max_bytes, max_elements, request_name, flexible }
    }

    /// Kafka's name of the API.
    pub fn name(&self) -> &'static str {
        self.request_name.trim_end_matches("Request")
    }

    /// The API of a request. ApiVersions is found in every version, because its answer names the right ones.
    pub(crate) fn find(key: i16, version: i16) -> Result<&'static Api, ProtocolError> {
        let is_meant =
            |api: &&Api| api.key == key && (api.versions.contains(&version) || key == API_VERSIONS);
        APIS.iter().find(is_meant).ok_or(ProtocolError::Unsupported { key, version })
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        self.flexible.is_some_and(|flexible| version >= flexible.min().value())
    }
}

/// The future of a response.
pub type Answering = BoxFuture<'static, Result<Response, ProtocolError>>;

/// Defines [`APIS`] and the functions that decode and serve their requests. Each line has the request, its
/// versions, its limits in bytes and entries, and the function that answers it. Produce and Fetch encode or
/// decode by themselves.
macro_rules! apis {
    ($($Request:ident, $versions:expr, $bytes:expr, $entries:expr, $serve:path;)+) => {
        /// All APIs that are served.
        pub static APIS: &[Api] = &[
            Api::of::<wire::ProduceRequest>(3..=12, MAX_PRODUCE_BYTES, ENTRIES),
            Api::of::<wire::FetchRequest>(4..=12, MIB, ENTRIES),
            $(Api::of::<wire::$Request>($versions, $bytes, $entries),)+
        ];

        /// Decodes a request other than Produce. The future answers it.
        pub(crate) fn serve(call: Call, body: Decoder) -> Result<Answering, ProtocolError> {
            if !call.header.is_served() {
                return Ok(std::future::ready(call.header.respond(&newer_api_versions())).boxed());
            }
            $(if call.header.api.key == wire::$Request::API_KEY.value() {
                let request: wire::$Request = decode(&call.header, body)?;
                return Ok(async move { call.header.respond(&$serve(&call, request).await) }.boxed());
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
                _ => decode::<wire::FetchRequest>(&header, body).map(drop),
            }
        }
    };
}

apis! {
    ListOffsetsRequest, 1..=7, MIB, ENTRIES, offsets::list;
    MetadataRequest, 0..=12, MIB, 10 * ENTRIES, cluster::metadata;
    OffsetCommitRequest, 2..=9, MIB, ENTRIES, groups::commit_offsets;
    OffsetFetchRequest, 1..=9, MIB, ENTRIES, groups::fetch_offsets;
    FindCoordinatorRequest, 0..=4, MIB, ENTRIES, cluster::find_coordinator;
    JoinGroupRequest, 0..=9, 8 * MIB, ENTRIES, groups::join;
    HeartbeatRequest, 0..=4, MIB, ENTRIES, groups::heartbeat;
    LeaveGroupRequest, 0..=5, MIB, ENTRIES, groups::leave;
    SyncGroupRequest, 0..=5, 8 * MIB, ENTRIES, groups::sync;
    DescribeGroupsRequest, 0..=6, MIB, ENTRIES, groups::describe;
    ListGroupsRequest, 0..=5, MIB, ENTRIES, groups::list;
    ApiVersionsRequest, 0..=5, MIB, ENTRIES, api_versions;
    CreateTopicsRequest, 2..=7, MIB, ENTRIES, topics::create;
    DeleteTopicsRequest, 1..=6, MIB, ENTRIES, topics::delete;
    DeleteRecordsRequest, 0..=2, MIB, ENTRIES, offsets::delete_records;
    InitProducerIdRequest, 0..=5, MIB, ENTRIES, produce::init_producer;
    OffsetForLeaderEpochRequest, 2..=4, MIB, ENTRIES, offsets::for_leader_epoch;
    DescribeConfigsRequest, 1..=4, MIB, ENTRIES, topics::describe_configs;
    AlterConfigsRequest, 0..=2, MIB, ENTRIES, topics::replace_configs;
    DescribeLogDirsRequest, 1..=4, MIB, ENTRIES, cluster::describe_log_dirs;
    CreatePartitionsRequest, 0..=3, MIB, ENTRIES, topics::add_partitions;
    DeleteGroupsRequest, 0..=3, MIB, ENTRIES, groups::delete;
    IncrementalAlterConfigsRequest, 0..=1, MIB, ENTRIES, topics::alter_configs;
    OffsetDeleteRequest, 0..=0, MIB, ENTRIES, groups::delete_offsets;
    DescribeClusterRequest, 0..=2, MIB, ENTRIES, cluster::describe;
    ConsumerGroupHeartbeatRequest, 0..=1, MIB, ENTRIES, groups::consumer_heartbeat;
    ConsumerGroupDescribeRequest, 0..=1, MIB, ENTRIES, groups::describe_consumers;
}

/// Decodes a body. Kafka ignores bytes after it, and some clients send such bytes.
fn decode<R: KafkaDecode>(header: &Header, mut body: Decoder) -> Result<R, ProtocolError> {
    Ok(R::decode(&mut body, ApiVersion::new(header.version))?)
}

fn announce(api: &Api) -> Announced {
    // librdkafka before 2.11.1 does not compress unless Produce is announced from version 0 (KAFKA-18659).
    let min_version = if api.key == PRODUCE { 0 } else { *api.versions.start() };
    message!(Announced { api_key: api.key, min_version, max_version: *api.versions.end() })
}

async fn api_versions(call: &Call, request: wire::ApiVersionsRequest) -> wire::ApiVersionsResponse {
    // A client can name whom it expects here, because another broker may have got this address.
    let mut is_another = request.node_id >= 0 && request.node_id != call.settings.me.get();
    is_another |= request.cluster_id.is_some_and(|id| id.as_str() != &*call.settings.cluster_id.0);
    if is_another {
        return message!(wire::ApiVersionsResponse { error_code: codes::REBOOTSTRAP_REQUIRED });
    }
    message!(wire::ApiVersionsResponse { api_keys: APIS.iter().map(announce).collect() })
}

/// The answer to a version of ApiVersions that is not known. The client then asks in one that is.
fn newer_api_versions() -> wire::ApiVersionsResponse {
    let api_keys = APIS.iter().filter(|api| api.key == API_VERSIONS).map(announce).collect();
    message!(wire::ApiVersionsResponse { error_code: codes::UNSUPPORTED_VERSION, api_keys })
}
