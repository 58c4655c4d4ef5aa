use super::*;
use crate::Delivery;
use crate::stored::Message;
use crate::transfer::Export;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use thalweg_types::batch::{BatchIter, placed};
use thalweg_types::compression::Compression;
use thalweg_types::{LeaderEpoch, PartitionId, ProducerEpoch, ProducerId, TopicId};

const TARGET: Target = Target { topic_id: TopicId([1; 16]), partition: PartitionId(0) };

/// The log of a shard.
#[derive(Default)]
struct Log(Vec<Bytes>);

fn batch_of(bytes: &[u8]) -> BatchRef<'_> {
    BatchIter::new(bytes).next().unwrap().unwrap()
}

impl Log {
    fn end(&self) -> Offset {
        self.0.last().map_or(Offset::ZERO, |last| batch_of(last).header.next_offset())
    }

    fn append(&mut self, batch: &[u8]) {
        self.0.push(placed(batch, self.end(), LeaderEpoch(0)));
    }

    fn change(&mut self, change: &Change<'_>) {
        let mut batch = new_batch();
        batch.add(TARGET, change, &[]);
        self.append(&batch.finish(ProducerStamp::NONE));
    }

    fn shard(&self) -> Shard {
        let mut shard = Shard::default();
        self.0.iter().for_each(|batch| shard.apply(&batch_of(batch)).unwrap());
        shard
    }

    fn each_record(&self, mut each: impl FnMut(&RecordView<'_>)) {
        for batch in &self.0 {
            batch_of(batch).records(&mut Vec::new(), 0).unwrap().for_each(|record| each(&record.unwrap()));
        }
    }

    /// The time and the id of each waiting record, and whether it is being delivered.
    fn waiting(&self) -> Vec<(Timestamp, String, bool)> {
        let shard = self.shard();
        let mut all = Vec::new();
        self.each_record(|record| {
            if let Some((_, Change::Waiting(place, Some(message)))) = stored::decode(record)
                && let Some(waiting) = shard.waiting(TARGET).filter(|waiting| waiting.contains(place))
            {
                all.push((place.due, message.id.to_owned(), waiting.is_being_delivered(place)));
            }
        });
        all.sort();
        all
    }

    /// Makes this log equal to the source's. Returns the number of writes.
    fn follow(&mut self, source: &Log) -> usize {
        let shard = self.shard();
        let mut differences = Differences::default();
        differences.add_shard(&shard, |_| true);
        self.each_record(|record| differences.add_own(&shard, record, |_| Some(Timestamp::NONE)));
        let mut difference = differences.0.remove(&TARGET).unwrap_or_default();
        let mut export = Export::new(source.shard());
        source.each_record(|record| export.add(record, |_| true));
        for part in export.finish() {
            difference.add_part(TARGET, &batch_of(&part.batch), true).unwrap();
        }
        let import = PartitionImport { target: TARGET, topic: "t" };
        let mut count = 0;
        for (sequence, write) in difference.into_writes(TARGET) {
            assert_eq!(sequence, import.next_sequence(&self.shard()));
            self.append(&import.batch(&batch_of(&write.batch), sequence, self.end(), Timestamp(0)).unwrap());
            count += 1;
        }
        count
    }
}

#[test]
fn a_mirror_gets_the_same_records_also_if_some_are_equal_or_are_being_delivered() {
    for seed in 0..6 {
        let mut rng = StdRng::seed_from_u64(seed);
        let (mut source, mut mirror) = (Log::default(), Log::default());
        for epoch in 0..60 {
            let shard = source.shard();
            let waiting = shard.waiting(TARGET);
            let places = Vec::from_iter(waiting.into_iter().flat_map(|waiting| waiting.from(Place::FIRST)));
            match (rng.random_range(0..6), waiting.and_then(|waiting| waiting.delivery.clone())) {
                (0, Some(delivery)) => {
                    delivery.places.iter().for_each(|place| source.change(&Change::Waiting(*place, None)));
                    source.change(&Change::Delivery(None));
                }
                (0, None) if !places.is_empty() => source.change(&Change::Delivery(Some(Delivery {
                    producer_id: ProducerId(1),
                    producer_epoch: ProducerEpoch(epoch),
                    places: places.into_iter().take(2).collect(),
                }))),
                (1, None) if !places.is_empty() => {
                    source.change(&Change::Waiting(places[rng.random_range(0..places.len())], None));
                }
                _ => {
                    let id = ["a", "b"][rng.random_range(0..2)];
                    let codec = Compression::None;
                    let message =
                        Message { topic: "t", id, codec, timestamp: Timestamp(0), key: None, value: None };
                    let place = Place { due: Timestamp(rng.random_range(0..3)), offset: source.end() };
                    source.change(&Change::Waiting(place, Some(message)));
                }
            }
            if rng.random_bool(0.4) {
                mirror.follow(&source);
                assert_eq!(mirror.waiting(), source.waiting());
                let has_delivery = source.waiting().iter().any(|(_, _, is_delivered)| *is_delivered);
                assert_eq!(mirror.follow(&source), usize::from(has_delivery));
            }
        }
    }
}
