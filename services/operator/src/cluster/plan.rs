//! Decides the next step from the requested and the observed state. Pure functions.

use super::observe::SetView;
use crate::thalweg::{BrokerView, ClusterView, SetAside};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

/// The observed state.
#[derive(Debug, Clone)]
pub struct Observed {
    /// The requested number of brokers.
    pub desired: i32,
    /// Whether each added or removed broker must wait for the moves of the previous one.
    pub one_at_a_time: bool,
    /// The difference between a broker's id and its pod's ordinal.
    pub id_offset: i32,
    /// The StatefulSet.
    pub set: SetView,
    /// The ordinals of all pods, including those that are stopping.
    pub pods: BTreeSet<i32>,
    /// The ordinals of the pods that are ready. Their brokers are registered.
    pub ready: BTreeSet<i32>,
    /// The state of the cluster, or why it did not answer.
    pub cluster: Result<ClusterView, String>,
    /// The number of partitions that are moving.
    pub moving: usize,
    /// The largest replication factor of the users' topics.
    pub largest_factor: i32,
    /// Why the replicas of the last broker would not fit on the others.
    pub drain_obstacle: Option<String>,
    /// What the last broker has set aside, once it holds no replicas.
    pub set_aside: SetAside,
    /// Whether the volumes of a removed broker are deleted.
    pub deletes_volumes: bool,
    /// The broker that is being removed, from the status.
    pub removing: Option<i32>,
    /// The number of pods in the last reconciliation, from the status.
    pub pods_before: i32,
    /// Whether brokers were being added or removed, from the status.
    pub progressing: bool,
    /// Since when no partition moves, from the status.
    pub quiet_since: Option<Timestamp>,
    /// How long no partition may move before new brokers count as balanced.
    pub quiet: Duration,
    /// The current time.
    pub now: Timestamp,
}

/// What to do now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterAction {
    /// Nothing.
    Wait,
    /// Raise the StatefulSet's replicas.
    Raise {
        /// The new number of replicas.
        to: i32,
    },
    /// Move all replicas off a broker.
    Drain {
        /// The broker.
        id: i32,
    },
    /// Allow a broker to hold replicas again.
    Undrain {
        /// The broker.
        id: i32,
    },
    /// Lower the StatefulSet's replicas by one. First the controllers must confirm that the broker is empty
    /// or does not exist.
    Lower {
        /// The new number of replicas.
        to: i32,
        /// The broker whose pod is removed.
        id: i32,
    },
    /// Remove a broker without a pod from the cluster's metadata.
    Unregister {
        /// The broker.
        id: i32,
        /// The ordinal of the broker's pod.
        ordinal: i32,
    },
}

/// The state of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The cluster has the requested state.
    Done,
    /// A change is in progress.
    Moving,
    /// No change is in progress, but the cluster is not healthy.
    Degraded,
    /// The change cannot continue without help.
    Refused,
    /// The cluster does not answer.
    Unknown,
}

/// The next step, and what the status reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// What to do now.
    pub action: ClusterAction,
    /// The state of the change.
    pub phase: Phase,
    /// The reason for the condition, in one word.
    pub reason: &'static str,
    /// The message for the condition.
    pub message: String,
    /// The broker that is being removed.
    pub removing: Option<i32>,
    /// Since when no partition moves.
    pub quiet_since: Option<Timestamp>,
}

impl Plan {
    fn new(action: ClusterAction, phase: Phase, reason: &'static str, message: String) -> Plan {
        Plan { action, phase, reason, message, removing: None, quiet_since: None }
    }

    fn moving(action: ClusterAction, reason: &'static str, message: String) -> Plan {
        Plan::new(action, Phase::Moving, reason, message)
    }

    fn removing(self, id: i32) -> Plan {
        Plan { removing: Some(id), ..self }
    }
}

impl Observed {
    /// The broker id for a pod's ordinal.
    pub fn id_of(&self, ordinal: i32) -> i32 {
        ordinal.saturating_add(self.id_offset)
    }

    /// The pod's ordinal for a broker id.
    pub fn ordinal_of(&self, id: i32) -> i32 {
        id.saturating_sub(self.id_offset)
    }

    /// The first ordinal after the pods of a StatefulSet with so many replicas.
    fn end(&self, replicas: i32) -> i32 {
        self.set.first.saturating_add(replicas)
    }

    /// The number of pods to store in the status. Pods that somebody else removed count until their brokers
    /// are unregistered, because nothing else shows later that they existed.
    pub fn pods_to_remember(&self) -> i32 {
        let pods = self.set.pods;
        let Ok(cluster) = &self.cluster else { return pods.max(self.pods_before) };
        let gone = self.end(pods)..self.end(self.pods_before);
        let known = cluster.brokers.iter().map(|broker| self.ordinal_of(broker.id));
        let last = known.filter(|ordinal| gone.contains(ordinal)).max();
        last.map_or(pods, |last| last.saturating_sub(self.set.first).saturating_add(1))
    }
}

