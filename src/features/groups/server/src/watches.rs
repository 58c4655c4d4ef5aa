//! [`Watches`]: tells the polls of a member with many partitions which of them have no new records.
//!
//! ```text
//!   a poll finds no records ─► watch: a stream with offsets only ─► new records: polls fetch them
//! ```
//! A watch has no records and decides nothing. A partition that it does not know, or knows at another offset,
//! is fetched as usual. So a watch can end at any time, and the member can poll other brokers too.

use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::session_memory::{SessionMemory, Share};
use thalweg_cluster_logs::logs::ReadPosition;
use thalweg_cluster_logs::relay::{Relay, Skips};
use thalweg_cluster_logs::{ClusterLogs, Logs};
use thalweg_proto::v1;
use thalweg_types::group::{GroupId, MemberId};
use thalweg_types::{LeaderEpoch, TopicIdPartition};
use tokio::sync::Notify;
use tokio::time::Instant;

/// A watch ends if no poll has used it for this long.
const IDLE: Duration = Duration::from_secs(30);
/// How often to look whether the streams take commands again.
const RECHECK: Duration = Duration::from_millis(5);
/// The memory of a watch without partitions, in bytes.
const WATCH_BYTES: usize = 64 << 10;
/// The memory of one partition in a watch and its streams, without the copies of its topic's name, in bytes.
const ENTRY_BYTES: usize = 800;
/// How often the name of a topic is kept for each partition.
const NAME_COPIES: usize = 6;

/// The member that a watch belongs to.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Owner {
    pub group: GroupId,
    pub member: MemberId,
    /// The number of a [`v1::IsolationLevel`].
    pub isolation_level: i32,
}

/// The watches of all members that poll this broker.
pub struct Watches {
    logs: Arc<ClusterLogs>,
    memory: Arc<SessionMemory>,
    by_member: Mutex<HashMap<Owner, Arc<Watch>>>,
}

/// The watched partitions of one member.
pub struct Watch {
    state: Mutex<State>,
    has_new_partitions: Notify,
    has_news: Notify,
}

struct State {
    /// The partitions that have no records from their offset on, as far as is known.
    quiet: BTreeMap<TopicIdPartition, Quiet>,
    /// The partitions that the streams do not have yet.
    to_assign: BTreeMap<TopicIdPartition, v1::FetchStreamPartition>,
    last_tag: u64,
    bytes: usize,
    share: Share,
    used_at: Instant,
    has_ended: bool,
}

struct Quiet {
    offset: i64,
    /// The number of its assignment.
    tag: u64,
    bytes: usize,
}

impl Watches {
    /// Creates an empty set of watches, which `memory` limits.
    pub fn new(logs: Arc<ClusterLogs>, memory: Arc<SessionMemory>) -> Watches {
        Watches { logs, memory, by_member: Mutex::default() }
    }

    /// The watch of a member, if it has one.
    pub fn find(&self, owner: &Owner) -> Option<Arc<Watch>> {
        self.by_member.lock().get(owner).cloned()
    }

    /// The watch of a member. `None` if it has none and there is no memory for one.
    pub fn find_or_begin(self: &Arc<Self>, caller: &Caller, owner: Owner) -> Option<Arc<Watch>> {
        let mut by_member = self.by_member.lock();
        if let Some(watch) = by_member.get(&owner) {
            return Some(Arc::clone(watch));
        }
        let mut share = self.memory.share(caller);
        if !share.resize(WATCH_BYTES) {
            return None;
        }
        let state = State {
            quiet: BTreeMap::new(),
            to_assign: BTreeMap::new(),
            last_tag: 0,
            bytes: WATCH_BYTES,
            share,
            used_at: Instant::now(),
            has_ended: false,
        };
        let watch = Arc::new(Watch {
            state: Mutex::new(state),
            has_new_partitions: Notify::new(),
            has_news: Notify::new(),
        });
        by_member.insert(owner.clone(), Arc::clone(&watch));
        let watches = Arc::clone(self);
        let logs = Arc::clone(&self.logs);
        let running = Arc::clone(&watch);
        tokio::spawn(async move {
            tokio::select! {
                () = running.run(&logs, owner.isolation_level) => {}
                () = logs.context().shutdown.triggered() => {}
            }
            watches.by_member.lock().remove(&owner);
            // A poll may have found the watch a moment ago.
            let mut state = running.state.lock();
            state.quiet = BTreeMap::new();
            state.has_ended = true;
            running.has_news.notify_waiters();
        });
        Some(watch)
    }
}

