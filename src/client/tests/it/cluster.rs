//! Two brokers on loopback ports. They share their logs, and fail as a test's list of faults says.

use super::groups::{Groups, Service};
use super::log::Log;
use super::transactions::{self, Transactions};
use crate::server::Server;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::proto::cluster_service_server::{ClusterService, ClusterServiceServer};
use thalweg_client::proto::consumer_service_server::{ConsumerService, ConsumerServiceServer};
use thalweg_client::proto::fetch_stream_request::Command;
use thalweg_client::proto::group_service_server::GroupServiceServer;
use thalweg_client::proto::partition_data::Data;
use thalweg_client::proto::produce_request::Payload;
use thalweg_client::proto::produce_stream_ack::Outcome;
use thalweg_client::proto::produce_stream_response::Event;
use thalweg_client::proto::producer_service_server::{ProducerService, ProducerServiceServer};
use thalweg_client::proto::transaction_service_server::TransactionServiceServer;
use thalweg_client::proto::{self, *};
use thalweg_client::{Client, ClientConfig, Connector, TcpConnector};
use thalweg_proto::{ApiError, Detail};
use thalweg_types::batch::BatchIter;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicId};
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub const TOPIC: &str = "t";

/// What happens to one produce request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Fault {
    None,
    /// The stream breaks. Nothing is written.
    Break,
    /// The batch is written, and then the stream breaks.
    WriteAndBreak,
    Refuse(ErrorCode),
    WriteAndRefuse(ErrorCode),
    /// The other broker becomes the leader.
    Move,
    /// The request gets no answer.
    Hang,
    Wait(u64),
}

#[derive(Default)]
pub struct State {
    pub logs: Vec<Log>,
    pub leaders: Vec<usize>,
    pub epochs: Vec<i32>,
    pub faults: VecDeque<Fault>,
    pub endpoints: Vec<String>,
    /// The topic's id. Empty if it has none.
    pub topic_id: String,
    /// Whether produce streams are accepted but never opened.
    pub hang_open: bool,
    pub max_batch: usize,
    pub producer_epoch: i32,
    /// The number of messages after which a fetch stream breaks.
    pub fetch_limit: usize,
    pub requests: usize,
    /// The most bytes that a fetch stream has sent beyond its credit.
    pub overdraft: i64,
    pub fetch_streams: usize,
    /// Whether the brokers do not know the topic's partitions yet.
    pub is_behind: bool,
    /// A broker that does not learn about new leaders and cannot reach a coordinator.
    pub cut_off: Option<usize>,
    /// A broker that the metadata shows as fenced.
    pub fenced: Option<usize>,
    pub transactions: Transactions,
    /// The version of the metadata.
    pub version: u64,
    /// A broker that does not know yet that the topic was created again, and the topic's old id.
    pub outdated: Option<(usize, TopicId)>,
    /// The number of writes that were refused because they were meant for a deleted topic.
    pub refused_by_id: usize,
}

#[derive(Default)]
pub struct Cluster {
    state: Mutex<State>,
    written: Notify,
    pub groups: Groups,
}

#[derive(Clone)]
struct Broker {
    index: usize,
    cluster: Arc<Cluster>,
}

impl Cluster {
    pub async fn start(partitions: usize) -> Arc<Cluster> {
        let cluster = Arc::new(Cluster::default());
        {
            let mut state = cluster.lock();
            state.logs.resize_with(partitions, Log::default);
            state.leaders = vec![0; partitions];
            state.epochs = vec![0; partitions];
            state.max_batch = usize::MAX;
            state.fetch_limit = usize::MAX;
            cluster.groups.lock().partitions = partitions as i32;
        }
        for index in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            cluster.lock().endpoints.push(listener.local_addr().unwrap().to_string());
            let broker = Broker { index, cluster: Arc::clone(&cluster) };
            Server::default()
                .with(ProducerServiceServer::new(broker.clone()))
                .with(ConsumerServiceServer::new(broker.clone()))
                .with(GroupServiceServer::new(Service(Arc::clone(&cluster), index)))
                .with(TransactionServiceServer::new(transactions::Service(Arc::clone(&cluster))))
                .with(ClusterServiceServer::new(broker))
                .spawn(listener);
        }
        cluster
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub async fn client(&self) -> Client {
        self.client_over(TcpConnector).await
    }

