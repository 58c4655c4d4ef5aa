//! A fake coordinator without a log. It runs the real state machines from `core`, and fails in the ways that
//! a test asks for.

mod transactions;

use crate::controller::FakeController;
use crate::harness::{TEST_TIMEOUT, now};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use thalweg_group_rules::{
    Attempt, Change, CommittedOffset, Committer, Group, Heartbeat, HeartbeatOutcome, TopicLookup, TopicSpec,
};
use thalweg_metadata::command::{CoordinatorRef, CreateTopic, PlacementSpec, RegisterCoordinator};
use thalweg_metadata::{Command, MetadataImage, Response};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::coordinator_service_server::{CoordinatorService, CoordinatorServiceServer};
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::{GrpcServer, Shutdown};
use thalweg_types::group::{GroupId, InstanceId, MemberEpoch, MemberId, Partitions, Subscription};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{
    CoordinatorEpoch, CoordinatorId, ErrorCode, LeaderEpoch, Offset, PartitionId, Refusal, TopicId,
    TopicIdPartition, TopicName,
};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response as Answer, Status, Streaming};
use transactions::Transactions;

/// The session timeout of members that request none. Not the default of real coordinators.
pub const DEFAULT_SESSION: Duration = Duration::from_secs(20);

/// The consumer groups, shared by all coordinators of a test. They replace the records in
/// `__consumer_offsets`.
#[derive(Clone)]
pub struct Groups {
    pub controller: FakeController,
    pub groups: Arc<Mutex<BTreeMap<GroupId, Group>>>,
    pub transactions: Transactions,
    changed: Arc<watch::Sender<u64>>,
}

/// One fake coordinator.
#[derive(Clone)]
pub struct FakeCoordinator {
    pub id: i32,
    pub groups: Groups,
    pub shared: Arc<Shared>,
    epoch: CoordinatorEpoch,
    shutdown: Shutdown,
}

#[derive(Default)]
pub struct Shared {
    /// The number of calls in each message that arrived, without cancellations.
    pub messages: Mutex<Vec<usize>>,
    /// How many calls were cancelled.
    pub cancelled: AtomicU64,
    /// How many calls were answered.
    pub answered: AtomicU64,
    /// The errors for the next calls.
    pub refusals: Mutex<Vec<ErrorCode>>,
    /// If above 0, the coordinator never finishes loading. It refuses each call after this many milliseconds,
    /// or at the call's timeout if that is earlier.
    pub loads_ms: AtomicU64,
    /// For this many commits, leaves and calls of transactional producers, apply the request and then break
    /// the stream instead of answering.
    pub breaks: AtomicU64,
    /// How many bytes of text to add to each description of a group, and to each offset.
    pub text_bytes: AtomicUsize,
}

impl Groups {
    /// Creates the internal topic of groups with that many shards. A cluster can then have up to one
    /// coordinator for each shard.
    pub fn new(controller: &FakeController, shards: i32) -> Groups {
        let create = CreateTopic {
            name: TopicName::new(OFFSETS_TOPIC).unwrap(),
            id: TopicId([0xcc; 16]),
            placement: PlacementSpec::Counts { partitions: shards, replication_factor: 1 },
            overrides: Default::default(),
            seed: 0,
            internal: true,
        };
        controller.propose(Command::CreateTopic(create)).unwrap();
        Groups {
            controller: controller.clone(),
            groups: Arc::default(),
            transactions: Transactions::new(controller),
            changed: Arc::new(watch::Sender::new(0)),
        }
    }

    /// Starts a coordinator, which gets its share of the shards.
    pub async fn coordinator(&self, id: i32) -> FakeCoordinator {
        let listener = thalweg_runtime::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let register = RegisterCoordinator {
            id: CoordinatorId(id),
            cluster_id: None,
            incarnation: rand::random(),
            endpoint: listener.local_addr().unwrap().to_string().parse().unwrap(),
            rack: None,
        };
        let (_, response) = self.controller.propose(Command::RegisterCoordinator(register)).unwrap();
        let Response::CoordinatorRegistered { epoch } = response else { panic!("{response:?}") };
        let shutdown = Shutdown::new();
        let fake = FakeCoordinator {
            id,
            groups: self.clone(),
            shared: Arc::default(),
            epoch,
            shutdown: shutdown.clone(),
        };
        let service = CoordinatorServiceServer::new(fake.clone()).max_decoding_message_size(16 << 20);
        let server = GrpcServer::builder("coordinator").service(service).build().unwrap();
        tokio::spawn(server.serve_listener(listener, shutdown));
        fake
    }

