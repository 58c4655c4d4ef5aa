//! Builds the servers of the public and the internal port from the services.

use super::authenticated::Authenticated;
use super::backup_peer::BackupPeer;
use super::delay_shard::DelayShard;
use super::measured::MeasuredFront;
use super::mirror_peer::MirrorPeer;
use super::produce::Produce;
use super::queue_log::QueueLog;
use super::receive_budget::ReceiveBudget;
use super::task_peer::TaskPeer;
use super::too_large::TooLarge;
use super::{
    Handler, Listener, fetch_stream, group_log, produce_stream, replication, subscribe, tail,
    transaction_marker, work,
};
use crate::access::{AccessControl, Protocol};
use crate::config::BrokerConfig;
use crate::parts::Parts;
use std::sync::Arc;
use thalweg_http::{Front, Settings};
use thalweg_proto::internal::v1::backup_peer_service_server::BackupPeerServiceServer;
use thalweg_proto::internal::v1::delay_shard_service_server::DelayShardServiceServer;
use thalweg_proto::internal::v1::mirror_peer_service_server::MirrorPeerServiceServer;
use thalweg_proto::internal::v1::queue_log_service_server::QueueLogServiceServer;
use thalweg_proto::internal::v1::task_peer_service_server::TaskPeerServiceServer;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerServiceServer;
use thalweg_proto::v1::{
    access_service_server::AccessServiceServer, admin_service_server::AdminServiceServer,
    backup_service_server::BackupServiceServer, cluster_service_server::ClusterServiceServer,
    consumer_service_server::ConsumerServiceServer, delay_service_server::DelayServiceServer,
    group_service_server::GroupServiceServer, login_service_server::LoginServiceServer,
    mirror_service_server::MirrorServiceServer, producer_service_server::ProducerServiceServer,
    queue_service_server::QueueServiceServer, schema_service_server::SchemaServiceServer,
    transaction_service_server::TransactionServiceServer,
};
use thalweg_runtime::GrpcServer;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::server::{BuildError, DEFAULT_MAX_HEADER_LIST_SIZE, GrpcServerBuilder};
use thalweg_types::ClusterId;
use thalweg_types::delay::MAX_RECORD_BYTES;

/// How many calls another broker may have open here at the same time. Each serves a stream or call of one of
/// its clients. HTTP/2 would silently delay further calls.
const FORWARDED_CALLS: u32 = 1 << 16;
/// How many of these calls may be reset before they are served. When a client disconnects, all of its
/// forwarded calls are reset together.
const FORWARDED_RESETS: usize = 4_096;
/// The largest request of a login, in bytes. The broker reads it before it knows the caller.
const MAX_LOGIN_REQUEST: usize = 4 * 1_024;
/// The largest step of a restore point, in bytes. A plan has up to 100 bytes for each partition of the broker.
const MAX_BACKUP_STEP: usize = 32 << 20;
/// The largest body of a request to the HTTP API, in bytes.
const MAX_HTTP_BODY: usize = 16 << 20;

/// The services of the public port, with health and reflection.
pub fn public(parts: &Parts) -> Result<GrpcServer, BuildError> {
    for_clients(parts, Protocol::Grpc)
}

fn for_clients(parts: &Parts, protocol: Protocol) -> Result<GrpcServer, BuildError> {
    let Parts { operations, config: broker, half_received: budget, .. } = parts;
    let handler = Handler { operations: Arc::clone(operations), listener: Listener::Public(protocol) };
    let max_message_bytes = broker.limits.max_control_request_bytes();
    let mut config = broker.server.clone();
    config.handshake_needs_credential = operations.access_control().refuses();
    let builder =
        GrpcServer::builder("broker").config(config).descriptors(thalweg_proto::FILE_DESCRIPTOR_SET);
    let clusters = ClusterServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let accesses = AccessServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let schemas = SchemaServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let delays = DelayServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let backups = BackupServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let mirrors = MirrorServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let image = parts.engine.metadata.snapshot();
    let cluster = image.cluster_id();
    let limits = Limits { control: Some(operations.access_control()), cluster, budget, max_message_bytes };
    // A caller that logs in has no credential yet.
    let logins = Limits { control: None, max_message_bytes: MAX_LOGIN_REQUEST, ..limits };
    let login = LoginServiceServer::new(handler.clone()).max_decoding_message_size(MAX_LOGIN_REQUEST);
    on_both_ports(groups(builder, &handler, limits), &handler, broker, limits)
        .service(limits.around(clusters))
        .service(limits.around(accesses))
        .service(limits.around(schemas))
        .service(limits.around(delays))
        .service(limits.around(backups))
        .service(limits.around(mirrors))
        .service(logins.around(login))
        .build()
        .map(|server| server.observed_by(operations.requests().clone()))
        .map(|server| server.limit_responses("/", Arc::clone(&parts.local.answers)))
}