impl Watch {
    /// Returns those of the partitions that may have records. `offset` returns the position of each.
    pub fn not_quiet<T>(
        &self,
        partitions: impl Iterator<Item = (TopicIdPartition, T)>,
        offset: impl Fn(&T) -> i64,
    ) -> Vec<(TopicIdPartition, T)> {
        let mut state = self.state.lock();
        state.used_at = Instant::now();
        let is_quiet =
            |at, value: &T| state.quiet.get(&at).is_some_and(|quiet| quiet.offset == offset(value));
        partitions.filter(|(at, value)| !is_quiet(*at, value)).collect()
    }

    /// Watches partitions that had no records a moment ago, as far as there is memory.
    pub fn add(&self, partitions: Vec<(TopicIdPartition, ReadPosition)>) {
        let state = &mut *self.state.lock();
        for (at, wanted) in partitions {
            let ReadPosition { partition, offset, last_epoch, .. } = wanted;
            let offset = offset.get();
            let bytes = ENTRY_BYTES + NAME_COPIES * partition.topic.len();
            let all = state.bytes + if state.quiet.contains_key(&at) { 0 } else { bytes };
            if state.has_ended || !state.share.resize(all) {
                break;
            }
            state.bytes = all;
            state.last_tag += 1;
            let tag = state.last_tag;
            state.quiet.insert(at, Quiet { offset, tag, bytes });
            let wanted = v1::FetchStreamPartition {
                topic_id: partition.topic_id_field(),
                topic: partition.topic,
                partition: partition.index.get(),
                offset,
                last_leader_epoch: last_epoch.map(LeaderEpoch::get),
                tag,
                accepts_follower: false,
            };
            state.to_assign.insert(at, wanted);
        }
        self.has_new_partitions.notify_one();
    }

    /// Waits until a partition stops being quiet. It counts from this call on, also before the future is
    /// polled.
    pub fn news(&self) -> impl Future<Output = ()> {
        self.has_news.notified()
    }

    /// Runs the streams until the watch is idle.
    async fn run(self: &Arc<Self>, logs: &Arc<ClusterLogs>, isolation_level: i32) {
        let start = v1::FetchStreamStart {
            offsets_only: true,
            report_failures: true,
            isolation_level,
            routing: v1::Routing::AnyBroker as i32,
            ..Default::default()
        };
        let mut relay = Relay::new(Arc::clone(logs), start, Skips::Never);
        relay.allow(v1::FetchStreamCredit { bytes: u64::MAX, records: None });
        // The assignments that the relay has.
        let mut assigned: HashMap<(String, i32), TopicIdPartition> = HashMap::new();
        let mut idle_check = tokio::time::interval(IDLE / 2);
        loop {
            let has_room = relay.has_room();
            tokio::select! {
                biased;
                _ = idle_check.tick() => {
                    // Besides `Watches` and this task, only polls hold the watch.
                    if Arc::strong_count(self) <= 2 && self.state.lock().used_at.elapsed() >= IDLE {
                        return;
                    }
                }
                () = self.has_new_partitions.notified(), if has_room => {
                    let partitions = std::mem::take(&mut self.state.lock().to_assign);
                    for (at, one) in &partitions {
                        // The name now belongs to another topic.
                        if let Some(before) = assigned.insert((one.topic.clone(), one.partition), *at) {
                            self.remove(before, |_| before != *at);
                        }
                    }
                    relay.assign(partitions.into_values().collect());
                }
                data = relay.next() => {
                    let name = (data.topic, data.partition);
                    if let Some(at) = assigned.remove(&name) {
                        self.remove(at, |quiet| quiet.tag == data.tag);
                    }
                    relay.unassign([name]);
                }
                () = tokio::time::sleep(RECHECK), if !has_room => {}
            }
        }
    }

    /// Lets a partition be fetched again, if `is_meant` returns `true` for its entry.
    fn remove(&self, at: TopicIdPartition, is_meant: impl Fn(&Quiet) -> bool) {
        let state = &mut *self.state.lock();
        if let Some(bytes) = state.quiet.get(&at).filter(|quiet| is_meant(quiet)).map(|quiet| quiet.bytes) {
            state.quiet.remove(&at);
            state.bytes -= bytes;
            state.share.resize(state.bytes);
            self.has_news.notify_waiters();
        }
    }
}
