//! Tests of scaling: the observed state and the resulting step.

use super::*;

fn broker(id: i32, replicas: u32) -> BrokerView {
    BrokerView { id, replicas, ..BrokerView::default() }
}

/// A cluster as the Helm chart creates it: ordinals start at 1, and broker ids equal the ordinals.
fn seen(desired: i32, replicas: i32) -> Observed {
    let brokers = (1..=replicas).map(|id| broker(id, 9)).collect();
    Observed {
        desired,
        one_at_a_time: false,
        id_offset: 0,
        set: SetView { replicas, first: 1, pods: replicas, selector: String::new() },
        pods: (1..=replicas).collect(),
        ready: (1..=replicas).collect(),
        cluster: Ok(ClusterView {
            id: "c".to_owned(),
            brokers,
            controller_leader: 1,
            ..ClusterView::default()
        }),
        moving: 0,
        largest_factor: 3,
        drain_obstacle: None,
        set_aside: SetAside::Nothing,
        deletes_volumes: false,
        removing: None,
        pods_before: replicas,
        progressing: false,
        quiet_since: None,
        quiet: Duration::from_secs(10),
        now: Timestamp::from_second(1_000).unwrap(),
    }
}

fn cluster(seen: &mut Observed) -> &mut ClusterView {
    seen.cluster.as_mut().unwrap()
}

fn one(seen: &mut Observed, id: i32) -> &mut BrokerView {
    cluster(seen).brokers.iter_mut().find(|broker| broker.id == id).unwrap()
}

fn told(seen: &Observed) -> (ClusterAction, &'static str, Option<i32>) {
    let plan = decide(seen);
    (plan.action, plan.reason, plan.removing)
}

#[test]
fn nothing_is_done_in_the_requested_state() {
    let plan = decide(&seen(3, 3));
    assert_eq!((plan.action, plan.phase, plan.reason), (ClusterAction::Wait, Phase::Done, "AsWanted"));
    // Moves and restarts that the operator did not start do not matter.
    let mut moving = seen(3, 3);
    moving.moving = 5;
    assert_eq!(decide(&moving).phase, Phase::Done);
    one(&mut moving, 2).fenced = true;
    assert_eq!(told(&moving), (ClusterAction::Wait, "WaitingForBrokers", None));
}

#[test]
fn an_unhealthy_cluster_is_not_ready() {
    let mut now = seen(3, 3);
    cluster(&mut now).under_replicated = 2;
    assert_eq!((decide(&now).phase, decide(&now).reason), (Phase::Degraded, "UnderReplicated"));
    cluster(&mut now).controller_leader = 0;
    assert_eq!((decide(&now).phase, decide(&now).reason), (Phase::Degraded, "NoController"));
    cluster(&mut now).offline = 1;
    assert_eq!((decide(&now).phase, decide(&now).reason), (Phase::Degraded, "OfflinePartitions"));
}

#[test]
fn new_brokers_register_and_get_replicas() {
    let mut now = seen(4, 3);
    assert_eq!(told(&now), (ClusterAction::Raise { to: 4 }, "ScalingOut", None));
    now.set.replicas = 4;
    now.progressing = true;
    assert_eq!(told(&now), (ClusterAction::Wait, "WaitingForBrokers", None));
    cluster(&mut now).brokers.push(broker(4, 0));
    now.moving = 3;
    assert_eq!(told(&now), (ClusterAction::Wait, "Balancing", None));
    now.moving = 0;
    cluster(&mut now).under_replicated = 1;
    assert_eq!(told(&now), (ClusterAction::Wait, "Balancing", None));
    cluster(&mut now).under_replicated = 0;
    // A short time without moves is not enough, because the next moves may be about to start.
    let plan = decide(&now);
    assert_eq!((plan.phase, plan.quiet_since), (Phase::Moving, Some(now.now)));
    now.quiet_since = plan.quiet_since;
    now.now = Timestamp::from_second(1_009).unwrap();
    assert_eq!(decide(&now).phase, Phase::Moving);
    now.now = Timestamp::from_second(1_010).unwrap();
    assert_eq!(decide(&now).phase, Phase::Done);
    // A clock that was set back does not end the wait.
    now.now = Timestamp::from_second(900).unwrap();
    assert_eq!(decide(&now).quiet_since, Some(now.now));
}

