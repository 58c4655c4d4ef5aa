//! Tests of resources whose cluster is lost, and restored from a backup.

use crate::bench::{Bench, status_and_reason, topic_path, user_path};
use crate::fake_thalweg::{FakeThalweg, fake_thalweg_state};
use serde_json::json;

async fn bench() -> Bench {
    let bench = Bench::start(FakeThalweg::with_brokers(3, 0)).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench.put_topic("events", json!({"partitions": 3, "deletionPolicy": "Delete"}));
    bench.put_user("billing", json!({"permissions": [{"operations": ["read"], "resources": ["events"]}]}));
    bench
}

/// Reconciles the topic and the user, and returns their reasons.
async fn reasons(bench: &Bench) -> [String; 2] {
    let conditions = [bench.topic("events").await, bench.user("billing").await];
    conditions.map(|condition| status_and_reason(&condition.unwrap().unwrap()).1.to_owned())
}

#[tokio::test]
async fn b16_restored_topics_and_users_are_neither_created_before_nor_deleted_afterwards() {
    let bench = bench().await;
    assert_eq!(reasons(&bench).await, ["InSync"; 2]);
    let (topics, users) = {
        let state = bench.thalweg.lock();
        (state.topics.clone(), state.users.clone())
    };
    // The second restore repeats the first one, so the statuses then name neither its source nor its cluster.
    for id in ["cluster-2", "cluster-3"] {
        *bench.thalweg.lock() = fake_thalweg_state(id, 3);
        assert_eq!(reasons(&bench).await, ["OtherCluster"; 2]);
        {
            let mut state = bench.thalweg.lock();
            state.view.restored_from = Some("cluster-1".to_owned());
            state.topics = topics.clone();
            state.users = users.clone();
        }
        assert_eq!(reasons(&bench).await, ["InSync"; 2]);
        assert_eq!(bench.thalweg.take_calls(), [""; 0]);
        for path in [topic_path("events"), user_path("billing")] {
            assert_eq!(bench.api.get(&path).unwrap()["status"]["clusterId"], id);
        }
    }
}

#[tokio::test]
async fn what_was_created_after_the_point_is_created_again() {
    let bench = bench().await;
    assert_eq!(reasons(&bench).await, ["InSync"; 2]);
    *bench.thalweg.lock() = fake_thalweg_state("cluster-2", 3);
    bench.thalweg.lock().view.restored_from = Some("elsewhere".to_owned());
    assert_eq!(reasons(&bench).await, ["OtherCluster"; 2]);
    bench.thalweg.lock().view.restored_from = Some("cluster-1".to_owned());
    assert_eq!(reasons(&bench).await, ["InSync"; 2]);
    assert!(bench.thalweg.topic_now("events").is_some());
}

#[tokio::test]
async fn new_resources_can_wait_for_the_restore() {
    let mut bench = bench().await;
    bench.await_restore();
    assert_eq!(reasons(&bench).await, ["AwaitingRestore"; 2]);
    assert_eq!(bench.thalweg.take_calls(), [""; 0]);
    bench.thalweg.lock().view.restored_from = Some("elsewhere".to_owned());
    assert_eq!(reasons(&bench).await, ["InSync"; 2]);
}
