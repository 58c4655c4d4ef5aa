//! Tests of topics: created, extended, configured, refused, taken over, deleted.

use crate::bench::{Bench, NAMESPACE, condition, status_and_reason, topic_path};
use crate::fake_thalweg::FakeThalweg;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_operator::thalweg::TopicView;
use thalweg_types::ErrorCode;

async fn bench() -> Bench {
    let bench = Bench::start(FakeThalweg::with_brokers(3, 0)).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench
}

fn status(bench: &Bench, name: &str) -> Value {
    bench.api.get(&topic_path(name)).unwrap()["status"].clone()
}

#[tokio::test]
async fn a_topic_is_created_extended_and_configured() {
    let bench = bench().await;
    let spec = |partitions: i32, config: Value| json!({"partitions": partitions, "replicationFactor": 3, "config": config});
    bench.put_topic("events", spec(3, json!({"retention.ms": 3_600_000, "cleanup.policy": "delete"})));
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    assert_eq!(bench.thalweg.take_calls(), ["create events"]);
    let writes = bench.api.take_writes();
    let [write] = writes.as_slice() else { panic!("{writes:#?}") };
    assert_eq!(
        write.line(),
        format!("PATCH apis/thalweg.io/v1alpha1/namespaces/{NAMESPACE}/topics/events/status")
    );
    let told = &write.body["status"];
    assert_eq!(
        json!([
            told["topicId"],
            told["clusterId"],
            told["partitions"],
            told["replicationFactor"],
            told["observedGeneration"]
        ]),
        json!(["topic-1", "cluster-1", 3, 3, 1])
    );
    let made = bench.thalweg.topic_now("events").unwrap();
    assert_eq!(made.configs["retention.ms"], "3600000");

    // Nothing has changed, so nothing is written, not even a status.
    bench.topic("events").await.unwrap();
    assert_eq!((bench.lines(), bench.thalweg.take_calls()), (vec![], vec![]));

    bench.put_topic("events", spec(6, json!({"cleanup.policy": "delete", "write.caching": "true"})));
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    let calls =
        ["configure events: set {\"write.caching\": \"true\"}, unset [\"retention.ms\"]", "grow events to 6"];
    assert_eq!(bench.thalweg.take_calls(), calls);
    assert_eq!(status(&bench, "events")["partitions"], 6);
    assert_eq!(status(&bench, "events")["observedGeneration"], 2);

    // Somebody else sets a configuration key, or deletes the topic.
    bench.thalweg.lock().topics.get_mut("events").unwrap().configs.insert("x".to_owned(), "1".to_owned());
    bench.topic("events").await.unwrap();
    assert_eq!(bench.thalweg.take_calls(), ["configure events: set {}, unset [\"x\"]"]);
    bench.thalweg.lock().topics.clear();
    bench.topic("events").await.unwrap();
    assert_eq!(bench.thalweg.take_calls(), ["create events"]);
    assert_eq!(status(&bench, "events")["topicId"], "topic-2");
}

#[tokio::test]
async fn invalid_requests_are_refused_with_a_condition() {
    let bench = bench().await;
    let there = TopicView {
        id: "topic-9".to_owned(),
        partitions: 6,
        replication_factor: 2,
        configs: BTreeMap::new(),
        warnings: Vec::new(),
    };
    for (spec, reason, words) in [
        (json!({"topicName": "__mine"}), "InvalidTopicName", "system's own"),
        (json!({"topicName": "a b"}), "InvalidTopicName", "characters"),
        (json!({"partitions": 3}), "PartitionsShrink", "at least 6"),
        (json!({"replicationFactor": 3}), "ReplicationFactorChanged", "reassign"),
        (json!({"config": {"retention.ms": "1"}}), "TopicExists", "spec.config"),
        (json!({"clusterRef": {"name": "nowhere"}}), "ClusterNotFound", "nowhere"),
        (json!({"topicName": "new", "replicationFactor": 4}), "FactorAboveBrokers", "3 brokers are alive"),
    ] {
        bench.thalweg.lock().topics.insert("events".to_owned(), there.clone());
        bench.put_topic("events", spec);
        let ready = bench.topic("events").await.unwrap().unwrap();
        assert_eq!(status_and_reason(&ready), ("False", reason), "{ready}");
        assert!(ready["message"].as_str().unwrap().contains(words), "{ready}");
        assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new(), "{reason}");
        // Written once, not with each reconciliation.
        assert_eq!(bench.lines(), ["PATCH topics/events/status"], "{reason}");
        bench.topic("events").await.unwrap();
        assert_eq!(bench.lines(), Vec::<String>::new(), "{reason}");
    }
    // All problems with the request are reported.
    bench.put_topic("events", json!({"partitions": 3, "config": {"retention.ms": "1"}}));
    bench.topic("events").await.unwrap();
    let pending = ["partitions: 6 -> 3", "config retention.ms: default -> 1"];
    assert_eq!(status(&bench, "events")["pendingChanges"], json!(pending));
}