#[test]
fn surplus_brokers_are_drained_stopped_and_unregistered_one_after_the_other() {
    let mut now = seen(3, 5);
    assert_eq!(told(&now), (ClusterAction::Drain { id: 5 }, "Draining", Some(5)));
    now.removing = Some(5);
    one(&mut now, 5).draining = true;
    assert_eq!(told(&now), (ClusterAction::Wait, "Draining", Some(5)));
    one(&mut now, 5).replicas = 0;
    assert_eq!(told(&now), (ClusterAction::Lower { to: 4, id: 5 }, "RemovingBroker", Some(5)));
    now.set.replicas = 4;
    // The next broker must wait until this one is removed.
    assert_eq!(told(&now), (ClusterAction::Wait, "StoppingBroker", Some(5)));
    now.pods.remove(&5);
    one(&mut now, 5).fenced = true;
    assert_eq!(told(&now), (ClusterAction::Unregister { id: 5, ordinal: 5 }, "ForgettingBroker", Some(5)));
    cluster(&mut now).brokers.retain(|broker| broker.id != 5);
    // The broker is already unregistered, but the status was not updated.
    assert_eq!(told(&now), (ClusterAction::Unregister { id: 5, ordinal: 5 }, "ForgettingBroker", Some(5)));
    now.removing = None;
    assert_eq!(told(&now), (ClusterAction::Drain { id: 4 }, "Draining", Some(4)));
}

#[test]
fn broker_ids_may_differ_from_pod_ordinals() {
    let mut now = seen(3, 4);
    now.set.first = 0;
    now.id_offset = 100;
    now.pods = (0..4).collect();
    now.ready = now.pods.clone();
    cluster(&mut now).brokers = (100..104).map(|id| broker(id, 1)).collect();
    assert_eq!(told(&now), (ClusterAction::Drain { id: 103 }, "Draining", Some(103)));
    now.removing = Some(103);
    now.set.replicas = 3;
    now.pods.remove(&3);
    one(&mut now, 103).replicas = 0;
    assert_eq!(
        told(&now),
        (ClusterAction::Unregister { id: 103, ordinal: 3 }, "ForgettingBroker", Some(103))
    );
}

#[test]
fn too_few_remaining_brokers_are_refused() {
    let now = seen(2, 4);
    assert_eq!(told(&now), (ClusterAction::Wait, "ScaleInRefused", None));
    assert!(decide(&now).message.contains("at least 3"), "{}", decide(&now).message);
    assert_eq!(decide(&now).phase, Phase::Refused);
    assert_eq!(told(&seen(0, 4)).1, "ScaleInRefused");
    // Brokers of another StatefulSet can take replicas too.
    let mut shared = seen(2, 4);
    cluster(&mut shared).brokers.push(broker(11, 3));
    assert_eq!(told(&shared), (ClusterAction::Drain { id: 4 }, "Draining", Some(4)));
    one(&mut shared, 11).draining = true;
    assert_eq!(told(&shared).1, "ScaleInRefused");
    // A topic with more replicas was created during a drain, so the drain is cancelled.
    let mut late = seen(3, 4);
    late.removing = Some(4);
    one(&mut late, 4).draining = true;
    late.largest_factor = 4;
    assert_eq!(told(&late), (ClusterAction::Undrain { id: 4 }, "ScaleInRefused", None));
}

#[test]
fn a_drain_that_cannot_finish_is_reported() {
    let mut now = seen(3, 4);
    now.removing = Some(4);
    *one(&mut now, 4) = BrokerView { id: 4, draining: true, replicas: 2, stuck: 2, ..BrokerView::default() };
    let plan = decide(&now);
    assert_eq!((plan.action, plan.phase, plan.reason), (ClusterAction::Wait, Phase::Refused, "DrainStuck"));
}