    pub async fn client_over(&self, connector: impl Connector) -> Client {
        Client::connect_with(self.config(), connector).await.unwrap()
    }

    pub fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new(self.lock().endpoints.clone());
        config.retry_backoff = Duration::from_millis(5);
        config.retry_backoff_max = Duration::from_millis(20);
        config
    }

    pub fn faults(&self, faults: impl IntoIterator<Item = Fault>) {
        self.lock().faults.extend(faults);
    }

    /// Lets all readers look for new data.
    pub fn changed(&self) {
        self.written.notify_waiters();
    }

    pub fn move_leader(&self, partition: usize) {
        let mut state = self.lock();
        state.leaders[partition] ^= 1;
        state.epochs[partition] += 1;
        drop(state);
        self.written.notify_waiters();
    }
}

impl Cluster {
    /// Raises the topic's number of partitions.
    pub fn grow(&self, partitions: usize) {
        let mut state = self.lock();
        state.logs.resize_with(partitions, Log::default);
        state.leaders.resize(partitions, 0);
        state.epochs.resize(partitions, 0);
        drop(state);
        self.groups.lock().partitions = partitions as i32;
        self.written.notify_waiters();
    }

    /// Deletes the topic and creates it again.
    pub fn recreate(&self, id: TopicId, partitions: usize) {
        let mut state = self.lock();
        state.topic_id = id.to_string();
        state.version += 1;
        state.logs.clear();
        state.leaders.clear();
        state.epochs.clear();
        drop(state);
        self.grow(partitions);
    }
}

impl State {
    fn not_leader(&self, partition: usize) -> ApiError {
        let leader = self.leaders[partition];
        ApiError::new(ErrorCode::NotLeader, "moved").with_detail(Detail::NotLeader {
            leader: BrokerId(leader as i32),
            endpoint: self.endpoints[leader].clone(),
            epoch: LeaderEpoch(self.epochs[partition]),
        })
    }

    fn write(&mut self, request: &ProduceRequest) -> Result<ProduceResponse, ApiError> {
        let partition = request.partition() as usize;
        let Some(Payload::RecordBatch(bytes)) = &request.payload else { panic!("the client sends batches") };
        if bytes.len() > self.max_batch {
            return Err(ApiError::new(ErrorCode::MessageTooLarge, "too large"));
        }
        let header = BatchIter::new(bytes).next().unwrap().unwrap().header;
        let is_transactional = !request.transactional_id.is_empty();
        assert_eq!(
            header.attributes.is_transactional(),
            is_transactional,
            "the batch and the request differ"
        );
        if is_transactional {
            let producer = (header.producer_id.get(), header.producer_epoch.get());
            self.join_partition(&request.transactional_id, producer, partition)?;
        }
        let appended = self.logs[partition].append(bytes).map_err(|code| ApiError::new(code, "refused"))?;
        let result = ProduceResult {
            partition: partition as i32,
            base_offset: appended.base,
            last_offset: appended.last,
            log_append_time_ms: -1,
            duplicate: appended.duplicate,
            ..Default::default()
        };
        Ok(ProduceResponse { delay_ids: Vec::new(), results: vec![result], positions: Vec::new() })
    }
}

impl Broker {
    /// The answer to a request. `None` breaks the stream.
    async fn serve(&self, request: &ProduceRequest) -> Option<Result<ProduceResponse, ApiError>> {
        let partition = request.partition.unwrap() as usize;
        let fault = {
            let mut state = self.cluster.lock();
            state.requests += 1;
            let meant: Option<TopicId> = request.topic_id.as_ref().try_into().ok().map(TopicId);
            if meant.is_some_and(|id| id.to_string() != state.topic_id) {
                state.refused_by_id += 1;
                return Some(Err(ApiError::new(ErrorCode::UnknownTopic, "created again")));
            }
            if partition >= state.leaders.len() {
                return Some(Err(ApiError::new(ErrorCode::UnknownPartition, "no such partition")));
            }
            if state.leaders[partition] != self.index {
                return Some(Err(state.not_leader(partition)));
            }
            state.faults.pop_front().unwrap_or(Fault::None)
        };
        match fault {
            Fault::Hang => std::future::pending().await,
            Fault::Wait(millis) => tokio::time::sleep(Duration::from_millis(millis)).await,
            Fault::Move => self.cluster.move_leader(partition),
            _ => {}
        }
        let answer = {
            let mut state = self.cluster.lock();
            match fault {
                Fault::Break => return None,
                Fault::Refuse(code) => Err(ApiError::new(code, "a fault")),
                Fault::Move => Err(state.not_leader(partition)),
                Fault::WriteAndBreak => {
                    let _ = state.write(request);
                    return None;
                }
                Fault::WriteAndRefuse(code) => state.write(request).and(Err(ApiError::new(code, "a fault"))),
                _ => state.write(request),
            }
        };
        self.cluster.written.notify_waiters();
        Some(answer)
    }
}

