//! Running consumers get their saved offsets, in the same cluster and in a new one.

use super::*;
use crate::harness::{
    Commands, RunningCommand, StoreFault, StoreProxy, Transactional, copy_folder, repeated,
};
use crate::schemas::{numbered, register};
use std::collections::HashSet;
use std::fs;
use thalweg_types::batch::BatchIter;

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
    // No checkpoint has the first filter of this group, because they leave out untiered topics.
    cluster.create_topic("untiered", 1, &[]);
    cluster.ok("group reset-offsets young --topic untiered --to-offset 0 --execute");
    cluster.ok("group configure young --filter value=later");
    cluster.ok("group reset-offsets young --topic t --to-offset 50 --execute");
    await_checkpoint(&store, &["value=later"]);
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
    elect("untiered");
    let mut member = join(&cluster);
    await_problem(&cluster, "groups have lost their offsets");

    manifests.iter().for_each(|file| fs::rename(file.with_extension("hidden"), file).unwrap());
    elect("t");
    assert_reads(&mut member, 60..100);

    await_health(&cluster);
    let filter = cluster.json("group configure young")["filter"].as_str().unwrap().to_owned();
    cluster.command("consume t --group young").run().refused(&["was never saved", "value=later"]);
    assert_ne!(cluster.cli(&["group", "configure", "other", "--filter", &filter]).run().code, 0);
    cluster.ok("group configure young --no-filter");
    assert_eq!(cluster.ok("consume t --group young -n 1").trim().parse(), Ok(0));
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

