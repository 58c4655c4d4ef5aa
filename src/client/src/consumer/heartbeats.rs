//! The task that sends heartbeats, so that the consumer stays in its group while the application is busy.

use super::static_members::Admission;
use super::wire::{self, Identity};
use crate::client::Client;
use crate::error::{ClientError, transient};
use crate::ids::random_number;
use crate::net::Purpose;
use crate::proto;
use crate::proto::group_service_client::GroupServiceClient;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use thalweg_types::group::member::{Event, Loss, Outgoing};
use thalweg_types::group::{MemberEpoch, Membership, Partitions, Subscription};
use thalweg_types::{ErrorCode, Refusal, TopicId, TopicName, TopicPartition};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

/// The task's longest sleep. It bounds the delay after which the task notices that `max_poll_interval` has
/// passed.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
/// Above this number of topic names, the names of topics that the member does not read are removed.
const MANY_NAMES: usize = 1024;

/// State that the consumer and the heartbeat task share.
#[derive(Debug)]
pub(super) struct Shared {
    begun: Instant,
    status: Mutex<Status>,
    /// When the application started to process records: milliseconds since `begun`, plus 1. It is 0 while the
    /// application waits for records.
    busy_since: AtomicU64,
    /// Whether the member left because `max_poll_interval` passed.
    poll_interval_passed: AtomicBool,
    /// Whether the application has asked for records since then, however briefly.
    has_polled: AtomicBool,
    polled: Notify,
    pub(super) admission: watch::Sender<Admission>,
}

/// The state of the membership.
#[derive(Debug, Default)]
struct Status {
    /// The membership that this state belongs to. An earlier membership that is still leaving must not change
    /// the state.
    life: u64,
    /// The epoch that fences commits. `None` while the member is not in the group.
    epoch: Option<MemberEpoch>,
    /// The error of the last heartbeat, if it failed.
    failure: Option<Refusal>,
}

/// A command from the consumer to the heartbeat task.
#[derive(Debug)]
pub(super) enum Command {
    Subscribe(Subscription),
    GaveBack(Partitions),
    Leave { for_now: bool },
}

/// An assigned partition.
#[derive(Debug, Clone)]
pub(super) struct AssignedPartition {
    pub(super) at: TopicPartition,
    pub(super) topic_id: TopicId,
    pub(super) since: MemberEpoch,
}

/// An event that the heartbeat task reports to the consumer.
#[derive(Debug)]
pub(super) enum Notice {
    Assigned(Vec<AssignedPartition>),
    Revoke { ids: Partitions, at: Vec<TopicPartition>, until: Instant },
    Lost { at: Vec<TopicPartition>, why: Loss },
    Left,
    Failed(Refusal),
}

type Call = BoxFuture<'static, Result<proto::HeartbeatResponse, ClientError>>;

pub(super) struct Heartbeats {
    client: Client,
    identity: Arc<Identity>,
    member: Membership,
    /// A random id of this membership. Each membership numbers its heartbeats from 1. With this id, the group
    /// can tell a new membership from delayed heartbeats of an earlier one.
    life: u64,
    shared: Arc<Shared>,
    commands: mpsc::UnboundedReceiver<Command>,
    notices: mpsc::UnboundedSender<Notice>,
    names: HashMap<TopicId, TopicName>,
    call: Option<(u64, Call)>,
    /// Whether the consumer is dropped, so that no more commands arrive.
    consumer_dropped: bool,
}

