//! Reconciles Cluster resources: reads the state, calls [`decide`], and executes the step.

use super::observe::{claims, is_ready, mounts, ordinals, set_view};
use super::plan::{ClusterAction, Observed, Phase, Plan, decide, unavailable};
use crate::context::{Context, FIELD_MANAGER, ReconcileError, Reconciled, now};
use crate::crd::{
    Cluster, ClusterStatus, ConditionStatus, NewCondition, VolumePolicy, keep_message, seconds, set_condition,
};
use crate::metrics::Outcome;
use crate::thalweg::{CallError, ClusterApi, ClusterView, Connect, SetAside};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use std::sync::Arc;
use thalweg_types::ErrorCode;

const READY: &str = "Ready";
const PROGRESSING: &str = "Progressing";
const AVAILABLE: &str = "Available";

/// Takes the next step towards the requested brokers, and updates the status.
pub async fn reconcile<C: Connect>(
    cluster: Arc<Cluster>,
    context: Arc<Context<C>>,
) -> Result<Action, ReconcileError> {
    context.run_reconciliation(cluster.as_ref(), reconcile_one(&cluster, &context)).await
}

async fn reconcile_one<C: Connect>(
    cluster: &Cluster,
    context: &Context<C>,
) -> Result<Reconciled, ReconcileError> {
    if cluster.meta().deletion_timestamp.is_some() {
        // Brokers, records and volumes stay. The resource only describes the number of brokers; it does not
        // own them.
        return Ok(Reconciled { outcome: Outcome::Ready, requeue_after: None });
    }
    let namespace = cluster.namespace().ok_or(ReconcileError::Missing("namespace"))?;
    let reconciler = Reconciler {
        cluster,
        context,
        api: Api::namespaced(context.client.clone(), &namespace),
        sets: Api::namespaced(context.client.clone(), &namespace),
        pods: Api::namespaced(context.client.clone(), &namespace),
        claims: Api::namespaced(context.client.clone(), &namespace),
    };
    reconciler.step().await
}

struct Reconciler<'a, C: Connect> {
    cluster: &'a Cluster,
    context: &'a Context<C>,
    api: Api<Cluster>,
    sets: Api<StatefulSet>,
    pods: Api<Pod>,
    claims: Api<PersistentVolumeClaim>,
}

/// What the Thalweg cluster answered.
struct ClusterState<T> {
    link: T,
    view: ClusterView,
    moving: usize,
    largest_factor: i32,
    drain_obstacle: Option<String>,
    set_aside: SetAside,
}

