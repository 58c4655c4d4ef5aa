//! After a run, restores some of its points. Each restore gets a new cluster, in which a server may be killed.

use crate::checker::{Kind, RestoredCluster};
use crate::cluster::{Cluster, Health, SimStore, TICK};
use crate::determinism;
use crate::dice::Dice;
use crate::plan::Plan;
use crate::run_state::{RunState, TOPICS, TRANSACTION_TOPICS, Topic};
use crate::workload::backups::{INPUTS, OUTPUTS, Wanted, restore_and_read};
use crate::workload::{conditions::COUNTER, delays::LATER};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use thalweg_backup_format::{Point, PointKey, Series, Store, TierError};

/// The least time between two copies of the store. Points expire during the run, so only copies have the early ones.
const COPY_EVERY: Duration = Duration::from_secs(25);
/// Time limit for a restore and for reading its result.
const RESTORE_LIMIT: Duration = Duration::from_secs(300);
/// A server is killed within this time from the start of the new cluster, for at most as long again.
const KILL_WITHIN: Duration = Duration::from_secs(12);

/// The points to restore, and what was found so far.
pub struct Drill {
    /// The topics that a point must have.
    topics: Vec<Topic>,
    next_copy: Duration,
    /// Each point, with the store as it was at a moment when that was its newest complete one.
    points: Vec<(Wanted, SimStore)>,
    anomalies: Vec<String>,
}

impl Drill {
    /// Creates a drill without points.
    pub fn new(plan: &Plan) -> Drill {
        let mut topics = [TOPICS, [INPUTS, OUTPUTS]].concat();
        if plan.transactions {
            topics.extend(TRANSACTION_TOPICS);
        }
        if plan.delays {
            topics.extend([LATER, COUNTER]);
        }
        Drill { topics, next_copy: Duration::ZERO, points: Vec::new(), anomalies: Vec::new() }
    }

    /// Calls [`keep_newest`](Self::keep_newest) now and then.
    pub fn watch_store(&mut self, now: Duration, cluster: &Cluster) {
        if now >= self.next_copy {
            self.next_copy = now + COPY_EVERY;
            self.keep_newest(now, cluster);
        }
    }

    /// Checks the objects of all points, and keeps the newest complete one for a restore.
    pub fn keep_newest(&mut self, now: Duration, cluster: &Cluster) {
        let Some(copy) = cluster.copy_backup() else { return };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        match runtime.expect("the runtime needs no resources").block_on(check_store(&copy, &self.topics)) {
            Ok(Some(wanted)) if self.points.iter().all(|(other, _)| *other != wanted) => {
                self.points.push((wanted, copy))
            }
            Ok(_) => {}
            Err(error) => self.anomalies.push(format!("{} at {now:?}: {error}", Kind::LostObject)),
        }
    }

    /// Restores and checks the kept points. Returns their number, and all anomalies.
    pub fn run(
        mut self,
        plan: &Plan,
        run_state: &RunState,
        cluster: &mut Cluster,
        now: &mut Duration,
    ) -> (u64, Vec<String>) {
        let mut dice = run_state.dice();
        let mut count = 0;
        for (wanted, store) in self.points {
            let point = wanted.point;
            cluster.set_backup(store);
            let Some(restored) = restore(plan, cluster, wanted, now, &mut dice) else {
                self.anomalies
                    .push(format!("not-healed: point {point} is not restored after {RESTORE_LIMIT:?}"));
                break;
            };
            let found = run_state.with_recorded(|recorded| recorded.check(&restored));
            self.anomalies.extend(found.iter().map(ToString::to_string));
            count += 1;
        }
        (count, self.anomalies)
    }
}

/// Fails if a point lacks an object. Returns the newest complete point that has the whole workload.
async fn check_store(copy: &SimStore, topics: &[Topic]) -> Result<Option<Wanted>, TierError> {
    let store = Store { location: "simulation".into(), objects: copy.objects() };
    let mut newest: Option<(PointKey, Wanted)> = None;
    for series in store.series(None).await? {
        let sizes = series.object_sizes().await?;
        for key in series.points().await? {
            let point = series.load(key).await?;
            let partitions = point.topics.iter().flat_map(|topic| &topic.partitions);
            if let Some((_, lost)) = partitions.flat_map(|partition| series.lost(partition, &sizes)).next() {
                return Err(lost.cause);
            }
            if key.is_complete
                && has_workload(&point, topics)
                && newest.as_ref().is_none_or(|(other, _)| *other < key)
            {
                newest = Some((key, restore_of(&series, key, &point)));
            }
        }
    }
    Ok(newest.map(|(_, wanted)| wanted))
}

/// Every third point is restored as a list of topics.
fn restore_of(series: &Series, key: PointKey, point: &Point) -> Wanted {
    let named = point.topics.iter().filter(|topic| !topic.is_internal && key.id.0 % 3 == 0);
    let topics = named.map(|topic| topic.name.to_string()).collect();
    Wanted { cluster_id: series.cluster_id.clone(), point: key.id.0, topics }
}

/// Whether a point has the topics that the checker reads. They are missing at the start, and while they are set aside.
fn has_workload(point: &Point, topics: &[Topic]) -> bool {
    topics.iter().all(|topic| point.topic(topic.name).is_some_and(|saved| saved.bytes() > 0))
}

/// `None` if the restore does not end in time.
fn restore(
    plan: &Plan,
    cluster: &mut Cluster,
    wanted: Wanted,
    now: &mut Duration,
    dice: &mut Dice,
) -> Option<RestoredCluster> {
    tracing::info!(target: "thalweg_simulation", ?wanted, "a new cluster is restored");
    cluster.replace_all(dice);
    cluster.set_store_health(*dice.pick(&[Health::Good, Health::Good, Health::Flaky]));
    let result = Rc::new(Cell::new(None));
    let (plan, slot) = (plan.clone(), Rc::clone(&result));
    cluster.add_client(&format!("restorer-{}", wanted.point), |bootstrap| async move {
        slot.set(Some(restore_and_read(&plan, &bootstrap, wanted).await));
    });
    let victim = dice.pick(&cluster.servers()).clone();
    let killed_at = *now + dice.time(Duration::ZERO, KILL_WITHIN);
    let down = killed_at..killed_at + dice.time(Duration::ZERO, KILL_WITHIN);
    let mut is_down = false;
    let limit = *now + RESTORE_LIMIT;
    while *now < limit {
        match (is_down, down.contains(now)) {
            (false, true) => cluster.crash(&victim),
            (true, false) => cluster.start(&victim),
            _ => {}
        }
        is_down = down.contains(now);
        determinism::set_now(*now);
        cluster.step().ok()?;
        *now += TICK;
        if let Some(restored) = result.take() {
            return Some(restored);
        }
    }
    None
}
