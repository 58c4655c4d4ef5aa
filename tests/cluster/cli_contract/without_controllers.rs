//! Changes while the controllers have no leader: each command names this cause.

use crate::harness::{Cluster, Setup};

/// Runs the commands at the same time, because each waits for several seconds.
fn check_refused(cluster: &Cluster, commands: &[&[&str]]) {
    let running = commands.iter().map(|args| {
        let command = cluster.cli(args);
        let words = ["the controllers have no leader", "hint: ", "thalweg cluster health"];
        std::thread::spawn(move || drop(command.run().refused(&words)))
    });
    for command in running.collect::<Vec<_>>() {
        command.join().unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn changes_without_a_leading_controller_name_the_cause() {
    let mut cluster = Cluster::start_with(Setup { brokers: 1, ..Setup::default() });
    cluster.cli(&["topic", "create", "t"]).run().ok();
    cluster.controller(1).kill();
    cluster.controller(2).kill();
    check_refused(
        &cluster,
        &[
            &["topic", "create", "u"],
            &["topic", "alter", "t", "--partitions", "2"],
            &["topic", "reassign", "t", "--replicas", "1"],
            &["topic", "elect-leaders", "t"],
            &["topic", "copy", "t", "u"],
            &["broker", "drain", "1"],
            &["broker", "drain", "1", "--cancel"],
            &["broker", "unregister", "1"],
        ],
    );
    // Now no controller answers at all.
    cluster.controller(3).kill();
    check_refused(&cluster, &[&["topic", "create", "u"], &["broker", "drain", "1"]]);
}
