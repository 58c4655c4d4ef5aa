//! The group member that belongs to a Subscribe stream: its membership, its partitions, what it reads and
//! what it commits.

mod commands;
mod commit;
mod membership;
mod start_positions;

use super::CheckedStart;
use super::commits::CommitQueue;
use super::partitions::MemberPartitions;
use super::progress::UnprocessedRecords;
use crate::Groups;
use crate::options::Options;
use crate::start_offsets::{NamedPartition, Start};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::relay::{Relay, Skips};
use thalweg_proto::v1::subscribe_response::Event as ClientEvent;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::Partitions;
use thalweg_types::group::member::{Membership, Timeouts};
use thalweg_types::group::positions::Positions;
use thalweg_types::group::timeouts::DEFAULT_SESSION_TIMEOUT;
use thalweg_types::{MetadataVersion, TopicIdPartition};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long the coordinator may hold the answer to a heartbeat. An idle member sends one heartbeat in this
/// time.
const HOLD: Duration = Duration::from_secs(10);
/// How often the client gets a status message.
const STATUS_INTERVAL: Duration = Duration::from_secs(3);
/// The pause before the start offset of a partition is looked up again.
const START_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause before a partition is read again after an error that the client was told.
const READ_ERROR_PAUSE: Duration = Duration::from_secs(5);
/// The most events that may wait for the client. Beyond it the client's next commands are not read.
const MAX_EVENTS: usize = 1024;
/// How long to sleep if nothing is due.
const IDLE_WAKE: Duration = Duration::from_secs(3600);

