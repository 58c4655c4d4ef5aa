//! Builds the servers of the public and the internal port from the services.

use super::guarded::Guarded;
use super::receive_budget::ReceiveBudget;
use super::too_large::TooLarge;
use super::{
    Listener, access, admin, cluster, consumer, fetch_stream, group, group_log, login, produce_stream,
    producer, replication, subscribe, transaction, transaction_marker,
};
use crate::access::{AccessControl, Authenticated};
use crate::byte_budget::ByteBudget;
use crate::node::Node;
use std::sync::Arc;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerServiceServer;
use thalweg_proto::v1::{
    access_service_server::AccessServiceServer, admin_service_server::AdminServiceServer,
    cluster_service_server::ClusterServiceServer, consumer_service_server::ConsumerServiceServer,
    group_service_server::GroupServiceServer, login_service_server::LoginServiceServer,
    producer_service_server::ProducerServiceServer, transaction_service_server::TransactionServiceServer,
};
use thalweg_runtime::GrpcServer;
use thalweg_runtime::server::{BuildError, DEFAULT_MAX_HEADER_LIST_SIZE, GrpcServerBuilder};

/// How many calls another broker may have open here at the same time. Each serves a stream or call of one of
/// its clients. HTTP/2 would silently delay further calls.
const FORWARDED_CALLS: u32 = 1 << 16;
/// How many of these calls may be reset before they are served. When a client disconnects, all of its
/// forwarded calls are reset together.
const FORWARDED_RESETS: usize = 4_096;

/// The services of the public port, with health and reflection.
pub fn public(node: &Arc<Node>) -> Result<GrpcServer, BuildError> {
    let max_message_bytes = node.config.limits.max_control_request_bytes();
    let budget = Arc::clone(&node.half_received);
    let control = Some(&node.access);
    let mut config = node.config.server.clone();
    config.handshake_needs_credential = node.access.refuses();
    let builder =
        GrpcServer::builder("broker").config(config).descriptors(thalweg_proto::FILE_DESCRIPTOR_SET);
    let clusters = Guarded::new(Arc::new(cluster::Cluster(Arc::clone(node))), control);
    let clusters = ClusterServiceServer::new(clusters).max_decoding_message_size(max_message_bytes);
    let accesses = Guarded::new(Arc::new(access::AccessHandler(Arc::clone(node))), control);
    let accesses = AccessServiceServer::new(accesses).max_decoding_message_size(max_message_bytes);
    let limits = Limits { control, budget: &budget, max_message_bytes };
    // A caller that logs in has no credential yet.
    let logins = Limits { control: None, budget: &budget, max_message_bytes: login::MAX_LOGIN_REQUEST };
    let login = LoginServiceServer::new(login::LoginHandler(Arc::clone(node)))
        .max_decoding_message_size(login::MAX_LOGIN_REQUEST);
    let builder = records(groups(builder, node, limits), node, Listener::Public, limits);
    administration(builder, node, Listener::Public, limits)
        .service(limits.around(clusters))
        .service(limits.around(accesses))
        .service(logins.around(login))
        .build()
}

/// What all services of a port limit.
#[derive(Clone, Copy)]
struct Limits<'a> {
    /// Who may do what. `None` on the port for other servers.
    control: Option<&'a Arc<AccessControl>>,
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
        Authenticated::new(TooLarge::new(service, self.max_message_bytes), self.control)
    }
}