impl<C: Connect> Reconciler<'_, C> {
    async fn step(&self) -> Result<Reconciled, ReconcileError> {
        let mut status = self.cluster.status.clone().unwrap_or_default();
        let set_name = &self.cluster.spec.stateful_set.name;
        // Resolve the references.
        if let Some(other) = self.older_duplicate() {
            let message = format!(
                "the Cluster {other} looks after StatefulSet {set_name} already: delete one of the two"
            );
            return self.refuse(status, "StatefulSetTaken", message).await;
        }
        let Some(set) = self.sets.get_opt(set_name).await? else {
            let message =
                format!("there is no StatefulSet {set_name} in this namespace: see spec.statefulSet");
            return self.refuse(status, "StatefulSetNotFound", message).await;
        };
        let Some(desired) = self.cluster.spec.brokers else {
            self.set_brokers(set_view(&set).replicas.max(1)).await?;
            return Ok(self.done(Phase::Moving));
        };
        let answer = self.query_cluster(&set, desired, &status).await;
        if let (Ok(answer), Some(before)) = (&answer, &status.cluster_id)
            && !answer.view.continues(before)
        {
            // The answers of another cluster say nothing about the brokers that run here.
            let message = format!(
                "the brokers are of cluster {before}, and spec.bootstrap leads to cluster {}: correct it; if the cluster was set up \
                 again, create the Cluster resource again",
                answer.view.id
            );
            return self.refuse(status, "OtherCluster", message).await;
        }
        let seen = self.observe(&set, desired, &status, answer.as_ref()).await?;
        // Plan the next step.
        let plan = decide(&seen);
        self.fill_status(&mut status, &seen, &plan);
        if let ClusterAction::Undrain { .. } = plan.action {
            // Keep the broker's id until the drain is cancelled.
            status.draining_broker = seen.removing;
        }
        // Store the id of the broker that is being removed before anything is done to it.
        self.write(&status).await?;
        // Execute the step.
        if plan.action != ClusterAction::Wait {
            tracing::info!(cluster = self.cluster.name_any(), act = ?plan.action, reason = plan.reason, "step");
        }
        let link = answer.as_ref().ok().map(|answer| &answer.link);
        if self.act(&set, link, plan.action).await? {
            status.draining_broker = None;
            status.draining_replicas_left = None;
            self.write(&status).await?;
        }
        match (answer, plan.action) {
            (Err(error), ClusterAction::Wait) => Err(error.into()),
            _ => Ok(self.done(plan.phase)),
        }
    }

    /// Sets `spec.brokers`, without which an autoscaler cannot read the resource. Fails if the resource has changed.
    async fn set_brokers(&self, brokers: i32) -> Result<(), ReconcileError> {
        let patch = json!({"metadata": {"resourceVersion": self.cluster.resource_version()}, "spec": {"brokers": brokers}});
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        self.api.patch(&self.cluster.name_any(), &params, &Patch::Merge(patch)).await?;
        Ok(())
    }

    /// Asks the cluster for its state. If it does not answer, the next call connects again.
    async fn query_cluster(
        &self,
        set: &StatefulSet,
        desired: i32,
        status: &ClusterStatus,
    ) -> Result<ClusterState<C::Link>, CallError> {
        let spec = &self.cluster.spec;
        let asked = async {
            let link = self.context.link(&spec.bootstrap).await?;
            let view = link.cluster().await?;
            let moving = link.moving().await?;
            let set = set_view(set);
            let fewer = set.replicas > desired;
            let largest_factor = if fewer { link.largest_factor().await? } else { 0 };
            let last = set.first.saturating_add(set.replicas - 1).saturating_add(spec.broker_id_offset);
            let mut drain_obstacle = None;
            if fewer && status.draining_broker.is_none() {
                let unknown = |error: CallError| {
                    Some(format!("the cluster does not say whether its data fits: {error}"))
                };
                drain_obstacle = link.drain_obstacle(last).await.unwrap_or_else(unknown);
            }
            let is_empty = view.broker(last).is_some_and(|broker| broker.replicas == 0);
            let set_aside = if fewer && is_empty { link.set_aside(last).await? } else { SetAside::Nothing };
            Ok(ClusterState { link, view, moving, largest_factor, drain_obstacle, set_aside })
        };
        let answer: Result<_, CallError> = asked.await;
        if answer.is_err() {
            self.context.connect.forget(&spec.bootstrap);
        }
        answer
    }

    async fn observe(
        &self,
        set: &StatefulSet,
        desired: i32,
        status: &ClusterStatus,
        answer: Result<&ClusterState<C::Link>, &CallError>,
    ) -> Result<Observed, ReconcileError> {
        let view = set_view(set);
        let pods = self.pods.list(&ListParams::default().labels(&view.selector)).await?.items;
        let before = status.conditions.iter().find(|condition| condition.type_ == PROGRESSING);
        Ok(Observed {
            desired,
            one_at_a_time: self.cluster.spec.one_at_a_time,
            id_offset: self.cluster.spec.broker_id_offset,
            pods: ordinals(&set.name_any(), &pods),
            ready: ordinals(&set.name_any(), pods.iter().filter(|pod| is_ready(pod))),
            set: view,
            moving: answer.map_or(0, |answer| answer.moving),
            largest_factor: answer.map_or(0, |answer| answer.largest_factor),
            drain_obstacle: answer.ok().and_then(|answer| answer.drain_obstacle.clone()),
            set_aside: answer.map_or(SetAside::Unknown, |answer| answer.set_aside.clone()),
            deletes_volumes: matches!(self.cluster.spec.volumes, VolumePolicy::Delete),
            cluster: answer.map(|answer| answer.view.clone()).map_err(ToString::to_string),
            removing: status.draining_broker,
            pods_before: status.brokers.unwrap_or(0),
            progressing: before.is_none_or(|condition| condition.status != ConditionStatus::False),
            quiet_since: status.quiet_since.as_deref().and_then(|since| since.parse().ok()),
            quiet: self.context.pace.quiet,
            now: now(),
        })
    }

    /// An older resource for the same StatefulSet.
    fn older_duplicate(&self) -> Option<String> {
        let age = |one: &Cluster| (one.creation_timestamp().map(|time| time.0), one.name_any());
        let all = (self.context.clusters)();
        let same = all.iter().filter(|other| {
            other.uid() != self.cluster.uid()
                && other.namespace() == self.cluster.namespace()
                && other.spec.stateful_set == self.cluster.spec.stateful_set
                && age(other) < age(self.cluster)
        });
        same.min_by_key(|other| age(other)).map(|other| other.name_any())
    }

    async fn refuse(
        &self,
        mut status: ClusterStatus,
        reason: &'static str,
        message: String,
    ) -> Result<Reconciled, ReconcileError> {
        self.conditions(&mut status, Phase::Refused, reason, &message, None);
        self.write(&status).await?;
        Ok(self.done(Phase::Refused))
    }

    fn done(&self, phase: Phase) -> Reconciled {
        let outcome = match phase {
            Phase::Done => Outcome::Ready,
            Phase::Moving | Phase::Degraded => Outcome::Waiting,
            Phase::Refused => Outcome::Refused,
            Phase::Unknown => Outcome::Failed,
        };
        // Kubernetes sends no event when a partition loses its leader, so the status needs frequent checks.
        let pace = self.context.pace;
        Reconciled { outcome, requeue_after: Some(pace.step.min(pace.resync)) }
    }

    /// Writes the observed state and the plan into the status.
    fn fill_status(&self, status: &mut ClusterStatus, seen: &Observed, plan: &Plan) {
        let count = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
        status.brokers = Some(seen.pods_to_remember());
        status.selector = Some(seen.set.selector.clone());
        status.draining_broker = plan.removing;
        status.quiet_since = plan.quiet_since.map(seconds);
        let cluster = seen.cluster.as_ref().ok();
        if let Some(cluster) = cluster {
            let ours = seen.set.first..seen.set.first.saturating_add(seen.set.replicas);
            let alive =
                cluster.brokers.iter().filter(|one| !one.fenced && ours.contains(&seen.ordinal_of(one.id)));
            status.ready_brokers = i32::try_from(alive.count()).ok();
            status.cluster_id = Some(cluster.id.clone());
            status.controller_leader = i64::try_from(cluster.controller_leader).ok();
            status.under_replicated_partitions = Some(count(cluster.under_replicated));
            status.offline_partitions = Some(count(cluster.offline));
            status.moving_partitions = i32::try_from(seen.moving).ok();
        }
        let removed = plan.removing.and_then(|id| cluster?.broker(id));
        status.draining_replicas_left = removed.map(|broker| count(broker.replicas));
        self.conditions(status, plan.phase, plan.reason, &plan.message, cluster);
    }

    fn conditions(
        &self,
        status: &mut ClusterStatus,
        phase: Phase,
        reason: &str,
        message: &str,
        cluster: Option<&ClusterView>,
    ) {
        let generation = self.cluster.metadata.generation;
        status.observed_generation = generation;
        let (ready, progressing) = match phase {
            Phase::Done => (ConditionStatus::True, ConditionStatus::False),
            Phase::Moving => (ConditionStatus::False, ConditionStatus::True),
            Phase::Refused | Phase::Degraded => (ConditionStatus::False, ConditionStatus::False),
            Phase::Unknown => (ConditionStatus::Unknown, ConditionStatus::Unknown),
        };
        let (available, why, sentence) = match cluster {
            None => {
                (ConditionStatus::Unknown, "ClusterUnreachable", "the cluster does not answer".to_owned())
            }
            Some(cluster) => match unavailable(cluster) {
                Some((reason, message)) => (ConditionStatus::False, reason, message),
                None => (ConditionStatus::True, "AllLed", "every partition has a leader".to_owned()),
            },
        };
        for (type_, status_, reason, message) in [
            (READY, ready, reason, message.to_owned()),
            (PROGRESSING, progressing, reason, message.to_owned()),
            (AVAILABLE, available, why, sentence),
        ] {
            let mut new = NewCondition { type_, status: status_, reason: reason.to_owned(), message };
            if phase == Phase::Unknown {
                new = keep_message(&status.conditions, new, generation);
            }
            set_condition(&mut status.conditions, new, generation, now());
        }
    }

    /// Updates the resource's status if it has changed.
    async fn write(&self, status: &ClusterStatus) -> Result<(), ReconcileError> {
        if self.cluster.status.as_ref() == Some(status) {
            return Ok(());
        }
        let name = self.cluster.name_any();
        let patch = json!({
            "apiVersion": Cluster::api_version(&()),
            "kind": Cluster::kind(&()),
            "metadata": {"name": name},
            "status": status,
        });
        self.api
            .patch_status(&name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(patch))
            .await?;
        Ok(())
    }

    /// Executes one step. Returns whether the removal of a broker is complete.
    async fn act(
        &self,
        set: &StatefulSet,
        link: Option<&C::Link>,
        action: ClusterAction,
    ) -> Result<bool, ReconcileError> {
        match (action, link) {
            (ClusterAction::Raise { to }, _) => self.scale(set, to).await?,
            (ClusterAction::Lower { to, id }, Some(link)) => {
                // The cluster's description may be outdated, even if it does not contain the broker. The
                // answer to `drain` is current.
                match link.drain(id, false).await {
                    Ok(0) => self.scale(set, to).await?,
                    Ok(left) => tracing::warn!(broker = id, left, "the broker is not empty and is kept"),
                    Err(error) if error.code == Some(ErrorCode::UnknownBroker) => self.scale(set, to).await?,
                    Err(error) => return Err(error.into()),
                }
            }
            (ClusterAction::Drain { id }, Some(link)) => drop(link.drain(id, false).await?),
            (ClusterAction::Undrain { id }, Some(link)) => drop(link.drain(id, true).await?),
            (ClusterAction::Unregister { id, ordinal }, Some(link)) => {
                link.unregister(id).await?;
                return match self.cluster.spec.volumes {
                    VolumePolicy::Retain => Ok(true),
                    VolumePolicy::Delete => self.delete_volumes(set, ordinal).await,
                };
            }
            (ClusterAction::Wait, _) | (_, None) => {}
        }
        Ok(false)
    }

    /// Sets the number of replicas. Fails if the StatefulSet has changed since it was read.
    async fn scale(&self, set: &StatefulSet, to: i32) -> Result<(), ReconcileError> {
        let patch =
            json!({"metadata": {"resourceVersion": set.resource_version()}, "spec": {"replicas": to}});
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        self.sets.patch_scale(&set.name_any(), &params, &Patch::Merge(patch)).await?;
        tracing::info!(statefulset = set.name_any(), replicas = to, "scaled");
        Ok(())
    }

    /// Deletes the volume claims of a removed pod. Returns whether all are gone. A claim that a pod mounts is
    /// kept.
    async fn delete_volumes(&self, set: &StatefulSet, ordinal: i32) -> Result<bool, ReconcileError> {
        let claims = claims(set, ordinal);
        if claims.is_empty() {
            return Ok(true);
        }
        let pods = self.pods.list(&ListParams::default()).await?.items;
        let mut all = true;
        for claim in claims {
            let Some(found) = self.claims.get_opt(&claim).await? else { continue };
            if let Some(pod) = pods.iter().find(|pod| mounts(pod, &claim)) {
                tracing::warn!(
                    claim,
                    pod = pod.name_any(),
                    "the claim is mounted and is kept until it is not"
                );
                all = false;
                continue;
            }
            // Delete only this claim, not one that was created since with the same name.
            let preconditions =
                Preconditions { uid: found.uid(), resource_version: found.resource_version() };
            let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
            match self.claims.delete(&claim, &params).await {
                Ok(_) => tracing::info!(claim, "deleted with its broker"),
                Err(error) if crate::context::api_code(&error) == Some(404) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(all)
    }
}
