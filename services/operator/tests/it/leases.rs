//! Tests of the leader election.

use crate::bench::{NAMESPACE, client, short_intervals};
use crate::fake_api::FakeApi;
use crate::fake_thalweg::FakeThalweg;
use futures_util::FutureExt;
use serde_json::json;
use std::time::Duration;
use thalweg_operator::lease::Election;
use thalweg_operator::{Kubernetes, LeaseConfig, Operator, OperatorConfig, Scope};
use thalweg_runtime::Shutdown;

fn config(identity: &str) -> LeaseConfig {
    LeaseConfig {
        duration: Duration::from_millis(600),
        renew_deadline: Duration::from_millis(400),
        retry: Duration::from_millis(50),
        ..LeaseConfig::new(NAMESPACE, "thalweg-operator", identity)
    }
}

fn path() -> String {
    format!("apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/thalweg-operator")
}

fn holder(api: &FakeApi) -> String {
    api.get(&path()).unwrap()["spec"]["holderIdentity"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_operator_gets_a_released_lease() {
    let api = FakeApi::start().await;
    let (stop_a, stop_b) = (Shutdown::new(), Shutdown::new());
    let mut a = Election::new(client(&api), config("a"));
    assert!(a.acquire(&stop_a).await);
    assert_eq!(holder(&api), "a");
    let waiting = tokio::spawn({
        let (api, stop) = (api.clone(), stop_b.clone());
        async move {
            let mut b = Election::new(client(&api), config("b"));
            b.acquire(&stop).await.then_some(b)
        }
    });
    let keeping = tokio::spawn({
        let stop = stop_a.clone();
        async move { a.keep(&stop).await }
    });
    // Much longer than the lease lasts, but the holder renews it.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!((holder(&api).as_str(), waiting.is_finished()), ("a", false));
    stop_a.trigger();
    assert!(keeping.await.unwrap());
    assert!(waiting.await.unwrap().is_some());
    assert_eq!(holder(&api), "b");
    assert_eq!(api.get(&path()).unwrap()["spec"]["leaseTransitions"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_is_ready_once_it_can_take_part_in_the_election() {
    let api = FakeApi::start().await;
    let stop = Shutdown::new();
    // Kubernetes does not permit it yet.
    api.refuse_next("leases", 403);
    for (identity, has_lease) in [("first", true), ("second", true), ("alone", false)] {
        let config = OperatorConfig {
            awaits_restore: false,
            identity: identity.to_owned(),
            scope: Scope::Namespace(NAMESPACE.to_owned()),
            pace: short_intervals(),
            lease: has_lease.then(|| config(identity)),
        };
        let operator =
            Operator::with(config, Kubernetes::through(client(&api)), FakeThalweg::with_brokers(3, 0));
        let ready = operator.ready();
        assert!(operator.ready().now_or_never().is_none(), "{identity} has not asked Kubernetes yet");
        tokio::spawn(operator.run(stop.clone()));
        tokio::time::timeout(Duration::from_secs(60), ready).await.expect("it takes part");
        assert_eq!(holder(&api), "first");
    }
    stop.trigger();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_holder_is_replaced_and_notices_it() {
    let api = FakeApi::start().await;
    let stop = Shutdown::new();
    let mut dead = Election::new(client(&api), config("dead"));
    assert!(dead.acquire(&stop).await);
    // The holder's clock is a year ahead. The other operator must not rely on it.
    api.change(&path(), |lease| lease["spec"]["renewTime"] = json!("2027-11-21T00:00:00.000000Z"));
    let mut heir = Election::new(client(&api), config("heir"));
    assert!(heir.acquire(&stop).await);
    assert_eq!(holder(&api), "heir");
    assert!(!dead.keep(&stop).await, "what was lost is not kept");
    // An operator that cannot reach the API server for too long stops working, too.
    for _ in 0..200 {
        api.refuse_next("leases/thalweg-operator", 500);
    }
    assert!(!heir.keep(&stop).await);
}
