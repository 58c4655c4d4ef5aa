//! Reads the state of a cluster with its commands.

use super::{Cluster, eventually, poll};
use crate::harness::cli::Output;
use serde_json::Value;

/// State of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    pub partition: i32,
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// Reads the output of `topic describe -o json`.
fn states(output: &Output) -> Vec<PartitionState> {
    let described: Value = serde_json::from_slice(&output.stdout).unwrap();
    let number = |value: &Value| i32::try_from(value.as_i64().unwrap()).unwrap();
    let ids = |value: &Value| value.as_array().unwrap().iter().map(number).collect();
    let partitions = described["partitions"].as_array().unwrap().iter();
    let state = |partition: &Value| PartitionState {
        partition: number(&partition["partition"]),
        leader: number(&partition["leader"]),
        leader_epoch: number(&partition["leader_epoch"]),
        replicas: ids(&partition["replicas"]),
        isr: ids(&partition["isr"]),
    };
    partitions.map(state).collect()
}

impl Cluster {
    /// Returns the state of a topic's partitions. Any broker answers, and it may not know the latest change
    /// yet. To check a change, use [`await_topic`](Cluster::await_topic).
    #[track_caller]
    pub fn describe(&self, topic: &str) -> Vec<PartitionState> {
        self.await_topic(topic, "known", |_| true)
    }

    /// Returns the output of `cluster describe -o json`.
    pub fn describe_cluster(&self) -> Value {
        let output = self.cli(&["cluster", "describe", "-o", "json"]).run();
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {} {}", output.text(), output.stderr))
    }

    /// Waits until a topic satisfies a condition.
    #[track_caller]
    pub fn await_topic(
        &self,
        topic: &str,
        what: &str,
        wanted: impl Fn(&[PartitionState]) -> bool,
    ) -> Vec<PartitionState> {
        let mut partitions = Vec::new();
        let reached = poll(|| {
            let described = self.cli(&["topic", "describe", topic, "-o", "json"]).run();
            // The broker that answers may not know a new topic yet.
            let is_unknown = described.stderr.contains("UNKNOWN_TOPIC");
            partitions = if is_unknown { Vec::new() } else { states(&described.ok()) };
            (!is_unknown && wanted(&partitions)).then_some(())
        });
        assert!(reached.is_some(), "{topic} is not {what}: {partitions:#?}");
        partitions
    }

    /// Waits until all replicas of a topic are in sync.
    #[track_caller]
    pub fn await_in_sync(&self, topic: &str) -> Vec<PartitionState> {
        self.await_topic(topic, "in sync everywhere", |partitions| {
            partitions.iter().all(|one| one.leader >= 0 && one.isr.len() == one.replicas.len())
        })
    }

    /// Waits until a controller leads, and returns its id.
    #[track_caller]
    pub fn leading_controller(&self) -> u64 {
        eventually("a controller leads", || {
            Some(self.describe_cluster()["controller_leader_id"].as_u64().unwrap()).filter(|id| *id > 0)
        })
    }
}
