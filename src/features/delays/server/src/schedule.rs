//! Decides when each partition gets its next delivery. One task does this for each shard that this broker
//! leads.

use super::deliver::Deliverer;
use super::shard::LedShard;
use super::statistics::ShardStatistics;
use super::{Delays, inspect, route};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::BrokerContext;
use thalweg_delay_rules::stored::Change;
use thalweg_delay_rules::{Place, Shard, Target};
use thalweg_proto::ApiError;
use thalweg_types::BrokerId;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

/// The most partitions that a shard delivers to at the same time.
const MAX_RUNNING: usize = 16;
/// The pause of a partition after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The shortest time between two searches for due records.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest time between two searches while records wait. The clock may be set, and a topic may be
/// restored.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The time between two searches for idle producers, and between two warnings of a shard.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(60);
/// The most producers or message ids that one batch forgets.
const MAX_FORGOTTEN: usize = 10_000;

/// Starts each shard when this broker becomes its leader, until the shutdown.
pub async fn watch(delays: Arc<Delays>) -> Result<(), Infallible> {
    let mut versions = delays.local.partitions.watch();
    loop {
        versions.mark_unchanged();
        let count = route::shard_count(&delays);
        for number in 0..count.unwrap_or(0) {
            // This fails for the shards of other brokers.
            let _ = delays.shard(number.cast_signed());
        }
        tokio::select! {
            Ok(()) = versions.changed() => {}
            // A log can begin to lead without new metadata, for example after a repair.
            () = tokio::time::sleep(MAX_PAUSE), if count.is_some() => {}
            () = delays.context.shutdown.triggered() => return Ok(()),
        }
    }
}

/// Delivers the records of a shard until its leader epoch ends.
pub async fn run(delays: &Arc<Delays>, shard: &Arc<LedShard>) {
    let (waiter, registration) = shard.partition.new_waiter();
    let deliverer = Arc::new(Deliverer::new(Arc::clone(delays), Arc::clone(shard)));
    let now = Instant::now();
    let mut schedule = Schedule {
        context: delays.context.clone(),
        shard: Arc::clone(shard),
        deliverer: Arc::clone(&deliverer),
        running: JoinSet::new(),
        busy: BTreeSet::new(),
        paused: BTreeMap::new(),
        failed: BTreeMap::new(),
        counted_at: None,
        expired_at: now,
        warned_at: None,
    };
    let serve = async {
        while shard.role().is_ok() {
            registration.acknowledge();
            let pause = match shard.state().await.and_then(|state| schedule.start_due(&state)) {
                Ok(pause) => pause,
                Err(error) => {
                    schedule.warn(&error);
                    MAX_PAUSE
                }
            };
            let wake = Instant::now() + pause;
            tokio::time::sleep(MIN_PAUSE).await;
            tokio::select! {
                () = waiter.marked() => waiter.take_ready(&mut Vec::new()),
                Some(ended) = schedule.running.join_next() => schedule.finish(ended),
                () = tokio::time::sleep_until(wake) => {}
            }
            while let Some(ended) = schedule.running.try_join_next() {
                schedule.finish(ended);
            }
        }
    };
    let prepare = async {
        deliverer.prefetch_producer_id().await;
        std::future::pending().await
    };
    tokio::select! {
        () = serve => {}
        () = prepare => {}
        () = delays.context.shutdown.triggered() => {}
    }
}

/// A finished attempt to deliver to one partition.
struct Attempt {
    target: Target,
    /// After a success, the time for which the partition must pause.
    result: Result<Duration, ApiError>,
}

/// Decides when a partition gets its next delivery.
struct Schedule {
    context: BrokerContext,
    shard: Arc<LedShard>,
    deliverer: Arc<Deliverer>,
    running: JoinSet<Attempt>,
    /// The partitions of `running`.
    busy: BTreeSet<Target>,
    /// The partitions that must pause, and until when.
    paused: BTreeMap<Target, Instant>,
    /// The partitions whose last attempt has failed, and when.
    failed: BTreeMap<Target, Instant>,
    /// When the counts for the metrics were taken.
    counted_at: Option<Instant>,
    /// When idle producers were last forgotten.
    expired_at: Instant,
    /// When the last warning was logged.
    warned_at: Option<Instant>,
}

