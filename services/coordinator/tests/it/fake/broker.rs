//! The fake brokers' internal port: the logs of the shards, the end offsets of other partitions, and the
//! markers that end transactions.

use super::{Fake, at};
use bytes::Bytes;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::append_response;
use thalweg_proto::internal::v1::group_log_service_server::GroupLogService;
use thalweg_proto::internal::v1::transaction_marker_service_server::TransactionMarkerService;
use thalweg_proto::v1::consumer_service_server::ConsumerService;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::v1::producer_service_server::ProducerService;
use thalweg_proto::{ApiError, LEASE_EPOCH_HEADER, v1};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{BrokerId, ErrorCode, LeaseEpoch, PartitionId, TopicPartition};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub struct FakeBroker {
    pub fake: Fake,
    pub id: BrokerId,
}

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn refused<T>(code: ErrorCode) -> Result<T, ApiError> {
    Err(ApiError::new(code, "the fake refuses"))
}

fn unsupported<T>() -> Result<T, Status> {
    Err(ApiError::new(ErrorCode::Unsupported, "not played").to_status())
}

impl FakeBroker {
    fn check_leader(&self, at: &TopicPartition) -> Result<(), ApiError> {
        match self.fake.image().partition(at) {
            Some(partition) if partition.leader == self.id => Ok(()),
            Some(_) => refused(ErrorCode::NotLeader),
            None => refused(ErrorCode::UnknownTopic),
        }
    }

    fn append(
        &self,
        shard: &TopicPartition,
        batch: &Bytes,
        epoch: Option<LeaseEpoch>,
    ) -> Result<i64, ApiError> {
        self.check_leader(shard)?;
        let lease = *self.fake.image().lease(shard).unwrap();
        if epoch.is_none_or(|epoch| epoch < lease.epoch) {
            return refused(ErrorCode::StaleCoordinatorEpoch);
        }
        if let Some(code) = self.fake.refusals.lock().pop_front() {
            return refused(code);
        }
        let mut logs = self.fake.logs_of(shard).lock();
        logs.entry(shard.partition.get()).or_default().append(batch).or_else(refused)
    }

    /// Serves the writes of one stream. `write` appends a batch, and `to_response` builds the response.
    async fn write_on<Q, A>(
        self,
        mut requests: Streaming<Q>,
        responses: mpsc::Sender<Result<A, Status>>,
        write: impl Fn(&FakeBroker, Q) -> Written,
        to_response: impl Fn(Written) -> A,
    ) {
        let mut silent = self.fake.silent.subscribe();
        let mut cuts = self.fake.cuts.subscribe();
        let mut open = VecDeque::new();
        loop {
            let is_silent = *silent.borrow_and_update();
            while !is_silent && let Some(written) = open.pop_front() {
                if responses.send(Ok(to_response(written))).await.is_err() {
                    return;
                }
            }
            tokio::select! {
                request = requests.message() => {
                    let Ok(Some(request)) = request else { return };
                    open.push_back(write(&self, request));
                    let shard = &open.back().unwrap().shard;
                    let under_way = open.iter().filter(|written| written.shard == *shard).count();
                    self.fake.max_in_flight.fetch_max(under_way, Ordering::Relaxed);
                }
                _ = silent.changed() => {}
                _ = cuts.changed() => return,
            }
        }
    }
}

/// A write whose response is not sent yet.
struct Written {
    shard: TopicPartition,
    writer: u64,
    id: u64,
    outcome: Result<i64, ApiError>,
}

#[tonic::async_trait]
impl GroupLogService for FakeBroker {
    type AppendStream = Responses<internal::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<internal::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        if let Some(code) = *self.fake.append_stream_error.lock() {
            return Err(Status::new(code, "no stream for all"));
        }
        let write = |broker: &FakeBroker, request: internal::AppendRequest| {
            assert!(request.timeout_ms > 0);
            let epoch = Some(LeaseEpoch(request.lease_epoch));
            let topic = if request.topic.is_empty() { OFFSETS_TOPIC } else { &request.topic };
            let shard = at(topic, request.partition);
            let outcome = broker.append(&shard, &request.record_batch, epoch);
            Written { shard, writer: request.writer, id: request.id, outcome }
        };
        let to_response = |Written { writer, id, outcome, .. }| {
            let outcome = match outcome {
                Ok(base_offset) => append_response::Outcome::BaseOffset(base_offset),
                Err(error) => append_response::Outcome::Error(error.to_proto()),
            };
            internal::AppendResponse { writer, id, outcome: Some(outcome) }
        };
        let (responses, receiver) = mpsc::channel(64);
        tokio::spawn(self.clone().write_on(request.into_inner(), responses, write, to_response));
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

#[tonic::async_trait]
impl ProducerService for FakeBroker {
    async fn produce(&self, _: Request<v1::ProduceRequest>) -> Result<Response<v1::ProduceResponse>, Status> {
        unsupported()
    }

