//! Decides which operator handles a resource, if a namespace has several releases with an operator each.
//!
//! The chart labels the brokers' StatefulSet with the name of the release's operator. A resource belongs to the
//! operator that its own label names, or else to that of its cluster. A resource of any other cluster belongs to
//! the operator of the oldest labelled StatefulSet. Without labels in a namespace, every operator handles all.

use crate::crd::{Cluster, NamedRef, Topic, User};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{Resource, ResourceExt};
use std::sync::Arc;

/// The label with the name of an operator, which is the name of its lease.
pub(crate) const LABEL: &str = "thalweg.io/operator";
/// The chart's name of the brokers' StatefulSet is that of the Cluster and of the Service, and this.
const SET_SUFFIX: &str = "-broker";

/// A resource that names a cluster.
pub(crate) trait OfCluster: Resource<DynamicType = ()> {
    /// Whether `set` runs the brokers of that cluster. `clusters` are those of the resource's namespace.
    fn is_of(&self, set: &str, clusters: &[Arc<Cluster>]) -> bool;
}

impl OfCluster for Cluster {
    fn is_of(&self, set: &str, _: &[Arc<Cluster>]) -> bool {
        self.spec.stateful_set.name == set
    }
}

impl OfCluster for Topic {
    fn is_of(&self, set: &str, clusters: &[Arc<Cluster>]) -> bool {
        leads_to(set, clusters, &self.spec.cluster_ref, &self.spec.bootstrap)
    }
}

impl OfCluster for User {
    fn is_of(&self, set: &str, clusters: &[Arc<Cluster>]) -> bool {
        leads_to(set, clusters, &self.spec.cluster_ref, &self.spec.bootstrap)
    }
}

fn leads_to(
    set: &str,
    clusters: &[Arc<Cluster>],
    reference: &Option<NamedRef>,
    bootstrap: &Option<Vec<String>>,
) -> bool {
    let service = set.strip_suffix(SET_SUFFIX).unwrap_or(set);
    if let Some(NamedRef { name }) = reference {
        let cluster = clusters.iter().find(|cluster| cluster.name_any() == *name);
        return cluster.map_or(name == service, |cluster| cluster.is_of(set, &[]));
    }
    bootstrap.iter().flatten().filter_map(|address| address.split(['.', ':']).next()).any(|host| {
        let of_pod = host.strip_prefix(set).and_then(|rest| rest.strip_prefix('-'));
        host == service || host == set || of_pod.is_some_and(|rest| rest.starts_with(char::is_numeric))
    })
}

/// The name of the operator that handles a resource. `None`: any operator.
pub(crate) fn owner(
    resource: &impl OfCluster,
    mut sets: Vec<Arc<StatefulSet>>,
    mut clusters: Vec<Arc<Cluster>>,
) -> Option<String> {
    if let Some(named) = resource.labels().get(LABEL) {
        return Some(named.clone());
    }
    sets.retain(|set| set.namespace() == resource.namespace() && set.labels().contains_key(LABEL));
    clusters.retain(|cluster| cluster.namespace() == resource.namespace());
    sets.sort_by_key(|set| (set.creation_timestamp().map(|time| time.0), set.name_any()));
    let own = sets.iter().find(|set| resource.is_of(&set.name_any(), &clusters));
    own.or(sets.first())?.labels().get(LABEL).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn resource<K: DeserializeOwned>(metadata: Value, spec: Value) -> K {
        serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
    }

    #[test]
    fn each_resource_has_one_operator() {
        let set = |name: &str, namespace: &str, year: u32| -> Arc<StatefulSet> {
            let metadata = json!({
                "name": format!("{name}-broker"), "namespace": namespace, "labels": {LABEL: name},
                "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
            });
            Arc::new(resource(metadata, Value::Null))
        };
        let sets = vec![set("b", "n", 2002), set("old", "n", 2001), set("elsewhere", "m", 2000)];
        let spec = json!({"brokers": 3, "statefulSet": {"name": "b-broker"}, "bootstrap": ["x:1"]});
        let cluster: Arc<Cluster> = Arc::new(resource(json!({"name": "mine", "namespace": "n"}), spec));
        assert_eq!(owner(&*cluster, sets.clone(), Vec::new()).as_deref(), Some("b"));

        let of = |metadata: Value, spec: Value| {
            owner(&resource::<Topic>(metadata, spec), sets.clone(), vec![Arc::clone(&cluster)])
        };
        for (spec, operator) in [
            (json!({"clusterRef": {"name": "b"}}), "b"),
            (json!({"clusterRef": {"name": "mine"}}), "b"),
            (json!({"clusterRef": {"name": "unknown"}}), "old"),
            (json!({"bootstrap": ["b:9292"]}), "b"),
            (json!({"bootstrap": ["b.n.svc.cluster.local:9292"]}), "b"),
            (json!({"bootstrap": ["b-broker-2.b-broker.n.svc:9292"]}), "b"),
            (json!({"bootstrap": ["b-brokerage:9292"]}), "old"),
            (json!({}), "old"),
        ] {
            assert_eq!(of(json!({"namespace": "n"}), spec.clone()).as_deref(), Some(operator), "{spec}");
        }
        let labelled = json!({"namespace": "n", "labels": {LABEL: "c"}});
        assert_eq!(of(labelled, json!({"clusterRef": {"name": "b"}})).as_deref(), Some("c"));
        assert_eq!(of(json!({"namespace": "empty"}), json!({"clusterRef": {"name": "b"}})), None);
    }
}
