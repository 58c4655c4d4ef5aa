//! Fetches partitions from one broker of the source.

use super::slot::{Assigned, CopyFailure, Slot, Step};
use crate::problem::Problem;
use crate::source::{Connection, SourceCluster, located};
use crate::status::PartitionKey;
use crate::tasks::Task;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_kafka::source::{self as wire, Bound, Code};
use thalweg_types::backoff::Backoff;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// The size of a response, unless its first batch is larger.
const FETCH_BYTES: usize = 8 << 20;
/// The size after the source has withheld records. Kafka's consumers ask for as much.
const SMALL_FETCH_BYTES: usize = 1 << 20;
/// How long the source waits for new records.
const LONG_POLL: Duration = Duration::from_millis(500);
/// How long it waits while other partitions will be ready in a moment.
const SHORT_POLL: Duration = Duration::from_millis(20);
/// The longest pause that a quota of the source can ask for.
const MAX_THROTTLE: Duration = Duration::from_secs(30);
/// How many partitions append at the same time.
const PARALLEL_APPENDS: usize = 4;

/// What the fetchers of one mirror share.
pub struct Shared {
    pub task: Arc<Task>,
    pub source: SourceCluster,
    /// Is told when a partition may have another leader.
    pub outdated: Notify,
    /// When the bytes that were fetched so far are within the mirror's limit.
    within_limit_at: Mutex<Instant>,
}

impl Shared {
    pub fn new(task: Arc<Task>, source: SourceCluster) -> Shared {
        Shared { task, source, outdated: Notify::new(), within_limit_at: Mutex::new(Instant::now()) }
    }

    /// Counts bytes that a fetch from the time `asked` has returned. Returns when the next one may begin.
    fn pace(&self, bytes: usize, asked: Instant) -> Instant {
        let Some(rate) = self.task.spec.max_bytes_per_second.filter(|_| bytes > 0) else { return asked };
        let mut at = self.within_limit_at.lock();
        *at = (*at).max(asked) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        *at
    }
}

/// Copies the assigned partitions from the broker at `address`, until their sender is dropped.
pub async fn run(shared: Arc<Shared>, address: String, mut assignments: watch::Receiver<Vec<Assigned>>) {
    let mut slots = BTreeMap::new();
    let mut connection = None;
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    while let Ok(has_changed) = assignments.has_changed() {
        if has_changed {
            slots = reassigned(slots, &assignments.borrow_and_update());
        }
        let round = async {
            let mut open = match connection.take() {
                Some(open) => open,
                None => shared.source.connect(&address).await?,
            };
            validate(&shared, &mut open, &mut slots).await?;
            find_starts(&shared, &mut open, &mut slots).await?;
            fetch(&shared, &mut open, &mut slots).await?;
            Ok::<Connection, Problem>(open)
        };
        match round.await {
            Ok(open) => {
                connection = Some(open);
                backoff.reset();
            }
            Err(problem) => {
                // A fetcher that has lost its partitions meanwhile must not report them.
                if assignments.has_changed().is_err() {
                    return;
                }
                slots = reassigned(slots, &assignments.borrow_and_update());
                for slot in slots.values_mut() {
                    slot.step = Step::Validate;
                    slot.assigned.led.report(problem.clone());
                }
                shared.outdated.notify_one();
                sleep(backoff.next_pause(rand::random())).await;
            }
        }
    }
}

type Slots = BTreeMap<PartitionKey, Slot>;

fn reassigned(mut slots: Slots, assignments: &[Assigned]) -> Slots {
    let with_slot = |assigned: &Assigned| {
        let partition = &assigned.led.partition;
        let key = (partition.topic_id(), partition.topic_partition().partition);
        match slots.remove(&key).filter(|slot| slot.continues_as(assigned)) {
            Some(mut slot) => {
                slot.assigned = assigned.clone();
                (key, slot)
            }
            None => (key, Slot::new(assigned.clone())),
        }
    };
    assignments.iter().map(with_slot).collect()
}

