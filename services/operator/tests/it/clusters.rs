//! Tests that add and remove brokers: normal steps, refused requests, interruptions.

use crate::bench::{
    Bench, NAMESPACE, claim_path, cluster_path, condition, pod_path, set_path, status_and_reason,
};
use crate::fake_thalweg::{FakeThalweg, fake_thalweg_state};
use serde_json::{Value, json};
use thalweg_operator::thalweg::SetAside;
use thalweg_types::ErrorCode;

async fn bench(brokers: i32) -> Bench {
    let bench = Bench::start(FakeThalweg::with_brokers(brokers, 9)).await;
    bench.put_set(brokers);
    bench
}

fn status(bench: &Bench) -> Value {
    bench.api.get(&cluster_path("demo")).unwrap()["status"].clone()
}

fn replicas(bench: &Bench) -> i64 {
    bench.api.get(&set_path()).unwrap()["spec"]["replicas"].as_i64().unwrap()
}

const STATUS: &str = "PATCH clusters/demo/status";
const SCALE: &str = "PATCH statefulsets/demo-broker/scale";

#[tokio::test]
async fn new_brokers_are_added_and_get_replicas() {
    let bench = bench(3).await;
    bench.put_cluster("demo", 3, &json!({}));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    let now = status(&bench);
    assert_eq!(
        json!([
            now["brokers"],
            now["readyBrokers"],
            now["selector"],
            now["controllerLeader"],
            now["clusterId"]
        ]),
        json!([3, 3, "app=broker", 2, "cluster-1"])
    );
    assert_eq!(bench.lines(), [STATUS]);
    bench.cluster("demo").await.unwrap();
    assert_eq!(bench.lines(), Vec::<String>::new(), "nothing new is not written");

    bench.put_cluster("demo", 5, &json!({}));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "ScalingOut"));
    let writes = bench.api.take_writes();
    let [told, scaled] = writes.as_slice() else { panic!("{writes:#?}") };
    assert!(told.path.ends_with("clusters/demo/status"), "told before it is done: {}", told.path);
    let path = format!("apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/demo-broker/scale");
    assert_eq!(scaled.line(), format!("PATCH {path}"));
    assert_eq!(scaled.body["spec"], json!({"replicas": 5}));
    assert!(scaled.body["metadata"]["resourceVersion"].is_string(), "{}", scaled.body);

    bench.play_set();
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "WaitingForBrokers"));
    bench.thalweg.join(4, 0);
    bench.thalweg.join(5, 0);
    bench.thalweg.lock().moving = 7;
    let ready = bench.cluster("demo").await.unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "Balancing"), "{ready}");
    assert_eq!(status(&bench)["movingPartitions"], 7);
    let object = bench.api.get(&cluster_path("demo")).unwrap();
    assert_eq!(status_and_reason(&condition(&object, "Progressing")), ("True", "Balancing"));
    assert_eq!(status_and_reason(&condition(&object, "Available")), ("True", "AllLed"));
    bench.thalweg.lock().moving = 0;
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    assert_eq!(status(&bench)["readyBrokers"], 5);
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
}