/// Decides the next step.
pub fn decide(seen: &Observed) -> Plan {
    let cluster = match &seen.cluster {
        Ok(cluster) => cluster,
        // Adding brokers is always safe, and without any broker the cluster cannot answer.
        Err(_) if seen.set.replicas < seen.desired && (!seen.one_at_a_time || seen.set.replicas == 0) => {
            return remember(scale_out(seen), seen);
        }
        Err(why) => {
            let message = format!("the cluster does not answer: {why}");
            return remember(
                Plan::new(ClusterAction::Wait, Phase::Unknown, "ClusterUnreachable", message),
                seen,
            );
        }
    };
    let removing = seen.removing.or_else(|| removed_by_others(seen, cluster));
    if let Some(plan) = removing.and_then(|id| continue_removal(seen, cluster, id)) {
        return plan;
    }
    if seen.set.replicas < seen.desired {
        return await_last_added(seen, cluster).unwrap_or_else(|| scale_out(seen));
    }
    if seen.set.replicas > seen.desired {
        return scale_in(seen, cluster);
    }
    check_settled(seen, cluster)
}

/// Keeps the broker that is being removed.
fn remember(plan: Plan, seen: &Observed) -> Plan {
    Plan { removing: seen.removing, ..plan }
}

/// A broker whose pod was removed by somebody else, who lowered the StatefulSet's replicas. The operator
/// removes the broker properly. If it still holds replicas, its pod is started again first. Of several such
/// brokers, returns the last one that holds replicas: raising the StatefulSet to its pod also starts the
/// others.
fn removed_by_others(seen: &Observed, cluster: &ClusterView) -> Option<i32> {
    let gone = seen.end(seen.set.replicas)..seen.end(seen.pods_before);
    let brokers = cluster.brokers.iter().filter(|broker| gone.contains(&seen.ordinal_of(broker.id)));
    brokers.max_by_key(|broker| (broker.replicas > 0, broker.id)).map(|broker| broker.id)
}

fn scale_out(seen: &Observed) -> Plan {
    let to = if seen.one_at_a_time { seen.set.replicas + 1 } else { seen.desired };
    let message = format!("the StatefulSet goes from {} to {to} replicas", seen.set.replicas);
    Plan::moving(ClusterAction::Raise { to }, "ScalingOut", message)
}

/// The wait for the broker that was added last. Bad health is no reason to wait, because another broker may cure it.
fn await_last_added(seen: &Observed, cluster: &ClusterView) -> Option<Plan> {
    if !seen.one_at_a_time || !seen.progressing || seen.set.replicas == 0 {
        return None;
    }
    let id = seen.id_of(seen.end(seen.set.replicas - 1));
    if cluster.broker(id).is_none() {
        let message = format!("the next broker is added when broker {id} has registered");
        return Some(Plan::moving(ClusterAction::Wait, "WaitingForBrokers", message));
    }
    if seen.moving > 0 {
        let message =
            format!("the next broker is added when the moves of {} partitions have ended", seen.moving);
        return Some(Plan::moving(ClusterAction::Wait, "Balancing", message));
    }
    await_quiet(seen)
}

/// The wait for the quiet period. A short time without moves is not enough, because more may be about to start.
fn await_quiet(seen: &Observed) -> Option<Plan> {
    let since = seen.quiet_since.filter(|since| *since <= seen.now).unwrap_or(seen.now);
    let quiet = Duration::try_from(seen.now.duration_since(since)).unwrap_or_default();
    if quiet >= seen.quiet {
        return None;
    }
    let message = "all brokers are running; waiting to see whether partitions move".to_owned();
    Some(Plan { quiet_since: Some(since), ..Plan::moving(ClusterAction::Wait, "Balancing", message) })
}

/// The wait before the drain of a broker begins.
fn await_drain(seen: &Observed, cluster: &ClusterView, broker: &BrokerView) -> Option<Plan> {
    let id = broker.id;
    if seen.one_at_a_time && (seen.moving > 0 || cluster.under_replicated > 0 || cluster.offline > 0) {
        let message = format!(
            "broker {id} is removed when all partitions are in sync: {} move, {} lack replicas, {} have no leader",
            seen.moving, cluster.under_replicated, cluster.offline
        );
        return Some(Plan::moving(ClusterAction::Wait, "WaitingToRemove", message));
    }
    if broker.replicas == 0 || broker.draining {
        return None;
    }
    let message =
        format!("broker {id} stays until its data fits on the others: {}", seen.drain_obstacle.as_ref()?);
    Some(Plan::new(ClusterAction::Wait, Phase::Refused, "NoRoom", message))
}

