//! Runs the planner and starts its moves. Also records users' choices, and the brokers that new partitions must avoid.

use super::preferred_leaders;
use crate::balancer::{Balancer, Move, View};
use crate::quorum::{ProposeResult, Quorum};
use crate::reports::Reports;
use crate::state_machine::Published;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::balance::avoided_brokers;
use thalweg_metadata::balancer_state::{BalancerChange, Shortage};
use thalweg_metadata::command::{PartitionMove, ReassignPartitions};
use thalweg_metadata::{Command, MetadataImage, Response};
use thalweg_types::backoff::Backoff;
use thalweg_types::feature_level::BALANCER_LEVEL;
use thalweg_types::{BrokerId, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout};

/// Pause between two plans. After a command that the group did not accept, the pause doubles each time.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest pause after a command that the group did not accept.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// While the metadata does not change, the pause is longer by this many times the duration of a plan.
const IDLE_FACTOR: u32 = 10;
/// A broker stays short of space for at least this long, so that a disk at the limit does not flood the Raft log.
const MIN_SHORTAGE: Duration = Duration::from_secs(10);

/// Starts moves while this controller leads. Moves that have started continue without it.
pub async fn run(quorum: &Quorum, reports: &Reports, balancer: &Arc<Balancer>) {
    let propose = |command: Command| async move { quorum.propose(&command).await };
    balance(quorum.published(), reports, balancer, propose).await;
}

async fn balance<F>(
    published: &Published,
    reports: &Reports,
    balancer: &Arc<Balancer>,
    propose: impl Fn(Command) -> F,
) where
    F: Future<Output = ProposeResult>,
{
    balancer.restart_down_times();
    // A previous leader may have started moves.
    let mut must_restore_leaders = is_moving(&published.image());
    let mut changed = published.feed.version();
    let mut shortages_changed = Instant::now();
    let mut backoff = Backoff::new(PAUSE, MAX_PAUSE);
    loop {
        changed.borrow_and_update();
        let begun = Instant::now();
        let planned = balancer.with_view(|view| (view.plan(), view)).await;
        let (plan, view) = match planned {
            Ok(planned) => planned,
            Err(error) => {
                tracing::error!(%error, "could not plan moves");
                sleep(MAX_PAUSE).await;
                continue;
            }
        };
        let took = begun.elapsed();
        published.counters.plans.record(took);
        balancer.note_plan(&plan, view.image.balancer().paused);

        let may_improve = shortages_changed.elapsed() >= MIN_SHORTAGE;
        if let Some(brokers) = changed_shortages(&view, may_improve) {
            match propose(Command::Balancer(BalancerChange::ShortOfSpace(brokers.clone()))).await {
                Ok(_) => {
                    tracing::info!(
                        ?brokers,
                        "new partitions avoid the brokers that are slow or short of space"
                    );
                    shortages_changed = Instant::now();
                }
                Err(error) => tracing::warn!(%error, "could not record the shortage of disk space; retrying"),
            }
        }

        balancer.record_choices(&propose).await;

        let started = begin(view.moves_of(&plan), &view.image, published, balancer, &propose).await;
        let image = published.image();
        must_restore_leaders |= started != Some(0) || is_moving(&image);
        let mut done = started.is_some();
        if must_restore_leaders {
            if let Some(command) = preferred_leaders::back_to_preferred(&image, &reports.of(&image), 0) {
                done &= preferred_leaders::note(propose(command).await);
            }
            must_restore_leaders = !done || is_moving(&image);
        }

        if done {
            backoff.reset();
        }
        sleep(backoff.next_pause(rand::random()).max(took)).await;
        // Reports and waiting times need a new plan too, so the timeout is no error.
        let _ = timeout(took * IDLE_FACTOR, changed.changed()).await;
    }
}

