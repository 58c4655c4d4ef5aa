//! The task of a shared read: it reads the partitions that have readers.

use super::Join;
use super::partition::SharedPartition;
use crate::ClusterLogs;
use crate::forward::relay::{Place, Relay, Skips};
use crate::forward::tail::plain_relay;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_proto::v1::partition_data::Data;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::MissedTickBehavior;

/// How often readers without records learn their position, and pay for what was skipped.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

struct SharedRead {
    topic: String,
    relay: Relay,
    partitions: BTreeMap<i32, SharedPartition>,
}

/// Runs until no reader is left.
pub(super) async fn run(
    logs: Arc<ClusterLogs>,
    topic: String,
    isolation_level: i32,
    mut joins: UnboundedReceiver<Join>,
) {
    let relay = plain_relay(logs, isolation_level, Skips::Never);
    let mut read = SharedRead { topic, relay, partitions: BTreeMap::new() };
    let mut reports = tokio::time::interval(REPORT_INTERVAL);
    reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = reports.tick() => read.report(),
            join = joins.recv() => match join {
                Some(join) => read.join(join),
                None => break,
            },
            data = read.relay.next() => read.deliver(data),
        }
    }
    read.partitions.into_values().for_each(SharedPartition::close);
}

impl SharedRead {
    fn join(&mut self, Join { partition, place, key, mailbox }: Join) {
        let before = self.partitions.get(&partition).map(SharedPartition::place);
        let shared =
            self.partitions.entry(partition).or_insert_with(|| SharedPartition::new(partition, place));
        shared.join(key, place, mailbox);
        if before != Some(shared.place()) {
            self.relay.resume(&self.topic, partition, shared.place(), true);
        }
    }

    fn deliver(&mut self, data: v1::PartitionData) {
        let Some(shared) = self.partitions.get_mut(&data.partition) else { return };
        match &data.data {
            Some(Data::Records(set)) if data.lost.is_empty() => {
                let end = Place { next: data.next_offset, epoch: data.last_leader_epoch, ..shared.place() };
                shared.deliver(&set.records, end, data.high_watermark);
            }
            // Each reader meets the error or the gap itself.
            _ => self.close(data.partition),
        }
    }

    fn report(&mut self) {
        self.partitions.values_mut().for_each(SharedPartition::report);
        let unused = self.partitions.iter().filter(|(_, shared)| shared.is_empty()).map(|(index, _)| *index);
        for index in Vec::from_iter(unused) {
            self.close(index);
        }
    }

    fn close(&mut self, index: i32) {
        self.relay.unassign([(self.topic.clone(), index)]);
        if let Some(shared) = self.partitions.remove(&index) {
            shared.close();
        }
    }
}
