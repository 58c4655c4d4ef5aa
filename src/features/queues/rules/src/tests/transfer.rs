//! The filter of a queue that goes back to a saved state.

use super::*;
use thalweg_types::queue::settings::PAUSED;

/// The world's present state, for a restored topic with the id `id`.
fn saved(world: &mut World, id: TopicId, is_ahead: bool) -> QueueImport {
    world.run();
    let changes =
        world.stored.iter().map(|(key, value)| QueueRecord::decode(key, value.as_deref()).unwrap().change);
    let topic = ImportedTopic {
        source_name: name("jobs"),
        source_id: AT.topic,
        name: name("jobs"),
        id,
        ends: vec![2],
    };
    QueueImport::new(changes.collect(), vec![topic], is_ahead)
}

fn run_job(world: &mut World) {
    let (lock, offsets) = world.offsets(1, 1);
    assert!(world.settle(offsets[0]..offsets[0] + 1, lock, Outcome::Accept));
}

fn imported(imports: &[QueueImport], now: Time) -> Queue {
    let mut queue = Queue::new(false);
    for import in imports {
        let value = queue.imported_value(import, false, 10).unwrap();
        queue.import(import, value, now);
    }
    queue
}

#[test]
fn a_queue_that_begins_again_is_paused_if_it_has_run_jobs_with_an_earlier_filter() {
    for id in [AT.topic, TopicId([2; 16])] {
        for has_run_job in [false, true] {
            let mut world = World::new(&[(FILTER, "early")]);
            world.append([None, None]);
            if has_run_job {
                run_job(&mut world);
            }
            world.configure(&[(FILTER, "late")]).unwrap();
            let queue = imported(&[saved(&mut world, id, true)], world.now);
            assert_eq!(queue.settings().filter.as_deref(), Some("late"));
            assert_eq!(queue.settings().is_paused, has_run_job);
        }
    }
}

#[test]
fn the_first_part_of_a_large_queue_shows_a_changed_filter() {
    let mut world = World::new(&[(FILTER, "early")]);
    world.append([None, None]);
    run_job(&mut world);
    let unchanged = saved(&mut world, AT.topic, true).saved.cursors[&AT];
    world.configure(&[(FILTER, "late")]).unwrap();
    let mut queue = saved(&mut world, AT.topic, true).saved;
    let changed = queue.cursors[&AT];
    for partition in 0..=2_000 {
        let at = TopicIdPartition { partition: PartitionId(partition), ..AT };
        queue.cursors.insert(at, if partition == 2_000 { changed } else { unchanged });
    }
    let parts = queue.into_parts(&BTreeMap::from([(AT.topic, &name("jobs"))]));
    assert!(parts.len() > 1 && !unchanged.has_changed_filter());
    assert!(
        parts[0].iter().any(|change| matches!(change, QueueChange::Cursor(_, Some(one)) if *one == changed))
    );
}

#[test]
fn a_queue_that_resumes_does_not_get_a_later_filter() {
    for id in [AT.topic, TopicId([2; 16])] {
        let mut world = World::new(&[]);
        world.append([None, None]);
        let covered = saved(&mut world, id, false);
        run_job(&mut world);
        world.configure(&[(FILTER, "late")]).unwrap();
        let queue = imported(&[covered, saved(&mut world, id, true)], world.now);
        assert_eq!(queue.settings().filter, None);
        assert!(!queue.settings().is_paused);
    }
}

#[test]
fn a_queue_that_serves_another_topic_is_paused_if_it_begins_again_without_its_earlier_filter() {
    let mut old = World::new(&[(FILTER, "early")]);
    old.append([None, None]);
    run_job(&mut old);
    old.configure(&[(FILTER, "late")]).unwrap();
    let import = saved(&mut old, TopicId([2; 16]), true);

    let mut new = World::new(&[(FILTER, "late")]);
    new.run();
    assert!(new.queue.check_kept_settings(&import).is_ok());
    assert!(new.queue.imported_value(&import, false, 10).unwrap().overrides.contains_key(PAUSED));
}

#[test]
fn a_queue_that_keeps_another_filter_or_lacks_the_saved_pause_fails_the_check_and_is_paused() {
    for (setting, conflict) in
        [((FILTER, "present"), None), ((FILTER, "saved"), Some(FILTER)), ((PAUSED, "true"), Some(PAUSED))]
    {
        let mut old = World::new(&[(FILTER, "present")]);
        old.append([None, None]);
        old.configure(&[setting]).unwrap();
        let mut new = World::new(&[(FILTER, "present")]);
        new.run();

        let import = saved(&mut old, TopicId([2; 16]), false);
        let field = new.queue.check_kept_settings(&import).err().and_then(|refusal| refusal.field);
        assert_eq!(field.as_deref(), conflict);
        let value = new.queue.imported_value(&import, false, 10).unwrap();
        assert_eq!(value.overrides.contains_key(PAUSED), conflict.is_some());
        assert!(new.queue.check_kept_settings(&saved(&mut old, AT.topic, false)).is_ok());
    }
}
