//! The chart's Job, which runs before each installation, upgrade and rollback of a release.
//!
//! It refuses a change that would stop a broker with replicas or switch TLS unnoticed. It creates the Secrets
//! that are missing. And if the new manifest has no number of brokers, it keeps Kubernetes from resetting that.

mod certificates;
mod checks;
mod secrets;

use crate::Kubernetes;
use crate::cluster::{ordinals, set_view};
use crate::context::{FIELD_MANAGER, api_code};
use crate::thalweg::ClusterView;
use futures_util::future::BoxFuture;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde::Deserialize;
use serde_json::{Value, json};

/// Where `kubectl apply` and Argo CD store the last manifest. They delete the fields that the next one lacks.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// How often the number of brokers is read again if the operator changes it at the same time.
const ATTEMPTS: usize = 5;

/// What the chart has rendered.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    /// The beginning of the names of all objects.
    pub name: String,
    /// The mode of TLS.
    pub tls: Mode,
    /// The mode of access control.
    pub access: Mode,
    /// The servers' certificate, if the chart provides it.
    pub certificate: Option<Certificate>,
    /// Whether the chart provides the administrator's token.
    pub token: bool,
    /// Whether the manifest sets the replicas of the brokers' StatefulSet.
    pub sets_replicas: bool,
    /// The highest broker that keeps its pod and its address. `None`: all keep them.
    pub last_broker: Option<i32>,
}

/// The mode of TLS or of access control.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mode {
    /// `off`, `permissive` or `required`.
    pub mode: String,
    /// Whether the chart chose it without knowing how the servers run.
    pub is_guessed: bool,
}

/// The servers' certificate.
#[derive(Debug, Clone, Deserialize)]
pub struct Certificate {
    /// Its host names and IP addresses.
    pub names: Vec<String>,
    /// A hash of the names. A certificate with another hash is replaced.
    pub hash: String,
}

/// Why a release must not be changed.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The change is not safe. The text says what to do.
    #[error("{0}")]
    Refused(String),
    /// A certificate could not be created.
    #[error("the certificate cannot be created: {0}")]
    Certificate(#[from] rcgen::Error),
    /// A call to Kubernetes failed. A retry may succeed.
    #[error("kubernetes: {0}")]
    Kube(#[source] Box<kube::Error>),
}

impl From<kube::Error> for PrepareError {
    fn from(error: kube::Error) -> PrepareError {
        PrepareError::Kube(Box::new(error))
    }
}

/// Prepares the namespace of `kubernetes` for a release. Changes nothing if it refuses. `describe` asks the
/// running cluster for its state, and is awaited only if brokers would be removed.
pub fn prepare<'a>(
    kubernetes: &'a Kubernetes,
    release: &'a Release,
    describe: BoxFuture<'a, Result<ClusterView, String>>,
) -> BoxFuture<'a, Result<(), PrepareError>> {
    // The future is boxed, so that it is compiled in this crate and not in each caller.
    Box::pin(prepare_inner(kubernetes, release, describe))
}

async fn prepare_inner(
    kubernetes: &Kubernetes,
    release: &Release,
    describe: BoxFuture<'_, Result<ClusterView, String>>,
) -> Result<(), PrepareError> {
    let client = &kubernetes.client;
    let sets: Api<StatefulSet> = Api::default_namespaced(client.clone());
    let name = format!("{}-broker", release.name);
    let brokers = sets.get_opt(&name).await?;
    let controllers = sets.get_opt(&format!("{}-controller", release.name)).await?;
    let secrets = Api::default_namespaced(client.clone());
    if let Some(servers) = controllers.as_ref().or(brokers.as_ref()) {
        checks::modes(release, servers).map_err(PrepareError::Refused)?;
        // `kubectl apply` does not wait for this Job, so the StatefulSet may have the new modes already.
        if servers.metadata.generation > Some(1) {
            secrets::check_guesses(&secrets, release).await?;
        }
    }
    let running = match &brokers {
        Some(set) => set_view(set).replicas,
        None => last_pod(&Api::default_namespaced(client.clone()), &name).await?,
    };
    if let Some(last) = release.last_broker.filter(|last| *last < running) {
        checks::drained(last + 1..=running, describe.await).map_err(PrepareError::Refused)?;
    }
    if !release.sets_replicas && running > 1 {
        checks::keeps_replicas(&name, brokers.as_ref()).map_err(PrepareError::Refused)?;
    }
    secrets::create_missing(&secrets, release).await?;
    if !release.sets_replicas && brokers.is_some() {
        hand_over(&sets, &name).await?;
    }
    Ok(())
}

/// The highest number of the pods that run although their StatefulSet was deleted, or 0.
async fn last_pod(pods: &Api<Pod>, set: &str) -> Result<i32, kube::Error> {
    let pods = pods.list(&ListParams::default()).await?.items;
    let staying = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    Ok(ordinals(set, staying).last().copied().unwrap_or(0))
}

/// Makes the operator an owner of the StatefulSet's replicas. Kubernetes resets a field to its default, here to
/// 1, if its last owner applies a manifest without it.
async fn hand_over(sets: &Api<StatefulSet>, name: &str) -> Result<(), kube::Error> {
    let mut attempts = 1;
    let set = loop {
        let replicas = set_view(&sets.get(name).await?).replicas;
        let own = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {"replicas": replicas},
        });
        match sets.patch(name, &PatchParams::apply(FIELD_MANAGER), &Patch::Apply(own)).await {
            Err(error) if api_code(&error) == Some(409) && attempts < ATTEMPTS => attempts += 1,
            patched => break patched?,
        }
    };
    if let Some(applied) = set.annotations().get(LAST_APPLIED).and_then(|text| without_replicas(text)) {
        let patch = json!({"metadata": {"annotations": {LAST_APPLIED: applied}}});
        sets.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await?;
    }
    Ok(())
}

/// A manifest in JSON without `spec.replicas`. `None` if it has no such field.
fn without_replicas(manifest: &str) -> Option<String> {
    let mut manifest: Value = serde_json::from_str(manifest).ok()?;
    manifest.get_mut("spec")?.as_object_mut()?.remove("replicas")?;
    Some(manifest.to_string())
}
