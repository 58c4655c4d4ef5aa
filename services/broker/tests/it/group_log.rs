//! GroupLogService: a coordinator writes to all shards on one stream.

use crate::fence::{applied, create_groups, lease_of, marker_batch, register_coordinator};
use crate::harness::*;
use crate::replication::register_follower;
use std::time::Duration;
use thalweg_metadata::ShardLease;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::append_response::Outcome;
use thalweg_proto::internal::v1::group_log_service_client::GroupLogServiceClient;
use thalweg_proto::internal::v1::{AppendRequest, AppendResponse};
use thalweg_types::{BrokerId, ErrorCode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

/// One Append stream of a coordinator.
struct AppendStream {
    requests: mpsc::UnboundedSender<AppendRequest>,
    answers: Streaming<AppendResponse>,
}

impl AppendStream {
    async fn open(channel: Channel) -> AppendStream {
        let (requests, queued) = mpsc::unbounded_channel();
        let queued = UnboundedReceiverStream::new(queued);
        let answers = GroupLogServiceClient::new(channel).append(queued).await.unwrap().into_inner();
        AppendStream { requests, answers }
    }

    /// Writes a marker. The answer has the partition as `writer`, and the sequence as `id`.
    fn write(&self, partition: i32, lease: &ShardLease, sequence: i32) {
        self.send(AppendRequest {
            writer: u64::from(partition.cast_unsigned()),
            id: u64::from(sequence.cast_unsigned()),
            partition,
            lease_epoch: lease.epoch.get(),
            record_batch: marker_batch(lease, sequence),
            timeout_ms: 10_000,
            topic: String::new(),
        });
    }

    fn send(&self, request: AppendRequest) {
        self.requests.send(request).unwrap();
    }

    async fn answer(&mut self) -> (u64, u64, Result<i64, ErrorCode>) {
        let answer =
            tokio::time::timeout(TEST_TIMEOUT, self.answers.message()).await.unwrap().unwrap().unwrap();
        let outcome = match answer.outcome.unwrap() {
            Outcome::BaseOffset(offset) => Ok(offset),
            Outcome::Error(error) => Err(ApiError::from_proto(&error).code),
        };
        (answer.writer, answer.id, outcome)
    }
}

fn on(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_do_not_wait_for_each_others_replicas() {
    let lag = Duration::from_millis(500);
    let cluster = Cluster::start_with(|config| config.replication.lag_time_max = lag).await;
    register_follower(&cluster, 1);
    register_follower(&cluster, 2);
    let mut stream = AppendStream::open(create_groups(&cluster, vec![on(&[0, 1]), on(&[0, 2])]).await).await;
    // One follower leaves the ISR immediately because it is fenced, the other one after the lag timeout.
    cluster.controller.fence(2);
    let leases = [lease_of(&cluster, 0), lease_of(&cluster, 1)];
    stream.write(0, &leases[0], 0);
    stream.write(0, &leases[0], 1);
    stream.write(1, &leases[1], 0);
    stream.write(1, &leases[1], 1);
    assert_eq!(stream.answer().await, (1, 0, Ok(0)));
    assert_eq!(stream.answer().await, (1, 1, Ok(1)));
    assert_eq!(stream.answer().await, (0, 0, Ok(0)));
    assert_eq!(stream.answer().await, (0, 1, Ok(1)));
}

#[tokio::test]
async fn an_error_affects_only_its_own_shard() {
    let cluster = Cluster::start().await;
    let mut stream = AppendStream::open(create_groups(&cluster, vec![on(&[0]), on(&[0])]).await).await;
    let (first, other) = (lease_of(&cluster, 0), lease_of(&cluster, 1));
    stream.write(7, &first, 0);
    assert_eq!(stream.answer().await, (7, 0, Err(ErrorCode::UnknownPartition)));
    stream.write(-1, &first, 0);
    assert_eq!(stream.answer().await.2, Err(ErrorCode::UnknownPartition));
    stream.write(0, &first, 0);
    assert_eq!(stream.answer().await, (0, 0, Ok(0)));
    stream.write(0, &first, 5);
    assert_eq!(stream.answer().await, (0, 5, Err(ErrorCode::OutOfOrderSequence)));
    // A new process of the coordinator gets both leases.
    applied(&cluster, register_coordinator(&cluster, 2)).await;
    stream.write(0, &first, 1);
    assert_eq!(stream.answer().await, (0, 1, Err(ErrorCode::StaleCoordinatorEpoch)));
    stream.write(1, &lease_of(&cluster, 1), 0);
    assert_eq!(stream.answer().await, (1, 0, Ok(0)));
    stream.write(1, &other, 0);
    assert_eq!(stream.answer().await, (1, 0, Err(ErrorCode::StaleCoordinatorEpoch)));
}

#[tokio::test]
async fn missing_acks_time_out_only_their_own_batch() {
    let cluster = Cluster::start().await;
    let mut stream = AppendStream::open(create_groups(&cluster, vec![on(&[0])]).await).await;
    let lease = lease_of(&cluster, 0);
    cluster.storage.close_gate();
    let batch = |sequence| AppendRequest {
        id: u64::from(sequence),
        lease_epoch: lease.epoch.get(),
        record_batch: marker_batch(&lease, i32::from(sequence)),
        timeout_ms: if sequence == 1 { 20 } else { 10_000 },
        ..Default::default()
    };
    // The second batch times out first, but its answer waits for the first one.
    stream.send(AppendRequest { timeout_ms: 100, ..batch(0u8) });
    stream.send(batch(1));
    stream.send(batch(2));
    assert_eq!(stream.answer().await, (0, 0, Err(ErrorCode::RequestTimedOut)));
    assert_eq!(stream.answer().await, (0, 1, Err(ErrorCode::RequestTimedOut)));
    cluster.storage.open_gate();
    assert_eq!(stream.answer().await, (0, 2, Ok(2)));
}

#[tokio::test]
async fn a_too_large_message_ends_the_stream() {
    let cluster = Cluster::start_with(|config| config.limits.max_request_bytes = 10_000).await;
    let mut stream = AppendStream::open(create_groups(&cluster, vec![on(&[0])]).await).await;
    cluster.storage.close_gate();
    stream.write(0, &lease_of(&cluster, 0), 0);
    stream.send(AppendRequest { record_batch: vec![0; 10_000].into(), ..Default::default() });
    assert_eq!(stream.answers.message().await.unwrap_err().code(), Code::OutOfRange);
    cluster.storage.open_gate();
}

#[tokio::test]
async fn pending_batches_are_answered_when_the_stream_or_broker_ends() {
    let mut cluster = Cluster::start().await;
    let channel = create_groups(&cluster, vec![on(&[0])]).await;
    let lease = lease_of(&cluster, 0);
    let mut stream = AppendStream::open(channel.clone()).await;
    cluster.storage.close_gate();
    stream.write(0, &lease, 0);
    let (requests, _) = mpsc::unbounded_channel();
    stream.requests = requests;
    cluster.storage.open_gate();
    assert_eq!(stream.answer().await, (0, 0, Ok(0)));
    assert!(stream.answers.message().await.unwrap().is_none());
    let mut stream = AppendStream::open(channel).await;
    stream.write(0, &lease, 1);
    assert_eq!(stream.answer().await, (0, 1, Ok(1)));
    cluster.stop().await.unwrap();
    assert_eq!(api_error(&stream.answers.message().await.unwrap_err()).code, ErrorCode::ShuttingDown);
}

#[tokio::test]
async fn the_public_port_does_not_serve_it() {
    let cluster = Cluster::start().await;
    let public = cluster.broker.as_ref().unwrap().listen_addr().to_string();
    let requests = tokio_stream::iter([AppendRequest::default()]);
    let answer = GroupLogServiceClient::new(crate::brokers::connect(&public).await).append(requests).await;
    assert_eq!(answer.unwrap_err().code(), Code::Unimplemented);
}