type Heartbeat = (u64, BoxFuture<'static, Result<v1::HeartbeatResponse, ApiError>>);
type Committing = BoxFuture<'static, Result<v1::CommitOffsetsResponse, ApiError>>;

/// The result of a lookup of start offsets. `job` is the number of the lookup.
struct Found {
    job: u64,
    named: Vec<NamedPartition>,
    // Whether the lookup was for a partition whose offset was outside the log.
    is_reset: bool,
    outcome: Result<Vec<Start>, ApiError>,
}

/// Partitions that the client was asked to give back.
struct Revocation {
    partitions: Partitions,
    // When the client's time ends. The member's time may end earlier.
    until: Instant,
}

/// The member of one stream.
pub struct StreamMember {
    groups: Arc<Groups>,
    caller: Caller,
    options: Options,
    began: Instant,
    member: Membership,
    is_join_announced: bool,
    // When another process last joined with the same member id.
    fenced_at: Option<Instant>,
    relay: Relay,
    partitions: MemberPartitions,
    positions: Positions<TopicIdPartition>,
    progress: UnprocessedRecords,
    commits: CommitQueue,
    committing: Option<Committing>,
    // The number of commit calls so far.
    commits_sent: u64,
    heartbeat: Option<Heartbeat>,
    start_lookups: FuturesUnordered<BoxFuture<'static, Found>>,
    revocations: BTreeMap<u64, Revocation>,
    revoke_timeout: Duration,
    // Whether to look for the names and start offsets of new partitions.
    lookup_due: bool,
    events: VecDeque<ClientEvent>,
    versions: watch::Receiver<MetadataVersion>,
    last_number: u64,
    // The number of seeks so far.
    seeks: u64,
    is_client_working: bool,
    has_client_finished: bool,
    next_status: Instant,
    next_commit: Option<Instant>,
    retry_at: Option<Instant>,
    end: Option<Result<(), ApiError>>,
}

impl StreamMember {
    /// Creates a member that joins the group.
    pub fn new(
        groups: Arc<Groups>,
        caller: Caller,
        checked: CheckedStart,
        fetch: v1::FetchStreamStart,
    ) -> StreamMember {
        let CheckedStart { options, revoke_timeout } = checked;
        let began = Instant::now();
        let timeouts = Timeouts {
            session: options.session.unwrap_or(DEFAULT_SESSION_TIMEOUT),
            rebalance: options.rebalance,
            hold: HOLD,
            ..Timeouts::default()
        };
        let id = options.member.clone();
        let instance = options.instance.clone();
        let member = Membership::new(id, instance, options.subscription.clone(), timeouts, Duration::ZERO);
        let skips = if options.reset.query().is_some() { Skips::Always } else { Skips::Never };
        let relay = Relay::new(Arc::clone(&groups.logs), fetch, skips);
        StreamMember {
            versions: groups.context.metadata.watch(),
            next_commit: options.auto_commit.map(|every| began + every),
            groups,
            caller,
            options,
            began,
            member,
            is_join_announced: false,
            fenced_at: None,
            relay,
            partitions: MemberPartitions::default(),
            positions: Positions::default(),
            progress: UnprocessedRecords::default(),
            commits: CommitQueue::default(),
            committing: None,
            commits_sent: 0,
            heartbeat: None,
            start_lookups: FuturesUnordered::new(),
            revocations: BTreeMap::new(),
            revoke_timeout,
            lookup_due: false,
            events: VecDeque::new(),
            last_number: 0,
            seeks: 0,
            is_client_working: false,
            has_client_finished: false,
            next_status: began + STATUS_INTERVAL,
            retry_at: None,
            end: None,
        }
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Does everything that is due.
    pub fn advance(&mut self) {
        let now = Instant::now();
        while let Some(event) = self.member.poll(self.now()) {
            self.handle_event(event);
        }
        if !self.member.is_joined() {
            self.is_join_announced = false;
        }
        self.expire_revocations(now);
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.retry_failed();
        }
        if self.lookup_due {
            self.lookup_due = false;
            self.drop_deleted_revocations();
            // A client that has closed its side reads nothing more.
            if !self.has_client_finished {
                self.find_new_starts();
            }
        }
        if let (Some(at), Some(every)) = (self.next_commit, self.options.auto_commit)
            && at <= now
        {
            self.next_commit = Some(now + every);
            self.commit_processed();
        }
        self.run_commits();
        if self.next_status <= now {
            self.next_status = now + STATUS_INTERVAL;
            // If events are waiting, a status message is not needed.
            if self.events.is_empty() && self.member.is_joined() {
                self.send_status(Vec::new());
            }
        }
    }

    fn send_status(&mut self, skipped: Vec<v1::SkippedRecords>) {
        let partitions = u32::try_from(self.partitions.count()).unwrap_or(u32::MAX);
        let member_epoch = self.member.epoch().0;
        self.events.push_back(ClientEvent::Heartbeat(v1::SubscribeHeartbeat {
            member_epoch,
            partitions,
            skipped,
            missing_topics: crate::options::missing_topics(&self.groups, &self.options.subscription_message),
        }));
    }

    /// When to call `advance` if nothing else happens.
    pub fn next_wake(&self) -> Instant {
        let member = self.member.next_wake().map(|at| self.began + at);
        let revoked = self.revocations.values().map(|revocation| revocation.until).min();
        let times = [member, revoked, self.next_commit, self.retry_at, Some(self.next_status)];
        times.into_iter().flatten().min().unwrap_or_else(|| Instant::now() + IDLE_WAKE)
    }

    /// The result of the stream, after it has ended.
    pub fn take_end(&mut self) -> Option<Result<(), ApiError>> {
        self.end.take()
    }

    /// The next event for the client. Records from `wait` come here too, after `handle_data`.
    pub fn next_event(&mut self) -> Option<ClientEvent> {
        self.events.pop_front()
    }

    /// Whether there may be something to send to the client.
    pub fn has_something_to_send(&self) -> bool {
        !self.events.is_empty() || !self.has_client_finished
    }

    /// Whether the client's next command may be read.
    pub fn has_room(&self) -> bool {
        self.relay.has_room() && self.commits.has_room() && self.events.len() < MAX_EVENTS
    }

    /// Waits for the next internal event and handles it. Returns records, or the error of a partition, for
    /// `handle_data`. They are taken only if there is `room` for them. It is safe to drop the future and call
    /// again.
    pub async fn wait(&mut self, room: bool) -> Option<v1::PartitionData> {
        let next_heartbeat = async {
            match &mut self.heartbeat {
                Some((_, heartbeat)) => heartbeat.await,
                None => std::future::pending().await,
            }
        };
        let committing = async {
            match &mut self.committing {
                Some(commit) => commit.await,
                None => std::future::pending().await,
            }
        };
        // Watch the metadata while the topic of a new partition is unknown here, or while the topic of a
        // revoked partition may be deleted.
        let awaits_metadata = self.partitions.has_new() || !self.revocations.is_empty();
        tokio::select! {
            biased;
            outcome = next_heartbeat => self.heartbeat_answered(outcome),
            outcome = committing => self.commit_answered(outcome),
            Some(found) = self.start_lookups.next(), if !self.start_lookups.is_empty() => {
                self.starts_found(found);
            }
            Ok(()) = self.versions.changed(), if awaits_metadata => self.lookup_due = true,
            data = self.relay.next(), if room => return Some(data),
        }
        None
    }
}

/// A partition for the relay. `epoch` is the leader epoch of the last records that were read, if it is known.
fn partition_at(
    at: &TopicIdPartition,
    topic: &str,
    offset: i64,
    epoch: Option<i32>,
) -> v1::FetchStreamPartition {
    v1::FetchStreamPartition {
        accepts_follower: false,
        topic: topic.to_owned(),
        partition: at.partition.get(),
        offset,
        tag: 0,
        last_leader_epoch: epoch,
        // With the topic id, reading ends when the topic is deleted. If it is created again, the coordinator
        // assigns the new partitions.
        topic_id: at.topic.0.to_vec().into(),
    }
}
