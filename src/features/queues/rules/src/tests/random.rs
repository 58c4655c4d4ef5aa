//! Random histories with failovers that cut the last write at any record (KAFKA-19632, KAFKA-19954).

use super::*;
use proptest::prelude::*;

/// What the workers know.
#[derive(Default)]
struct Known {
    /// The lock of each record that a worker has.
    locks: BTreeMap<i64, u64>,
    /// The records whose acceptance was acknowledged.
    accepted: BTreeSet<i64>,
    /// The records whose acceptance was sent.
    maybe_accepted: BTreeSet<i64>,
    counts: BTreeMap<i64, u16>,
}

impl Known {
    fn take(&mut self, world: &mut World, most: i64, is_ordered: bool) {
        let (lock, records) = world.lock(1, most);
        for (offset, count) in records {
            assert!(!self.accepted.contains(&offset), "{offset} comes after its acceptance");
            assert!(self.locks.insert(offset, lock).is_none(), "{offset} is locked twice");
            assert!(self.counts.insert(offset, count) < Some(count), "the count of {offset} has not grown");
            let key = world.records[&offset].filter(|_| is_ordered);
            let mut earlier =
                world.records.range(..offset).filter(|(_, other)| key.is_some() && **other == key);
            assert!(
                earlier.all(|(offset, _)| self.maybe_accepted.contains(offset)),
                "{offset} is out of order"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    #[ignore = "slow"]
    fn each_record_is_delivered_until_it_is_accepted(
        is_ordered: bool,
        steps in prop::collection::vec((0..7u8, 1..400usize, any::<prop::sample::Index>()), 1..60),
    ) {
        let mut world = World::new(&[(ORDER_BY_KEY, &is_ordered.to_string()), (MAX_DELIVERIES, "100"), (LONGEST_PAUSE, "1s")]);
        let mut known = Known::default();
        for (kind, size, index) in steps {
            let before = world.stored.len();
            match kind {
                0 => world.append((0..size as u32).map(|n| (n % 5 > 0).then_some(n % 97))),
                1 | 2 => known.take(&mut world, size as i64, is_ordered),
                3 => {
                    world.wait(30);
                    known.locks.clear();
                }
                _ => {
                    let chosen = Vec::from_iter(known.locks.clone().into_iter().step_by(size % 3 + 1).take(size));
                    let outcome = if kind == 4 { Outcome::Release(None, "") } else { Outcome::Accept };
                    for (offset, lock) in &chosen {
                        let settled = world.queue.settle(AT, *offset..offset + 1, Owner::Lock(*lock), outcome, world.now);
                        assert_eq!(settled, Settled { matched: 1, dead: 0, other: 0 });
                        known.locks.remove(offset);
                    }
                    if size % 2 == 0 {
                        world.queue.trim_lookahead(AT, size / 10, world.now);
                    }
                    world.append(vec![Some(1); size]);
                    let offsets = chosen.iter().map(|(offset, _)| *offset).filter(|_| kind != 4);
                    known.maybe_accepted.extend(offsets.clone());
                    if kind == 6 {
                        world.stored.truncate(before + index.index(world.stored.len() - before + 1));
                        world.fail_over();
                    } else {
                        known.accepted.extend(offsets);
                    }
                }
            }
        }
        world.stored = Vec::from_iter(world.compacted().into_iter().map(|(key, value)| (key.to_vec(), Some(value.to_vec()))));
        world.fail_over();
        world.wait(32);
        known.locks.clear();
        while world.summary().start < Some(world.log.end) {
            known.take(&mut world, 1_000, is_ordered);
            assert!(!known.locks.is_empty());
            for (offset, lock) in std::mem::take(&mut known.locks) {
                assert_eq!(world.queue.settle(AT, offset..offset + 1, Owner::Lock(lock), Outcome::Accept, world.now).matched, 1);
                known.maybe_accepted.insert(offset);
            }
            world.run();
        }
        assert_eq!(known.maybe_accepted.len(), world.records.len());
        assert_eq!(world.compacted().len(), 2, "only the queue and its cursor are left");
    }
}

#[test]
fn a_cut_or_changed_record_is_an_error_or_a_valid_state() {
    let mut world = World::new(&[(ORDER_BY_KEY, "true")]);
    world.append((0..4).map(Some));
    let (lock, _) = world.lock(1, 3);
    assert!(
        world.settle(0..1, lock, Outcome::Reject("why"))
            && world.settle(1..2, lock, Outcome::Release(None, ""))
    );
    let (key, page) = world.stored.iter().rfind(|(key, _)| key[1] == 122).cloned().unwrap();
    assert!((0..key.len()).all(|cut| QueueRecord::decode(&key[..cut], page.as_deref()).is_err()));
    let mut refused = 0;
    for (index, flip) in (0..page.as_ref().unwrap().len()).flat_map(|index| [(index, 1), (index, 0x80)]) {
        let mut changed = page.clone().unwrap();
        changed[index] ^= flip;
        if QueueRecord::decode(&key, Some(&changed)).is_err() {
            refused += 1;
            continue;
        }
        world.stored.push((key.clone(), Some(changed)));
        world.fail_over();
    }
    assert!(refused > 10, "{refused}");
}
