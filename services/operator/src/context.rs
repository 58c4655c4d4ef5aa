//! What the reconcilers share: clients, settings, and the pauses after failures.

use crate::crd::{Cluster, Topic, User};
use crate::metrics::{Metrics, Outcome};
use crate::status::StatusReason;
use crate::thalweg::{CallError, ClusterView, Connect};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::{Client, Resource, ResourceExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::backoff::doubled;
use tokio::time::{Instant, timeout};

/// The field manager for server-side apply.
pub(crate) const FIELD_MANAGER: &str = "thalweg-operator";
/// The pause after the first failure. The pause doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause after a failure.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Timeout for one reconciliation. Much longer than all calls to Thalweg together, so that only a hanging
/// call to Kubernetes reaches it.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(120);

/// How often resources are reconciled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReconcileIntervals {
    /// Interval between reconciliations of a resource without changes. A change made outside of Kubernetes is
    /// noticed after this time at the latest.
    pub resync: Duration,
    /// Interval while a change is in progress.
    pub step: Duration,
    /// How long no partition may move before new brokers count as balanced. The controllers check for moves
    /// every second.
    pub quiet: Duration,
}

impl Default for ReconcileIntervals {
    fn default() -> ReconcileIntervals {
        ReconcileIntervals {
            resync: Duration::from_secs(60),
            step: Duration::from_secs(3),
            quiet: Duration::from_secs(10),
        }
    }
}

/// Lists all known resources of a kind.
pub type Listing<K> = Arc<dyn Fn() -> Vec<Arc<K>> + Send + Sync>;

/// What the reconcilers need.
pub struct Context<C> {
    /// The client for Kubernetes.
    pub client: Client,
    /// Connects to Thalweg clusters.
    pub connect: C,
    /// How often resources are reconciled.
    pub pace: ReconcileIntervals,
    /// All topics, to find two resources for the same topic.
    pub topics: Listing<Topic>,
    /// All users, to find two resources for the same user.
    pub users: Listing<User>,
    /// All clusters, to find two resources for the same StatefulSet.
    pub clusters: Listing<Cluster>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Whether topics and users wait until their cluster has been restored from a backup.
    pub awaits_restore: bool,
    failures: Mutex<BTreeMap<String, u32>>,
}

/// Why a reconciliation failed. It is tried again.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// A call to Kubernetes failed.
    #[error("kubernetes: {0}")]
    Kube(#[source] Box<kube::Error>),
    /// A call to the Thalweg cluster failed.
    #[error("thalweg: {0}")]
    Thalweg(#[from] CallError),
    /// The reconciliation took too long.
    #[error("not done within {RECONCILE_TIMEOUT:?}")]
    TooLong,
    /// The resource lacks a field.
    #[error("the resource has no {0}")]
    Missing(&'static str),
}

impl From<kube::Error> for ReconcileError {
    fn from(error: kube::Error) -> ReconcileError {
        ReconcileError::Kube(Box::new(error))
    }
}

impl ReconcileError {
    /// Whether another client changed the object at the same time. This is not a failure, and the
    /// reconciliation is tried again soon.
    pub fn is_conflict(&self) -> bool {
        matches!(self, ReconcileError::Kube(error) if api_code(error) == Some(409))
    }
}

/// The HTTP status of Kubernetes' answer.
pub(crate) fn api_code(error: &kube::Error) -> Option<u16> {
    match error {
        kube::Error::Api(status) => Some(status.code),
        _ => None,
    }
}

/// The result of a reconciliation that did not fail.
pub(crate) struct Reconciled {
    pub(crate) outcome: Outcome,
    /// When to reconcile again. `None`: only after a change.
    pub(crate) requeue_after: Option<Duration>,
}

impl<C: Connect> Context<C> {
    /// A context without any failures yet.
    pub fn new(
        client: Client,
        connect: C,
        pace: ReconcileIntervals,
        topics: Listing<Topic>,
        users: Listing<User>,
        clusters: Listing<Cluster>,
        metrics: Arc<Metrics>,
    ) -> Context<C> {
        Context {
            client,
            connect,
            pace,
            topics,
            users,
            clusters,
            metrics,
            awaits_restore: false,
            failures: Mutex::default(),
        }
    }

    /// Connects to a cluster.
    pub(crate) async fn link(&self, bootstrap: &[String]) -> Result<C::Link, CallError> {
        self.connect.connect(bootstrap).await
    }

    /// Refuses to change topics and users of a cluster that waits for a restore. A new topic would prevent it.
    pub(crate) fn check_restored(&self, cluster: &ClusterView) -> Result<(), StatusReason> {
        if cluster.restored_from.is_some() || !self.awaits_restore {
            return Ok(());
        }
        let message =
            "the operator runs with --await-restore, and the cluster has not been restored from a backup yet";
        Err(StatusReason::new("AwaitingRestore", message))
    }

    /// Runs a reconciliation, counts its outcome, and returns when the next one is due. Failures are tried
    /// again after 1 s to 60 s, refused resources at the next resync.
    pub(crate) async fn run_reconciliation<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        work: impl Future<Output = Result<Reconciled, ReconcileError>>,
    ) -> Result<Action, ReconcileError> {
        let begun = Instant::now();
        let result = timeout(RECONCILE_TIMEOUT, work).await.unwrap_or(Err(ReconcileError::TooLong));
        let (kind, resource) = (K::kind(&()), object.uid().unwrap_or_default());
        let outcome = result.as_ref().map_or(Outcome::Failed, |done| done.outcome);
        self.metrics.reconciled(&kind, &resource, outcome, begun.elapsed());
        let done = result?;
        self.failures.lock().remove(&resource);
        if done.requeue_after.is_none() {
            // The resource is being deleted, and no further reconciliation will come.
            self.metrics.forget(&kind, &resource);
        }
        Ok(done.requeue_after.map_or_else(Action::await_change, Action::requeue))
    }

    /// Removes everything about a deleted resource.
    pub(crate) fn forget<K: Resource<DynamicType = ()>>(&self, uid: &str) {
        self.failures.lock().remove(uid);
        self.metrics.forget(&K::kind(&()), uid);
    }

    /// When to try again after a failure.
    pub(crate) fn after_failure<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        error: &ReconcileError,
    ) -> Action {
        let (kind, name) = (K::kind(&()), object.name_any());
        let namespace = object.namespace().unwrap_or_default();
        if error.is_conflict() {
            tracing::debug!(%kind, namespace, name, "another client changed the resource; trying again");
            return Action::requeue(FIRST_PAUSE);
        }
        let failures = {
            let mut failures = self.failures.lock();
            let failures = failures.entry(object.uid().unwrap_or_default()).or_insert(0);
            *failures = failures.saturating_add(1);
            *failures
        };
        let pause = pause(failures);
        tracing::warn!(%kind, namespace, name, %error, failures, ?pause, "reconciliation failed");
        Action::requeue(pause)
    }
}

fn pause(failures: u32) -> Duration {
    doubled(FIRST_PAUSE, MAX_PAUSE, failures.saturating_sub(1))
}

/// The wall clock, for conditions.
pub(crate) fn now() -> Timestamp {
    Timestamp::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_minute() {
        let seconds: Vec<u64> = [1, 2, 3, 6, 7, 33, u32::MAX].map(|n| pause(n).as_secs()).to_vec();
        assert_eq!(seconds, [1, 2, 4, 32, 60, 60, 60]);
    }
}