impl Schedule {
    /// Starts the deliveries that are due. Returns when to call this again, if nothing happens before.
    fn start_due(&mut self, state: &Shard) -> Result<Duration, ApiError> {
        let instant = Instant::now();
        let now = self.shard.now()?;
        let image = self.context.metadata.snapshot();
        let is_idle = state.partitions().next().is_none();
        if is_idle || self.counted_at.is_none_or(|at| instant >= at + MAX_PAUSE) {
            self.counted_at = if is_idle { None } else { Some(instant) };
            self.shard.statistics.store(Arc::new(ShardStatistics::new(state, &image, now)));
        }
        self.paused.retain(|_, until| *until > instant);
        let max_pause = if is_idle { HOUSEKEEPING_INTERVAL } else { MAX_PAUSE };
        let mut pause = self.paused.values().map(|until| *until - instant).fold(max_pause, Duration::min);
        let mut due = Vec::new();
        for (target, waiting) in state.partitions() {
            if self.busy.contains(&target) || self.paused.contains_key(&target) {
                continue;
            }
            let topic = inspect::topic_of(&image, target);
            let Some(topic) = topic.filter(|topic| !topic.awaits_restored_offsets() && !topic.is_read_only())
            else {
                continue;
            };
            if topic.partition(target.partition).is_none_or(|partition| partition.leader == BrokerId::NONE) {
                pause = pause.min(RETRY_PAUSE);
                continue;
            }
            let next = if waiting.delivery.is_some() { Some(Place::FIRST) } else { waiting.next() };
            let Some(next) = next else { continue };
            let millis_left = next.due.millis_since(now.earliest);
            if millis_left < 0 {
                due.push((next, target, &topic.name, &topic.config));
            } else {
                pause = pause.min(Duration::from_millis(millis_left.unsigned_abs() + 1));
            }
        }
        self.failed.retain(|target, _| state.waiting(*target).is_some());
        // Partitions that fail take turns, and leave half of the concurrent deliveries to the others.
        due.sort_unstable_by_key(|(next, target, ..)| (self.failed.get(target).copied(), *next, *target));
        for (_, target, topic, config) in due {
            let failing =
                self.busy.iter().chain([&target]).filter(|one| self.failed.contains_key(one)).count();
            if self.busy.len() == MAX_RUNNING || failing > MAX_RUNNING / 2 {
                break;
            }
            let deliverer = Arc::clone(&self.deliverer);
            let topic = topic.clone();
            let config = Arc::clone(config);
            self.busy.insert(target);
            self.running.spawn(async move {
                let result = deliverer.deliver(target, &topic, &config).await;
                Attempt { target, result }
            });
        }
        if instant >= self.expired_at + HOUSEKEEPING_INTERVAL {
            self.expired_at = instant;
            let mut expired = state.expired_producers(now.earliest);
            // An import can be repeated until its restore ends.
            expired.retain(|(_, target)| {
                image.topic_by_id(target.topic_id).is_none_or(|topic| !topic.awaits_restored_offsets())
            });
            for chunk in expired.chunks(MAX_FORGOTTEN) {
                self.shard.change(chunk.iter().map(|(id, target)| (*target, Change::Producer(*id, None))))?;
            }
            for chunk in state.message_ids().expired(now.earliest).chunks(MAX_FORGOTTEN) {
                self.shard
                    .change(chunk.iter().map(|(target, id)| (*target, Change::MessageId(*id, None))))?;
            }
        }
        Ok(pause)
    }

    fn finish(&mut self, ended: Result<Attempt, JoinError>) {
        // Only the end of the schedule aborts a task.
        let Attempt { target, result } =
            ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        match result {
            Ok(_) => self.failed.remove(&target),
            Err(_) => self.failed.insert(target, Instant::now()),
        };
        let pause = result.inspect_err(|error| self.warn(error)).unwrap_or(RETRY_PAUSE);
        self.busy.remove(&target);
        self.paused.insert(target, Instant::now() + pause);
    }

    fn warn(&mut self, error: &ApiError) {
        let shard = &self.shard;
        if shard.role().is_ok() && self.warned_at.is_none_or(|at| at.elapsed() >= HOUSEKEEPING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(shard = %shard.partition.topic_partition(), %error, "delayed records cannot be delivered at the moment; retrying");
        }
    }
}
