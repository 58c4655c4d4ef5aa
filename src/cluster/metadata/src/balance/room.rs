//! Checks whether a user's request fits on the disks, before anything moves.

use super::disk::Need;
use super::model::Model;
use super::partition::Partition;
use super::{BalanceLimits, Loads};
use crate::command::PartitionMove;
use crate::image::MetadataImage;
use std::collections::BTreeMap;
use std::time::Instant;
use thalweg_types::{BrokerId, TopicIdPartition};

/// The brokers whose replicas would not fit on the others with room to spare, each with the reason.
pub fn drain_obstacles(image: &MetadataImage, loads: &Loads, now: Instant) -> BTreeMap<BrokerId, String> {
    let model = Model::new(image, loads, &BalanceLimits::default(), now);
    let obstacle = |index: usize| Some((model.brokers[index].id, drain_obstacle(&model, index)?));
    (0..model.brokers.len()).filter_map(obstacle).collect()
}

/// Places the broker's replicas on the others, the largest one first.
fn drain_obstacle(model: &Model<'_>, drained: usize) -> Option<String> {
    let held = model.brokers[drained].partitions.iter().map(|index| &model.partitions[*index]);
    let mut partitions: Vec<&Partition<'_>> = held.filter(|one| one.target.contains(&drained)).collect();
    if partitions.is_empty() {
        return None;
    }
    if let Some(silent) = model.brokers.iter().find(|broker| broker.is_active && broker.disks.is_none()) {
        return Some(format!("broker {} has not reported its disk space", silent.id));
    }
    partitions.sort_by(|a, b| b.size.total_cmp(&a.size));
    let takers = model.brokers.iter().enumerate().filter(|(_, broker)| broker.takes_replicas());
    let mut rooms: Vec<(usize, f64)> = takers.map(|(index, one)| (index, one.room(Need::Safety))).collect();
    for partition in partitions {
        let others = rooms.iter_mut().filter(|(broker, _)| !partition.target.contains(broker));
        let Some((_, room)) = others.max_by(|a, b| a.1.total_cmp(&b.1)) else {
            // A drain lowers the number of replicas of an internal topic.
            if partition.topic_image.internal {
                continue;
            }
            return Some(format!("too few brokers would remain for the replicas of {}", partition.name()));
        };
        *room -= partition.needed_space();
        if *room < 0.0 {
            return Some("its replicas would fill more than 75% of the other brokers' disks".to_owned());
        }
    }
    None
}

/// For each of a user's moves, a broker whose disk it would fill. The moves in progress and the accepted
/// moves before it count. A broker without a report is assumed to have room.
pub fn check_room(
    image: &MetadataImage,
    loads: &Loads,
    moves: &[PartitionMove],
    now: Instant,
) -> Vec<Option<BrokerId>> {
    let model = Model::new(image, loads, &BalanceLimits::default(), now);
    let room = |index: usize| {
        let broker = &model.brokers[index];
        Some((broker.id, broker.disks.as_ref()?.room(Need::Evacuation)))
    };
    let mut rooms: BTreeMap<BrokerId, f64> = (0..model.brokers.len()).filter_map(room).collect();
    let admit = |one: &PartitionMove| {
        let topic = image.topic(one.partition.topic.as_str())?.id;
        let index = model.find(TopicIdPartition { topic, partition: one.partition.partition })?;
        let partition = &model.partitions[index];
        let needed = partition.needed_space();
        let mut added = one.replicas.clone()?;
        added.retain(|id| !partition.image.replicas.contains(id));
        let filled = added.iter().copied().find(|id| rooms.get(id).is_some_and(|room| *room < needed));
        if filled.is_none() {
            for id in added {
                rooms.entry(id).and_modify(|room| *room -= needed);
            }
        }
        filled
    };
    moves.iter().map(admit).collect()
}