#[tokio::test]
async fn surplus_brokers_are_drained_stopped_and_unregistered_one_by_one() {
    let bench = bench(5).await;
    bench.put_cluster("demo", 3, &json!({"volumes": "Delete"}));
    for (id, ordinal) in [(5, 5), (4, 4)] {
        assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "Draining"));
        assert_eq!(bench.lines(), [STATUS], "noted first, and no pod goes");
        assert_eq!(bench.thalweg.take_calls(), [format!("drain {id}")]);
        bench.thalweg.broker(id, |broker| broker.replicas = 4);
        bench.cluster("demo").await.unwrap();
        assert_eq!(
            json!([status(&bench)["drainingBroker"], status(&bench)["drainingReplicasLeft"]]),
            json!([id, 4])
        );
        assert_eq!(replicas(&bench), i64::from(id));
        bench.lines();

        bench.thalweg.broker(id, |broker| broker.replicas = 0);
        assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "RemovingBroker"));
        assert_eq!(bench.lines(), [STATUS, SCALE]);
        assert_eq!(bench.thalweg.take_calls(), [format!("drain {id}")], "asked once more right before");
        assert_eq!(replicas(&bench), i64::from(id) - 1);

        // The pod stops slowly.
        assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "StoppingBroker"));
        bench.cluster("demo").await.unwrap();
        assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
        assert!(bench.api.get(&claim_path(ordinal)).is_some(), "a volume that is mounted is left alone");
        bench.play_set();
        bench.lines();
        // The pod is gone, but the cluster still considers the broker alive. It refuses, and the operator
        // tries again.
        bench.thalweg.take_calls();
        assert!(bench.cluster("demo").await.is_err());
        bench.thalweg.broker(id, |broker| broker.fenced = true);
        bench.cluster("demo").await.unwrap();
        assert_eq!(bench.thalweg.take_calls(), [format!("unregister {id}"), format!("unregister {id}")]);
        let delete = format!("DELETE api/v1/persistentvolumeclaims/data-0-demo-broker-{ordinal}");
        assert_eq!(bench.lines(), [STATUS, &delete, STATUS]);
        assert!(bench.api.get(&claim_path(ordinal)).is_none());
        assert!(status(&bench)["drainingBroker"].is_null());
    }
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    assert_eq!((replicas(&bench), bench.thalweg.lock().view.brokers.len()), (3, 3));
    assert!(bench.api.get(&claim_path(3)).is_some());
}

#[tokio::test]
async fn volumes_are_kept_by_default_and_while_they_are_mounted() {
    for (policy, kept) in [("Retain", true), ("Delete", false)] {
        let bench = bench(4).await;
        bench.put_cluster("demo", 3, &json!({"volumes": policy}));
        bench.thalweg.broker(4, |broker| broker.replicas = 0);
        bench.cluster("demo").await.unwrap();
        bench.cluster("demo").await.unwrap();
        bench.play_set();
        bench.thalweg.broker(4, |broker| broker.fenced = true);
        // Another pod mounts the volume.
        let path = format!("api/v1/namespaces/{NAMESPACE}/pods/looking");
        let volume = json!({"name": "d", "persistentVolumeClaim": {"claimName": "data-0-demo-broker-4"}});
        bench.api.put(
            &path,
            json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [], "volumes": [volume]}}),
        );
        bench.cluster("demo").await.unwrap();
        assert!(bench.api.get(&claim_path(4)).is_some());
        assert_eq!(status(&bench)["drainingBroker"].is_null(), kept, "the claim is still to go");
        bench.api.delete(&path);
        bench.cluster("demo").await.unwrap();
        assert_eq!(bench.api.get(&claim_path(4)).is_some(), kept, "{policy}");
        assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    }
}

#[tokio::test]
async fn fewer_brokers_than_a_topic_has_replicas_are_refused() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 2, &json!({}));
    let ready = bench.cluster("demo").await.unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "ScaleInRefused"));
    assert!(ready["message"].as_str().unwrap().contains("at least 3"), "{ready}");
    assert_eq!((bench.lines(), bench.thalweg.take_calls()), (vec![STATUS.to_owned()], vec![]));
    assert_eq!(replicas(&bench), 4);
}

#[tokio::test]
async fn a_broker_with_data_stays_even_if_the_description_says_it_is_empty() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench.cluster("demo").await.unwrap();
    // According to the outdated description the broker is empty, but the controllers know that it is not.
    bench.thalweg.broker(4, |broker| broker.replicas = 0);
    bench.thalweg.lock().left_after_drain = Some(2);
    bench.lines();
    bench.cluster("demo").await.unwrap();
    assert_eq!((bench.lines(), replicas(&bench)), (vec![STATUS.to_owned()], 4));
    // The replicas cannot be moved. The status says so, and the operator waits.
    bench.thalweg.lock().left_after_drain = None;
    bench.thalweg.broker(4, |broker| (broker.replicas, broker.stuck) = (2, 2));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "DrainStuck"));
    assert_eq!(replicas(&bench), 4);
}

