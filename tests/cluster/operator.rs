//! The operator process between an in-memory Kubernetes API and a real cluster. The test does the work of the
//! StatefulSet controller.

#[path = "../../services/operator/tests/it/fake_api.rs"]
#[allow(dead_code, reason = "the operator's own tests use more of it")]
mod fake_api;

use crate::harness::{Certificates, Cluster, ContinuousProducer, Dev, Pace, Server, Setup, eventually};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fake_api::FakeApi;
use serde_json::{Value, json};
use std::path::Path;
use tokio::runtime::Runtime;

const TOPIC: &str = "events";
const PARTITIONS: u32 = 12;
const NAMESPACE: &str = "messages";

fn resource(plural: &str, name: &str) -> String {
    format!("apis/thalweg.io/v1alpha1/namespaces/{NAMESPACE}/{plural}/{name}")
}

fn set_path() -> String {
    format!("apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/demo-broker")
}

fn pod_path(ordinal: i32) -> String {
    format!("api/v1/namespaces/{NAMESPACE}/pods/demo-broker-{ordinal}")
}

fn claim_path(ordinal: i32) -> String {
    format!("api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims/data-0-demo-broker-{ordinal}")
}

/// The fake Kubernetes API.
struct Kubernetes {
    api: FakeApi,
    _runtime: Runtime,
}

impl Kubernetes {
    fn start() -> Kubernetes {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let api = runtime.block_on(FakeApi::start());
        Kubernetes { api, _runtime: runtime }
    }

    fn put_set(&self, replicas: i32) {
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet",
            "spec": {
                "replicas": replicas, "ordinals": {"start": 1}, "serviceName": "demo-broker",
                "selector": {"matchLabels": {"app": "broker"}}, "template": {},
                "volumeClaimTemplates": [{"metadata": {"name": "data-0"}, "spec": {}}],
            },
        });
        self.api.put(&set_path(), set);
        (1..=replicas).for_each(|ordinal| self.put_pod(ordinal));
    }

    fn put_pod(&self, ordinal: i32) {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"app": "broker"}}, "spec": {"containers": []}});
        self.api.put(&pod_path(ordinal), pod);
        self.api.put(
            &claim_path(ordinal),
            json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": {}}),
        );
    }

    fn replicas(&self) -> i64 {
        self.api.get(&set_path()).unwrap()["spec"]["replicas"].as_i64().unwrap()
    }

    fn put_cluster(&self, cluster: &Cluster, brokers: i32) {
        let bootstrap: Vec<String> = (1..=3).map(|id| cluster.endpoint(id).to_owned()).collect();
        let spec =
            json!({"brokers": brokers, "statefulSet": {"name": "demo-broker"}, "bootstrap": bootstrap});
        let object = json!({"apiVersion": "thalweg.io/v1alpha1", "kind": "Cluster", "spec": spec});
        self.api.put(&resource("clusters", "demo"), object);
    }

    fn put_topic(&self, name: &str, mut spec: Value) {
        spec["clusterRef"] = json!({"name": "demo"});
        let path = resource("topics", name);
        // Keep the operator's finalizer, as `kubectl apply` does.
        let held = self.api.get(&path).map(|object| object["metadata"]["finalizers"].clone());
        let metadata =
            held.filter(|held| !held.is_null()).map_or(json!({}), |held| json!({"finalizers": held}));
        self.api.put(
            &path,
            json!({"apiVersion": "thalweg.io/v1alpha1", "kind": "Topic", "metadata": metadata, "spec": spec}),
        );
    }

    /// Waits until the Ready condition of a resource has this reason for the current generation.
    #[track_caller]
    fn await_reason(&self, path: &str, reason: &str) -> Value {
        eventually(&format!("{path} is {reason}"), || {
            let object = self.api.get(path)?;
            let told = object["status"]["observedGeneration"] == object["metadata"]["generation"];
            let conditions = object["status"]["conditions"].as_array()?;
            let ready = conditions.iter().find(|condition| condition["type"] == "Ready")?;
            (told && ready["reason"] == reason).then(|| ready.clone())
        })
    }

    /// Creates an operator without starting it.
    fn operator(&self, folder: &Path, more: &[&str]) -> Server {
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": self.api.url()}}],
            "users": [{"name": "u", "user": {}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u", "namespace": NAMESPACE}}],
        });
        let file = folder.join("kubeconfig");
        std::fs::write(&file, config.to_string()).unwrap();
        let args = ["operator", "--identity", "operator-1", "--resync", "1s", "--step", "200ms"];
        let mut args: Vec<String> = args.iter().chain(more).map(|arg| (*arg).to_owned()).collect();
        args.extend(["--kubeconfig".to_owned(), file.to_str().unwrap().to_owned()]);
        Server::new("operator", None, args, folder.join("operator.log"))
    }
}

fn replicas_of(cluster: &Cluster, id: i64) -> Option<u64> {
    let described = cluster.describe_cluster();
    let brokers = described["brokers"].as_array().unwrap();
    brokers.iter().find(|broker| broker["id"] == id)?["replicas"].as_u64()
}

