//! State that the successive members of one place share.

use crate::checker::{CommitId, Hold, HoldId, Partition, Process, Value};
use crate::run_state::{GroupPlan, Phase, RunState, TOPICS, number};
use crate::workload::api::Api;
use crate::workload::{connect_for, records_of};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Client, proto};
use thalweg_types::{PartitionId, TopicId, TopicIdPartition};
use tokio::time::sleep;

/// `session.timeout.ms` of every member.
pub const SESSION: Duration = Duration::from_secs(6);
/// `max.poll.interval.ms` of every member.
pub const REBALANCE: Duration = Duration::from_secs(10);
/// Metadata does not change during a run, and a member pauses while it fetches metadata. So keep it forever.
const METADATA_AGE: Duration = Duration::from_secs(1 << 20);

/// A place for one member at a time.
pub struct MemberSlot {
    /// The run.
    pub run_state: Rc<RunState>,
    /// Client for records.
    pub client: Client,
    /// Client for group calls.
    pub api: Api,
    /// The group.
    pub group: GroupPlan,
    /// Number of the client machine.
    pub index: usize,
    topics: Vec<(TopicId, &'static str)>,
    lives: Cell<u32>,
}

impl MemberSlot {
    /// Connects, and reads the ids of the topics.
    pub async fn open(
        run_state: &Rc<RunState>,
        bootstrap: &[String],
        group: GroupPlan,
        index: usize,
        chance: usize,
    ) -> MemberSlot {
        let client = connect_for(bootstrap, METADATA_AGE).await;
        let mut topics = Vec::new();
        for topic in TOPICS {
            loop {
                match client.metadata(topic.name).await {
                    Ok(found) => break topics.push((found.id, topic.name)),
                    Err(_) => sleep(Duration::from_millis(500)).await,
                }
            }
        }
        let (run_state, api) = (Rc::clone(run_state), Api::new(bootstrap, chance));
        MemberSlot { run_state, client, api, group, index, topics, lives: Cell::new(0) }
    }

    /// Returns whether members must behave well, because the run ends.
    pub fn is_calm(&self) -> bool {
        self.run_state.phase() >= Phase::Finish
    }

    /// Returns a new process and member id.
    pub fn process(&self) -> (Process, String) {
        self.lives.set(self.lives.get() + 1);
        let process = self.run_state.process();
        (process, format!("{}-{}-{}", self.group.name, self.index, process.0))
    }

    /// Returns the instance id of static members on this machine.
    pub fn instance(&self) -> String {
        format!("{}-{}", self.group.name, self.index)
    }

    /// Returns the partition of a topic id.
    pub fn named(&self, at: &TopicIdPartition) -> Option<(Partition, &'static str, PartitionId)> {
        let (_, name) = self.topics.iter().find(|(id, _)| *id == at.topic)?;
        Some((number(name, at.partition.get())?, name, at.partition))
    }

    /// Records that a partition was assigned to the member.
    pub fn begin_hold(
        &self,
        process: Process,
        partition: Partition,
        epoch: Option<i32>,
        punctual: bool,
    ) -> (HoldId, u32) {
        let session = self.run_state.session();
        let hold = Hold {
            group: self.group.group,
            process,
            session,
            partition,
            epoch,
            start: None,
            from: self.run_state.now(),
            until: None,
            punctual,
        };
        (self.run_state.history.borrow_mut().groups.hold(hold), session)
    }

    /// Records that the member no longer owns a partition.
    pub fn end_hold(&self, hold: HoldId) {
        self.run_state.history.borrow_mut().groups.ends(hold, self.run_state.now());
    }

    /// Records that the member has received records.
    pub fn note_poll(
        &self,
        process: Process,
        session: u32,
        partition: Partition,
        records: Vec<(i64, Value)>,
    ) {
        if !records.is_empty() {
            let at = self.run_state.now();
            let poll = crate::checker::Poll { process, session, partition, at, records };
            self.run_state.history.borrow_mut().polls.push(poll);
        }
    }

    /// Records that a commit will be sent.
    pub fn begin_commit(&self, hold: HoldId, offset: i64) -> CommitId {
        self.run_state.history.borrow_mut().groups.commit(hold, offset, self.run_state.now())
    }

    /// Records that the commit was acknowledged.
    pub fn end_commit(&self, commit: CommitId) {
        self.run_state.history.borrow_mut().groups.committed(commit, self.run_state.now());
    }

    /// Logs a problem of a member.
    pub fn say(&self, member: &str, what: &str, why: &dyn std::fmt::Display) {
        tracing::debug!(target: "thalweg_simulation", member, %why, "{what}");
    }

    /// Returns the subscription. Members may start with fewer topics and add the others later.
    pub fn subscription(&self, all: bool) -> proto::GroupSubscription {
        let topics = TOPICS.iter().take(if all { TOPICS.len() } else { 1 });
        proto::GroupSubscription {
            topics: topics.map(|topic| topic.name.to_owned()).collect(),
            ..Default::default()
        }
    }

    /// Returns the options for Subscribe or Join.
    pub fn options(&self, member: &str) -> proto::MemberOptions {
        let millis = |time: Duration| Some(time.as_millis() as u32);
        proto::MemberOptions {
            group_id: self.group.name.to_owned(),
            member_id: member.to_owned(),
            subscription: Some(self.subscription(true)),
            client_id: "simulated".to_owned(),
            session_timeout_ms: millis(SESSION),
            max_poll_interval_ms: millis(REBALANCE),
            offset_reset: proto::OffsetReset::Earliest as i32,
            auto_commit_interval_ms: self.group.auto.then_some(1_500),
            ..Default::default()
        }
    }

    /// Returns the partition and records of an answer, and the next offset.
    pub fn records(&self, data: &proto::PartitionData) -> Option<Given> {
        Some((number(&data.topic, data.partition)?, records_of(data), data.next_offset))
    }
}

/// The partition and records of an answer, and the next offset.
pub type Given = (Partition, Vec<(i64, Value)>, i64);

/// A partition that a member owns, for the Subscribe and unary APIs.
#[derive(Debug, Clone, Copy)]
pub struct Place {
    /// The hold.
    pub hold: HoldId,
    /// Session number of its polls.
    pub session: u32,
    /// The next offset, after the first records have arrived.
    pub next: Option<i64>,
    /// The committed offset.
    pub committed: Option<i64>,
}

/// All partitions of a member.
pub type Places = BTreeMap<Partition, Place>;
