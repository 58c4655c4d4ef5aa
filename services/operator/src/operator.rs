//! Runs the controllers for topics, users and clusters while this operator holds the lease.

use crate::context::{Context, ReconcileError, ReconcileIntervals};
use crate::crd::{Cluster, Topic, User};
use crate::lease::{Election, LeaseConfig};
use crate::metrics::Metrics;
use crate::ownership::{self, OfCluster};
use crate::thalweg::{Connect, SdkConnect};
use crate::{cluster, topic, user};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::ListParams;
use kube::runtime::controller::{self, Controller};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{WatchStreamExt, reflector, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::{Tls, Token};
use thalweg_runtime::observe::{MetricSource, Registry};
use thalweg_runtime::{Shutdown, Supervisor, SupervisorError};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Number of resources of one kind that are reconciled at the same time.
const CONCURRENCY: u16 = 16;
/// How long running reconciliations may take after a shutdown.
const DRAIN: Duration = Duration::from_secs(15);
/// Pause before Kubernetes is asked again whether the operator can work.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long an operator waits at its start for the list of StatefulSets that name other operators.
const OWNERS_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay between a change of a resource and its reconciliation. Writing a status is a change too. Without the
/// delay, a status whose counts change every time would be reconciled without a pause.
const DEBOUNCE: Duration = Duration::from_millis(500);

/// Where the operator watches resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// In all namespaces.
    All,
    /// In one namespace.
    Namespace(String),
}

/// Settings of an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorConfig {
    /// The operator's name, unique among operators.
    pub identity: String,
    /// Where the operator watches resources.
    pub scope: Scope,
    /// How often resources are checked.
    pub pace: ReconcileIntervals,
    /// The lease for leader election. Without one, no other operator may run.
    pub lease: Option<LeaseConfig>,
    /// Whether topics and users wait until their cluster has been restored from a backup.
    pub awaits_restore: bool,
}

/// Why an operator stopped.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// No way to reach Kubernetes was found: there is no kubeconfig, and the process does not run in a pod.
    #[error("kubernetes cannot be reached: {0}")]
    NoKubernetes(String),
    /// Another operator may be active now, so this one must stop.
    #[error("the lease {0} is lost; another operator may have it")]
    LeaseLost(String),
    /// A task failed.
    #[error(transparent)]
    Died(#[from] SupervisorError),
}

/// A connection to the API server.
#[derive(Clone)]
pub struct Kubernetes {
    pub(crate) client: Client,
}

impl fmt::Debug for Kubernetes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kubernetes").finish_non_exhaustive()
    }
}

impl Kubernetes {
    /// Connects with a kubeconfig file. Without one, uses KUBECONFIG, `~/.kube/config`, or the service
    /// account of the pod.
    pub fn find(kubeconfig: Option<&Path>) -> BoxFuture<'_, Result<Kubernetes, OperatorError>> {
        // The future is boxed, so that it is compiled in this crate and not in each caller.
        Box::pin(Kubernetes::find_inner(kubeconfig))
    }

    async fn find_inner(kubeconfig: Option<&Path>) -> Result<Kubernetes, OperatorError> {
        let failed = |error: &dyn fmt::Display| OperatorError::NoKubernetes(error.to_string());
        let config = match kubeconfig {
            Some(file) => {
                let file = kube::config::Kubeconfig::read_from(file).map_err(|error| failed(&error))?;
                let options = kube::config::KubeConfigOptions::default();
                kube::Config::from_custom_kubeconfig(file, &options).await.map_err(|error| failed(&error))?
            }
            None => kube::Config::infer().await.map_err(|error| failed(&error))?,
        };
        let client = Client::try_from(config).map_err(|error| failed(&error))?;
        Ok(Kubernetes { client })
    }

    /// Uses an existing client.
    pub fn through(client: Client) -> Kubernetes {
        Kubernetes { client }
    }

    /// The namespace of the pod, or of the KUBECONFIG's context.
    pub fn namespace(&self) -> &str {
        self.client.default_namespace()
    }
}

/// An operator. It is active while it holds the lease.
pub struct Operator<C> {
    config: OperatorConfig,
    client: Client,
    connect: C,
    metrics: Arc<Metrics>,
    works: watch::Sender<bool>,
}

impl Operator<SdkConnect> {
    /// An operator that reaches Thalweg clusters with the SDK. `tls` encrypts these connections, and `token`
    /// tells the brokers who the operator is.
    pub fn new(
        config: OperatorConfig,
        kubernetes: Kubernetes,
        tls: Option<Tls>,
        token: Option<Token>,
    ) -> Operator<SdkConnect> {
        Operator::with(config, kubernetes, SdkConnect::new(tls, token))
    }
}

impl<C: Connect> Operator<C> {
    /// An operator that reaches Thalweg clusters through `connect`.
    pub fn with(config: OperatorConfig, kubernetes: Kubernetes, connect: C) -> Operator<C> {
        let works = watch::Sender::new(false);
        Operator { config, client: kubernetes.client, connect, metrics: Arc::default(), works }
    }