#[tokio::test]
async fn the_clusters_error_is_reported_with_its_code() {
    let bench = bench().await;
    bench.put_topic("events", json!({"config": {"retention.msec": "1"}}));
    bench.thalweg.lock().refuse = Some(ErrorCode::InvalidConfig);
    let ready = bench.topic("events").await.unwrap().unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "InvalidConfig"), "{ready}");
    // The next reconciliation asks the cluster again, which may accept the request then.
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
}

#[tokio::test]
async fn the_younger_of_two_resources_for_one_topic_is_refused() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3}));
    bench.topic("events").await.unwrap();
    bench.put_topic("other", json!({"topicName": "events", "partitions": 9}));
    bench.api.change(&topic_path("other"), |topic| {
        topic["metadata"]["creationTimestamp"] = json!("2026-03-01T00:00:00Z");
    });
    let ready = bench.topic("other").await.unwrap().unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "NameTaken"), "{ready}");
    assert!(ready["message"].as_str().unwrap().contains("messages/events"), "{ready}");
    assert_eq!(bench.thalweg.topic_now("events").unwrap().partitions, 3);
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
}

#[tokio::test]
async fn an_existing_topic_is_taken_over_unchanged() {
    let bench = bench().await;
    let configs = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
    let there = TopicView {
        id: "topic-9".to_owned(),
        partitions: 2,
        replication_factor: 3,
        configs,
        warnings: Vec::new(),
    };
    bench.thalweg.lock().topics.insert("events".to_owned(), there);
    bench.put_topic("events", json!({"partitions": 4, "config": {"retention.ms": 5}}));
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    assert_eq!(bench.thalweg.take_calls(), ["grow events to 4"]);
    assert_eq!(status(&bench, "events")["topicId"], "topic-9");
    // Now this resource owns the topic. Keys that are removed from the resource are reset.
    bench.put_topic("events", json!({"partitions": 4}));
    bench.topic("events").await.unwrap();
    assert_eq!(bench.thalweg.take_calls(), ["configure events: set {}, unset [\"retention.ms\"]"]);
}

#[tokio::test]
async fn a_dry_run_only_reports_changes() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3, "config": {"retention.ms": 5}, "dryRun": true}));
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("False", "DryRun"));
    let pending = ["create: partitions 3, replicationFactor default", "config retention.ms: default -> 5"];
    assert_eq!(status(&bench, "events")["pendingChanges"], json!(pending));
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
    bench.put_topic("events", json!({"partitions": 3, "config": {"retention.ms": 5}}));
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    assert!(status(&bench, "events")["pendingChanges"].is_null());
}

#[tokio::test]
async fn with_retain_only_the_resource_is_deleted() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3}));
    bench.topic("events").await.unwrap();
    assert!(bench.api.get(&topic_path("events")).unwrap()["metadata"]["finalizers"].is_null());
    bench.api.delete(&topic_path("events"));
    assert!(bench.api.get(&topic_path("events")).is_none());
    assert!(bench.thalweg.topic_now("events").is_some());
}

#[tokio::test]
async fn with_delete_the_topic_is_deleted_before_its_resource() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3, "deletionPolicy": "Delete"}));
    bench.topic("events").await.unwrap();
    // The finalizer is set before the topic is created.
    assert_eq!(bench.lines(), ["PATCH topics/events", "PATCH topics/events/status"]);
    assert_eq!(bench.thalweg.take_calls(), ["create events"]);
    bench.api.delete(&topic_path("events"));

    // While the cluster does not answer, the resource stays, and its status says why.
    bench.thalweg.lock().down = true;
    assert!(bench.topic("events").await.is_err());
    let object = bench.api.get(&topic_path("events")).unwrap();
    assert_eq!(status_and_reason(&condition(&object, "Ready")), ("False", "DeletionBlocked"));
    bench.thalweg.lock().down = false;
    assert_eq!(bench.topic("events").await.unwrap(), None);
    assert_eq!(bench.thalweg.take_calls(), ["delete events"]);
    assert!(bench.api.get(&topic_path("events")).is_none());
}

#[tokio::test]
async fn a_topic_that_the_resource_does_not_own_is_never_deleted() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3, "deletionPolicy": "Delete"}));
    bench.topic("events").await.unwrap();
    // Somebody deleted the topic and created another one with the same name.
    bench.thalweg.lock().topics.get_mut("events").unwrap().id = "topic-77".to_owned();
    bench.thalweg.take_calls();
    bench.api.delete(&topic_path("events"));
    bench.topic("events").await.unwrap();
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
    assert!(bench.thalweg.topic_now("events").is_some());
    // If the policy changes to Retain, the resource is deleted without a call to the cluster.
    bench.put_topic("other", json!({"deletionPolicy": "Delete"}));
    bench.topic("other").await.unwrap();
    bench.api.delete(&topic_path("other"));
    bench.thalweg.lock().down = true;
    bench.put_topic("other", json!({"deletionPolicy": "Retain"}));
    assert_eq!(bench.topic("other").await.unwrap(), None);
    assert!(bench.thalweg.topic_now("other").is_some());
}

