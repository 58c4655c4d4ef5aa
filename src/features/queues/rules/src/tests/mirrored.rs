//! A standby's queue follows that of its source, also if its coordinator fails within the write.

use super::*;
use proptest::prelude::*;
use thalweg_types::successor::MirrorEra;

const SOURCE_ID: TopicId = TopicId([9; 16]);

/// Replaces the standby's state with the source's stored one.
fn copy(source: &World, standby: &mut World) {
    standby.records.clone_from(&source.records);
    standby.log = source.log.clone();
    let mut saved = SavedQueue::default();
    let at = TopicIdPartition { topic: SOURCE_ID, ..AT };
    for (key, value) in &source.stored {
        saved.replay(match QueueRecord::decode(key, value.as_deref()).unwrap().change {
            QueueChange::Cursor(_, cursor) => QueueChange::Cursor(at, cursor),
            QueueChange::Page(_, slot, page) => QueueChange::Page(at, slot, page),
            other => other,
        });
    }
    let topic = ImportedTopic {
        source_name: name("jobs"),
        source_id: SOURCE_ID,
        name: name("jobs"),
        id: AT.topic,
        ends: vec![source.log.end],
    };
    for changes in saved.into_whole_partitions() {
        let part = MirroredPart {
            import: QueueImport::new(changes, vec![topic.clone()], false),
            eras: [(AT.topic, MirrorEra { since: Timestamp(1), as_primary: None })].into(),
            mirror: "m".to_owned(),
            digest: Some(1),
            forgotten: Vec::new(),
            takes_settings: true,
        };
        let value = standby.queue.mirrored_value(&part, 10).unwrap();
        assert!(!standby.queue.mirror(&part, value, standby.now));
    }
    standby.run();
}

/// The jobs that a queue would deliver now or after their pauses, and its dead ones.
fn fates(world: &World) -> (BTreeSet<i64>, Vec<i64>) {
    let mut trial = World::new(&[]);
    trial.records.clone_from(&world.records);
    trial.log = world.log.clone();
    trial.stored.clone_from(&world.stored);
    trial.fail_over();
    trial.wait(32);
    let mut jobs = BTreeSet::new();
    while trial.summary().start < Some(trial.log.end) {
        let (lock, offsets) = trial.offsets(1, 1_000);
        assert!(!offsets.is_empty());
        for offset in offsets {
            trial.queue.settle(AT, offset..offset + 1, Owner::Lock(lock), Outcome::Accept, trial.now);
            jobs.insert(offset);
        }
        trial.run();
    }
    (jobs, trial.dead())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn the_standby_has_the_same_jobs_and_a_cut_write_loses_none(
        steps in prop::collection::vec((0..6u8, 1..300usize, any::<prop::sample::Index>()), 1..14),
    ) {
        let mut source = World::new(&[(MAX_DELIVERIES, "100"), (LONGEST_PAUSE, "1s")]);
        let mut standby = World::new(&[]);
        copy(&source, &mut standby);
        for (kind, size, index) in steps {
            match kind {
                0 | 1 => source.append(vec![None; size]),
                2 => _ = source.queue.retry_dead(AT, 0..size as i64, source.now),
                3 => source.queue.reset(AT, index.index(source.log.end as usize + 1) as i64, source.now),
                _ => {
                    let (lock, offsets) = source.offsets(1, size as i64);
                    for offset in offsets.into_iter().step_by(size % 2 + 1) {
                        let outcomes = [Outcome::Accept, Outcome::Reject("why"), Outcome::Release(None, "")];
                        let outcome = outcomes[offset as usize / 7 % 3];
                        source.queue.settle(AT, offset..offset + 1, Owner::Lock(lock), outcome, source.now);
                    }
                }
            }
            source.run();
            let (jobs_before, _) = fates(&standby);
            let (written, end_before) = (standby.stored.len(), standby.log.end);
            copy(&source, &mut standby);
            let (jobs, dead) = fates(&source);
            prop_assert_eq!(fates(&standby), (jobs.clone(), dead));

            standby.stored.truncate(written + index.index(standby.stored.len() - written + 1));
            standby.fail_over();
            let (after_cut, _) = fates(&standby);
            let mut in_both = jobs.iter().filter(|job| jobs_before.contains(job) || **job >= end_before);
            prop_assert!(in_both.all(|job| after_cut.contains(job)));
        }
    }
}