    /// Waits until this operator could work: it holds the lease, or waits for another operator that does.
    /// During a rolling update, an operator that cannot reach Kubernetes or lacks permissions must not
    /// replace a working one.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut works = self.works.subscribe();
        async move {
            if works.wait_for(|works| *works).await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Registers the operator's metrics.
    pub fn observe(&self, registry: &Registry) {
        registry.add("operator", &self.config.identity, Arc::clone(&self.metrics) as Arc<dyn MetricSource>);
    }

    /// Runs until the shutdown.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, Result<(), OperatorError>> {
        // The future is boxed, so that it is compiled in this crate and not in each caller.
        Box::pin(self.run_inner(shutdown))
    }

    async fn run_inner(self, shutdown: Shutdown) -> Result<(), OperatorError> {
        let Some(lease) = self.config.lease.clone() else {
            return self.act(shutdown, Shutdown::new()).await;
        };
        let name = format!("{}/{}", lease.namespace, lease.name);
        let mut election = Election::new(self.client.clone(), lease).report_to(self.works.clone());
        tracing::info!(lease = name, identity = self.config.identity, "waiting for the lease");
        if !election.acquire(&shutdown).await {
            return Ok(());
        }
        // The lease is released only after all work has ended, and all work ends when the lease is lost.
        let acting = shutdown.child();
        let (stopped, lost) = (Shutdown::new(), Shutdown::new());
        let (metrics, act) = (Arc::clone(&self.metrics), self.act(acting.clone(), lost.clone()));
        let keep = async {
            let kept = election.keep(&stopped).await;
            if !kept {
                lost.trigger();
            }
            acting.trigger();
            kept
        };
        let act = async {
            let outcome = act.await;
            stopped.trigger();
            outcome
        };
        let (outcome, kept) = tokio::join!(act, keep);
        metrics.leads(false);
        if kept { outcome } else { Err(OperatorError::LeaseLost(name)) }
    }

    /// Reconciles until the shutdown, then finishes running reconciliations. Ends at once if the lease is
    /// lost.
    async fn act(self, shutdown: Shutdown, lost: Shutdown) -> Result<(), OperatorError> {
        tracing::info!(identity = self.config.identity, scope = ?self.config.scope, "acting");
        self.metrics.leads(true);
        // Without a lease, nothing has shown yet that Kubernetes answers, so check it.
        let unchecked_api =
            self.config.lease.is_none().then(|| api::<Topic>(&self.client, &self.config.scope));
        let topics = controller::<Topic>(&self.client, &self.config);
        let clusters = controller::<Cluster>(&self.client, &self.config);
        let users = controller::<User>(&self.client, &self.config);
        let (topic_store, user_store, cluster_store) = (topics.store(), users.store(), clusters.store());
        let sets: Api<StatefulSet> = api(&self.client, &self.config.scope);
        let of_set = {
            let store = cluster_store.clone();
            move |set: StatefulSet| clusters_of(&store, &set)
        };
        let clusters = clusters.watches(sets.clone(), watcher::Config::default(), of_set);
        let mut context = Context::new(
            self.client,
            self.connect,
            self.config.pace,
            Arc::new(move || topic_store.state()),
            Arc::new(move || user_store.state()),
            Arc::new(move || cluster_store.state()),
            Arc::clone(&self.metrics),
        );
        context.awaits_restore = self.config.awaits_restore;
        let context = Arc::new(context);
        let tasks = Supervisor::new(shutdown.clone());
        if let Some(topics) = unchecked_api {
            let (stop, works) = (shutdown.clone(), self.works);
            tasks.spawn("first look", async move {
                tokio::select! {
                    () = wait_for_api(&topics) => { works.send_replace(true); }
                    () = stop.triggered() => {}
                }
            });
        }
        let (store, writer) = reflector::store();
        let labelled = watcher(sets, watcher::Config::default().labels(ownership::LABEL)).default_backoff();
        let labelled = labelled.reflect(writer).take_until(triggered(&shutdown));
        tasks.spawn("owners", labelled.for_each(async |_| {}));
        tokio::select! {
            listed = timeout(OWNERS_TIMEOUT, store.wait_until_ready()) => if listed.is_err() {
                tracing::warn!("StatefulSets cannot be listed, so other operators are not noticed");
            },
            () = shutdown.triggered() => {}
            () = lost.triggered() => {}
        }
        let name = self.config.lease.map(|lease| lease.name);
        let shared = Shared { name, sets: store, context, shutdown: shutdown.clone() };
        tasks.spawn_critical("topics", shared.clone().run(topics, topic::reconcile));
        tasks.spawn_critical("users", shared.clone().run(users, user::reconcile));
        tasks.spawn_critical("clusters", shared.run(clusters, cluster::reconcile));
        shutdown.triggered().await;
        tokio::select! {
            ended = tasks.join(DRAIN) => ended?,
            // Another operator may be active now, so abort the remaining work. This causes no error in
            // addition to the lost lease.
            () = lost.triggered() => drop(tasks.join(Duration::ZERO).await),
        }
        self.metrics.leads(false);
        Ok(())
    }
}