/// The same services for the HTTP port, behind the front end of `thalweg-http`.
pub fn web(parts: &Parts, cluster_id: &ClusterId) -> Result<GrpcServer, BuildError> {
    let config = &parts.config;
    let advertised = config.advertise.as_deref().and_then(|advertise| Some(advertise.rsplit_once(':')?.0));
    // A page of another site has no credential, whatever name it uses.
    let any = parts.operations.access_control().refuses().then_some("*");
    let named = config.http.iter().flat_map(|http| &http.hosts).map(String::as_str);
    let front = Front::new(Settings {
        hosts: named.chain(advertised).chain(any).map(str::to_owned).collect(),
        origins: config.http.iter().flat_map(|http| &http.origins).cloned().collect(),
        path_prefix: config.http.iter().map(|http| http.path_prefix.as_str()).collect(),
        cluster_id: cluster_id.to_string(),
        max_body_bytes: config.limits.max_request_bytes.min(MAX_HTTP_BODY),
    });
    let front = MeasuredFront { front: Arc::new(front), operations: Arc::clone(&parts.operations) };
    Ok(for_clients(parts, Protocol::Http)?.behind("broker-http", Arc::new(front)))
}

/// What all services of a port limit.
#[derive(Clone, Copy)]
struct Limits<'a> {
    /// Who may do what. `None` on the port for other servers.
    control: Option<&'a Arc<AccessControl>>,
    /// The only cluster that a call may name. `None` on the port for other servers.
    cluster: Option<&'a ClusterId>,
    /// The memory of incomplete requests.
    budget: &'a Arc<ByteBudget>,
    max_message_bytes: usize,
}

impl Limits<'_> {
    fn around<S>(self, service: S) -> Authenticated<TooLarge<ReceiveBudget<S>>> {
        self.around_streams(ReceiveBudget::new(service, Arc::clone(self.budget)))
    }

    /// Like [`around`](Self::around), for a service that counts its incomplete requests itself.
    fn around_streams<S>(self, service: S) -> Authenticated<TooLarge<S>> {
        Authenticated::new(TooLarge::new(service, self.max_message_bytes), self.control, self.cluster)
    }
}