/// The next step for the broker that is being removed. `None` if its pod still belongs to the StatefulSet and
/// must go.
fn continue_removal(seen: &Observed, cluster: &ClusterView, id: i32) -> Option<Plan> {
    let ordinal = seen.ordinal_of(id);
    let broker = cluster.broker(id);
    if ordinal < seen.end(seen.desired) {
        // The broker shall stay after all.
        return broker.filter(|broker| broker.draining).map(|_| {
            let message = format!("broker {id} stays: its drain is taken back");
            Plan::moving(ClusterAction::Undrain { id }, "DrainCancelled", message)
        });
    }
    if ordinal < seen.end(seen.set.replicas) {
        return None;
    }
    if seen.pods.contains(&ordinal) {
        let message = format!("broker {id} holds nothing more, and its pod stops");
        return Some(Plan::moving(ClusterAction::Wait, "StoppingBroker", message).removing(id));
    }
    match broker {
        Some(broker) if broker.replicas > 0 => {
            // The pod was removed before the broker was drained, or the broker got partitions since.
            let message = format!(
                "broker {id} was stopped and holds {} replicas: it is started again",
                broker.replicas
            );
            let to = ordinal.saturating_sub(seen.set.first).saturating_add(1);
            Some(Plan::moving(ClusterAction::Raise { to }, "BrokerHoldsReplicas", message).removing(id))
        }
        _ => {
            let message = format!("broker {id} is gone, and is forgotten");
            Some(
                Plan::moving(ClusterAction::Unregister { id, ordinal }, "ForgettingBroker", message)
                    .removing(id),
            )
        }
    }
}

fn scale_in(seen: &Observed, cluster: &ClusterView) -> Plan {
    if let Some(message) = too_few_brokers(seen, cluster) {
        return match seen.removing {
            // Cancel the drain. Otherwise the broker could neither be removed nor hold new replicas.
            Some(id) if cluster.broker(id).is_some_and(|broker| broker.draining) => {
                Plan::new(ClusterAction::Undrain { id }, Phase::Refused, "ScaleInRefused", message)
            }
            _ => Plan::new(ClusterAction::Wait, Phase::Refused, "ScaleInRefused", message),
        };
    }
    if let Some(message) = unknown_brokers(seen, cluster) {
        return remember(Plan::new(ClusterAction::Wait, Phase::Refused, "BrokersUnknown", message), seen);
    }
    let to = seen.set.replicas - 1;
    let id = seen.id_of(seen.end(to));
    let Some(broker) = cluster.broker(id) else {
        let message = format!("no broker {id} is known to the cluster, so its pod goes");
        return Plan::moving(ClusterAction::Lower { to, id }, "RemovingBroker", message).removing(id);
    };
    if seen.removing != Some(id)
        && let Some(plan) = await_drain(seen, cluster, broker)
    {
        return plan;
    }
    if !broker.draining || seen.removing != Some(id) {
        let message = format!("broker {id} is drained: {} replicas are to move", broker.replicas);
        return Plan::moving(ClusterAction::Drain { id }, "Draining", message).removing(id);
    }
    if let Some(message) = stop_obstacle(seen, id) {
        return Plan::new(ClusterAction::Wait, Phase::Refused, "DataSetAside", message).removing(id);
    }
    draining(broker, to)
}

/// Explains why a broker without replicas must stay.
fn stop_obstacle(seen: &Observed, id: i32) -> Option<String> {
    match &seen.set_aside {
        SetAside::Data(sentence) => Some(format!("broker {id} stays: {sentence}")),
        SetAside::Unknown if seen.deletes_volumes => Some(format!(
            "broker {id} is down, and its volumes may hold data that was set aside: start it, or set spec.volumes to Retain"
        )),
        SetAside::Unknown | SetAside::Nothing => None,
    }
}

fn draining(broker: &BrokerView, to: i32) -> Plan {
    let (id, left) = (broker.id, broker.replicas);
    if left == 0 {
        let message = format!("broker {id} holds nothing more, and is stopped");
        return Plan::moving(ClusterAction::Lower { to, id }, "RemovingBroker", message).removing(id);
    }
    if broker.stuck > 0 {
        let message = format!(
            "broker {id} holds {left} replicas, of which {} cannot leave it: the other brokers have these partitions already, these \
             have no leader to copy from, or their topics are deleted and not yet purged",
            broker.stuck
        );
        return Plan::new(ClusterAction::Wait, Phase::Refused, "DrainStuck", message).removing(id);
    }
    if broker.without_room > 0 {
        let message = format!(
            "broker {id} holds {left} replicas, of which {} fit on no other broker: enlarge the disks, delete data, or raise spec.brokers",
            broker.without_room
        );
        return Plan::new(ClusterAction::Wait, Phase::Refused, "NoRoom", message).removing(id);
    }
    Plan::moving(ClusterAction::Wait, "Draining", format!("broker {id} is drained: {left} replicas are left"))
        .removing(id)
}