#[tokio::test]
async fn a_broker_stays_while_it_may_have_data_that_was_set_aside() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({"volumes": "Delete"}));
    bench.thalweg.broker(4, |broker| broker.replicas = 0);
    bench.thalweg.lock().set_aside = SetAside::Data("data of t-0 is set aside".to_owned());
    bench.cluster("demo").await.unwrap();
    for (fenced, cause) in [(false, "data of t-0"), (true, "is down")] {
        bench.thalweg.broker(4, |broker| broker.fenced = fenced);
        let ready = bench.cluster("demo").await.unwrap();
        assert_eq!(status_and_reason(&ready), ("False", "DataSetAside"));
        assert!(ready["message"].as_str().unwrap().contains(cause), "{ready}");
        assert_eq!(replicas(&bench), 4);
    }
    bench.thalweg.broker(4, |broker| broker.fenced = false);
    bench.thalweg.lock().set_aside = SetAside::Nothing;
    bench.cluster("demo").await.unwrap();
    assert_eq!(replicas(&bench), 3);
}

#[tokio::test]
async fn a_drain_is_cancelled_when_the_broker_shall_stay() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench.cluster("demo").await.unwrap();
    bench.put_cluster("demo", 4, &json!({}));
    // The first attempt fails. The operator must not forget to cancel the drain.
    bench.thalweg.lock().refuse = Some(ErrorCode::ControllerNotAvailable);
    assert!(bench.cluster("demo").await.is_err());
    assert_eq!(status(&bench)["drainingBroker"], 4);
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "DrainCancelled"));
    assert_eq!(bench.thalweg.take_calls(), ["drain 4", "undrain 4", "undrain 4"]);
    bench.cluster("demo").await.unwrap();
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    assert!(status(&bench)["drainingBroker"].is_null());
    assert_eq!(replicas(&bench), 4);
}

#[tokio::test]
async fn an_operator_that_is_killed_between_any_two_steps_can_continue() {
    // Each write in turn fails, as if the operator had died at that point. The next reconciliation continues.
    for lost in 0..8 {
        let bench = bench(4).await;
        bench.put_cluster("demo", 3, &json!({"volumes": "Delete"}));
        let (mut writes, mut refused) = (0, false);
        for _ in 0..40 {
            if !refused && writes >= lost {
                refused = true;
                bench.api.refuse_next("", 500);
            }
            // This fails, or there is nothing to write.
            drop(bench.cluster("demo").await);
            writes += bench.lines().len();
            // Meanwhile the StatefulSet controller works.
            bench
                .thalweg
                .broker_if(4, |broker| broker.replicas = if broker.draining { 0 } else { broker.replicas });
            bench.play_set();
            if bench.api.get(&pod_path(4)).is_none() {
                bench.thalweg.broker_if(4, |broker| broker.fenced = true);
            }
        }
        assert_eq!(
            status_and_reason(&bench.cluster("demo").await.unwrap()),
            ("True", "AsWanted"),
            "write {lost} was lost"
        );
        assert_eq!(bench.thalweg.lock().view.brokers.len(), 3, "write {lost} was lost");
        assert!(bench.api.get(&claim_path(4)).is_none(), "write {lost} was lost");
        assert!(bench.api.get(&claim_path(3)).is_some());
        assert_eq!(replicas(&bench), 3);
    }
}

#[tokio::test]
async fn a_concurrent_change_of_the_statefulset_stops_the_step() {
    let bench = bench(3).await;
    bench.put_cluster("demo", 4, &json!({}));
    bench.api.refuse_next("demo-broker/scale", 409);
    assert!(bench.cluster("demo").await.unwrap_err().is_conflict());
    assert_eq!(replicas(&bench), 3);
    bench.cluster("demo").await.unwrap();
    assert_eq!(replicas(&bench), 4);
}

#[tokio::test]
async fn a_missing_statefulset_or_one_with_another_owner_is_refused() {
    let bench = Bench::start(FakeThalweg::with_brokers(3, 9)).await;
    bench.put_cluster("demo", 3, &json!({}));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "StatefulSetNotFound"));
    bench.put_set(3);
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));
    bench.put_cluster("again", 7, &json!({}));
    bench.api.change(&cluster_path("again"), |cluster| {
        cluster["metadata"]["creationTimestamp"] = json!("2026-05-01T00:00:00Z");
    });
    assert_eq!(status_and_reason(&bench.cluster("again").await.unwrap()), ("False", "StatefulSetTaken"));
    assert_eq!(replicas(&bench), 3);
}

