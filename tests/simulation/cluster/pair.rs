//! Two clusters on one network, for runs with a mirror.

use super::broker::BrokerNode;
use super::network::Network;
use super::{Cluster, NodeKind};
use crate::checker::{Partition, Value};
use crate::dice::Dice;
use crate::plan::Plan;
use crate::run_state::{all_partitions, number};
use crate::workload::decode;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_metadata::mirror::Phase;
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::BatchIter;

/// The largest size of a batch's records.
const MAX_BATCH_BYTES: usize = 1 << 26;

impl Cluster {
    /// Starts the servers of a source and of a standby cluster. The faults of each one also affect its links to the
    /// brokers of the other.
    pub fn pair(plan: &Plan, dice: &mut Dice) -> (Cluster, Cluster) {
        let network = Rc::new(RefCell::new(Network::new(dice.next())));
        let mut source = Cluster::of_servers(plan, &network, "source-", dice);
        let mut standby = Cluster::of_servers(plan, &network, "standby-", dice);
        standby.brokers.keys().for_each(|name| source.roster.add(name.clone(), NodeKind::Remote));
        source.brokers.keys().for_each(|name| standby.roster.add(name.clone(), NodeKind::Remote));
        (source, standby)
    }

    /// Starts or ends one cut of all links to the other cluster.
    pub fn set_disconnected(&self, is_disconnected: bool) {
        let mut ways = Vec::new();
        for remote in self.roster.of(NodeKind::Remote) {
            for own in self.brokers.keys() {
                ways.extend([(own.clone(), remote.clone()), (remote.clone(), own.clone())]);
            }
        }
        if is_disconnected { self.network().cut(&ways) } else { self.network().mend(&ways) }
    }

    /// Returns the end of the copied records in each promoted partition.
    pub fn copied_ends(&self) -> BTreeMap<Partition, i64> {
        let image = self.image();
        let end_of = |(partition, topic, index): (Partition, &str, i32)| {
            let Phase::Promoted(promotion) = &image.as_ref()?.topic(topic)?.mirror.as_ref()?.phase else {
                return None;
            };
            Some((partition, promotion.ends.get(index as usize)?.get()))
        };
        all_partitions().filter_map(end_of).collect()
    }

    /// Returns the records in the folders that the running brokers list as set aside, each with its offset.
    pub fn set_aside_records(&self) -> Vec<(Partition, i64, Value)> {
        let of_broker = |broker: &BrokerNode| {
            let mut found = Vec::new();
            for folder in broker.running().iter().flat_map(|running| running.replicas.logs().set_aside()) {
                let at = &folder.partition;
                let Some(partition) = number(at.topic.as_str(), at.partition.get()) else { continue };
                // A disk without power cannot be read.
                let records = records_in(&broker.disk(), &folder.path).unwrap_or_default();
                found.extend(records.into_iter().map(|(offset, value)| (partition, offset, value)));
            }
            found
        };
        self.brokers.values().flat_map(of_broker).collect()
    }
}

/// Returns the records of all intact batches in the segments of a folder.
fn records_in(disk: &SimStorage, folder: &Path) -> io::Result<Vec<(i64, Value)>> {
    let (mut found, mut scratch) = (Vec::new(), Vec::new());
    for entry in disk.list(folder)?.iter().filter(|entry| entry.name.ends_with(".log")) {
        let file = disk.open(&folder.join(&entry.name), OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        for batch in BatchIter::new(&bytes).map_while(Result::ok) {
            if batch.verify().is_ok() && !batch.header.attributes.is_control() {
                let records = batch.records(&mut scratch, MAX_BATCH_BYTES).expect("the batch is intact");
                found.extend(records.flatten().map(|record| (record.offset.get(), decode(record.value))));
            }
        }
    }
    Ok(found)
}
