//! Reconciles Topic resources: reads the state, calls [`decide`], and applies the plan.

use super::plan::{Change, Decision, Plan, RecordedStatus, decide};
use super::validate::{DesiredTopic, older_duplicate, other_owner, topic_name, validate};
use crate::context::{Context, FIELD_MANAGER, ReconcileError, Reconciled, now};
use crate::crd::{
    ConditionStatus, DeletionPolicy, FINALIZER, NewCondition, Topic, TopicSpec, TopicStatus, keep_message,
    set_condition,
};
use crate::metrics::Outcome;
use crate::resource::{brokers_of, set_finalizer};
use crate::status::StatusReason;
use crate::thalweg::{CallError, ClusterApi, ClusterView, Connect, TopicView};
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use std::sync::Arc;
use thalweg_client::NewTopic;
use thalweg_types::ErrorCode;

/// Maximum number of pending changes in a status.
const MAX_PENDING: usize = 50;

/// Brings a topic to the requested state, or explains in the resource's status why that is not possible.
pub async fn reconcile<C: Connect>(
    topic: Arc<Topic>,
    context: Arc<Context<C>>,
) -> Result<Action, ReconcileError> {
    context.run_reconciliation(topic.as_ref(), reconcile_one(&topic, &context)).await
}

/// What to write into the status.
struct StatusUpdate {
    status: ConditionStatus,
    refusal: StatusReason,
    pending: Vec<String>,
    outcome: Outcome,
}

impl StatusUpdate {
    /// The topic is ready. The message includes its warnings.
    fn in_sync(name: &str, found: Option<&TopicView>) -> StatusUpdate {
        let mut message = format!("topic {name} is as asked for");
        for warning in found.iter().flat_map(|found| &found.warnings) {
            message = format!("{message}; warning: {warning}");
        }
        StatusUpdate {
            status: ConditionStatus::True,
            refusal: StatusReason::new("InSync", message),
            pending: Vec::new(),
            outcome: Outcome::Ready,
        }
    }

    fn refused(refusal: StatusReason) -> StatusUpdate {
        StatusUpdate {
            status: ConditionStatus::False,
            refusal,
            pending: Vec::new(),
            outcome: Outcome::Refused,
        }
    }

    fn unreachable(error: &CallError) -> StatusUpdate {
        let refusal = StatusReason::new("ClusterUnreachable", format!("{error}; it is tried again"));
        StatusUpdate {
            status: ConditionStatus::Unknown,
            refusal,
            pending: Vec::new(),
            outcome: Outcome::Failed,
        }
    }
}

async fn reconcile_one<C: Connect>(
    topic: &Topic,
    context: &Context<C>,
) -> Result<Reconciled, ReconcileError> {
    let namespace = topic.namespace().ok_or(ReconcileError::Missing("namespace"))?;
    let api: Api<Topic> = Api::namespaced(context.client.clone(), &namespace);
    if topic.meta().deletion_timestamp.is_some() {
        return delete(topic, &api, context).await;
    }
    let mut status = topic.status.clone().unwrap_or_default();
    status.topic_name = Some(topic_name(topic));
    let wanted = match validate(topic) {
        Ok(wanted) => wanted,
        Err(refusal) => {
            return write_status(topic, &api, context, status, StatusUpdate::refused(refusal)).await;
        }
    };
    let TopicSpec { cluster_ref, bootstrap, .. } = &topic.spec;
    let bootstrap = match brokers_of(&context.client, &namespace, cluster_ref, bootstrap).await? {
        Ok(bootstrap) => bootstrap,
        Err(refusal) => {
            return write_status(topic, &api, context, status, StatusUpdate::refused(refusal)).await;
        }
    };
    set_finalizer(topic, &api, FINALIZER, wanted.deletion_policy == DeletionPolicy::Delete).await?;
    match sync_topic(topic, context, &wanted, &bootstrap, &mut status).await {
        Ok(update) => write_status(topic, &api, context, status, update).await,
        Err(error) => {
            context.connect.forget(&bootstrap);
            write_status(topic, &api, context, status, StatusUpdate::unreachable(&error)).await?;
            Err(error.into())
        }
    }
}