/// The brokers that are short of disk space, if the metadata names others. A broker without a report keeps its entry.
fn changed_shortages(view: &View, may_improve: bool) -> Option<BTreeMap<BrokerId, Shortage>> {
    if view.image.feature_level() < BALANCER_LEVEL {
        return None;
    }
    let recorded = &view.image.balancer().short_of_space;
    let avoided = avoided_brokers(&view.loads);
    let shortages = view.loads.brokers.iter().filter_map(|(id, load)| {
        let before = recorded.get(id).copied();
        let reported = match load.has_full_disk {
            true => Some(Shortage::Full),
            false => avoided.contains(id).then_some(Shortage::Low),
        };
        let shortage = if may_improve && load.usage.is_some() { reported } else { reported.max(before) };
        Some((*id, shortage?))
    });
    let shortages: BTreeMap<BrokerId, Shortage> = shortages.collect();
    (shortages != *recorded).then_some(shortages)
}

/// Proposes the moves that were planned for `planned_for`. Returns how many have started; `None` if the group did not
/// accept the command.
async fn begin<F>(
    mut moves: Vec<(TopicIdPartition, Move)>,
    planned_for: &MetadataImage,
    published: &Published,
    balancer: &Balancer,
    propose: &impl Fn(Command) -> F,
) -> Option<usize>
where
    F: Future<Output = ProposeResult>,
{
    if moves.is_empty() {
        return Some(0);
    }
    let _changing = balancer.lock_changes().await;
    let image = published.image();
    moves.retain(|(at, _)| has_same_replicas(planned_for, &image, *at));
    if moves.is_empty() || image.balancer().paused {
        return Some(0);
    }
    let commands = moves.iter().map(|(_, change)| PartitionMove {
        partition: change.partition.clone(),
        replicas: Some(change.to.clone()),
    });
    let command = Command::ReassignPartitions(ReassignPartitions { moves: commands.collect() });
    let outcomes = match propose(command).await {
        Ok((_, Response::Moves(outcomes))) => outcomes,
        Ok(_) => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, "could not start moving partitions; retrying");
            return None;
        }
    };
    let mut started: BTreeMap<String, usize> = BTreeMap::new();
    for ((at, change), outcome) in moves.into_iter().zip(outcomes) {
        match outcome {
            Ok(()) => {
                *started.entry(change.cause.to_string()).or_default() += 1;
                balancer.note_move(at, change);
            }
            Err(refusal) => tracing::debug!(partition = %change.partition, %refusal, "a move was refused"),
        }
    }
    for (reason, partitions) in &started {
        tracing::info!(partitions, reason, "partitions move");
    }
    Some(started.values().sum())
}

/// Whether nobody has changed the replicas of a partition between two images.
fn has_same_replicas(before: &MetadataImage, after: &MetadataImage, at: TopicIdPartition) -> bool {
    let [before, after] = [before, after].map(|image| image.topic_by_id(at.topic)?.partition(at.partition));
    before.zip(after).is_some_and(|(before, after)| {
        before.replicas == after.replicas
            && before.adding == after.adding
            && before.removing == after.removing
    })
}

/// Whether any partition is getting a new replica. Replicas on brokers that are gone do not count.
fn is_moving(image: &MetadataImage) -> bool {
    image.reassignments().any(|(_, _, partition)| partition.adding.iter().any(|id| is_active(image, *id)))
}