#[test]
fn raising_the_number_again_cancels_the_drain() {
    let mut now = seen(4, 4);
    now.removing = Some(4);
    one(&mut now, 4).draining = true;
    assert_eq!(told(&now), (ClusterAction::Undrain { id: 4 }, "DrainCancelled", None));
    // The same if its pod is already gone: the pod starts again, and the drain is cancelled.
    now.set.replicas = 3;
    now.pods.remove(&4);
    assert_eq!(told(&now), (ClusterAction::Undrain { id: 4 }, "DrainCancelled", None));
    one(&mut now, 4).draining = false;
    assert_eq!(told(&now), (ClusterAction::Raise { to: 4 }, "ScalingOut", None));
    // A drain that a user started is left alone.
    let mut theirs = seen(3, 3);
    one(&mut theirs, 2).draining = true;
    assert_eq!(told(&theirs), (ClusterAction::Wait, "AsWanted", None));
}

#[test]
fn a_stopped_broker_without_a_pod_is_named() {
    let mut now = seen(3, 3);
    cluster(&mut now).brokers.push(BrokerView { fenced: true, ..broker(4, 39) });
    cluster(&mut now).offline = 4;
    let message = "4 partitions have no leader; broker 4 holds 39 replicas and does not run";
    assert_eq!(decide(&now).message, message);
}

#[test]
fn a_broker_that_holds_data_is_never_left_without_its_pod() {
    let mut now = seen(3, 3);
    now.removing = Some(4);
    cluster(&mut now).brokers.push(BrokerView { fenced: true, ..broker(4, 2) });
    assert_eq!(told(&now), (ClusterAction::Raise { to: 4 }, "BrokerHoldsReplicas", Some(4)));
    // Somebody else lowered the StatefulSet. Brokers that hold replicas are started again and then drained.
    let mut past = seen(3, 3);
    past.pods_before = 5;
    cluster(&mut past).brokers.extend([BrokerView { fenced: true, ..broker(4, 2) }, broker(5, 0)]);
    assert_eq!(told(&past), (ClusterAction::Raise { to: 4 }, "BrokerHoldsReplicas", Some(4)));
    past.pods.insert(4);
    assert_eq!(told(&past), (ClusterAction::Wait, "StoppingBroker", Some(4)));
    // If there are fewer pods than requested, the StatefulSet is raised anyway.
    assert_eq!(told(&seen(4, 3)).0, ClusterAction::Raise { to: 4 });
    // A pod whose broker never registered can be removed, if the controllers do not know the broker either.
    let mut never = seen(3, 4);
    cluster(&mut never).brokers.pop();
    never.ready.remove(&4);
    assert_eq!(told(&never), (ClusterAction::Lower { to: 3, id: 4 }, "RemovingBroker", Some(4)));
}

#[test]
fn no_pod_is_stopped_while_its_broker_id_is_uncertain() {
    // The broker ids differ from the resource: higher or lower.
    for (first, ids) in [(0, 100..104), (0, 1..5), (1, 0..4)] {
        let mut wrong = seen(3, 4);
        wrong.set.first = first;
        wrong.pods = (first..first + 4).collect();
        wrong.ready = wrong.pods.clone();
        cluster(&mut wrong).brokers = ids.map(|id| broker(id, 0)).collect();
        assert_eq!(told(&wrong), (ClusterAction::Wait, "BrokersUnknown", None), "{first}");
        // The same while the pods are not ready.
        wrong.ready.clear();
        if first == 0 {
            assert_eq!(told(&wrong).1, "BrokersUnknown");
        }
    }
}