/// Reads the topic, decides what to change, and applies it. Returns an error only if a retry may succeed.
async fn sync_topic<C: Connect>(
    topic: &Topic,
    context: &Context<C>,
    wanted: &DesiredTopic,
    bootstrap: &[String],
    status: &mut TopicStatus,
) -> Result<StatusUpdate, CallError> {
    let link = context.link(bootstrap).await?;
    let cluster = link.cluster().await?;
    if let Err(refusal) = context.check_restored(&cluster) {
        return Ok(StatusUpdate::refused(refusal));
    }
    if let Some(other) = older_duplicate(topic, &cluster.id, &(context.topics)()) {
        let why = format!(
            "the Topic {}/{} has the topic {} already: delete one of the two",
            other.namespace().unwrap_or_default(),
            other.name_any(),
            wanted.name
        );
        return Ok(StatusUpdate::refused(StatusReason::new("NameTaken", why)));
    }
    let found = link.topic(&wanted.name).await?;
    // A restore from a backup keeps the ids of topics, but not that of the cluster.
    let has_own_topic = found.as_ref().is_some_and(|found| status.topic_id.as_ref() == Some(&found.id));
    if cluster.restored_from.is_some() && (has_own_topic || status.cluster_id == cluster.restored_from) {
        status.cluster_id = Some(cluster.id.clone());
    }
    let known = RecordedStatus { topic_id: status.topic_id.clone(), cluster_id: status.cluster_id.clone() };
    let Decision { plan, changes } = decide(wanted, &known, &cluster.id, alive(&cluster), found.as_ref());
    let pending = changes.iter().take(MAX_PENDING).map(ToString::to_string).collect();
    match plan {
        Plan::Refuse(refusal) => {
            // Report the state of the topic only if it belongs to this resource.
            if let Some(found) = found.filter(|found| status.topic_id.as_deref() == Some(found.id.as_str())) {
                store_topic(status, &cluster, &found);
            }
            Ok(StatusUpdate { pending, ..StatusUpdate::refused(refusal) })
        }
        Plan::DryRun => {
            let mut message = format!("{} changes would be made: see status.pendingChanges", changes.len());
            if let Some(total) = new_total(&changes)
                && !wanted.forces_partitions
                && let Err(error) = link.check_growth(&wanted.name, total).await
            {
                message = format!("{message}; {}", explanation(wanted, &error));
            }
            let refusal = StatusReason::new("DryRun", message);
            Ok(StatusUpdate { pending, ..StatusUpdate::refused(refusal) })
        }
        Plan::Nothing => {
            if let Some(found) = &found {
                store_topic(status, &cluster, found);
            }
            Ok(StatusUpdate::in_sync(&wanted.name, found.as_ref()))
        }
        plan => {
            match apply(&link, wanted, &plan).await {
                Ok(()) => {}
                // Somebody else created the topic meanwhile, or the answer to an earlier attempt was lost.
                // The next reconciliation decides again.
                Err(error) if error.code == Some(ErrorCode::TopicAlreadyExists) => {
                    return Err(CallError { retriable: true, ..error });
                }
                Err(error) => match error.code {
                    Some(code) if !error.retriable => {
                        return Ok(StatusUpdate {
                            pending,
                            ..StatusUpdate::refused(StatusReason::from_code(
                                code,
                                &explanation(wanted, &error),
                            ))
                        });
                    }
                    _ => return Err(error),
                },
            }
            for change in &changes {
                tracing::info!(topic = wanted.name, cluster = cluster.id, %change, "changed");
            }
            let found = link.topic(&wanted.name).await?;
            if let Some(found) = &found {
                store_topic(status, &cluster, found);
            }
            // Use the same message as when nothing had to be done, so that the next reconciliation does not
            // change the status.
            Ok(StatusUpdate::in_sync(&wanted.name, found.as_ref()))
        }
    }
}

/// The number of partitions after the changes, if they add some.
fn new_total(changes: &[Change]) -> Option<i32> {
    changes.iter().find_map(|change| match change {
        Change::Partitions { to, .. } => Some(*to),
        _ => None,
    })
}

/// The message for a change that the cluster refuses. The remedy comes first, because a long message is cut.
fn explanation(wanted: &DesiredTopic, error: &CallError) -> String {
    match wanted.partitions {
        Some(total) if error.code == Some(ErrorCode::ForceRequired) => {
            format!("adding partitions needs spec.forcePartitions: {total}, because {error}")
        }
        _ => error.to_string(),
    }
}

fn alive(cluster: &ClusterView) -> usize {
    cluster.brokers.iter().filter(|broker| !broker.fenced).count()
}

async fn apply<T: ClusterApi>(link: &T, wanted: &DesiredTopic, plan: &Plan) -> Result<(), CallError> {
    match plan {
        Plan::Create => {
            let mut topic = NewTopic::new(wanted.name.clone());
            topic.partitions = wanted.partitions;
            topic.replication_factor = wanted.replication_factor;
            topic.configs = wanted.configs.clone();
            link.create_topic(topic).await
        }
        Plan::Alter { set, unset, grow } => {
            // If the partitions are refused, the configuration must not change either.
            if let Some(total) = grow
                && !wanted.forces_partitions
            {
                link.check_growth(&wanted.name, *total).await?;
            }
            if !set.is_empty() || !unset.is_empty() {
                link.configure_topic(&wanted.name, set.clone(), unset.clone()).await?;
            }
            match grow {
                Some(total) => link.grow_topic(&wanted.name, *total, wanted.forces_partitions).await,
                None => Ok(()),
            }
        }
        Plan::Nothing | Plan::DryRun | Plan::Refuse(_) => Ok(()),
    }
}