#[tokio::test]
async fn an_unreachable_cluster_loses_no_broker_but_may_grow() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench.thalweg.lock().down = true;
    assert!(bench.cluster("demo").await.is_err());
    let object = bench.api.get(&cluster_path("demo")).unwrap();
    assert_eq!(status_and_reason(&condition(&object, "Ready")), ("Unknown", "ClusterUnreachable"));
    assert_eq!(status_and_reason(&condition(&object, "Available")), ("Unknown", "ClusterUnreachable"));
    assert_eq!(replicas(&bench), 4);
    // A write would change the resource and start the next attempt at once.
    bench.lines();
    assert!(bench.cluster("demo").await.is_err());
    assert_eq!(bench.lines(), Vec::<String>::new(), "the same failure is not told again");
    bench.put_cluster("demo", 5, &json!({}));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "ScalingOut"));
    assert_eq!(replicas(&bench), 5);
}

#[tokio::test]
async fn answers_of_another_cluster_have_no_effect() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 4, &json!({"volumes": "Delete"}));
    bench.cluster("demo").await.unwrap();
    // The other cluster has fewer brokers, and they are empty.
    *bench.thalweg.lock() = fake_thalweg_state("cluster-2", 3);
    bench.put_cluster("demo", 3, &json!({"volumes": "Delete"}));
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "OtherCluster"));
    bench.cluster("demo").await.unwrap();
    assert_eq!((replicas(&bench), bench.thalweg.take_calls()), (4, vec![]));
    assert_eq!(status(&bench)["clusterId"], "cluster-1");
    assert!(bench.api.get(&claim_path(4)).is_some());
}

#[tokio::test]
async fn a_broker_that_only_the_controllers_know_is_not_stopped() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({}));
    // The described cluster lacks broker 4, but the controllers know it and that it holds replicas.
    let known = bench.thalweg.lock().view.brokers.pop();
    bench.thalweg.lock().unheard = known;
    bench.cluster("demo").await.unwrap();
    assert_eq!((replicas(&bench), bench.thalweg.take_calls()), (4, vec!["drain 4".to_owned()]));
    // The controllers do not know it either: it never registered.
    bench.thalweg.lock().unheard = None;
    bench.cluster("demo").await.unwrap();
    assert_eq!(replicas(&bench), 3);
}

#[tokio::test]
async fn a_deleted_resource_leaves_everything_as_it_is() {
    let bench = bench(4).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench.api.change(&cluster_path("demo"), |cluster| {
        cluster["metadata"]["finalizers"] = json!(["somebody.else/s"]);
    });
    bench.api.delete(&cluster_path("demo"));
    bench.cluster("demo").await.unwrap();
    assert_eq!((bench.lines(), bench.thalweg.take_calls(), replicas(&bench)), (vec![], vec![], 4));
}

#[tokio::test]
async fn an_autoscaler_begins_with_the_present_brokers_and_changes_one_at_a_time() {
    let bench = bench(4).await;
    let path = cluster_path("demo");
    let scale = |brokers: i32| bench.api.change(&path, |cluster| cluster["spec"]["brokers"] = json!(brokers));
    bench.put_cluster("demo", 0, &json!({"brokers": null, "oneAtATime": true}));
    bench.cluster("demo").await.unwrap();
    assert_eq!(bench.api.get(&path).unwrap()["spec"]["brokers"], 4);
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("True", "AsWanted"));

    scale(7);
    for _ in 0..3 {
        bench.cluster("demo").await.unwrap();
        bench.play_set();
    }
    assert_eq!(replicas(&bench), 5);
    bench.thalweg.join(5, 3);

    scale(3);
    bench.thalweg.lock().drain_obstacles.insert(5, "the others lack 9 GiB".to_owned());
    let ready = bench.cluster("demo").await.unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "NoRoom"));
    assert!(ready["message"].as_str().unwrap().contains("the others lack 9 GiB"), "{ready}");
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());
    bench.thalweg.lock().drain_obstacles.clear();
    assert_eq!(status_and_reason(&bench.cluster("demo").await.unwrap()), ("False", "Draining"));
    assert_eq!(bench.thalweg.take_calls(), ["drain 5"]);
}