/// Waits until the newest checkpoint is whole, and has all these texts.
#[track_caller]
fn await_checkpoint(store: &Store, texts: &[&str]) {
    let folder = store.objects("log")[0].ancestors().nth(3).unwrap().join("checkpoints");
    eventually(&format!("a checkpoint has {texts:?}"), || {
        let newest = fs::read_dir(&folder).ok()?.flatten().map(|entry| entry.path()).max()?;
        let content = String::from_utf8_lossy(&fs::read(&newest).ok()?).into_owned();
        (newest.to_str()?.ends_with("whole") && texts.iter().all(|text| content.contains(text))).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_offset_of_a_transaction_is_saved_only_after_its_commit() {
    let store = Store::folder();
    let cluster = with_saved_group(&store);
    let api = cluster.api(1).await;
    let mut producer = Transactional::open(&api, "job").await;
    let offset = v1::OffsetToCommit { topic: "t".to_owned(), offset: 80, ..Default::default() };
    let commit =
        v1::CommitOffsetsRequest { group_id: "g".to_owned(), offsets: vec![offset], ..Default::default() };
    let add = v1::AddOffsetsRequest {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        commit: Some(commit),
    };
    repeated(async || api.transactions.clone().add_offsets(add.clone()).await).await.unwrap();
    // The second of these checkpoints has begun after the transaction's offset was stored.
    for later in ["70", "71"] {
        let reset = ["group", "reset-offsets", "later", "--topic", "t", "--to-offset", later, "--execute"];
        cluster.cli(&reset).run().ok();
        await_checkpoint(&store, &[r#""offset":60"#, &format!(r#""offset":{later}"#)]);
    }
    producer.commit().await.unwrap();
    await_checkpoint(&store, &[r#""offset":80"#]);
}

#[test]
#[ignore = "slow"]
fn a_restore_keeps_present_filters_and_gives_a_deleted_group_its_own() {
    let store = Store::folder();
    let old = with_saved_group(&store);
    for group in ["kept", "deleted"] {
        old.ok(&format!("group reset-offsets {group} --topic t --to-offset 60 --execute"));
        old.ok(&format!("group configure {group} --filter value={group}"));
    }
    await_checkpoint(&store, &["value=kept", "value=deleted"]);
    drop(old);

    let new = start(&store, 1);
    new.ok("queue configure g --deliveries 3");
    let refused = new.cli(&["cluster", "store", "restore", "t", "--dry-run"]).run();
    assert!(refused.code != 0 && refused.stderr.contains("is a queue"), "{}", refused.stderr);
    new.ok("queue delete g");
    new.create_topic("other", 1, &[]);
    new.ok("group reset-offsets kept --topic other --to-offset 0 --execute");
    let refused = new.cli(&["cluster", "store", "restore", "t"]).run();
    assert!(refused.code != 0 && refused.stderr.contains("here without one"), "{}", refused.stderr);
    new.ok("group configure kept --filter value=new");
    new.command("cluster store restore t --dry-run").run().refused(&["the group kept was saved with"]);
    new.ok("cluster store restore t --allow-missing");
    assert_eq!(new.json("group configure kept")["filter"], "value=new");
    assert_eq!(new.json("group configure deleted")["filter"], "value=deleted");

    new.ok("group delete deleted");
    new.ok("cluster store restore t");
    assert_eq!(new.json("group configure deleted")["filter"], "value=deleted");
}

/// Waits until a saved state has this end of `t`.
fn await_state(store: &Store, end: i64) {
    let folder = store.objects("log")[0].ancestors().nth(3).unwrap().join("state");
    eventually(&format!("a saved state ends at {end}"), || {
        let paths = fs::read_dir(&folder).ok()?.flatten().map(|entry| entry.path());
        let newest = paths.filter(|path| path.to_string_lossy().ends_with("whole")).max()?;
        String::from_utf8_lossy(&fs::read(newest).ok()?).contains(&format!(r#""offset":{end}"#)).then_some(())
    });
}

fn move_group(cluster: &Cluster, offset: &str) {
    cluster
        .cli(&["group", "reset-offsets", "g", "--topic", "t", "--to-offset", offset, "--execute"])
        .run()
        .ok();
}

/// Restores `t` in a new cluster, and returns the first record that `g` reads there.
fn restored_offset(store: &Store, old: &Cluster) -> i64 {
    let id = old.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    let new = start(store, 1);
    new.cli(&["cluster", "store", "restore", "t", "--from-cluster", &id]).run().ok();
    new.cli(&["consume", "t", "--group", "g", "-n", "1"]).run().ok().text().trim().parse().unwrap()
}

#[test]
#[ignore = "slow"]
fn output_that_was_set_aside_holds_a_group_back_until_it_is_uploaded() {
    let store = Store::folder();
    let mut old = with_saved_group(&store);
    let folder = old.controller_dir(1);
    let backup = tempfile::tempdir().unwrap();
    old.controller(1).stop();
    copy_folder(&folder, backup.path());
    old.controller(1).start();
    old.create_topic("output", 1, &["remote.storage.enable=true"]);
    old.cli(&["produce", "output"]).input("result\n").run().ok();
    move_group(&old, "80");
    await_checkpoint(&store, &[r#""offset":80"#]);
    let_rounds_pass(1);
    old.controller(1).stop();
    copy_folder(backup.path(), &folder);
    old.controller(1).start();
    await_problem(&old, "thalweg cluster store claim");
    old.cli(&["cluster", "store", "claim"]).run().ok();
    await_checkpoint(&store, &[r#""set_aside_as":"output""#]);
    assert_eq!(restored_offset(&store, &old), 60);

    old.cli(&["cluster", "set-aside", "restore", "output"]).run().ok();
    await_checkpoint(&store, &[r#""name":"output""#]);
    assert_eq!(restored_offset(&store, &old), 60);

    alter(&old, "output", &AT_ONCE);
    eventually("the output is uploaded", || {
        (offset(old.endpoint(1), "output", 0, OffsetSpec::EarliestLocal)? == 1).then_some(())
    });
    assert_eq!(restored_offset(&store, &old), 80);
}

#[test]
#[ignore = "slow"]
fn dropped_offsets_filters_queues_and_schemas_return_by_themselves() {
    let store = Store::folder();
    let mut cluster = with_saved_group(&store);
    let id = register(cluster.cli(&[]), "s", &numbered(1));
    cluster.ok("group reset-offsets filtered --topic t --to-offset 60 --execute");
    cluster.ok("group configure filtered --filter value=70");
    cluster.ok("group configure unstarted --filter value=80");
    cluster.ok("queue configure q --topic t --filter value:009");
    let next_job = |cluster: &Cluster| cluster.ok("queue work q t -n 1").trim().parse::<i64>().unwrap();
    assert_eq!(next_job(&cluster), 9);
    // Schemas are saved before each upload. The export of the first state may have begun before the job was done.
    for end in [101, 102] {
        histories::upload(&cluster, end - 1..end);
        await_state(&store, end);
    }
    cluster.coordinator(1).stop();
    cluster.broker(1).stop();
    for (topic, partition) in [("__consumer_offsets", 0), ("__consumer_offsets", 1), ("__schemas", 0)] {
        for segment in segments(&cluster.broker_dir(1), topic, partition) {
            let mut bytes = fs::read(&segment).unwrap();
            let sizes = Vec::from_iter(BatchIter::new(&bytes).map(|batch| batch.unwrap().bytes.len()));
            let mut end = 0;
            for size in sizes {
                end += size;
                bytes[end - 1] ^= 1;
            }
            fs::write(&segment, bytes).unwrap();
        }
    }
    cluster.broker(1).set_flag("--drop-damaged-records", "__consumer_offsets,__schemas");
    cluster.broker(1).start();
    cluster.coordinator(1).start();
    assert_reads(&mut join(&cluster), 60..102);
    assert_eq!(cluster.json("group configure filtered")["filter"], "value=70");
    assert_eq!(cluster.json("group configure unstarted")["filter"], "value=80");
    assert_eq!(next_job(&cluster), 90);
    eventually("the schema is back", || {
        (cluster.cli(&["schema", "show", "s"]).run().code == 0).then_some(())
    });
    assert!(register(cluster.cli(&[]), "other", &numbered(2)) > id + 100_000);
    await_health(&cluster);
    assert!(cluster.broker(1).log().contains("damaged records are dropped"));
}

#[test]
#[ignore = "slow"]
fn a_bucket_that_refuses_overwrites_gets_new_offsets() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let old = with_saved_group(&store);
    let id = old.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    let immutable =
        StoreFault::error(409, "BlobImmutableDueToPolicy", "The blob is immutable due to a policy.");
    let mut written = HashSet::new();
    proxy.inject(move |request| {
        let is_old = request.path.contains(&id) && !request.path.contains("/checkpoints/");
        let overwrites = request.method == "PUT" && (is_old || !written.insert(request.path.clone()));
        (overwrites || request.query == "delete").then_some(immutable)
    });
    await_problem(&old, "cannot check who uses its folder");
    let checkpoints =
        || proxy.count(|request| request.method == "PUT" && request.path.contains("/checkpoints/"));
    eventually("a checkpoint says that the description is stale", || (checkpoints() > 0).then_some(()));
    let before = checkpoints();
    move_group(&old, "80");
    eventually("the new offset is saved", || (checkpoints() > before).then_some(()));
    assert_eq!(restored_offset(&store, &old), 80);
}