    type ProduceStreamStream = Responses<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let epoch = request.metadata().get(LEASE_EPOCH_HEADER);
        let epoch = epoch.map(|epoch| LeaseEpoch(epoch.to_str().unwrap().parse().unwrap()));
        let write = move |broker: &FakeBroker, request: v1::ProduceStreamRequest| {
            let (id, request) = (request.correlation_id, request.produce.unwrap());
            assert_eq!(request.acks, v1::Acks::All as i32);
            assert_eq!(request.routing, v1::Routing::LeaderOnly as i32);
            let Some(Payload::RecordBatch(batch)) = &request.payload else { panic!("{request:?}") };
            let shard = at(&request.topic, request.partition.unwrap());
            Written { writer: 0, id, outcome: broker.append(&shard, batch, epoch), shard }
        };
        let to_response = |Written { id, outcome, .. }| {
            let outcome = match outcome {
                Ok(base_offset) => {
                    let result = v1::ProduceResult { base_offset, ..Default::default() };
                    Outcome::Response(v1::ProduceResponse { results: vec![result], ..Default::default() })
                }
                Err(error) => Outcome::Error(error.to_proto()),
            };
            let ack =
                v1::ProduceStreamAck { correlation_id: id, outcome: Some(outcome), ..Default::default() };
            v1::ProduceStreamResponse { event: Some(Event::Ack(ack)) }
        };
        let (responses, receiver) = mpsc::channel(64);
        tokio::spawn(self.clone().write_on(request.into_inner(), responses, write, to_response));
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn init_producer(
        &self,
        _: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        unsupported()
    }
}

#[tonic::async_trait]
impl ConsumerService for FakeBroker {
    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        let request = request.into_inner();
        let wanted = &request.partitions[0];
        self.fake.fetches.fetch_add(1, Ordering::Relaxed);
        let _ = self.fake.unreadable.subscribe().wait_for(|unreadable| !unreadable).await;
        let shard = at(&wanted.topic, wanted.partition);
        self.check_leader(&shard)?;
        let logs = self.fake.logs_of(&shard).lock();
        let Some(log) = logs.get(&wanted.partition) else { return Ok(Response::new(Default::default())) };
        let (batches, next_offset) = log.read(wanted.offset, wanted.max_bytes.unwrap() as usize);
        let data = v1::PartitionData {
            topic: wanted.topic.clone(),
            partition: wanted.partition,
            next_offset,
            high_watermark: log.end(),
            data: Some(v1::partition_data::Data::RecordBatches(batches)),
            ..Default::default()
        };
        let partitions = if next_offset > wanted.offset { vec![data] } else { Vec::new() };
        Ok(Response::new(v1::FetchResponse { partitions, is_filtered: false }))
    }

    async fn search(&self, _: Request<v1::SearchRequest>) -> Result<Response<v1::SearchResponse>, Status> {
        Err(Status::unimplemented("coordinators do not search"))
    }

    type FetchStreamStream = Responses<v1::FetchStreamResponse>;

    async fn fetch_stream(
        &self,
        _: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        unsupported()
    }

    type TailStream = Responses<v1::TailResponse>;

    async fn tail(&self, _: Request<v1::TailRequest>) -> Result<Response<Self::TailStream>, Status> {
        unsupported()
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        self.fake.questions.fetch_add(1, Ordering::Relaxed);
        let ends = self.fake.ends.lock();
        let image = self.fake.image();
        let results = request.into_inner().partitions.into_iter().map(|wanted| {
            let partition =
                image.topic(&wanted.topic).and_then(|topic| topic.partition(PartitionId(wanted.partition)));
            assert_eq!(partition.map(|partition| partition.leader), Some(self.id));
            let error = ApiError::new(ErrorCode::OffsetNotAvailable, "not known yet").to_proto();
            let key = (wanted.topic.clone(), wanted.partition);
            let end = ends.get(&key).copied();
            v1::ListOffsetsResult {
                log_start_offset: Some(self.fake.starts.lock().get(&key).copied().unwrap_or(0)),
                topic: wanted.topic,
                partition: wanted.partition,
                offset: end.unwrap_or(-1),
                error: if end.is_none() { Some(error) } else { None },
                ..Default::default()
            }
        });
        Ok(Response::new(v1::ListOffsetsResponse { results: results.collect() }))
    }
}

#[tonic::async_trait]
impl TransactionMarkerService for FakeBroker {
    async fn write_markers(
        &self,
        request: Request<internal::WriteMarkersRequest>,
    ) -> Result<Response<internal::WriteMarkersResponse>, Status> {
        let _ = self.fake.markerless.subscribe().wait_for(|broker| *broker != Some(self.id)).await;
        let mut results = Vec::new();
        self.fake.marker_requests.fetch_add(1, Ordering::Relaxed);
        for marker in request.into_inner().markers {
            for topic in &marker.topics {
                for partition in &topic.partitions {
                    let error = self.mark(&at(&topic.topic, *partition), &marker).err();
                    results.push(internal::MarkerResult { error: error.map(|error| error.to_proto()) });
                }
            }
        }
        Ok(Response::new(internal::WriteMarkersResponse { results }))
    }
}

impl FakeBroker {
    fn mark(&self, at: &TopicPartition, marker: &internal::TransactionMarker) -> Result<(), ApiError> {
        self.check_leader(at)?;
        if let Some(code) = self.fake.marker_refusals.lock().pop_front() {
            return refused(code);
        }
        let mut epochs = self.fake.coordinator_epochs.lock();
        let known = epochs.entry((at.clone(), marker.producer_id)).or_insert(marker.coordinator_epoch);
        if marker.coordinator_epoch < *known {
            return refused(ErrorCode::StaleCoordinatorEpoch);
        }
        *known = marker.coordinator_epoch;
        let marker = internal::TransactionMarker { topics: Vec::new(), ..marker.clone() };
        self.fake.markers.lock().push((at.clone(), marker));
        Ok(())
    }
}