pub type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl ProducerService for Broker {
    type ProduceStreamStream = Answers<ProduceStreamResponse>;

    async fn produce(&self, _: Request<ProduceRequest>) -> Result<Response<ProduceResponse>, Status> {
        Err(Status::unimplemented("the client streams"))
    }

    async fn produce_stream(
        &self,
        request: Request<Streaming<ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        if self.cluster.lock().hang_open {
            std::future::pending::<()>().await;
        }
        let (answers, receiver) = mpsc::channel(1_000);
        let broker = self.clone();
        tokio::spawn(async move {
            let mut requests = request.into_inner();
            let opened = ProduceStreamOpened {
                accepts_delays_and_conditions: false,
                accepts_message_ids: false,
                max_in_flight_bytes: 1 << 20,
                max_request_bytes: 1 << 20,
                accepts_commits: false,
                accepts_next_transaction: false,
            };
            let opened = ProduceStreamResponse { event: Some(Event::Opened(opened)) };
            let _ = answers.send(Ok(opened)).await;
            while let Ok(Some(request)) = requests.message().await {
                let produce = request.produce.unwrap();
                let acks = produce.acks();
                let Some(outcome) = broker.serve(&produce).await else {
                    let _ = answers.send(Err(Status::unavailable("connection reset"))).await;
                    return;
                };
                if acks == proto::Acks::None {
                    continue;
                }
                let outcome = match outcome {
                    Ok(response) => Outcome::Response(response),
                    Err(error) => Outcome::Error(error.to_proto()),
                };
                let ack = ProduceStreamAck {
                    correlation_id: request.correlation_id,
                    outcome: Some(outcome),
                    ..Default::default()
                };
                let _ = answers.send(Ok(ProduceStreamResponse { event: Some(Event::Ack(ack)) })).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn init_producer(
        &self,
        request: Request<InitProducerRequest>,
    ) -> Result<Response<InitProducerResponse>, Status> {
        let InitProducerRequest { producer_id, producer_epoch, transactional_id: id, .. } = request.get_ref();
        if !id.is_empty() {
            let current = producer_id.zip(producer_epoch.map(|epoch| epoch as i16));
            return self.cluster.with_fault(id, |state| {
                let (producer_id, epoch) = state.init(id, current)?;
                Ok(InitProducerResponse { producer_id, producer_epoch: epoch.into() })
            });
        }
        let mut state = self.cluster.lock();
        if producer_id.is_some() {
            state.producer_epoch += 1;
        }
        Ok(Response::new(InitProducerResponse { producer_id: 7, producer_epoch: state.producer_epoch }))
    }
}

#[tonic::async_trait]
impl ConsumerService for Broker {
    type FetchStreamStream = Answers<FetchStreamResponse>;
    type TailStream = Answers<TailResponse>;

    /// Reads one batch at once. The client streams, except to find out how a transaction has ended.
    async fn fetch(&self, request: Request<FetchRequest>) -> Result<Response<FetchResponse>, Status> {
        let request = request.into_inner();
        let (asked, committed) = (&request.partitions[0], is_committed(request.isolation_level()));
        let state = self.cluster.lock();
        let (bytes, next_offset) = state.logs[asked.partition as usize].read(asked.offset, 1, committed);
        assert_eq!(request.format(), RecordFormat::Batches);
        let data = (!bytes.is_empty()).then_some(Data::RecordBatches(bytes));
        let (topic, partition) = (asked.topic.clone(), asked.partition);
        let data = PartitionData { topic, partition, next_offset, data, ..Default::default() };
        Ok(Response::new(FetchResponse { partitions: vec![data], is_filtered: false }))
    }

    async fn search(&self, _: Request<SearchRequest>) -> Result<Response<SearchResponse>, Status> {
        Err(Status::unimplemented("the client does not search"))
    }

    async fn tail(&self, _: Request<TailRequest>) -> Result<Response<Self::TailStream>, Status> {
        Err(Status::unimplemented("the client streams"))
    }

    async fn fetch_stream(
        &self,
        request: Request<Streaming<FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        let (answers, receiver) = mpsc::channel(4);
        tokio::spawn(fetch(self.clone(), request.into_inner(), answers));
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn list_offsets(
        &self,
        request: Request<ListOffsetsRequest>,
    ) -> Result<Response<ListOffsetsResponse>, Status> {
        let asked = &request.get_ref().partitions[0];
        let state = self.cluster.lock();
        let Some(log) = state.logs.get(asked.partition as usize) else {
            return Err(ApiError::new(ErrorCode::UnknownPartition, "no such partition").to_status());
        };
        let offset = match asked.spec() {
            OffsetSpec::Earliest => log.start,
            OffsetSpec::Timestamp => -1,
            _ if is_committed(request.get_ref().isolation_level()) => log.stable_end(),
            _ => log.end,
        };
        let result = ListOffsetsResult { topic: asked.topic.clone(), offset, ..Default::default() };
        Ok(Response::new(ListOffsetsResponse { results: vec![result] }))
    }
}

fn is_committed(isolation: IsolationLevel) -> bool {
    isolation == IsolationLevel::ReadCommitted
}

async fn fetch(
    broker: Broker,
    mut commands: Streaming<FetchStreamRequest>,
    answers: mpsc::Sender<Result<FetchStreamResponse, Status>>,
) {
    let (mut credit, mut sent, mut max, mut committed) = (0i64, 0, 1 << 20, false);
    // The next offset, the tag and the topic id, by partition.
    let mut assigned: HashMap<i32, (i64, u64, String)> = HashMap::new();
    broker.cluster.lock().fetch_streams += 1;
    loop {
        let written = broker.cluster.written.notified();
        let next = {
            let mut state = broker.cluster.lock();
            let ready = assigned.iter().find_map(|(partition, (offset, tag, topic))| {
                let index = *partition as usize;
                let data = PartitionData {
                    topic: TOPIC.into(),
                    partition: *partition,
                    tag: *tag,
                    high_watermark: state.logs.get(index).map_or(-1, |log| log.end),
                    ..Default::default()
                };
                let refuse =
                    |error: ApiError| Some(PartitionData { error: Some(error.to_proto()), ..data.clone() });
                if state.is_behind || *topic != state.topic_id {
                    return refuse(ApiError::new(ErrorCode::UnknownTopic, "no such topic"));
                }
                let log = &state.logs[index];
                if state.leaders[index] != broker.index {
                    if state.cut_off == Some(broker.index) {
                        return None;
                    }
                    return refuse(state.not_leader(index));
                }
                if *offset < log.start || *offset > log.end {
                    let range = Detail::OffsetRange {
                        requested: Offset(*offset),
                        log_start: Offset(log.start),
                        high_watermark: Offset(log.end),
                        parted_at: None,
                    };
                    return refuse(ApiError::new(ErrorCode::OffsetOutOfRange, "gone").with_detail(range));
                }
                let end = if committed { log.stable_end() } else { log.end };
                if *offset >= end || credit <= 0 {
                    return None;
                }
                let (bytes, next_offset) = log.read(*offset, max, committed);
                Some(PartitionData { next_offset, data: Some(Data::RecordBatches(bytes)), ..data })
            });
            if let Some(PartitionData { data: Some(Data::RecordBatches(bytes)), .. }) = &ready {
                state.overdraft = state.overdraft.max(bytes.len() as i64 - credit);
            }
            ready.map(|data| (data, state.fetch_limit))
        };
        if let Some((data, limit)) = next {
            if sent == limit {
                let _ = answers.send(Err(Status::unavailable("connection reset"))).await;
                return;
            }
            sent += 1;
            match &data.data {
                Some(Data::RecordBatches(bytes)) => {
                    credit -= bytes.len() as i64;
                    if let Some((offset, _, _)) = assigned.get_mut(&data.partition) {
                        *offset = data.next_offset;
                    }
                }
                _ => {
                    assigned.remove(&data.partition);
                }
            }
            if answers.send(Ok(FetchStreamResponse { data: Some(data) })).await.is_err() {
                return;
            }
            continue;
        }
        let command = tokio::select! {
            command = commands.message() => command,
            () = written => continue,
        };
        match command.ok().flatten().and_then(|command| command.command) {
            Some(Command::Start(start)) => {
                (max, committed) = (start.max_chunk_bytes() as usize, is_committed(start.isolation_level()));
            }
            Some(Command::Credit(more)) => credit += more.bytes as i64,
            Some(Command::Assign(assign)) => {
                let now = broker.cluster.lock().topic_id.clone();
                let meant = |id: &[u8]| id.try_into().map_or(now.clone(), |id| TopicId(id).to_string());
                let partitions = assign.partitions.into_iter();
                assigned.extend(partitions.map(|p| (p.partition, (p.offset, p.tag, meant(&p.topic_id)))));
            }
            Some(Command::Unassign(unassign)) => {
                assigned.retain(|partition, _| unassign.partitions.iter().all(|p| p.partition != *partition));
            }
            None => return,
        }
    }
}

#[tonic::async_trait]
impl ClusterService for Broker {
    async fn describe_usage(
        &self,
        _: Request<DescribeUsageRequest>,
    ) -> Result<Response<DescribeUsageResponse>, Status> {
        Err(Status::unimplemented("no test here asks for it"))
    }

    type WatchMetadataStream = Answers<WatchMetadataResponse>;

    async fn describe_cluster(
        &self,
        _: Request<DescribeClusterRequest>,
    ) -> Result<Response<DescribeClusterResponse>, Status> {
        Ok(Response::new(DescribeClusterResponse { brokers: self.brokers(), ..Default::default() }))
    }

    async fn describe_broker(
        &self,
        _: Request<DescribeBrokerRequest>,
    ) -> Result<Response<DescribeBrokerResponse>, Status> {
        Ok(Response::new(DescribeBrokerResponse { id: self.index as i32, ..Default::default() }))
    }

    async fn metadata(
        &self,
        request: Request<MetadataRequest>,
    ) -> Result<Response<MetadataResponse>, Status> {
        Ok(Response::new(self.topic(request.into_inner().topics.remove(0))))
    }

    async fn watch_metadata(
        &self,
        request: Request<WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let (name, broker) = (request.into_inner().topics.remove(0), self.clone());
        let (answers, receiver) = mpsc::channel(4);
        tokio::spawn(async move {
            loop {
                let written = broker.cluster.written.notified();
                let metadata = Some(broker.topic(name.clone()));
                if answers.send(Ok(WatchMetadataResponse { metadata })).await.is_err() {
                    return;
                }
                written.await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

impl Broker {
    fn topic(&self, name: String) -> MetadataResponse {
        let state = self.cluster.lock();
        let partition = |(index, leader): (usize, &usize)| Partition {
            partition: index as i32,
            leader_id: *leader as i32,
            leader_epoch: state.epochs[index],
            ..Default::default()
        };
        let outdated = state.outdated.filter(|(broker, _)| *broker == self.index).map(|(_, id)| id);
        let topic = proto::Topic {
            name: name.clone(),
            topic_id: outdated.map_or(state.topic_id.clone(), |id| id.to_string()),
            partitions: state.leaders.iter().enumerate().map(partition).collect(),
            ..Default::default()
        };
        let result = match name.as_str() {
            TOPIC => DescribeTopicResult { name, topic: Some(topic), error: None },
            _ => {
                let error = ApiError::new(ErrorCode::UnknownTopic, "no such topic").to_proto();
                DescribeTopicResult { name, topic: None, error: Some(error) }
            }
        };
        let version = state.version - u64::from(outdated.is_some());
        drop(state);
        let (brokers, topics) = (self.brokers(), vec![result]);
        let maybe_outdated = outdated.is_some();
        MetadataResponse { brokers, topics, version, maybe_outdated, ..Default::default() }
    }

    fn brokers(&self) -> Vec<proto::Broker> {
        let state = self.cluster.lock();
        let endpoints = state.endpoints.iter().enumerate();
        endpoints
            .map(|(id, endpoint)| proto::Broker {
                id: id as i32,
                endpoint: endpoint.clone(),
                fenced: state.fenced == Some(id),
                ..Default::default()
            })
            .collect()
    }
}