#[tokio::test]
async fn a_topic_with_another_owner_is_not_deleted() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3}));
    bench.topic("events").await.unwrap();
    // Both resources took over the topic before either knew the other.
    bench.put_topic("other", json!({"topicName": "events", "deletionPolicy": "Delete"}));
    let id = status(&bench, "events")["topicId"].clone();
    bench.api.change(&topic_path("other"), |other| {
        other["metadata"]["finalizers"] = json!(["thalweg.io/topic"]);
        other["status"] = json!({"topicId": id, "conditions": []});
    });
    bench.thalweg.take_calls();
    bench.api.delete(&topic_path("other"));
    assert_eq!(bench.topic("other").await.unwrap(), None);
    assert!(bench.api.get(&topic_path("other")).is_none());
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
    assert!(bench.thalweg.topic_now("events").is_some());
}

#[tokio::test]
async fn a_changed_policy_adds_or_removes_the_finalizer() {
    let bench = bench().await;
    let finalizers =
        |bench: &Bench| bench.api.get(&topic_path("events")).unwrap()["metadata"]["finalizers"].clone();
    bench.put_topic("events", json!({"deletionPolicy": "Delete"}));
    bench.topic("events").await.unwrap();
    assert_eq!(finalizers(&bench), json!(["thalweg.io/topic"]));
    bench.put_topic("events", json!({"deletionPolicy": "Retain"}));
    bench.topic("events").await.unwrap();
    assert_eq!(finalizers(&bench), json!([]));
}

#[tokio::test]
async fn an_unreachable_cluster_is_reported_and_tried_again() {
    let bench = bench().await;
    bench.put_topic("events", json!({"partitions": 3}));
    bench.thalweg.lock().down = true;
    let error = bench.topic("events").await.unwrap_err();
    assert!(!error.is_conflict(), "{error}");
    let object = bench.api.get(&topic_path("events")).unwrap();
    assert_eq!(status_and_reason(&condition(&object, "Ready")), ("Unknown", "ClusterUnreachable"));
    // A write would change the resource and start the next attempt at once.
    bench.lines();
    assert!(bench.topic("events").await.is_err());
    assert_eq!(bench.lines(), Vec::<String>::new(), "the same failure is not told again");
    bench.thalweg.lock().down = false;
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
}

#[tokio::test]
async fn a_concurrent_change_is_only_a_conflict() {
    let bench = bench().await;
    bench.put_topic("events", json!({"deletionPolicy": "Delete"}));
    bench.api.refuse_next("topics/events", 409);
    let error = bench.topic("events").await.unwrap_err();
    assert!(error.is_conflict(), "{error}");
    assert_eq!(
        bench.thalweg.take_calls(),
        Vec::<String>::new(),
        "nothing is created before the resource is held"
    );
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    // If a status could not be written, the next reconciliation writes it. The topic is not created twice.
    bench.put_topic("other", json!({}));
    bench.api.refuse_next("topics/other/status", 500);
    assert!(bench.topic("other").await.is_err());
    assert_eq!(status_and_reason(&bench.topic("other").await.unwrap().unwrap()), ("True", "InSync"));
    assert_eq!(bench.thalweg.take_calls(), ["create events", "create other"]);
}

#[tokio::test]
async fn partitions_that_move_keys_need_a_consent_for_that_number() {
    let bench = bench().await;
    bench.thalweg.lock().has_keys = true;
    bench.put_topic("events", json!({"partitions": 3}));
    bench.topic("events").await.unwrap();
    bench.thalweg.take_calls();
    for (spec, reason, calls) in [
        (json!({"partitions": 4, "dryRun": true}), "DryRun", &[][..]),
        (json!({"partitions": 4, "forcePartitions": 4, "dryRun": true}), "DryRun", &[]),
        (json!({"partitions": 4, "config": {"retention.ms": 1000}}), "ForceRequired", &[]),
        (json!({"partitions": 4, "forcePartitions": 4}), "InSync", &["grow events to 4"]),
        (json!({"partitions": 5, "forcePartitions": 4}), "ForceRequired", &[]),
    ] {
        let remedy = format!("spec.forcePartitions: {}", spec["partitions"]);
        let lacks_consent = spec["forcePartitions"] != spec["partitions"];
        bench.put_topic("events", spec);
        assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()).1, reason);
        assert_eq!(bench.thalweg.take_calls(), calls);
        let message = status(&bench, "events")["conditions"][0]["message"].to_string();
        assert_eq!(message.contains(&remedy), lacks_consent, "{message}");
    }
}

#[tokio::test]
async fn a_topic_with_a_warning_is_ready_and_shows_it() {
    let bench = bench().await;
    bench.put_topic("events", json!({"replicationFactor": 1}));
    bench.topic("events").await.unwrap();
    bench.thalweg.lock().topics.get_mut("events").unwrap().warnings = vec!["a single replica".to_owned()];
    assert_eq!(status_and_reason(&bench.topic("events").await.unwrap().unwrap()), ("True", "InSync"));
    assert_eq!(
        status(&bench, "events")["conditions"][0]["message"],
        "topic events is as asked for; warning: a single replica"
    );
}