fn is_active(image: &MetadataImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_active())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balancer::tests::{AT, GIB, Group};
    use std::cell::Cell;
    use thalweg_metadata::command::DrainBroker;

    /// Runs the task until `wanted` returns true.
    async fn until(group: &Group, wanted: impl Fn() -> bool) {
        let met = async {
            loop {
                // Sleep first, so that the task checks before the test does.
                sleep(PAUSE / 10).await;
                if wanted() {
                    return;
                }
            }
        };
        let reports = Reports::default();
        tokio::select! {
            () = balance(&group.published, &reports, &group.balancer, |command| group.propose(command)) => {}
            () = met => {}
            () = sleep(Duration::from_secs(3600)) => panic!("waited in vain"),
        }
    }

    fn drain(group: &Group, id: i32) {
        group.run(&Command::DrainBroker(DrainBroker { id: BrokerId(id), cancel: false }));
    }

    #[tokio::test(start_paused = true)]
    async fn moves_that_were_not_committed_are_tried_again() {
        let group = Group::new();
        drain(&group, 1);
        group.refusals.set(4);
        until(&group, || group.partition().adding == [BrokerId(3)]).await;
        assert_eq!(group.refusals.get(), 0);
        assert_eq!(group.balancer.started_moves(), BTreeMap::from([("drain", 1)]));
    }

    #[tokio::test(start_paused = true)]
    async fn preferred_leaders_are_restored_after_moves() {
        let group = Group::new();
        group.run(&Command::FenceBroker(group.broker(1)));
        group.run(&Command::UnfenceBroker(group.broker(1)));
        group.reassign(&[1, 2, 3]);
        assert!(is_moving(&group.published.image()), "somebody else began it");
        group.run(&Command::FenceBroker(group.broker(3)));
        assert!(!is_moving(&group.published.image()), "one that is gone gets nothing");
        group.run(&Command::UnfenceBroker(group.broker(3)));
        group.refusals.set(3);
        let caught_up = Cell::new(false);
        until(&group, || {
            if !caught_up.replace(true) {
                group.in_sync(&[1, 2, 3]);
            }
            group.partition().leader == BrokerId(1)
        })
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_waits_for_the_reports_before_it_continues_a_drain() {
        let group = Group::new();
        drain(&group, 1);
        let elected = Instant::now();
        until(&group, || {
            if elected.elapsed() >= Duration::from_secs(5) {
                group.report(1, 50 * GIB, Some((20 * GIB, 7)));
                group.report(2, 50 * GIB, Some((20 * GIB, 7)));
                group.report(3, 15 * GIB, None);
            }
            !group.balancer.obstacles().is_empty()
        })
        .await;
        assert!(!group.partition().is_reassigning());
        assert!(group.balancer.obstacles()[0].message.contains("no other broker has room"));
    }

    #[tokio::test(start_paused = true)]
    async fn each_leader_waits_the_whole_time_before_a_repair() {
        let group = Group::new();
        let repair_after = Duration::from_secs(15 * 60);
        group.run(&Command::FenceBroker(group.broker(2)));
        let fenced = Instant::now();
        until(&group, || fenced.elapsed() > repair_after / 2).await;
        let elected = Instant::now();
        until(&group, || group.partition().adding == [BrokerId(3)]).await;
        assert!(elected.elapsed() >= repair_after);
    }

    #[tokio::test(start_paused = true)]
    async fn a_plan_does_not_override_a_later_reassignment() {
        let group = Group::new();
        drain(&group, 1);
        (1..=3).for_each(|id| group.report(id, 90 * GIB, None));
        let (plan, view) = group.balancer.with_view(|view| (view.plan(), view)).await.unwrap();
        assert_eq!(plan.moves.len(), 1);
        group.reassign(&[2]);
        let propose = |command| group.propose(command);
        let started = begin(view.moves_of(&plan), &view.image, &group.published, &group.balancer, &propose);
        assert_eq!(started.await, Some(0));
        assert_eq!(group.partition().replicas, [BrokerId(2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_keeps_a_users_choice_for_the_whole_time_and_then_drops_it() {
        let group = Group::new();
        let is_recorded = || !group.published.image().balancer().chosen.is_empty();
        let is_known = async || group.balancer.with_view(|view| view.loads.assigned.contains_key(&AT)).await;
        group.balancer.note_assigned([AT]);
        group.refusals.set(2);
        until(&group, is_recorded).await;
        group.balancer.clear();
        let elected = Instant::now();
        assert!(is_known().await.unwrap());
        until(&group, || !is_recorded()).await;
        assert!(elected.elapsed() >= Duration::from_secs(30 * 60));
        assert!(!is_known().await.unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn a_shortage_is_recorded_until_a_report_ends_it() {
        let group = Group::new();
        let recorded = || group.published.image().balancer().short_of_space.clone();
        until(&group, || {
            group.report(3, GIB, Some((90 * GIB, 7)));
            !recorded().is_empty()
        })
        .await;
        group.balancer.clear();
        let elected = Instant::now();
        until(&group, || elected.elapsed() > Duration::from_secs(60)).await;
        assert_eq!(recorded(), BTreeMap::from([(BrokerId(3), Shortage::Low)]));
        until(&group, || {
            group.report(3, 90 * GIB, None);
            recorded().is_empty()
        })
        .await;
    }
}