#[test]
#[ignore = "slow"]
fn topics_and_brokers_follow_their_resources() {
    let kubernetes = Kubernetes::start();
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    let folder = tempfile::tempdir().unwrap();
    let mut operator = kubernetes.operator(folder.path(), &[]);
    kubernetes.put_set(3);
    kubernetes.put_cluster(&cluster, 3);
    assert_eq!(operator.start(), "operator-1");
    let (demo, events) = (resource("clusters", "demo"), resource("topics", TOPIC));

    // Topics: create, change and refuse them.
    let spec = |partitions: u32, config: Value| json!({"partitions": partitions, "replicationFactor": 3, "config": config});
    kubernetes.put_topic(TOPIC, spec(6, json!({"min.insync.replicas": 2, "retention.ms": 3_600_000})));
    kubernetes.await_reason(&events, "InSync");
    cluster.await_topic(TOPIC, "created", |partitions| partitions.len() == 6);
    kubernetes.put_topic(TOPIC, spec(PARTITIONS, json!({"min.insync.replicas": 2})));
    cluster.await_topic(TOPIC, "extended", |partitions| partitions.len() == PARTITIONS as usize);
    kubernetes.await_reason(&events, "InSync");
    // Any broker answers, and it may get a change later than the broker that the operator has asked.
    eventually("only the named setting is left", || {
        let described = cluster.cli(&["topic", "describe", TOPIC]).run().text();
        (described.contains("min.insync.replicas") && !described.contains("retention.ms")).then_some(())
    });
    for (config, partitions, reason) in [
        (json!({"retention.msec": 1}), PARTITIONS, "InvalidConfig"),
        (json!({"min.insync.replicas": 2}), 1, "PartitionsShrink"),
    ] {
        kubernetes.put_topic(TOPIC, spec(partitions, config));
        let ready = kubernetes.await_reason(&events, reason);
        assert_eq!(ready["status"], "False", "{ready}");
    }
    kubernetes.put_topic(TOPIC, spec(PARTITIONS, json!({"min.insync.replicas": 2})));
    kubernetes.await_reason(&events, "InSync");
    kubernetes.put_topic("wide", json!({"replicationFactor": 5}));
    kubernetes.await_reason(&resource("topics", "wide"), "FactorAboveBrokers");

    // Scale out: the new broker joins and gets replicas.
    cluster.await_in_sync(TOPIC);
    let mut producer =
        ContinuousProducer::start(&cluster.bootstrap(), None, TOPIC, PARTITIONS, "steady", Pace::EVEN);
    producer.await_acks(200);
    kubernetes.await_reason(&demo, "AsWanted");
    kubernetes.put_cluster(&cluster, 4);
    eventually("a fourth pod is requested", || (kubernetes.replicas() == 4).then_some(()));
    kubernetes.await_reason(&demo, "WaitingForBrokers");
    kubernetes.put_pod(4);
    cluster.join_broker(4, &[]);
    kubernetes.await_reason(&demo, "AsWanted");
    // 36 replicas on 4 brokers are 9 each. A small difference is allowed.
    assert!(replicas_of(&cluster, 4).unwrap() >= 7, "{}", cluster.describe_cluster());

    // Scale in: the broker is drained while the operator is killed. Its pod is removed when it holds no
    // replicas.
    kubernetes.put_cluster(&cluster, 3);
    eventually("the fourth broker is drained", || {
        (kubernetes.api.get(&demo)?["status"]["drainingBroker"] == 4).then_some(())
    });
    operator.kill();
    assert_eq!(kubernetes.replicas(), 4);
    producer.next_acks(&producer.partitions());
    operator.start();
    eventually("its pod may go", || (kubernetes.replicas() == 3).then_some(()));
    // This changes nothing, and its answer is as new as the controller's metadata.
    let drained = cluster.cli(&["broker", "drain", "4", "--no-wait"]).run().ok().text();
    assert!(drained.contains("holds no replicas"), "{drained}");
    kubernetes.await_reason(&demo, "StoppingBroker");
    cluster.broker(4).stop();
    kubernetes.api.delete(&pod_path(4));
    eventually("the broker is unregistered", || replicas_of(&cluster, 4).is_none().then_some(()));
    kubernetes.await_reason(&demo, "AsWanted");
    assert!(kubernetes.api.get(&claim_path(4)).is_some(), "its volume stays");
    producer.next_acks(&producer.partitions());
    let sent = producer.finish(false);

    // Refuse to scale in below the replication factor of a topic.
    kubernetes.put_cluster(&cluster, 2);
    kubernetes.await_reason(&demo, "ScaleInRefused");
    assert_eq!(kubernetes.replicas(), 3);
    assert!(cluster.describe(TOPIC).iter().all(|partition| partition.replicas.len() == 3));

    // Deleting the resource deletes the topic, or keeps it, as `deletionPolicy` says.
    kubernetes.put_topic("brief", json!({"deletionPolicy": "Delete"}));
    kubernetes.await_reason(&resource("topics", "brief"), "InSync");
    let list = |broker| cluster.cli_at(broker, &["topic", "list"]).run().ok().text();
    eventually("all brokers know the topic", || (1..=3).all(|id| list(id).contains("brief")).then_some(()));
    kubernetes.api.delete(&resource("topics", "brief"));
    eventually("the resource goes", || {
        kubernetes.api.get(&resource("topics", "brief")).is_none().then_some(())
    });
    kubernetes.api.delete(&events);
    eventually("its topic goes", || (!list(1).contains("brief")).then_some(()));
    operator.stop();
    assert!(list(1).contains(TOPIC), "the topic of the other resource stays");
    let lease = format!("apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/thalweg-operator");
    assert_eq!(kubernetes.api.get(&lease).unwrap()["spec"]["holderIdentity"], "", "given back");

    // No record may be lost.
    cluster.check_stored(TOPIC, &sent, &[1, 2, 3]);
}

