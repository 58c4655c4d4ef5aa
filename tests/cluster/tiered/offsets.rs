//! Running consumers get their saved offsets, in the same cluster and in a new one.

use super::*;
use crate::harness::RunningCommand;
use std::fs;

/// A cluster whose store has 100 records of `t`, and the group `g` at 60.
fn with_saved_group(store: &Store) -> Cluster {
    let cluster = start(store, 1);
    create(&cluster, 1, &AT_ONCE);
    produce(&cluster, 0..100);
    await_empty_disk(cluster.endpoint(1), 0);
    cluster
        .cli(&["group", "reset-offsets", "g", "--topic", "t", "--to-offset", "60", "--execute"])
        .run()
        .ok();
    eventually("the group is saved", || {
        (json(&cluster, &["cluster", "store"])[0]["groups"] == 1).then_some(())
    });
    cluster
}

/// Starts a member of `g` that would begin at the end without an offset, and waits until it has joined.
fn join(cluster: &Cluster) -> RunningCommand {
    let consume = ["consume", "--pattern", "t", "--group", "g", "--auto-offset-reset", "latest"];
    let member = RunningCommand::start(&[&consume[..], &["--bootstrap", &cluster.bootstrap()]].concat());
    eventually("the member has joined", || {
        cluster.cli(&["group", "describe", "g"]).run().text().contains("Members: 1").then_some(())
    });
    member
}

#[track_caller]
fn assert_reads(member: &mut RunningCommand, numbers: Range<i64>) {
    for number in numbers {
        assert_eq!(String::from_utf8(member.line()).unwrap().parse(), Ok(number));
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_joins_before_the_restore_continues_at_the_saved_offset() {
    let store = Store::folder();
    drop(with_saved_group(&store));
    let new = start(&store, 1);
    let mut member = join(&new);
    new.cli(&["cluster", "store", "restore", "t"]).run().ok();
    assert_reads(&mut member, 60..100);
    await_health(&new);
}

#[test]
#[ignore = "slow"]
fn lost_offsets_return_by_themselves_and_members_wait_for_the_store() {
    let store = Store::folder();
    let mut cluster = with_saved_group(&store);
    // The group's next offset belongs to output that only the lost disk has.
    cluster.create_topic("output", 1, &["remote.storage.enable=true"]);
    cluster.cli(&["produce", "output"]).input("result\n").run().ok();
    cluster.cli(&["consume", "t", "--group", "g", "--until-end"]).run().ok();
    let description = store.objects("log")[0].ancestors().nth(2).unwrap().join("topic");
    eventually("the new offset is saved", || {
        String::from_utf8_lossy(&fs::read(&description).ok()?).contains("\"offset\":100").then_some(())
    });

    cluster.broker(1).kill();
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    let manifests = store.objects("manifest");
    manifests.iter().for_each(|file| fs::rename(file, file.with_extension("hidden")).unwrap());
    cluster.broker(1).start();
    let elect = |topic: &str| {
        eventually("the topic has leaders", || {
            cluster.cli(&["topic", "elect-leaders", topic, "--unclean"]).run();
            cluster.describe(topic).iter().all(|partition| partition.leader == 1).then_some(())
        });
    };
    await_problem(&cluster, "--unclean");
    elect("__consumer_offsets");
    elect("output");
    let mut member = join(&cluster);
    await_problem(&cluster, "groups have lost their offsets");

    manifests.iter().for_each(|file| fs::rename(file.with_extension("hidden"), file).unwrap());
    elect("t");
    assert_reads(&mut member, 60..100);
    await_health(&cluster);
}

#[test]
#[ignore = "slow"]
fn an_offset_without_an_epoch_skips_no_record_from_after_an_unclean_election() {
    let store = Store::folder();
    let mut old = with_saved_group(&store);
    let description = store.objects("log")[0].ancestors().nth(2).unwrap().join("topic");
    let await_saved = |text: &str| {
        eventually(text, || {
            String::from_utf8_lossy(&fs::read(&description).ok()?).contains(text).then_some(())
        });
    };
    alter(&old, "t", &["remote.max.lag.ms=1h", "local.retention.ms=1h"]);
    produce(&old, 100..110);
    old.cli(&["group", "reset-offsets", "g", "--topic", "t", "--to-latest", "--execute"]).run().ok();
    await_saved(r#""offset":110"#);

    old.broker(1).kill();
    fs::remove_dir_all(old.broker_dir(1).join("t-0")).unwrap();
    old.broker(1).start();
    eventually("the lost records are given up", || {
        old.cli(&["topic", "elect-leaders", "t", "--unclean"]).run();
        (offset(old.endpoint(1), "t", 0, OffsetSpec::Latest) == Some(100)).then_some(())
    });
    alter(&old, "t", &AT_ONCE);
    produce(&old, 200..220);
    await_saved(r#""uploaded_ends":[120]"#);
    drop(old);

    let new = start(&store, 1);
    new.cli(&["cluster", "store", "restore", "t"]).run().ok();
    assert_reads(&mut join(&new), 200..220);
}
