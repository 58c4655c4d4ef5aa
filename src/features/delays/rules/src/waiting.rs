//! The index of the records that wait for one partition. A record takes 8 bytes, and 8 more if its id was chosen.

use super::{Delivery, Place};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::OnceLock;
use thalweg_types::delay::MAX_DUE;
use thalweg_types::delay::id_hash;
use thalweg_types::{Offset, ProducerId, Timestamp, TopicName};

/// The bits of an entry for the record's offset in its run. The others are for its time.
const OFFSET_BITS: u32 = MAX_DUE.0.leading_zeros();
/// The most records of a run. Each insertion moves up to half of them.
const MAX_RUN: usize = 4_096;
/// The most records of an [`IdRange`].
const MAX_ID_RANGE: u32 = (1 << (32 - OFFSET_BITS)) - 1;
/// About the memory of an empty [`Run`] and of an empty [`Waiting`], in bytes.
const FIXED_MEMORY: usize = 256;

/// The records that wait for one partition.
#[derive(Debug)]
pub struct Waiting {
    /// The topic's name.
    pub topic: TopicName,
    /// The records that are being appended. They wait until that is done.
    pub delivery: Option<Delivery>,
    /// The runs by the offset that their entries count from.
    runs: BTreeMap<Offset, Run>,
    /// The batches of open transactions by their first offset: their last offset and their producer.
    uncommitted: BTreeMap<Offset, (Offset, ProducerId)>,
    totals: Totals,
}

#[derive(Debug, Clone, Copy, Default)]
struct Totals {
    records: u64,
    bytes: u64,
    memory: usize,
}

/// Records that were stored one after the other.
#[derive(Debug, Default)]
struct Run {
    /// The time and the offset of each record, in ascending order.
    entries: VecDeque<u64>,
    /// The first record that belongs to no open transaction, if it was looked for since the last change.
    next: OnceLock<Option<Place>>,
    /// In ascending order. Some of their records may be gone.
    ids: Vec<IdRange>,
    /// The place in `ids` of the last record's range. Only a hint.
    last_id: usize,
    /// The offsets of records that were overdue when they were stored, and when that was. At most one for each second.
    stored_overdue: Vec<(u32, Timestamp)>,
    /// The size of the records. The size of a removed one is not known, so the average is taken for it.
    bytes: u64,
}

/// Neighbouring records whose ids have the same hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct IdRange {
    hash: u32,
    /// The first offset in the low bits, and the number of records in the others.
    packed: u32,
}

impl IdRange {
    fn offsets(self) -> std::ops::Range<u32> {
        let first = offset_in(self.packed.into());
        first..first + (self.packed >> OFFSET_BITS)
    }
}

fn offset_in(entry: u64) -> u32 {
    (entry & ((1 << OFFSET_BITS) - 1)) as u32
}

/// The entry of a place in the run that begins at `base`. `None` if the run cannot have its offset.
fn entry_of(base: Offset, place: Place) -> Option<u64> {
    let offset =
        u64::try_from(place.offset.get() - base.get()).ok().filter(|offset| offset >> OFFSET_BITS == 0)?;
    Some(place.due.as_millis().cast_unsigned() << OFFSET_BITS | offset)
}

fn place_of(base: Offset, entry: u64) -> Place {
    Place {
        due: Timestamp((entry >> OFFSET_BITS).cast_signed()),
        offset: base.advance(offset_in(entry).into()),
    }
}

/// Merges ascending iterators.
fn merge(mut runs: Vec<impl Iterator<Item = Place>>) -> impl Iterator<Item = Place> {
    let heads = runs.iter_mut().enumerate().filter_map(|(index, run)| Some(Reverse((run.next()?, index))));
    let mut heads = BinaryHeap::from_iter(heads);
    std::iter::from_fn(move || {
        let Reverse((place, index)) = heads.pop()?;
        heads.extend(runs[index].next().map(|next| Reverse((next, index))));
        Some(place)
    })
}

impl Run {
    /// The records from a place on, in their order.
    fn from(&self, base: Offset, from: Place) -> impl Iterator<Item = Place> {
        let first = self.entries.partition_point(|entry| place_of(base, *entry) < from);
        self.entries.range(first..).map(move |entry| place_of(base, *entry))
    }

    /// The ranges with this hash, in the order of their offsets.
    fn ids_with(&self, hash: u32) -> &[IdRange] {
        let rest = &self.ids[self.ids.partition_point(|range| range.hash < hash)..];
        &rest[..rest.partition_point(|range| range.hash == hash)]
    }