/// The slots whose next request is this step, and is due.
fn due(slots: &mut Slots, step: Step) -> Vec<&mut Slot> {
    let now = Instant::now();
    slots.values_mut().filter(|slot| slot.step == step && slot.retry_at <= now).collect()
}

async fn settle(shared: &Shared, slot: &mut Slot, result: Result<(), CopyFailure>) {
    if slot.settle(&shared.task, result).await {
        shared.outdated.notify_one();
    }
}

async fn validate(shared: &Shared, connection: &mut Connection, slots: &mut Slots) -> Result<(), Problem> {
    let with_epochs =
        due(slots, Step::Validate).into_iter().filter_map(|slot| Some((slot.begin_validation()?, slot)));
    let asking = Vec::from_iter(with_epochs);
    if asking.is_empty() {
        return Ok(());
    }
    let request =
        wire::epoch_ends(&Vec::from_iter(asking.iter().map(|(epoch, slot)| (slot.position(), *epoch))));
    let response = connection.call(&request).await?;
    for (_, slot) in asking {
        let result = match located(&response, &slot.position()) {
            Ok(found) => slot.validate(found).await,
            Err(problem) => Err(problem.into()),
        };
        settle(shared, slot, result).await;
    }
    Ok(())
}

async fn find_starts(shared: &Shared, connection: &mut Connection, slots: &mut Slots) -> Result<(), Problem> {
    let asking = due(slots, Step::FindStart);
    if asking.is_empty() {
        return Ok(());
    }
    let request =
        wire::list_offsets(&Vec::from_iter(asking.iter().map(|slot| slot.position())), Bound::Start);
    let response = connection.call(&request).await?;
    for slot in asking {
        let result = match located(&response, &slot.position()) {
            Ok(found) => slot.found_start(&shared.task, found).await,
            Err(problem) => Err(problem.into()),
        };
        settle(shared, slot, result).await;
    }
    Ok(())
}

async fn fetch(shared: &Shared, connection: &mut Connection, slots: &mut Slots) -> Result<(), Problem> {
    let assigned = slots.len();
    let mut asking = due(slots, Step::Fetch);
    asking.retain_mut(|slot| !slot.waits_for_followers());
    if asking.is_empty() {
        sleep(SHORT_POLL).await;
        return Ok(());
    }
    // The source fills its response in the order of the request.
    asking.sort_by_key(|slot| slot.served_at);
    let wanted = Vec::from_iter(asking.iter().map(|slot| (slot.position(), slot.fetch_offset())));
    let per_second = shared.task.spec.max_bytes_per_second.and_then(|rate| usize::try_from(rate).ok());
    let is_small = asking.iter().any(|slot| slot.small_fetches > 0);
    let limit = if is_small { SMALL_FETCH_BYTES } else { FETCH_BYTES };
    let max_bytes = per_second.map_or(limit, |rate| (rate / 4).clamp(1, limit));
    // In Kafka 3.7, the request's wait also limits a read from tiered storage.
    let wait = if asking.len() < assigned && !is_small { SHORT_POLL } else { LONG_POLL };
    let request = wire::fetch(&wanted, max_bytes, wait);

    let asked = Instant::now();
    let mut response = connection.call(&request).await??;
    let bytes: usize = response.partitions.values().flatten().map(|fetched| fetched.batches.len()).sum();
    let mut appends = Vec::new();
    for slot in asking {
        let at = slot.position();
        let Some(result) = response.partitions.remove(&(at.topic_id, at.partition)) else { continue };
        appends.push(async move {
            let result = match result {
                Ok(fetched) => slot.append(&shared.task, fetched, asked, bytes < max_bytes / 2).await,
                Err(Code::OUT_OF_RANGE) => return slot.step = Step::FindStart,
                Err(code) => Err(code.into()),
            };
            settle(shared, slot, result).await;
        });
    }
    stream::iter(appends).buffer_unordered(PARALLEL_APPENDS).collect::<()>().await;
    let next_at = shared.pace(bytes, asked).max(asked + response.throttle.min(MAX_THROTTLE));
    if next_at > Instant::now() {
        sleep_until(next_at).await;
    }
    Ok(())
}