    /// Removes a member from its group, as if its session had expired.
    pub fn remove_member(&self, group: &str, member: &str) {
        self.change(group, |group| Ok((group.removal_changes(&[MemberId::new(member).unwrap()], now()), ())))
            .unwrap();
    }

    /// Tells a group that its topics have changed. The group assigns partitions again, and starts new topics
    /// at their first record.
    pub fn follow_topics(&self, group: &str) {
        let world = self.world();
        self.change(group, |group| {
            let had = group.assigned_counts().unwrap_or_default();
            let name = |id| world.0.topic_by_id(id).map(|topic| topic.name.clone());
            let had = |id| Some(had.get(&id).copied().unwrap_or(0));
            let mut changes = group.start_new_partitions(&world, had, name, now());
            changes.extend(group.topics_changed(&world));
            Ok((changes, ()))
        })
        .unwrap();
    }

    pub fn members(&self, group: &str) -> Vec<String> {
        let groups = self.groups.lock().unwrap();
        let group = groups.get(&GroupId::new(group).unwrap());
        group.map(|group| group.members.keys().map(ToString::to_string).collect()).unwrap_or_default()
    }

    /// The committed offset of a partition; -1 if there is none.
    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> i64 {
        let groups = self.groups.lock().unwrap();
        let at = (TopicName::new(topic).unwrap(), PartitionId(partition));
        let offset = groups.get(&GroupId::new(group).unwrap()).and_then(|group| group.offsets.get(&at));
        offset.map_or(-1, |committed| committed.offset.get())
    }

    /// Waits until `is_so` returns true.
    pub async fn until(&self, what: &str, is_so: impl Fn(&Groups) -> bool) {
        let mut changed = self.changed.subscribe();
        let wait = async {
            while !is_so(self) {
                let _ = tokio::time::timeout(Duration::from_millis(20), changed.changed()).await;
            }
        };
        assert!(tokio::time::timeout(TEST_TIMEOUT, wait).await.is_ok(), "it never came to {what}");
    }

    fn world(&self) -> World {
        World(self.controller.image())
    }

    /// The step of a member's assignment, if the member may have exactly these partitions.
    fn step(&self, group: &str, member: &MemberId, owned: &Partitions) -> Option<u64> {
        let groups = self.groups.lock().unwrap();
        let current = &groups.get(&GroupId::new(group).unwrap())?.members.get(member)?.current;
        current.owned.keys().eq(owned).then_some(current.step)
    }

    /// Applies the changes that `decide` returns, and then assigns partitions.
    fn change<T>(
        &self,
        id: &str,
        decide: impl FnOnce(&Group) -> Result<(Vec<Change>, T), Refusal>,
    ) -> Result<T, Refusal> {
        let world = self.world();
        let mut groups = self.groups.lock().unwrap();
        let group = groups.entry(GroupId::new(id).unwrap()).or_default();
        let (changes, told) = decide(group)?;
        let any = !changes.is_empty();
        changes.iter().for_each(|change| group.replay(change));
        for change in group.assign(&world, |topic| world.spec(topic)) {
            group.replay(&change);
        }
        drop(groups);
        if any {
            self.changed.send_modify(|n| *n += 1);
        }
        Ok(told)
    }
}

struct World(MetadataImage);

impl World {
    fn spec(&self, topic: TopicId) -> Option<TopicSpec> {
        let topic = self.0.topic_by_id(topic)?;
        let racks = vec![BTreeSet::new(); topic.partitions.len()];
        Some(TopicSpec { name: topic.name.as_str().into(), racks })
    }
}

impl TopicLookup for World {
    fn topic(&self, name: &TopicName) -> Option<(TopicId, i32)> {
        self.0.topic(name.as_str()).map(|topic| (topic.id, topic.partitions.len() as i32))
    }

    fn matching(&self, pattern: &str) -> Arc<BTreeSet<TopicName>> {
        let topics = self.0.topics().filter(|topic| topic.name.as_str().starts_with(pattern));
        Arc::new(topics.map(|topic| topic.name.clone()).collect())
    }
}

