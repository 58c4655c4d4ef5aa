//! Derives the load of each partition, and the bytes that arrive on and leave each disk, from the brokers'
//! reports.

use super::model::Model;
use super::partition::Partition;
use super::{BrokerUsage, Usage};
use std::collections::HashMap;
use thalweg_types::BrokerId;

/// A partition with less than this part of the mean load counts as empty or idle. All of them together have
/// less than this part of the total, so moving them is not worthwhile.
const NEGLIGIBLE: f64 = 0.02;

/// A broker's report, with its replicas by the partition's index in the model.
struct Report<'a> {
    broker: usize,
    listed: HashMap<usize, Usage>,
    usage: &'a BrokerUsage,
}

/// Fills in the partitions' loads, and the bytes that arrive on and leave the disks.
pub(super) fn estimate(model: &mut Model<'_>) {
    let loads = model.loads;
    let mut reports = Vec::new();
    for (broker, state) in model.brokers.iter().enumerate() {
        let Some(usage) = loads.brokers.get(&state.id).and_then(|load| load.usage.as_ref()) else { continue };
        let known = usage.replicas.iter().filter_map(|(key, usage)| Some((model.find(*key)?, *usage)));
        reports.push(Report { broker, listed: known.collect(), usage });
    }
    // The rates are summed, because a former leader's rate fades while the new leader's rate rises.
    for (index, usage) in reports.iter().flat_map(|report| &report.listed) {
        let reported = &mut model.partitions[*index].reported;
        reported.bytes = reported.bytes.max(usage.bytes);
        reported.write_rate = reported.write_rate.saturating_add(usage.write_rate);
        reported.read_rate = reported.read_rate.saturating_add(usage.read_rate);
    }
    for report in &reports {
        share_rest(model, report);
    }
    weigh(model);
    for report in &reports {
        count_transfers(model, report);
    }
}

/// Gives each partition that the broker leads and does not list an equal part of the report's rest.
fn share_rest(model: &mut Model<'_>, report: &Report<'_>) {
    let broker = &model.brokers[report.broker];
    let rest = report.usage.rest;
    let mut unlisted = 0;
    let mut led = Vec::new();
    for index in &broker.partitions {
        let partition = &mut model.partitions[*index];
        let leads = partition.image.leader == broker.id;
        partition.is_measured |= leads;
        if !report.listed.contains_key(index) {
            unlisted += 1;
            if leads {
                led.push(*index);
            }
        }
    }
    for index in &led {
        let reported = &mut model.partitions[*index].reported;
        if reported.bytes == 0 {
            reported.bytes = rest.bytes / unlisted;
        }
        reported.write_rate = reported.write_rate.saturating_add(rest.write_rate / led.len() as u64);
        reported.read_rate = reported.read_rate.saturating_add(rest.read_rate / led.len() as u64);
    }
}

/// Sets the loads with which the goals calculate.
fn weigh(model: &mut Model<'_>) {
    for partition in &mut model.partitions {
        let mut usage = partition.reported;
        // A removed replica takes its smoothed rates with it, and the new replica may not be reported yet.
        if let Some(moved) = partition.moved.filter(|moved| moved.is_ahead_of_reports(model.now)) {
            usage.bytes = usage.bytes.max(moved.usage.bytes);
            usage.write_rate = usage.write_rate.max(moved.usage.write_rate);
            usage.read_rate = usage.read_rate.max(moved.usage.read_rate);
        }
        partition.size = usage.bytes as f64;
        partition.bytes = partition.size;
        partition.traffic = usage.write_rate as f64 + usage.read_rate as f64;
    }
    let count = model.partitions.len().max(1) as f64;
    let mean_bytes = model.partitions.iter().map(|partition| partition.bytes).sum::<f64>() / count;
    let mean_traffic = model.partitions.iter().map(|partition| partition.traffic).sum::<f64>() / count;
    let is_borderline = |load: f64, mean: f64| (NEGLIGIBLE / 2.0..NEGLIGIBLE * 2.0).contains(&(load / mean));
    for partition in &mut model.partitions {
        partition.is_borderline =
            is_borderline(partition.bytes, mean_bytes) || is_borderline(partition.traffic, mean_traffic);
        if partition.bytes < mean_bytes * NEGLIGIBLE {
            partition.bytes = 0.0;
        }
        if partition.traffic < mean_traffic * NEGLIGIBLE {
            partition.traffic = 0.0;
        }
    }
}

/// Compares a report with the metadata. The report may be older than moves that have already finished.
fn count_transfers(model: &mut Model<'_>, report: &Report<'_>) {
    let broker = &model.brokers[report.broker];
    let mut arriving = 0.0;
    let mut leaving = 0.0;
    for index in &broker.partitions {
        let partition = &model.partitions[*index];
        let stored = report.listed.get(index).map(|usage| usage.bytes as f64);
        if partition.image.removing.contains(&broker.id) {
            leaving += stored.unwrap_or(partition.size);
        } else if may_be_incomplete(model, partition, broker.id) {
            arriving += (partition.needed_space() - stored.unwrap_or(0.0)).max(0.0);
        }
    }
    let is_removed = |index: usize| !model.partitions[index].image.replicas.contains(&broker.id);
    let removed = report.listed.iter().filter(|(index, _)| is_removed(**index));
    leaving += removed.fold(0u64, |sum, (_, usage)| sum.saturating_add(usage.bytes)) as f64;
    if let Some(disks) = &mut model.brokers[report.broker].disks {
        disks.arriving = arriving;
        disks.leaving = leaving;
    }
}

/// Whether the broker may have lacked records of the partition at the time of its report.
fn may_be_incomplete(model: &Model<'_>, partition: &Partition<'_>, broker: BrokerId) -> bool {
    let has_just_arrived = partition
        .moved
        .is_some_and(|moved| moved.is_ahead_of_reports(model.now) && moved.destinations.contains(&broker));
    has_just_arrived || partition.is_pinned || !partition.image.isr.contains(&broker)
}