impl Shared {
    pub(super) fn new() -> Shared {
        Shared {
            begun: Instant::now(),
            status: Mutex::default(),
            busy_since: AtomicU64::new(1),
            poll_interval_passed: AtomicBool::new(false),
            has_polled: AtomicBool::new(false),
            polled: Notify::new(),
            admission: watch::Sender::default(),
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    /// The epoch that fences commits. `None` while the member is not in the group.
    pub(super) fn epoch(&self) -> Option<MemberEpoch> {
        self.status().epoch
    }

    /// Why the member is not in the group yet, if a heartbeat failed.
    pub(super) fn failure(&self) -> Option<Refusal> {
        let status = self.status();
        status.failure.clone().filter(|_| status.epoch.is_none())
    }

    /// The error of the last heartbeat, if it has failed.
    pub(super) fn heartbeat_failure(&self) -> Option<Refusal> {
        self.status().failure.clone()
    }

    /// The application waits for records.
    pub(super) fn application_waits(&self) {
        self.busy_since.store(0, Ordering::Release);
        if self.poll_interval_passed.swap(false, Ordering::AcqRel) {
            self.has_polled.store(true, Ordering::Release);
            self.polled.notify_one();
        }
    }

    /// The application processes records.
    pub(super) fn application_works(&self) {
        let now = u64::try_from(self.now().as_millis()).unwrap_or(u64::MAX);
        self.busy_since.store(now.saturating_add(1), Ordering::Release);
    }
}

/// Whether another broker may succeed. A broker that cannot reach the coordinator says so in its error.
fn may_succeed_elsewhere(error: &ClientError) -> bool {
    match error {
        ClientError::Transport(status) => transient(status),
        error => matches!(error.code(), Some(ErrorCode::CoordinatorNotAvailable | ErrorCode::ShuttingDown)),
    }
}

impl Heartbeats {
    pub(super) fn new(
        client: Client,
        identity: Arc<Identity>,
        member: Membership,
        shared: Arc<Shared>,
        commands: mpsc::UnboundedReceiver<Command>,
        notices: mpsc::UnboundedSender<Notice>,
    ) -> Heartbeats {
        let (names, call, consumer_dropped) = (HashMap::new(), None, false);
        let life = random_number();
        *shared.status() = Status { life, ..Status::default() };
        shared.admission.send_replace(Admission::Pending);
        Heartbeats {
            client,
            identity,
            member,
            life,
            shared,
            commands,
            notices,
            names,
            call,
            consumer_dropped,
        }
    }

    /// Runs until the member has left the group or is refused. If the consumer is dropped, the member leaves.
    pub(super) async fn run(mut self) {
        loop {
            self.step();
            if self.member.is_ended() {
                return;
            }
            let now = self.shared.now();
            let wake = self.member.next_wake().unwrap_or(Duration::MAX);
            let wake = wake.saturating_sub(now).min(LONGEST_SLEEP);
            let (call, consumer_dropped) = (&mut self.call, self.consumer_dropped);
            tokio::select! {
                command = self.commands.recv(), if !consumer_dropped => self.command(command),
                outcome = async {
                    match call {
                        Some((number, call)) => (*number, call.await),
                        None => std::future::pending().await,
                    }
                } => self.answered(outcome),
                () = self.shared.polled.notified() => {}
                () = tokio::time::sleep(wake) => {}
            }
        }
    }

    /// Does everything that is due.
    fn step(&mut self) {
        let now = self.shared.now();
        if self.shared.has_polled.swap(false, Ordering::AcqRel) {
            self.member.waits(now);
        }
        match self.shared.busy_since.load(Ordering::Acquire) {
            0 => self.member.waits(now),
            since => self.member.works(Duration::from_millis(since - 1)),
        }
        while let Some(event) = self.member.poll(now) {
            self.publish();
            let notice = match event {
                Event::Send(beat) => {
                    self.send(&beat);
                    continue;
                }
                Event::Assigned(ids) => Notice::Assigned(self.given(&ids)),
                Event::Revoke { partitions, until } => {
                    let at = self.named(&partitions);
                    Notice::Revoke { ids: partitions, at, until: self.shared.begun + until }
                }
                Event::Lost { partitions, why } => {
                    if why == Loss::NotPolled {
                        self.shared.poll_interval_passed.store(true, Ordering::Release);
                    }
                    tracing::info!(
                        group = self.identity.group_text(),
                        partitions = partitions.len(),
                        reason = %why.refusal(),
                        "partitions are lost"
                    );
                    Notice::Lost { at: self.named(&partitions), why }
                }
                Event::Left => {
                    self.decide_admission(Admission::Settled);
                    Notice::Left
                }
                Event::Failed(refusal) => {
                    self.decide_admission(match refusal.code {
                        ErrorCode::FencedInstance => Admission::Fenced(refusal.clone()),
                        _ => Admission::Settled,
                    });
                    Notice::Failed(refusal)
                }
            };
            // Sending fails if the consumer is dropped. Then the member only has to leave. The queue is
            // bounded by the number of rebalances within one `max_poll_interval`.
            let _ = self.notices.send(notice);
        }
        self.publish();
        if self.names.len() > MANY_NAMES {
            let has = self.member.has();
            self.names.retain(|id, _| has.iter().any(|at| at.topic == *id));
        }
    }

    fn publish(&self) {
        let epoch = Some(self.member.epoch()).filter(|epoch| *epoch > MemberEpoch::JOIN);
        self.update_status(|status| status.epoch = epoch);
        if epoch.is_some() {
            self.decide_admission(Admission::Settled);
        }
    }

    fn decide_admission(&self, admission: Admission) {
        self.update_status(|_| drop(self.shared.admission.send_replace(admission)));
    }

    fn update_status(&self, change: impl FnOnce(&mut Status)) {
        let mut status = self.shared.status();
        if status.life == self.life {
            change(&mut status);
        }
    }

    fn command(&mut self, command: Option<Command>) {
        let now = self.shared.now();
        match command {
            Some(Command::Subscribe(subscription)) => self.member.subscribe(subscription, now),
            Some(Command::GaveBack(partitions)) => self.member.finish_revocation(&partitions, now),
            Some(Command::Leave { for_now }) => self.member.leave(for_now, now),
            None => {
                self.consumer_dropped = true;
                self.member.leave(true, now);
            }
        }
    }

    /// Sends one heartbeat to the first endpoint. The membership state machine decides when to retry. A
    /// running call is cancelled.
    fn send(&mut self, beat: &Outgoing) {
        let request = self.identity.heartbeat(beat, self.life);
        let client = self.client.clone();
        let call: Call = Box::pin(async move {
            let endpoints = client.endpoints();
            let endpoint = endpoints.first().ok_or(ClientError::Protocol("no broker is known"))?;
            let channel = client.channels().get(Purpose::Control, endpoint)?;
            match GroupServiceClient::new(channel).heartbeat(request).await {
                Ok(response) => Ok(response.into_inner()),
                Err(status) => {
                    let error = ClientError::from_status(status);
                    if may_succeed_elsewhere(&error) {
                        client.rotate_endpoints();
                    }
                    Err(error)
                }
            }
        });
        self.call = Some((beat.number, call));
    }

    fn answered(&mut self, (number, outcome): (u64, Result<proto::HeartbeatResponse, ClientError>)) {
        self.call = None;
        let outcome = match outcome {
            Ok(response) => wire::answer(&response, &mut self.names),
            Err(error) => {
                tracing::debug!(group = self.identity.group_text(), %error, "heartbeat failed");
                Err(wire::refusal(error))
            }
        };
        self.update_status(|status| status.failure = outcome.as_ref().err().cloned());
        self.member.answered(number, outcome, self.shared.now());
    }

    /// The partitions by topic name. Partitions of a deleted topic are left out, because there is nothing to
    /// read.
    fn named(&self, ids: &Partitions) -> Vec<TopicPartition> {
        self.given(ids).into_iter().map(|given| given.at).collect()
    }

    fn given(&self, ids: &Partitions) -> Vec<AssignedPartition> {
        let since = self.member.epoch();
        let given = ids.iter().filter_map(|id| {
            let at = TopicPartition::new(self.names.get(&id.topic)?.clone(), id.partition);
            Some(AssignedPartition { at, topic_id: id.topic, since })
        });
        given.collect()
    }
}