/// Stores the state of the topic in the status.
fn store_topic(status: &mut TopicStatus, cluster: &ClusterView, found: &TopicView) {
    status.cluster_id = Some(cluster.id.clone());
    status.topic_id = Some(found.id.clone());
    status.partitions = Some(found.partitions);
    status.replication_factor = Some(found.replication_factor);
}

/// Updates the resource's status if it has changed.
async fn write_status<C: Connect>(
    topic: &Topic,
    api: &Api<Topic>,
    context: &Context<C>,
    mut status: TopicStatus,
    update: StatusUpdate,
) -> Result<Reconciled, ReconcileError> {
    let StatusUpdate { status: holds, refusal, pending, outcome } = update;
    status.observed_generation = topic.metadata.generation;
    status.pending_changes = pending;
    let mut condition =
        NewCondition { type_: "Ready", status: holds, reason: refusal.reason, message: refusal.message };
    if outcome == Outcome::Failed {
        condition = keep_message(&status.conditions, condition, topic.metadata.generation);
    }
    set_condition(&mut status.conditions, condition, topic.metadata.generation, now());
    // Write the status only if it has changed.
    let before = topic.status.as_ref();
    if before != Some(&status) {
        let changed = before.and_then(|before| before.conditions.first()) != status.conditions.first();
        if changed && outcome == Outcome::Refused {
            let condition = &status.conditions[0];
            tracing::warn!(
                topic = status.topic_name,
                namespace = topic.namespace(),
                resource = topic.name_any(),
                reason = condition.reason,
                message = condition.message,
                "refused"
            );
        }
        let patch = json!({
            "apiVersion": Topic::api_version(&()),
            "kind": Topic::kind(&()),
            "metadata": {"name": topic.name_any()},
            "status": status,
        });
        let params = PatchParams::apply(FIELD_MANAGER).force();
        api.patch_status(&topic.name_any(), &params, &Patch::Apply(patch)).await?;
    }
    Ok(Reconciled { outcome, requeue_after: Some(context.pace.resync) })
}

/// The resource is being deleted. First deletes the topic, if the policy says so and the topic belongs to
/// this resource.
async fn delete<C: Connect>(
    topic: &Topic,
    api: &Api<Topic>,
    context: &Context<C>,
) -> Result<Reconciled, ReconcileError> {
    if topic.finalizers().iter().any(|finalizer| finalizer == FINALIZER) {
        if topic.spec.deletion_policy == DeletionPolicy::Delete
            && let Some(id) = topic.status.as_ref().and_then(|status| status.topic_id.clone())
        {
            let namespace = topic.namespace().unwrap_or_default();
            let all = (context.topics)();
            let other_owner = other_owner(topic, &id, &all);
            let TopicSpec { cluster_ref, bootstrap, .. } = &topic.spec;
            let outcome = match brokers_of(&context.client, &namespace, cluster_ref, bootstrap).await? {
                _ if other_owner.is_some() => {
                    let other = other_owner.map(ResourceExt::name_any);
                    tracing::warn!(
                        topic = topic_name(topic),
                        id,
                        other,
                        "another resource owns the topic, so it is kept"
                    );
                    Ok(())
                }
                Ok(bootstrap) => delete_topic(topic, context, &bootstrap, &id).await,
                Err(refusal) => Err(CallError { code: None, retriable: true, message: refusal.message }),
            };
            if let Err(error) = outcome {
                let status = topic.status.clone().unwrap_or_default();
                let message = format!(
                    "the topic is not deleted yet: {error}; to let it stay, set spec.deletionPolicy to Retain"
                );
                let refusal = StatusReason::new("DeletionBlocked", message);
                let update = StatusUpdate { outcome: Outcome::Failed, ..StatusUpdate::refused(refusal) };
                write_status(topic, api, context, status, update).await?;
                return Err(error.into());
            }
        }
        match set_finalizer(topic, api, FINALIZER, false).await {
            Err(ReconcileError::Kube(error)) if crate::context::api_code(&error) == Some(404) => {}
            outcome => outcome?,
        }
    }
    Ok(Reconciled { outcome: Outcome::Ready, requeue_after: None })
}

async fn delete_topic<C: Connect>(
    topic: &Topic,
    context: &Context<C>,
    bootstrap: &[String],
    id: &str,
) -> Result<(), CallError> {
    let name = topic_name(topic);
    let delete = async {
        let link = context.link(bootstrap).await?;
        // A topic with the same name but another id, or in another cluster, does not belong to this resource.
        match link.topic(&name).await? {
            Some(found) if found.id == id => {
                link.delete_topic(&name).await?;
                tracing::info!(topic = name, id, "deleted with its resource");
            }
            _ => tracing::warn!(topic = name, id, "the topic of a deleted resource is already gone"),
        }
        Ok(())
    };
    let outcome: Result<(), CallError> = delete.await;
    if outcome.is_err() {
        context.connect.forget(bootstrap);
    }
    outcome
}
