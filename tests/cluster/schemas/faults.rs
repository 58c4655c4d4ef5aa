//! An id names one schema, whatever fails.

use super::{numbered, register, text_of, try_register};
use crate::harness::{Cluster, Dev, copy_folder, eventually};
use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;

/// Registers a schema as soon as the registry is served again.
fn register_again(dev: &Dev, number: usize) -> i64 {
    eventually("the registry is served", || {
        (try_register(dev.cli(&[]), "s", &numbered(number)).code == 0).then_some(())
    });
    register(dev.cli(&[]), "s", &numbered(number))
}

#[test]
fn the_id_of_a_removed_schema_is_not_given_again_after_a_kill() {
    let mut dev = Dev::start();
    assert_eq!([1, 2].map(|number| register(dev.cli(&[]), "s", &numbered(number))), [1, 2]);
    dev.cli(&["schema", "delete", "s", "2"]).run().ok();
    dev.cli(&["schema", "delete", "s", "2", "--permanent"]).run().ok();
    dev.kill();
    dev.restart();
    assert_eq!((text_of(dev.cli(&[]), 1), register(dev.cli(&[]), "s", &numbered(3))), (numbered(1), 3));
    dev.cli(&["schema", "show", "--id", "2"]).run().refused(&["no schema with id 2"]);
}

#[test]
#[ignore = "slow"]
fn schemas_return_after_the_controller_is_lost_or_restored() {
    let mut dev = Dev::start();
    let (folder, copies) = (dev.data_dir().join("controller"), tempfile::tempdir().unwrap());
    // The first copy lacks the topic, the second one only lacks a schema, and the third one does not exist.
    for (number, has_copy) in [(1, true), (3, true), (5, false)] {
        let copy = copies.path().join(number.to_string());
        dev.stop();
        copy_folder(&folder, &copy);
        dev.restart_on_same_port();
        assert_eq!(register_again(&dev, number), number as i64);
        // The broker must know of metadata that the copy lacks.
        dev.cli(&["topic", "create", &format!("t{number}")]).run().ok();
        dev.stop();
        fs::remove_dir_all(&folder).unwrap();
        if has_copy {
            copy_folder(&copy, &folder);
        }
        dev.restart_on_same_port();
        assert_eq!(register_again(&dev, number + 1), number as i64 + 1);
    }
    (1..=6).for_each(|id| assert_eq!(text_of(dev.cli(&[]), id), numbered(id as usize)));
}

#[test]
#[ignore = "slow"]
fn brokers_register_at_the_same_time_while_the_coordinator_and_the_leader_are_killed() {
    let mut cluster = Cluster::with_groups();
    let ids = Mutex::new(BTreeMap::from([(register(cluster.cli(&[]), "s", &numbered(0)), 0)]));
    let leader = cluster.await_in_sync("__schemas")[0].leader;
    let brokers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let coordinators = cluster.coordinator_ids();
    for round in 0..=coordinators.len() {
        let commands = brokers.map(|broker| Vec::from_iter((0..10).map(|_| cluster.cli_at(broker, &[]))));
        std::thread::scope(|scope| {
            let before = ids.lock().unwrap().len();
            for (index, commands) in commands.into_iter().enumerate() {
                let ids = &ids;
                scope.spawn(move || {
                    for (number, cli) in (1 + 100 * round + 10 * index..).zip(commands) {
                        let id = register(cli, "s", &numbered(number));
                        assert_eq!(
                            ids.lock().unwrap().insert(id, number),
                            None,
                            "the id {id} was given twice"
                        );
                    }
                });
            }
            eventually("registrations have begun", || (ids.lock().unwrap().len() > before + 2).then_some(()));
            match coordinators.get(round) {
                Some(id) => {
                    cluster.coordinator(*id).kill();
                    cluster.coordinator(*id).start();
                }
                None => cluster.broker(leader).kill(),
            }
        });
    }
    let ids = ids.into_inner().unwrap();
    assert_eq!(
        ids.last_key_value().unwrap().0,
        &(ids.len() as i64),
        "a repeated registration has taken a second id"
    );
    // A broker that knows a schema serves it without a coordinator.
    cluster.cli_at(brokers[0], &["schema", "list"]).run().ok();
    coordinators.iter().for_each(|id| cluster.coordinator(*id).kill());
    ids.iter().for_each(|(id, number)| {
        assert_eq!(text_of(cluster.cli_at(brokers[0], &[]), *id), numbered(*number))
    });
}