#[test]
#[ignore = "slow"]
fn partitions_are_added_to_a_topic_with_keys_only_with_consent() {
    let kubernetes = Kubernetes::start();
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start();
    let mut operator = kubernetes.operator(folder.path(), &[]);
    operator.start();
    let events = resource("topics", TOPIC);
    let apply = |mut spec: Value, reason: &str| {
        spec["bootstrap"] = json!([dev.addr().to_string()]);
        kubernetes
            .api
            .put(&events, json!({"apiVersion": "thalweg.io/v1alpha1", "kind": "Topic", "spec": spec}));
        kubernetes.await_reason(&events, reason)["message"].to_string()
    };
    let described = || dev.cli(&["topic", "describe", TOPIC]).run().ok().text();
    let config = json!({"cleanup.policy": "compact"});
    apply(json!({"partitions": 2, "config": config}), "InSync");
    dev.cli(&["produce", TOPIC, "--key", "k"]).input("v\n").run().ok();

    let message = apply(json!({"partitions": 3, "config": config}), "ForceRequired");
    assert!(message.contains("spec.forcePartitions: 3") && message.contains("tombstone"), "{message}");
    assert!(described().contains("PartitionCount: 2"));
    apply(json!({"partitions": 3, "forcePartitions": 3, "config": config}), "InSync");
    apply(json!({"partitions": 4, "forcePartitions": 3, "config": config}), "ForceRequired");
    assert!(described().contains("PartitionCount: 3"));
    operator.stop();
}

#[test]
fn a_user_has_a_token_and_rights_until_its_resource_is_deleted() {
    let kubernetes = Kubernetes::start();
    let folder = tempfile::tempdir().unwrap();
    let admin = folder.path().join("admin").to_str().unwrap().to_owned();
    std::fs::write(&admin, "the-token-of-the-administrator").unwrap();
    // The operator sends its token only with TLS.
    let files = Certificates::new();
    let ca = files.path("ca.crt");
    let dev = Dev::start_with_variables(vec![
        ("THALWEG_TLS", "permissive".to_owned()),
        ("THALWEG_TLS_CA_FILE", ca.clone()),
        ("THALWEG_TLS_CERT_FILE", files.path("localhost.crt")),
        ("THALWEG_TLS_KEY_FILE", files.path("localhost.key")),
        ("THALWEG_ACCESS_CONTROL", "required".to_owned()),
        ("THALWEG_ADMIN_TOKEN_FILE", admin.clone()),
    ]);
    let as_admin = ["--token-file", admin.as_str()];
    let mut operator = kubernetes
        .operator(folder.path(), &["--token-file", &admin, "--tls", "required", "--tls-ca-file", &ca]);
    operator.start();
    let user = resource("users", "billing");
    let spec = json!({
        "bootstrap": [dev.addr().to_string()],
        "permissions": [{"operations": ["read", "write"], "resources": ["invoices", "group:billing*"]}],
        "roles": ["auditors"],
        "quota": {"callsPerSecond": 1_000},
    });
    kubernetes.api.put(&user, json!({"apiVersion": "thalweg.io/v1alpha1", "kind": "User", "spec": spec}));
    kubernetes.await_reason(&user, "InSync");

    let secret = format!("api/v1/namespaces/{NAMESPACE}/secrets/billing-token");
    let secret = kubernetes.api.get(&secret).unwrap();
    let file = folder.path().join("token");
    std::fs::write(&file, STANDARD.decode(secret["data"]["token"].as_str().unwrap()).unwrap()).unwrap();
    let known = dev.cli(&["token", "whoami", "--token-file", file.to_str().unwrap()]).run().ok();
    assert_eq!(known.text(), "user:billing, role:auditors\n");
    dev.cli(&["acl", "check", "billing", "write", "invoices"]).args(as_admin).run().ok();
    let list = |what: &str| dev.cli(&[what, "list"]).args(as_admin).run().ok().text();
    assert!(list("quota").contains("user:billing"));

    kubernetes.api.delete(&user);
    eventually("the resource goes", || kubernetes.api.get(&user).is_none().then_some(()));
    for what in ["token", "acl", "role", "quota"] {
        assert!(!list(what).contains("billing"), "{what}: {}", list(what));
    }
    operator.stop();
}