/// The services of the internal port, with health: replication, the coordinators' writes, and calls that
/// other brokers forward.
pub fn internal(parts: &Parts) -> Result<GrpcServer, BuildError> {
    let budget = Arc::clone(&parts.half_received_internal);
    let mut config = parts.config.server.clone();
    // These limits are for clients, which nobody knows yet when they connect.
    config.max_connections_per_address = 0;
    config.max_handshakes_per_address = 0;
    config.max_header_list_size = config.max_header_list_size.max(DEFAULT_MAX_HEADER_LIST_SIZE);
    config.max_concurrent_streams = config.max_concurrent_streams.max(FORWARDED_CALLS);
    config.max_pending_accept_reset_streams = config.max_pending_accept_reset_streams.max(FORWARDED_RESETS);
    let max_message_bytes = parts.config.limits.max_control_request_bytes();
    let limits = Limits { control: None, cluster: None, budget: &budget, max_message_bytes };
    let builder =
        GrpcServer::builder("broker-internal").config(config).descriptors(thalweg_proto::FILE_DESCRIPTOR_SET);
    let handler = Handler { operations: Arc::clone(&parts.operations), listener: Listener::Internal };
    let markers = TransactionMarkerServiceServer::new(transaction_marker::TransactionMarker(Arc::clone(
        &parts.features.transactions,
    )));
    let queues = QueueLogServiceServer::new(QueueLog { queues: Arc::clone(&parts.features.queues) });
    let shards = DelayShard {
        delays: Arc::clone(&parts.features.delays),
        in_flight: Arc::clone(&parts.local.in_flight),
    };
    // Plain records can grow when they are encoded.
    let max_batch_bytes =
        parts.config.limits.max_request_bytes.saturating_add(max_message_bytes).max(2 * MAX_RECORD_BYTES);
    let shards = DelayShardServiceServer::new(shards).max_decoding_message_size(max_batch_bytes);
    let backups = BackupPeerServiceServer::new(BackupPeer(Arc::clone(&parts.features.backups)))
        .max_decoding_message_size(MAX_BACKUP_STEP);
    let mirrors = MirrorPeerServiceServer::new(MirrorPeer(Arc::clone(&parts.features.mirrors)));
    let tasks = TaskPeerServiceServer::new(TaskPeer(Arc::clone(&parts.features.tasks)));
    let builder = builder
        .service(Limits { max_message_bytes: MAX_BACKUP_STEP, ..limits }.around(backups))
        .service(limits.around(mirrors.max_decoding_message_size(max_message_bytes)))
        .service(limits.around(tasks.max_decoding_message_size(max_message_bytes)))
        .service(Limits { max_message_bytes: max_batch_bytes, ..limits }.around(shards))
        .service(limits.around(queues.max_decoding_message_size(max_message_bytes)))
        .service(replication::service(&parts.local, &parts.warnings))
        .service(group_log::service(&parts.features.logs, &budget))
        .service(limits.around(markers.max_decoding_message_size(max_message_bytes)));
    let server = on_both_ports(builder, &handler, &parts.config, limits).build()?;
    // Only reads count: replication has limits of its own.
    Ok(server.limit_responses("/thalweg.v1.ConsumerService/", Arc::clone(&parts.local.answers_internal)))
}

/// Adds the services for producing, reading, transactions and administration.
fn on_both_ports(
    builder: GrpcServerBuilder,
    handler: &Handler,
    broker: &BrokerConfig,
    limits: Limits<'_>,
) -> GrpcServerBuilder {
    let Limits { budget, max_message_bytes, .. } = limits;
    let max_request_bytes = broker.limits.max_request_bytes;
    let producers = ProducerServiceServer::new(handler.clone()).max_decoding_message_size(max_request_bytes);
    let consumers = ConsumerServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let transactions =
        TransactionServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let admins = AdminServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let producers = Produce::new(producers, handler.clone(), max_request_bytes);
    let producers = ReceiveBudget::new(producers, Arc::clone(budget));
    let writes = produce_stream::wrap(producers, handler.clone(), Arc::clone(budget), max_request_bytes);
    let consumers = ReceiveBudget::new(consumers, Arc::clone(budget));
    let reads = fetch_stream::wrap(consumers, handler.clone(), Arc::clone(budget), max_message_bytes);
    let reads = tail::wrap(reads, handler.clone(), Arc::clone(budget), max_message_bytes);
    builder
        .service(Limits { max_message_bytes: max_request_bytes, ..limits }.around_streams(writes))
        .service(limits.around_streams(reads))
        .service(limits.around(transactions))
        .service(limits.around(admins))
}

/// Adds the services for consumer groups and queues.
fn groups(builder: GrpcServerBuilder, handler: &Handler, limits: Limits<'_>) -> GrpcServerBuilder {
    let Limits { budget, max_message_bytes, .. } = limits;
    let groups = GroupServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let groups = ReceiveBudget::new(groups, Arc::clone(budget));
    let members = subscribe::wrap(groups, handler.clone(), Arc::clone(budget), max_message_bytes);
    let queues = QueueServiceServer::new(handler.clone()).max_decoding_message_size(max_message_bytes);
    let queues = ReceiveBudget::new(queues, Arc::clone(budget));
    let workers = work::wrap(queues, handler.clone(), Arc::clone(budget), max_message_bytes);
    builder.service(limits.around_streams(members)).service(limits.around_streams(workers))
}