    fn totals(&self) -> Totals {
        let memory = 8 * (self.entries.capacity() + self.ids.capacity() + 2 * self.stored_overdue.capacity());
        Totals { records: self.entries.len() as u64, bytes: self.bytes, memory }
    }

    fn insert(&mut self, entry: u64, hash: u32) {
        match self.entries.back() {
            Some(last) if *last > entry => {
                self.entries.insert(self.entries.partition_point(|other| *other < entry), entry)
            }
            _ => self.entries.push_back(entry),
        }
        let offset = offset_in(entry);
        let continues = |last: &&mut IdRange| {
            last.hash == hash && last.offsets().end == offset && last.packed >> OFFSET_BITS < MAX_ID_RANGE
        };
        match self.ids.get_mut(self.last_id).filter(continues) {
            Some(last) => last.packed += 1 << OFFSET_BITS,
            None => {
                self.last_id = self.ids.partition_point(|other| other.hash <= hash);
                self.ids.insert(self.last_id, IdRange { hash, packed: 1 << OFFSET_BITS | offset });
            }
        }
    }

    /// Call this after records were removed. There were `before`.
    fn shrink(&mut self, before: usize) {
        let left = self.entries.len();
        self.bytes = self.bytes * left as u64 / before.max(1) as u64;
        if self.entries.capacity() > 4 * left {
            self.entries.shrink_to(2 * left);
        }
        if self.ids.len() > 2 * left || self.stored_overdue.len() > 2 * left {
            let offsets = BTreeSet::from_iter(self.entries.iter().copied().map(offset_in));
            self.ids.retain(|range| offsets.range(range.offsets()).next().is_some());
            self.ids.shrink_to_fit();
            let kept = BTreeSet::from_iter(offsets.iter().filter_map(|offset| self.overdue_at(*offset)));
            self.stored_overdue = Vec::from_iter(kept);
        }
    }

    /// The last element of `stored_overdue` up to this offset.
    fn overdue_at(&self, offset: u32) -> Option<(u32, Timestamp)> {
        self.stored_overdue[..self.stored_overdue.partition_point(|(first, _)| *first <= offset)]
            .last()
            .copied()
    }
}

impl Waiting {
    pub(super) fn new(topic: TopicName) -> Waiting {
        Waiting {
            topic,
            delivery: None,
            runs: BTreeMap::new(),
            uncommitted: BTreeMap::new(),
            totals: Totals::default(),
        }
    }

    /// The number of records, with those of open transactions.
    pub fn records(&self) -> u64 {
        self.totals.records
    }

