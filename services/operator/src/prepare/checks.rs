//! Whether a change of a release is safe. Pure functions, whose errors say what to do.

use super::{LAST_APPLIED, Release};
use crate::context::FIELD_MANAGER;
use crate::thalweg::ClusterView;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use std::ops::RangeInclusive;

/// The chart's annotation on a StatefulSet whose manifest has no replicas.
const REPLICAS_OWNER: &str = "thalweg.dev/replicas-owner";

/// Checks the new modes against those of the existing `servers`.
pub(super) fn modes(release: &Release, servers: &StatefulSet) -> Result<(), String> {
    // During a rolling update, the annotations are those of the new pods. The way back must stay open.
    let status = servers.status.as_ref().filter(|status| status.current_revision == status.update_revision);
    let run = status.and_then(|status| status.ready_replicas).unwrap_or(0) > 0;
    let tls = ("tls.mode", "thalweg.dev/tls", &release.tls);
    for (value, annotation, new) in
        [tls, ("accessControl.mode", "thalweg.dev/access-control", &release.access)]
    {
        let (was, mode) = (servers.annotations().get(annotation).map_or("off", String::as_str), &*new.mode);
        if new.is_guessed && was != mode {
            return Err(format!(
                "the servers run with {value} {was}, and these manifests would switch it to {mode}: set {value} to {was} in the values"
            ));
        }
        let cuts_servers_off = value == "tls.mode" && (was, mode) == ("off", "required");
        if run && (cuts_servers_off || (was, mode) == ("required", "off")) {
            return Err(format!(
                "the servers run with {value} {was}, and cannot change to {mode} in one step: set it to permissive first, and wait until \
                 all pods have restarted"
            ));
        }
    }
    Ok(())
}

/// Checks that these brokers hold nothing and get nothing.
pub(super) fn drained(ids: RangeInclusive<i32>, cluster: Result<ClusterView, String>) -> Result<(), String> {
    let (stay, all) = (ids.start() - 1, *ids.end());
    let cluster = cluster.map_err(|why| {
        format!(
            "this change leaves {stay} of {all} brokers, and the cluster does not say whether the others are drained: {why}. Keep \
             broker.replicas at {all} until it answers. If you know that they are drained, set prepare.enabled to false for this change"
        )
    })?;
    let mut brokers = ids.rev().filter_map(|id| cluster.broker(id));
    let Some(broker) = brokers.find(|broker| broker.replicas > 0 || !(broker.draining || broker.fenced))
    else {
        return Ok(());
    };
    Err(format!(
        "this change leaves {stay} of {all} brokers, but broker {id} is not drained and holds {} replicas. Keep broker.replicas at {all}, \
         or first run `thalweg broker drain {id}`. With a Cluster resource, first run `kubectl scale clusters.thalweg.io NAME --replicas \
         {stay}` instead, and wait until it is ready",
        broker.replicas,
        id = broker.id
    ))
}

/// Checks that a manifest without replicas leaves the number of brokers as it is.
pub(super) fn keeps_replicas(name: &str, set: Option<&StatefulSet>) -> Result<(), String> {
    let Some(set) = set else {
        return Err(format!(
            "brokers run without their StatefulSet {name}, and a new one would begin with one pod: set operator.cluster.create to never \
             for this one change"
        ));
    };
    let managers = |operation| {
        let entries =
            set.managed_fields().iter().filter(move |fields| fields.operation.as_deref() == Some(operation));
        entries.filter_map(|fields| fields.manager.as_deref())
    };
    let is_applied_on_server = managers("Apply")
        .any(|manager| manager != FIELD_MANAGER && managers("Update").all(|other| other != manager));
    if is_applied_on_server
        || [REPLICAS_OWNER, LAST_APPLIED].iter().any(|key| set.annotations().contains_key(*key))
    {
        return Ok(());
    }
    // Helm compares with the manifest in its own history, which nobody else can change.
    Err(format!(
        "Helm would reset the StatefulSet {name} to one pod: run `helm upgrade` with the values that you want instead"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::thalweg::BrokerView;
    use serde_json::{Value, json};

    fn set(metadata: Value) -> StatefulSet {
        serde_json::from_value(json!({"metadata": metadata, "status": {"replicas": 3, "readyReplicas": 3}}))
            .unwrap()
    }

    #[test]
    fn modes_change_only_on_request_and_step_by_step() {
        let check = |was: &str, tls: &str, access: &str, is_guessed: bool| {
            let mode = |mode| json!({"mode": mode, "isGuessed": is_guessed});
            let release = json!({"name": "demo", "tls": mode(tls), "access": mode(access), "token": true, "setsReplicas": true});
            let annotations = json!({"thalweg.dev/tls": was, "thalweg.dev/access-control": was});
            let servers = set(if was == "off" { json!({}) } else { json!({"annotations": annotations}) });
            modes(&serde_json::from_value(release).unwrap(), &servers).err().unwrap_or_default()
        };
        assert_eq!(check("required", "required", "required", true), "");
        assert!(check("off", "required", "required", true).contains("set tls.mode to off"));
        assert!(check("permissive", "required", "required", true).contains("set tls.mode to permissive"));
        assert_eq!(check("permissive", "required", "off", false), "");
        assert_eq!(check("off", "off", "required", false), "");
        assert!(check("off", "required", "off", false).contains("permissive first"));
        assert!(check("required", "required", "off", false).contains("accessControl.mode required"));
    }

    #[test]
    fn only_drained_brokers_are_removed() {
        let check = |replicas, draining, fenced| {
            let brokers = vec![BrokerView { id: 4, replicas, draining, fenced, ..BrokerView::default() }];
            drained(4..=5, Ok(ClusterView { brokers, ..ClusterView::default() }))
        };
        assert!(check(0, true, false).is_ok() && check(0, false, true).is_ok());
        for refused in [check(1, true, false), check(1, false, true), check(0, false, false)] {
            assert!(refused.unwrap_err().contains("thalweg broker drain 4"));
        }
        assert!(drained(4..=5, Err("no answer".to_owned())).unwrap_err().contains("no answer"));
    }

    #[test]
    fn replicas_leave_the_manifest_only_if_they_survive_that() {
        let check = |metadata| keeps_replicas("demo-broker", Some(&set(metadata))).is_ok();
        let managed =
            |manager, operation| json!({"managedFields": [{"manager": manager, "operation": operation}]});
        assert!(check(managed("helm", "Apply")));
        assert!(!check(managed("helm", "Update")) && !check(managed(FIELD_MANAGER, "Apply")));
        let both = ["Apply", "Update"].map(|operation| json!({"manager": "helm", "operation": operation}));
        assert!(!check(json!({"managedFields": both})), "after a rollback to the client's method");
        assert!(check(json!({"annotations": {LAST_APPLIED: "{}"}})));
        assert!(check(json!({"annotations": {REPLICAS_OWNER: "operator"}})));
        assert!(keeps_replicas("demo-broker", None).is_err());
    }
}