#[test]
fn pods_that_somebody_else_removed_come_back() {
    let mut now = seen(3, 3);
    now.pods_before = 5;
    let gone = |id, replicas| BrokerView { fenced: true, ..broker(id, replicas) };
    cluster(&mut now).brokers.extend([gone(4, 9), gone(5, 2)]);
    assert_eq!(told(&now), (ClusterAction::Raise { to: 5 }, "BrokerHoldsReplicas", Some(5)));
    // Removed pods are remembered until their brokers are unregistered, and while the cluster does not
    // answer.
    assert_eq!(now.pods_to_remember(), 5);
    cluster(&mut now).brokers.pop();
    assert_eq!(now.pods_to_remember(), 4);
    cluster(&mut now).brokers.pop();
    assert_eq!(now.pods_to_remember(), 3);
    now.cluster = Err("nobody".to_owned());
    assert_eq!(now.pods_to_remember(), 5);
    let mut more = seen(5, 5);
    more.pods_before = 3;
    assert_eq!(more.pods_to_remember(), 5);
}

#[test]
fn an_unreachable_cluster_loses_no_broker() {
    let mut now = seen(3, 4);
    now.cluster = Err("nobody".to_owned());
    now.removing = Some(4);
    assert_eq!(told(&now), (ClusterAction::Wait, "ClusterUnreachable", Some(4)));
    now.desired = 5;
    assert_eq!(told(&now), (ClusterAction::Raise { to: 5 }, "ScalingOut", Some(4)));
}

#[test]
fn one_at_a_time_adds_the_next_broker_after_the_moves_of_the_last() {
    let mut now = Observed { one_at_a_time: true, ..seen(6, 3) };
    assert_eq!(told(&now), (ClusterAction::Raise { to: 4 }, "ScalingOut", None));
    now.set.replicas = 4;
    now.progressing = true;
    assert_eq!(told(&now), (ClusterAction::Wait, "WaitingForBrokers", None));
    cluster(&mut now).brokers.push(broker(4, 0));
    now.moving = 2;
    assert_eq!(told(&now), (ClusterAction::Wait, "Balancing", None));
    now.moving = 0;
    assert_eq!(told(&now), (ClusterAction::Wait, "Balancing", None));
    now.quiet_since = decide(&now).quiet_since;
    now.now = Timestamp::from_second(1_010).unwrap();
    // A dead broker does not hold back its replacement.
    one(&mut now, 2).fenced = true;
    cluster(&mut now).under_replicated = 5;
    assert_eq!(told(&now), (ClusterAction::Raise { to: 5 }, "ScalingOut", None));
    now.cluster = Err("nobody".to_owned());
    assert_eq!(told(&now), (ClusterAction::Wait, "ClusterUnreachable", None));
    now.set.replicas = 0;
    assert_eq!(told(&now), (ClusterAction::Raise { to: 1 }, "ScalingOut", None));
}

#[test]
fn one_at_a_time_removes_a_broker_only_from_a_healthy_cluster() {
    let mut now = Observed { one_at_a_time: true, moving: 1, ..seen(3, 5) };
    assert_eq!(told(&now), (ClusterAction::Wait, "WaitingToRemove", None));
    now.moving = 0;
    cluster(&mut now).under_replicated = 1;
    assert_eq!(told(&now), (ClusterAction::Wait, "WaitingToRemove", None));
    cluster(&mut now).under_replicated = 0;
    assert_eq!(told(&now), (ClusterAction::Drain { id: 5 }, "Draining", Some(5)));
    // The drain's own moves do not stop it.
    now.removing = Some(5);
    one(&mut now, 5).draining = true;
    now.moving = 4;
    assert_eq!(told(&now), (ClusterAction::Wait, "Draining", Some(5)));
}

#[test]
fn a_broker_whose_data_does_not_fit_is_not_drained() {
    let mut now = Observed { drain_obstacle: Some("9 GiB are missing".to_owned()), ..seen(3, 4) };
    assert_eq!(told(&now), (ClusterAction::Wait, "NoRoom", None));
    assert!(decide(&now).message.ends_with("9 GiB are missing"));
    one(&mut now, 4).replicas = 0;
    assert_eq!(told(&now), (ClusterAction::Drain { id: 4 }, "Draining", Some(4)));
    // The disks have filled during the drain.
    now.removing = Some(4);
    *one(&mut now, 4) = BrokerView { draining: true, without_room: 1, ..broker(4, 2) };
    assert_eq!(told(&now), (ClusterAction::Wait, "NoRoom", Some(4)));
}
