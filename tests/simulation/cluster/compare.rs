//! After all faults have ended, the replicas of a partition must be identical below the high watermark.

use super::broker::BrokerNode;
use crate::checker::{Anomaly, Kind};
use crate::run_state::all_partitions;
use std::collections::BTreeMap;
use thalweg_broker::replicas::{Lookup, Partition};
use thalweg_log::ReadBound;
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, PartitionId};

/// Number of bytes to compare at once.
const CHUNK: usize = 1 << 20;

/// Compares all replicas of each partition with each other.
pub fn differences(brokers: &BTreeMap<String, BrokerNode>) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (partition, topic, index) in all_partitions() {
        let mut seen: Vec<(&str, Batches)> = Vec::new();
        for (name, broker) in brokers {
            let replica = broker.running().map(|running| running.replicas.find(topic, PartitionId(index)));
            let Some(Lookup::Found(replica)) = replica else { continue };
            let detail = match content(&replica) {
                Err(error) => Some(format!("{name} cannot read its own: {error}")),
                Ok(batches) => {
                    let differs = |(other, expected): &(&str, Batches)| {
                        first_difference(expected, &batches)
                            .map(|at| format!("{other} and {name} differ at offset {at}"))
                    };
                    let detail = seen.iter().find_map(differs);
                    seen.push((name, batches));
                    detail
                }
            };
            found.extend(detail.map(|detail| Anomaly { kind: Kind::ReplicasDiffer, partition, detail }));
        }
    }
    found
}

/// Stored batches by their first offsets.
type Batches = BTreeMap<Offset, Vec<u8>>;

/// Compares the range that both replicas have. They may know different high watermarks, and keep different parts of what
/// the object store has.
fn first_difference(one: &Batches, other: &Batches) -> Option<Offset> {
    let from = *one.keys().next()?.max(other.keys().next()?);
    let to = *one.keys().next_back()?.min(other.keys().next_back()?);
    one.keys()
        .chain(other.keys())
        .copied()
        .filter(|at| (from..=to).contains(at) && one.get(at) != other.get(at))
        .min()
}

/// Returns all batches on the disk below the high watermark.
fn content(replica: &Partition) -> Result<Batches, String> {
    let (log, mut batches) = (replica.log(), Batches::new());
    let mut next = log.log_start_offset();
    // A run is shorter than the retention time, so nothing may be missing.
    let uploaded =
        replica.tier_state().filter(|tier| tier.start == Offset(0)).map_or(Offset(0), |tier| tier.end);
    if next > uploaded {
        return Err(format!("the log starts at {next}"));
    }
    while next < log.high_watermark() {
        let read = log.read(next, CHUNK, ReadBound::Stored, true).map_err(|error| error.to_string())?;
        if read.data.is_empty() || read.next_offset <= next {
            return Err(format!("nothing at {next} below {}", log.high_watermark()));
        }
        batches.extend(
            BatchIter::new(&read.data)
                .flatten()
                .map(|batch| (batch.header.base_offset, batch.bytes.to_vec())),
        );
        next = read.next_offset;
    }
    Ok(batches)
}
