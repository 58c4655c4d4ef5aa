//! The filter of a queue that goes back to a saved state.

use super::*;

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