/// What the controllers of all kinds share.
struct Shared<C> {
    /// The name of this operator's lease.
    name: Option<String>,
    /// The StatefulSets whose label names an operator.
    sets: Store<StatefulSet>,
    context: Arc<Context<C>>,
    shutdown: Shutdown,
}

impl<C> Clone for Shared<C> {
    fn clone(&self) -> Self {
        let Shared { name, sets, context, shutdown } = self;
        Shared {
            name: name.clone(),
            sets: sets.clone(),
            context: Arc::clone(context),
            shutdown: shutdown.clone(),
        }
    }
}

impl<C: Connect> Shared<C> {
    /// Reconciles the resources of one kind that no other operator owns, until the shutdown.
    async fn run<K, F>(self, controller: Controller<K>, reconcile: fn(Arc<K>, Arc<Context<C>>) -> F)
    where
        K: OfCluster + Clone + DeserializeOwned + fmt::Debug + Send + Sync + 'static,
        F: Future<Output = Result<controller::Action, ReconcileError>> + Send + 'static,
    {
        let if_own = |object: Arc<K>, context: Arc<Context<C>>| {
            let owner = ownership::owner(&*object, self.sets.state(), (context.clusters)());
            if owner.is_none() || self.name.is_none() || owner == self.name {
                return reconcile(object, context).left_future();
            }
            context.forget::<K>(&object.uid().unwrap_or_default());
            // The other operator's release may be removed.
            std::future::ready(Ok(controller::Action::requeue(context.pace.resync))).right_future()
        };
        controller
            .graceful_shutdown_on(triggered(&self.shutdown))
            .run(if_own, on_error, Arc::clone(&self.context))
            .for_each(|outcome| {
                handle_outcome(outcome, &self.context);
                std::future::ready(())
            })
            .await;
    }
}

fn triggered(shutdown: &Shutdown) -> impl Future<Output = ()> + Send + Sync + 'static {
    let shutdown = shutdown.clone();
    async move { shutdown.triggered().await }
}

/// The API for all resources of a kind in a scope.
fn api<K>(client: &Client, scope: &Scope) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match scope {
        Scope::All => Api::all(client.clone()),
        Scope::Namespace(namespace) => Api::namespaced(client.clone(), namespace),
    }
}

/// Waits until Kubernetes can list topics.
async fn wait_for_api(topics: &Api<Topic>) {
    while let Err(error) = topics.list(&ListParams::default().limit(1)).await {
        tracing::warn!(%error, "topics cannot be listed; are their definitions installed?");
        sleep(RETRY_PAUSE).await;
    }
}

fn controller<K>(client: &Client, config: &OperatorConfig) -> Controller<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + DeserializeOwned
        + fmt::Debug
        + Send
        + Sync
        + 'static,
{
    let debounce = DEBOUNCE.min(config.pace.step);
    Controller::new(api(client, &config.scope), watcher::Config::default())
        .with_config(controller::Config::default().concurrency(CONCURRENCY).debounce(debounce))
}

/// The Cluster resources that manage a StatefulSet.
fn clusters_of(store: &Store<Cluster>, set: &StatefulSet) -> Vec<ObjectRef<Cluster>> {
    let (name, namespace) = (set.name_any(), set.namespace());
    let all = store.state();
    let of = all
        .iter()
        .filter(|cluster| cluster.spec.stateful_set.name == name && cluster.namespace() == namespace);
    of.map(|cluster| ObjectRef::from_obj(cluster.as_ref())).collect()
}

fn on_error<K, C>(object: Arc<K>, error: &ReconcileError, context: Arc<Context<C>>) -> controller::Action
where
    K: Resource<DynamicType = ()>,
    C: Connect,
{
    context.after_failure(object.as_ref(), error)
}

/// Handles the outcome of one reconciliation. Failures were already logged when they were counted.
fn handle_outcome<K, C>(
    outcome: Result<(ObjectRef<K>, controller::Action), controller::Error<ReconcileError, watcher::Error>>,
    context: &Context<C>,
) where
    K: Resource<DynamicType = ()>,
    C: Connect,
{
    match outcome {
        Ok(_) | Err(controller::Error::ReconcilerFailed(..)) => {}
        // The resource was deleted before its next reconciliation.
        Err(controller::Error::ObjectNotFound(gone)) => {
            context.forget::<K>(gone.extra.uid.as_deref().unwrap_or_default());
        }
        Err(error) => tracing::warn!(%error, "resources cannot be watched; are their definitions installed?"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `Client::try_from` panics if no TLS provider is compiled in, or two are.
    #[tokio::test]
    async fn a_client_over_tls_can_be_made() {
        let mut config = kube::Config::new("https://127.0.0.1:1".parse().unwrap());
        config.root_cert = Some(Vec::new());
        assert!(Client::try_from(config).is_ok());
    }
}