/// The services of the internal port, with health: replication, the coordinators' writes, and calls that
/// other brokers forward.
pub fn internal(node: &Arc<Node>) -> Result<GrpcServer, BuildError> {
    let budget = Arc::clone(&node.half_received_internal);
    let mut config = node.config.server.clone();
    // These limits are for clients, which nobody knows yet when they connect.
    config.max_connections_per_address = 0;
    config.max_handshakes_per_address = 0;
    config.max_header_list_size = config.max_header_list_size.max(DEFAULT_MAX_HEADER_LIST_SIZE);
    config.max_concurrent_streams = config.max_concurrent_streams.max(FORWARDED_CALLS);
    config.max_pending_accept_reset_streams = config.max_pending_accept_reset_streams.max(FORWARDED_RESETS);
    let max_message_bytes = node.config.limits.max_control_request_bytes();
    let limits = Limits { control: None, budget: &budget, max_message_bytes };
    let builder =
        GrpcServer::builder("broker-internal").config(config).descriptors(thalweg_proto::FILE_DESCRIPTOR_SET);
    let builder = records(between_servers(builder, node, limits), node, Listener::Internal, limits);
    administration(builder, node, Listener::Internal, limits).build()
}

/// Adds the services for producing, reading and transactions. Both ports have them.
fn records(
    builder: GrpcServerBuilder,
    node: &Arc<Node>,
    listener: Listener,
    limits: Limits<'_>,
) -> GrpcServerBuilder {
    let Limits { control, budget, max_message_bytes } = limits;
    let producer = Arc::new(producer::Producer { node: Arc::clone(node), listener });
    let with_records = Limits { max_message_bytes: node.config.limits.max_request_bytes, ..limits };
    let producers = ProducerServiceServer::new(Guarded::new(Arc::clone(&producer), control))
        .max_decoding_message_size(with_records.max_message_bytes);
    let consumer = Arc::new(consumer::Consumer { node: Arc::clone(node), listener });
    let consumers = ConsumerServiceServer::new(Guarded::new(Arc::clone(&consumer), control))
        .max_decoding_message_size(max_message_bytes);
    let transaction = Arc::new(transaction::Transaction { node: Arc::clone(node), listener });
    let transactions = TransactionServiceServer::new(Guarded::new(transaction, control))
        .max_decoding_message_size(max_message_bytes);
    let writes =
        produce_stream::wrap(ReceiveBudget::new(producers, Arc::clone(budget)), producer, Arc::clone(budget));
    let reads = fetch_stream::wrap(
        ReceiveBudget::new(consumers, Arc::clone(budget)),
        consumer,
        Arc::clone(budget),
        max_message_bytes,
    );
    builder
        .service(with_records.around_streams(writes))
        .service(limits.around_streams(reads))
        .service(limits.around(transactions))
}

/// Adds the service for consumer groups.
fn groups(builder: GrpcServerBuilder, node: &Arc<Node>, limits: Limits<'_>) -> GrpcServerBuilder {
    let Limits { control, budget, max_message_bytes } = limits;
    let group = Arc::new(group::Group(Arc::clone(node)));
    let groups = GroupServiceServer::new(Guarded::new(Arc::clone(&group), control))
        .max_decoding_message_size(max_message_bytes);
    let members = subscribe::wrap(
        ReceiveBudget::new(groups, Arc::clone(budget)),
        group,
        Arc::clone(budget),
        max_message_bytes,
    );
    builder.service(limits.around_streams(members))
}

/// Adds the services for followers and coordinators.
fn between_servers(builder: GrpcServerBuilder, node: &Arc<Node>, limits: Limits<'_>) -> GrpcServerBuilder {
    let Limits { budget, max_message_bytes, .. } = limits;
    let markers =
        TransactionMarkerServiceServer::new(transaction_marker::TransactionMarker(Arc::clone(node)));
    builder
        .service(replication::service(node))
        .service(group_log::service(node, budget))
        .service(limits.around(markers.max_decoding_message_size(max_message_bytes)))
}

/// Adds the service for administration. Both ports have it.
fn administration(
    builder: GrpcServerBuilder,
    node: &Arc<Node>,
    listener: Listener,
    limits: Limits<'_>,
) -> GrpcServerBuilder {
    let Limits { control, max_message_bytes, .. } = limits;
    let admin = Arc::new(admin::Admin { node: Arc::clone(node), listener });
    let admins =
        AdminServiceServer::new(Guarded::new(admin, control)).max_decoding_message_size(max_message_bytes);
    builder.service(limits.around(admins))
}