    /// About their size in the shard's log.
    pub fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// About the memory of the index, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.totals.memory + FIXED_MEMORY * (1 + self.runs.len()) + 64 * self.uncommitted.len()
    }

    /// Whether the record waits.
    pub fn contains(&self, place: Place) -> bool {
        let found = self.runs.range(..=place.offset).next_back();
        found.is_some_and(|(base, run)| {
            entry_of(*base, place).is_some_and(|entry| run.entries.binary_search(&entry).is_ok())
        })
    }

    /// Whether the record is part of the [`delivery`](Self::delivery).
    pub fn is_being_delivered(&self, place: Place) -> bool {
        self.delivery.as_ref().is_some_and(|delivery| delivery.places.binary_search(&place).is_ok())
    }

    /// Whether the record belongs to no open transaction.
    pub fn is_committed(&self, place: Place) -> bool {
        self.uncommitted.range(..=place.offset).next_back().is_none_or(|(_, (last, _))| *last < place.offset)
    }

    /// The first record that belongs to no open transaction.
    pub fn next(&self) -> Option<Place> {
        let first = |(base, run): (&Offset, &Run)| {
            let mut places = run.entries.iter().map(|entry| place_of(*base, *entry));
            *run.next.get_or_init(|| places.find(|place| self.is_committed(*place)))
        };
        self.runs.iter().filter_map(first).min()
    }

    /// From when on the record counts as late: when it is due, or when it was stored if that is later.
    pub fn late_from(&self, place: Place) -> Timestamp {
        let run = self.runs.range(..=place.offset).next_back();
        let stored = run.and_then(|(base, run)| run.overdue_at(offset_in(entry_of(*base, place)?)));
        stored.map_or(place.due, |(_, stored)| stored.max(place.due))
    }

    /// The records from a place on, in their order, with those of open transactions.
    pub fn from(&self, from: Place) -> impl Iterator<Item = Place> {
        merge(self.runs.iter().map(|(base, run)| run.from(*base, from)).collect())
    }

    /// Like [`from`](Self::from), for the records that may have this id. Only the record itself tells.
    pub fn with_id(&self, id: &str, from: Place) -> impl Iterator<Item = Place> + use<'_> {
        let hash = id_hash(id.as_bytes());
        let runs = self.runs.iter().map(|(base, run)| (*base, run, run.ids_with(hash)));
        let with_id = runs.filter(|(.., ids)| !ids.is_empty()).map(|(base, run, ids)| {
            run.from(base, from).filter(move |place| {
                let offset = (place.offset.get() - base.get()) as u32;
                let after = ids.partition_point(|range| range.offsets().start <= offset);
                ids[..after].last().is_some_and(|range| range.offsets().contains(&offset))
            })
        });
        merge(with_id.collect())
    }

    /// Some thousand records that may have one of these ids, or any id if there are none. Begin with offset 0, and go on
    /// with the returned offset. `None` after the last part.
    pub fn next_part(&self, from: Offset, ids: &[String]) -> Option<(Vec<Place>, Offset)> {
        let hashes = BTreeSet::from_iter(ids.iter().map(|id| id_hash(id.as_bytes())));
        self.runs.range(from..).find_map(|(base, run)| {
            let ranges = hashes.iter().flat_map(|hash| run.ids_with(*hash));
            let offsets = BTreeSet::from_iter(ranges.flat_map(|range| range.offsets()));
            (ids.is_empty() || !offsets.is_empty()).then(|| {
                let entries = run
                    .entries
                    .iter()
                    .filter(|entry| ids.is_empty() || offsets.contains(&offset_in(**entry)));
                (entries.map(|entry| place_of(*base, *entry)).collect(), base.advance(1))
            })
        })
    }

    /// Adds a record whose offset is higher than all before.
    pub(super) fn insert(&mut self, place: Place, id: &str, bytes: usize, stored: Timestamp) {
        let last = self.runs.last_key_value().filter(|(_, run)| run.entries.len() < MAX_RUN);
        let base = last
            .map(|(base, _)| *base)
            .filter(|base| entry_of(*base, place).is_some())
            .unwrap_or(place.offset);
        let entry = entry_of(base, place).expect("the run was chosen for this offset");
        self.change_run(base, |run| {
            run.insert(entry, id_hash(id.as_bytes()));
            run.bytes += bytes as u64;
            let noted = run.stored_overdue.last().map_or(place.due, |(_, noted)| place.due.max(*noted));
            if stored.millis_since(noted) >= 1_000 {
                run.stored_overdue.push((offset_in(entry), stored));
            }
        });
    }

    pub(super) fn remove(&mut self, place: Place) {
        let Some((&base, _)) = self.runs.range(..=place.offset).next_back() else { return };
        let Some(entry) = entry_of(base, place) else { return };
        self.change_run(base, |run| {
            // Most records leave because they are the next ones.
            let found =
                if run.entries.front() == Some(&entry) { Ok(0) } else { run.entries.binary_search(&entry) };
            if let Ok(index) = found {
                run.entries.remove(index);
                run.shrink(run.entries.len() + 1);
            }
        });
    }

    /// Notes that the records with these offsets belong to the producer's open transaction. Call this right after they were inserted.
    pub(super) fn hold(&mut self, offsets: RangeInclusive<Offset>, producer: ProducerId) {
        self.uncommitted.insert(*offsets.start(), (*offsets.end(), producer));
    }

    /// Ends the producer's transaction. Removes its records unless it is committed.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, is_committed: bool) {
        let mut ended = Vec::new();
        self.uncommitted.retain(|first, (last, of)| {
            ended.extend((*of == producer).then_some((*first, *last)));
            *of != producer
        });
        for (first, last) in ended {
            let from = self.runs.range(..=first).next_back().map_or(first, |(base, _)| *base);
            for base in Vec::from_iter(self.runs.range(from..=last).map(|(base, _)| *base)) {
                self.change_run(base, |run| {
                    if !is_committed {
                        let before = run.entries.len();
                        run.entries.retain(|entry| !(first..=last).contains(&place_of(base, *entry).offset));
                        run.shrink(before);
                    }
                });
            }
        }
    }

    /// Changes or creates a run, and keeps the totals right.
    fn change_run(&mut self, base: Offset, change: impl FnOnce(&mut Run)) {
        let run = self.runs.entry(base).or_default();
        let before = run.totals();
        change(run);
        run.next.take();
        let after = if run.entries.is_empty() { Totals::default() } else { run.totals() };
        if after.records == 0 {
            self.runs.remove(&base);
        }
        let totals = &mut self.totals;
        totals.records = totals.records + after.records - before.records;
        totals.bytes = totals.bytes + after.bytes - before.bytes;
        totals.memory = totals.memory + after.memory - before.memory;
    }
}