impl FakeCoordinator {
    /// Stops the coordinator, and fences it as the controllers would.
    pub fn kill(&self) {
        self.shutdown.trigger();
        self.fence();
    }

    /// Fences the coordinator while it keeps running.
    pub fn fence(&self) {
        let fence = CoordinatorRef { id: CoordinatorId(self.id), epoch: self.epoch };
        self.groups.controller.propose(Command::FenceCoordinator(fence)).unwrap();
    }

    async fn answer(&self, call: internal::GroupCall) -> Result<Reply, Option<ApiError>> {
        let refusal = self.shared.refusals.lock().unwrap().pop();
        if let Some(code) = refusal {
            return Err(Some(ApiError::new(code, "as the test wants")));
        }
        let loads = self.shared.loads_ms.load(Ordering::SeqCst);
        if loads > 0 {
            tokio::time::sleep(Duration::from_millis(loads)).await;
            return Err(Some(ApiError::new(ErrorCode::CoordinatorNotAvailable, "it loads")));
        }
        let refused = |refusal: Refusal| Some(ApiError::from(refusal));
        let within = Duration::from_millis(call.within_ms.into());
        let writes = match &call.call {
            Some(Call::CommitOffsets(_) | Call::DeleteGroup(_)) => true,
            Some(Call::InitProducer(_) | Call::JoinTransaction(_) | Call::EndTransaction(_)) => true,
            Some(Call::Heartbeat(beat)) => beat.member_epoch < 0,
            _ => false,
        };
        let reply = match call.call.unwrap() {
            Call::Heartbeat(request) => Reply::Heartbeat(self.heartbeat(request).await.map_err(refused)?),
            Call::CommitOffsets(request) => Reply::CommitOffsets(self.commit(request).map_err(refused)?),
            Call::FetchOffsets(request) => Reply::FetchOffsets(self.fetch(&request).map_err(refused)?),
            Call::ListGroups(_) => Reply::ListGroups(self.list()),
            Call::DescribeGroup(request) => Reply::DescribeGroup(self.describe(&request)),
            Call::DeleteGroup(request) => Reply::DeleteGroup(self.delete(&request)),
            Call::DeleteOffsets(request) => {
                Reply::DeleteOffsets(self.delete_offsets(request).map_err(refused)?)
            }
            // Like a coordinator of the previous release.
            Call::FindOutcomes(_) | Call::ListOffsetTransactions(_) | Call::RestoreOffsets(_) => {
                return Err(Some(ApiError::new(ErrorCode::Unsupported, "the call is not known")));
            }
            Call::Cancel(_) => unreachable!("taken out before"),
            Call::ConfigureGroup(_) => return Err(Some(ApiError::new(ErrorCode::UnknownGroup, "no group"))),
            Call::Classic(_) | Call::Queue(_) | Call::SchemaLog(_) => {
                unreachable!("no test here uses Kafka's protocol, queues or schemas")
            }
            Call::InitProducer(call) => {
                Reply::InitProducer(self.init_producer(call, within).await.map_err(Some)?)
            }
            Call::JoinTransaction(call) => {
                Reply::JoinTransaction(self.join(call, within).await.map_err(Some)?)
            }
            Call::EndTransaction(call) => self.end_transaction(call, within).await.map_err(Some)?,
            Call::ReportWrites(call) => {
                Reply::ReportWrites(self.report_writes(call, within).await.map_err(Some)?)
            }
            Call::ListTransactions(_) => Reply::ListTransactions(self.list_transactions()),
            Call::DescribeTransaction(request) => {
                Reply::DescribeTransaction(self.describe_transaction(&request))
            }
            Call::AbortTransaction(request) => {
                Reply::AbortTransaction(self.abort_transaction(request, within).await.map_err(Some)?)
            }
            Call::CommitTransactionOffsets(call) => {
                Reply::CommitTransactionOffsets(self.commit_in_transaction(call).map_err(refused)?)
            }
            Call::EndOffsetTransactions(call) => {
                Reply::EndOffsetTransactions(self.end_offset_transactions(&call))
            }
        };
        let breaks = |left: u64| left.checked_sub(1);
        if writes && self.shared.breaks.try_update(Ordering::SeqCst, Ordering::SeqCst, breaks).is_ok() {
            return Err(None);
        }
        self.shared.answered.fetch_add(1, Ordering::SeqCst);
        Ok(reply)
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse, Refusal> {
        let until = tokio::time::Instant::now() + Duration::from_millis(request.max_wait_ms().into());
        let mut changed = self.groups.changed.subscribe();
        let mut beat = beat_of(&request);
        loop {
            changed.mark_unchanged();
            let mut answer = self.groups.change(&request.group_id, |group| group.heartbeat(&beat, now()))?;
            if beat.epoch == MemberEpoch::JOIN {
                // The assignment was made since then. Return it immediately, as to a member whose heartbeat
                // is waiting.
                let epoch = self.groups.change(&request.group_id, |group| {
                    let change = group.next_step(&beat.member);
                    let known = group.members.get(&beat.member).map(|member| member.current.clone());
                    let next = match &change {
                        Some(Change::Current(_, next)) => next.clone(),
                        _ => known,
                    };
                    Ok((change.into_iter().collect(), next))
                })?;
                if let Some(next) = epoch {
                    let assignment = Some(next.owned.into_keys().collect());
                    answer = HeartbeatOutcome { epoch: next.epoch, assignment };
                }
            }
            let knows = beat.has.as_ref();
            let news = answer.epoch != beat.epoch
                || answer.assignment.as_ref().is_some_and(|got| knows.is_none_or(|has| has != got));
            let now = tokio::time::Instant::now();
            if news || now >= until {
                let step = |owned| self.groups.step(&request.group_id, &beat.member, owned);
                return Ok(v1::HeartbeatResponse {
                    assignment_step: answer.assignment.as_ref().and_then(step),
                    member_epoch: answer.epoch.0,
                    assignment: answer.assignment.as_ref().map(assigned),
                    heartbeat_interval_ms: 50,
                    ..Default::default()
                });
            }
            beat.has = None;
            let _ = tokio::time::timeout_at(until, changed.changed()).await;
        }
    }

    fn commit(&self, request: v1::CommitOffsetsRequest) -> Result<v1::CommitOffsetsResponse, Refusal> {
        let world = self.groups.world();
        self.groups.change(&request.group_id, |group| commit_changes(group, &world, request.clone()))
    }

    fn fetch(&self, request: &v1::FetchOffsetsRequest) -> Result<v1::FetchOffsetsResponse, Refusal> {
        let by = committer(&request.member_id, request.member_epoch, "");
        let text = self.text();
        self.groups.change(&request.group_id, |group| {
            group.check_reader(&by)?;
            let wanted = |topic: &TopicName, partition: PartitionId| {
                request.topics.is_empty()
                    || request.topics.iter().any(|wanted| {
                        wanted.topic == topic.as_str() && wanted.partitions.contains(&partition.get())
                    })
            };
            let offsets = group.offsets.iter().filter(|((topic, partition), _)| wanted(topic, *partition));
            let offsets = offsets.map(|((topic, partition), committed)| v1::CommittedOffset {
                topic: topic.to_string(),
                partition: partition.get(),
                offset: committed.offset.get(),
                leader_epoch: Some(committed.leader_epoch.get()).filter(|epoch| *epoch >= 0),
                metadata: committed.metadata.to_string() + &text,
                ..Default::default()
            });
            Ok((Vec::new(), v1::FetchOffsetsResponse { offsets: offsets.collect() }))
        })
    }

    fn text(&self) -> String {
        "x".repeat(self.shared.text_bytes.load(Ordering::SeqCst))
    }

    fn list(&self) -> v1::ListGroupsResponse {
        let groups = self.groups.groups.lock().unwrap();
        let group = |(id, group): (&GroupId, &Group)| v1::ListedGroup {
            kind: 0,
            protocol_type: String::new(),
            group_id: id.to_string(),
            state: v1::GroupState::Stable as i32,
            members: group.members.len() as u32,
        };
        // Each coordinator lists the groups whose name has an even or odd length, depending on its id. So two
        // coordinators list different groups.
        let mine =
            groups.iter().filter(|(id, _)| id.as_str().len() % 2 == usize::try_from(self.id % 2).unwrap());
        v1::ListGroupsResponse { groups: mine.map(group).collect(), ..Default::default() }
    }

    fn known(&self, id: &str) -> Result<Group, ApiError> {
        let groups = self.groups.groups.lock().unwrap();
        let known = groups.get(&GroupId::new(id).unwrap()).filter(|group| **group != Group::default());
        known
            .cloned()
            .ok_or_else(|| ApiError::new(ErrorCode::UnknownGroup, "no such group").with_field("group_id"))
    }

    fn describe(&self, request: &v1::DescribeGroupsRequest) -> v1::DescribeGroupsResponse {
        let id = request.group_ids[0].clone();
        let mut result = v1::GroupResult { group_id: id.clone(), ..Default::default() };
        match self.known(&id) {
            Ok(group) => {
                let member =
                    |id: &MemberId| v1::GroupMember { member_id: id.to_string(), ..Default::default() };
                let members = group.members.keys().map(member).collect();
                result.group = Some(v1::GroupDescription {
                    group_id: id,
                    assignor: self.text(),
                    members,
                    ..Default::default()
                });
            }
            Err(error) => result.error = Some(error.to_proto()),
        }
        v1::DescribeGroupsResponse { groups: vec![result] }
    }

    fn delete(&self, request: &v1::DeleteGroupsRequest) -> v1::DeleteGroupsResponse {
        let id = request.group_ids[0].clone();
        let deleted = self
            .known(&id)
            .and_then(|_| self.groups.change(&id, |group| Ok((group.delete()?, ()))).map_err(ApiError::from));
        if deleted.is_ok() {
            self.groups.groups.lock().unwrap().remove(&GroupId::new(&id).unwrap());
        }
        let error = deleted.err().map(|error| error.to_proto());
        v1::DeleteGroupsResponse { results: vec![v1::GroupResult { group_id: id, group: None, error }] }
    }

    fn delete_offsets(
        &self,
        request: v1::DeleteOffsetsRequest,
    ) -> Result<v1::DeleteOffsetsResponse, Refusal> {
        self.groups.change(&request.group_id, |group| {
            group.check_committer(&Committer::Outside)?;
            let named = |at: &(TopicName, PartitionId)| {
                request.topics.iter().any(|topic| {
                    topic.topic == at.0.as_str()
                        && (topic.partitions.is_empty() || topic.partitions.contains(&at.1.get()))
                })
            };
            let changes = group.forget_offsets(|at, _| named(at));
            let gone = group.offsets.keys().filter(|at| named(at));
            let results = gone.map(|(topic, partition)| v1::CommitResult {
                topic: topic.to_string(),
                partition: partition.get(),
                error: None,
            });
            Ok((changes, v1::DeleteOffsetsResponse { results: results.collect() }))
        })
    }
}

/// The changes that a commit makes, and its answer.
fn commit_changes(
    group: &Group,
    world: &World,
    request: v1::CommitOffsetsRequest,
) -> Result<(Vec<Change>, v1::CommitOffsetsResponse), Refusal> {
    let by = committer(&request.member_id, request.member_epoch, &request.instance_id);
    group.check_committer(&by)?;
    let (mut changes, mut results) = (Vec::new(), Vec::new());
    for offset in request.offsets {
        let topic = TopicName::new(&offset.topic).unwrap();
        let committed = CommittedOffset {
            offset: Offset(offset.offset),
            leader_epoch: LeaderEpoch(offset.leader_epoch.unwrap_or(-1)),
            metadata: offset.metadata.into(),
            at: now(),
            topic: world.topic(&topic).map(|(id, _)| id),
            is_mirrored: false,
        };
        let change = match world.topic(&topic) {
            _ if offset.offset < 0 => {
                Err(Refusal::field(ErrorCode::InvalidRequest, "offset", "an offset is 0 or more"))
            }
            Some((id, _)) => group.commit(&by, &topic, id, PartitionId(offset.partition), committed),
            None => Err(Refusal::field(ErrorCode::UnknownTopic, "topic", "no such topic")),
        };
        let error = match change {
            Ok(change) => {
                changes.push(change);
                None
            }
            Err(refusal) => Some(ApiError::from(refusal).to_proto()),
        };
        results.push(v1::CommitResult { topic: offset.topic, partition: offset.partition, error });
    }
    Ok((changes, v1::CommitOffsetsResponse { results }))
}

fn beat_of(request: &v1::HeartbeatRequest) -> Heartbeat {
    fn id(text: &str) -> Option<&str> {
        Some(text).filter(|text| !text.is_empty())
    }
    let wish = |wish: &v1::GroupSubscription| Subscription {
        topics: wish.topics.iter().map(|name| TopicName::new(name).unwrap()).collect(),
        pattern: id(&wish.pattern).map(str::to_owned),
        rack: None,
        assignor: id(&wish.assignor).map(str::to_owned),
        reader: None,
    };
    Heartbeat {
        reader: None,
        member: MemberId::new(&request.member_id).unwrap(),
        epoch: MemberEpoch(request.member_epoch),
        instance: id(&request.instance_id).map(|id| InstanceId::new(id).unwrap()),
        subscription: request.subscription.as_ref().map(wish),
        has: request.has.as_ref().map(partitions),
        heard: request.heard_step,
        attempt: request.join_life.zip(request.join_attempt).map(|(life, number)| Attempt { life, number }),
        client_id: request.client_id.as_str().into(),
        host: "h".into(),
        session_timeout: request
            .session_timeout_ms
            .map_or(DEFAULT_SESSION, |ms| Duration::from_millis(ms.into())),
        rebalance_timeout: Duration::from_secs(300),
        leaving: request.leaving_epoch.map(MemberEpoch),
    }
}

fn committer(member: &str, epoch: i32, instance: &str) -> Committer {
    if member.is_empty() {
        return Committer::Outside;
    }
    let instance = Some(instance).filter(|id| !id.is_empty()).map(|id| InstanceId::new(id).unwrap());
    Committer::Member(MemberId::new(member).unwrap(), MemberEpoch(epoch), instance)
}

fn partitions(assigned: &v1::AssignedPartitions) -> Partitions {
    let of = |topic: &v1::TopicPartitions| {
        let id = TopicId(topic.topic_id.as_ref().try_into().unwrap());
        let partition = move |index: &i32| TopicIdPartition { topic: id, partition: PartitionId(*index) };
        topic.partitions.iter().map(partition).collect::<Vec<_>>()
    };
    assigned.topics.iter().flat_map(of).collect()
}

fn assigned(partitions: &Partitions) -> v1::AssignedPartitions {
    let topic = |at: &TopicIdPartition| v1::TopicPartitions {
        topic_id: at.topic.0.to_vec().into(),
        topic: String::new(),
        partitions: vec![at.partition.get()],
    };
    v1::AssignedPartitions { topics: partitions.iter().map(topic).collect() }
}

#[tonic::async_trait]
impl CoordinatorService for FakeCoordinator {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<internal::ExchangeResponse, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<internal::ExchangeRequest>>,
    ) -> Result<Answer<Self::ExchangeStream>, Status> {
        let (fake, mut calls) = (self.clone(), request.into_inner());
        let (replies, answers) = mpsc::channel(1024);
        tokio::spawn(async move {
            let mut under_way = BTreeMap::new();
            while let Some(Ok(message)) = calls.next().await {
                let cancels = |call: &internal::GroupCall| matches!(call.call, Some(Call::Cancel(_)));
                let count = message.calls.iter().filter(|call| !cancels(call)).count();
                fake.shared.messages.lock().unwrap().push(count);
                for call in message.calls {
                    let id = call.id;
                    if cancels(&call) {
                        fake.shared.cancelled.fetch_add(1, Ordering::SeqCst);
                        let task: Option<tokio::task::JoinHandle<()>> = under_way.remove(&id);
                        task.into_iter().for_each(|task| task.abort());
                        continue;
                    }
                    let (fake, replies) = (fake.clone(), replies.clone());
                    under_way.insert(
                        id,
                        tokio::spawn(async move {
                            let (error, reply) = match fake.answer(call).await {
                                Ok(reply) => (None, Some(reply)),
                                Err(Some(error)) => (Some(error.to_proto()), None),
                                Err(None) => {
                                    let _ = replies.send(Err(Status::unavailable("the test broke it"))).await;
                                    return;
                                }
                            };
                            let replied = internal::GroupReply { id, error, reply };
                            let _ =
                                replies.send(Ok(internal::ExchangeResponse { replies: vec![replied] })).await;
                        }),
                    );
                }
            }
        });
        Ok(Answer::new(Box::pin(ReceiverStream::new(answers))))
    }
}