/// Explains why it is not certain which pod runs which broker. If the ids differ from the expected ones, the
/// operator would stop the wrong pod, with all its records.
fn unknown_brokers(seen: &Observed, cluster: &ClusterView) -> Option<String> {
    let last = seen.end(seen.set.replicas);
    let stay = seen.set.first..seen.end(seen.desired);
    let ready = seen.ready.iter().copied().filter(|ordinal| (stay.end..last).contains(ordinal));
    let ordinal = stay.clone().chain(ready).find(|ordinal| cluster.broker(seen.id_of(*ordinal)).is_none())?;
    Some(format!(
        "pod {ordinal} should run broker {}, and the cluster knows no such broker: wait until it has registered; if brokers' ids are not \
         their pods' numbers and {}, make a Cluster with another spec.brokerIdOffset",
        seen.id_of(ordinal),
        seen.id_offset
    ))
}

/// Explains why the requested number of brokers is too small.
fn too_few_brokers(seen: &Observed, cluster: &ClusterView) -> Option<String> {
    if seen.desired < 1 {
        return Some(format!("spec.brokers is {}: at least one broker has to stay", seen.desired));
    }
    // Brokers that this resource does not manage count too, if they can take replicas.
    let ours = seen.set.first..seen.end(seen.set.replicas);
    let others = cluster.brokers.iter().filter(|broker| {
        !broker.fenced
            && !broker.draining
            && Some(broker.id) != seen.removing
            && !ours.contains(&seen.ordinal_of(broker.id))
    });
    let left = i32::try_from(others.count()).unwrap_or(i32::MAX).saturating_add(seen.desired);
    (left < seen.largest_factor).then(|| {
        format!(
            "{left} brokers would be left, and a topic has {} replicas of each partition: set spec.brokers to at least {}, or lower the \
             factor with `thalweg topic reassign`",
            seen.largest_factor,
            seen.largest_factor - (left - seen.desired)
        )
    })
}

fn check_settled(seen: &Observed, cluster: &ClusterView) -> Plan {
    let wanted = seen.set.first..seen.end(seen.desired);
    let absent = wanted.filter(|ordinal| cluster.broker(seen.id_of(*ordinal)).is_none_or(|one| one.fenced));
    let absent = absent.count();
    if absent > 0 {
        let message = format!("{absent} of {} brokers are not there yet", seen.desired);
        return Plan::moving(ClusterAction::Wait, "WaitingForBrokers", message);
    }
    let degraded = |reason, message| Plan::new(ClusterAction::Wait, Phase::Degraded, reason, message);
    if let Some((reason, message)) = unavailable(cluster) {
        return degraded(reason, message);
    }
    if seen.progressing {
        if seen.moving > 0 || cluster.under_replicated > 0 {
            let message = format!(
                "partitions move to the brokers that came: {} move, {} are not in sync everywhere",
                seen.moving, cluster.under_replicated
            );
            return Plan::moving(ClusterAction::Wait, "Balancing", message);
        }
        if let Some(plan) = await_quiet(seen) {
            return plan;
        }
    }
    if cluster.under_replicated > 0 {
        let message = format!("{} partitions have replicas that are not in sync", cluster.under_replicated);
        return degraded("UnderReplicated", message + &stopped_broker(cluster));
    }
    let message = format!("{} brokers serve", seen.desired);
    Plan::new(ClusterAction::Wait, Phase::Done, "AsWanted", message)
}

/// The reason and the message, if the cluster cannot serve some calls.
pub(super) fn unavailable(cluster: &ClusterView) -> Option<(&'static str, String)> {
    if cluster.offline > 0 {
        let message = format!("{} partitions have no leader{}", cluster.offline, stopped_broker(cluster));
        return Some(("OfflinePartitions", message));
    }
    let message = "no controller leads: nothing about topics and brokers can change";
    (cluster.controller_leader == 0).then(|| ("NoController", message.to_owned()))
}

/// The end of a message that names a broker that holds replicas and does not run. Empty if there is none.
fn stopped_broker(cluster: &ClusterView) -> String {
    let stopped = cluster.brokers.iter().rfind(|broker| broker.fenced && broker.replicas > 0);
    stopped.map_or_else(String::new, |broker| {
        format!("; broker {} holds {} replicas and does not run", broker.id, broker.replicas)
    })
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
