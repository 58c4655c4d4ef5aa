//! Restores of chosen topics into a running cluster.

use super::{finish_jobs, numbers, read, replace, start, take_point};
use crate::harness::{Commands, Dev, RunningCommand, Store, eventually};

#[test]
fn dev_restores_a_topic_beside_the_original_without_any_setup() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 1");
    dev.write("t", &numbers(0..3));
    dev.ok("group reset-offsets g --topic t --to-offset 2 --execute");
    let time = take_point(&dev)["point"]["time_ms"].clone();
    dev.write("t", "a mistake\n");
    take_point(&dev);
    assert!(dev.ok("backup verify").contains("all its records are intact"));
    dev.command("backup restore t").run().refused(&["overwrites nothing", "--as"]);
    dev.command("backup restore").run().refused(&["needs an empty cluster"]);
    dev.command("backup restore t --as x --time 2001-01-01")
        .run()
        .refused(&["no restore point up to that time"]);

    let restore = format!("backup restore t --as before --time {time}");
    assert!(dev.ok(&format!("{restore} --dry-run")).contains("before (was t)"));
    assert!(!dev.ok("topic list").contains("before"));
    dev.ok(&restore);
    dev.command(&restore).run().refused(&["has finished before"]);
    assert_eq!(read(&dev, "before"), numbers(0..3));
    assert_eq!(dev.ok("consume before --group g --until-end"), "2\n");
    assert_eq!(read(&dev, "t"), numbers(0..3) + "a mistake\n");
    // Tiered storage shares the folder.
    assert_eq!(dev.json("cluster store"), serde_json::json!([]));
}

#[test]
#[ignore = "slow"]
fn b17_both_generations_of_a_recreated_topic_can_be_restored() {
    let store = Store::folder();
    let dev = start(&store);
    let mut points = Vec::new();
    for generation in ["first\n", "second\n"] {
        dev.ok("topic create t --partitions 1");
        dev.write("t", generation);
        points.push(take_point(&dev)["point"]["id"].clone());
        dev.ok("topic delete t --purge");
    }
    take_point(&dev);
    dev.ok("backup restore t");
    dev.ok(&format!("backup restore t=older --point {}", points[0]));
    assert_eq!([read(&dev, "older"), read(&dev, "t")], ["first\n", "second\n"]);
}

#[test]
#[ignore = "slow"]
fn a_queue_that_reads_other_topics_keeps_its_settings_and_its_progress_there() {
    let dev = Dev::start();
    dev.ok("topic create jobs other --partitions 1");
    dev.write("jobs", &numbers(0..3));
    dev.write("other", "once\n");
    finish_jobs(&dev, "[02]");
    dev.write("jobs", &numbers(3..5));
    take_point(&dev);
    assert_eq!(dev.ok("queue work q other --until-end"), "once\n");
    dev.ok("queue configure q --deliveries 7");
    let settings = dev.json("queue describe q")["settings"].clone();
    dev.ok("topic delete jobs --purge");
    dev.ok("queue configure q --filter value=once");
    dev.command("backup restore jobs").run().refused(&["the queue q", "saved with no filter"]);
    dev.ok("queue configure q --unset share.filter");
    dev.ok("backup restore jobs");
    assert_eq!(dev.json("queue describe q")["settings"], settings);
    assert_eq!(dev.ok("queue work q jobs other --until-end -j 1"), numbers(3..5));
    dev.ok("queue retry q");
    assert_eq!(dev.ok("queue work q jobs --until-end"), "1\n");
}

#[test]
#[ignore = "slow"]
fn an_id_of_the_wrong_kind_refuses_the_restore_before_any_change() {
    let store = Store::folder();
    let old = start(&store);
    old.ok("topic create jobs --partitions 1");
    old.write("jobs", "job\n");
    finish_jobs(&old, "job");
    old.ok("group reset-offsets g --topic jobs --to-latest --execute");
    take_point(&old);
    let dev = start(&store);
    for (create, id) in [("queue configure g", "g"), ("group configure q --filter key=a", "q")] {
        dev.ok(create);
        dev.command("backup restore jobs")
            .run()
            .refused(&[&format!(" {id} cannot get its"), "--without-groups"]);
        assert_eq!(dev.ok("topic list"), "");
        dev.ok(&format!("group delete {id}"));
    }
    dev.ok("backup restore jobs");
}

#[test]
#[ignore = "slow"]
fn a_time_before_the_disaster_names_the_point_of_the_earlier_cluster() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    dev.write("t", "old\n");
    let point = take_point(&dev)["point"].clone();
    let dev = replace(&store, dev);
    dev.write("t", "new\n");
    take_point(&dev);
    let refused = dev.command(&format!("backup restore t=old --time {}", point["time_ms"])).run();
    refused.refused(&[&format!("there is point {}", point["id"]), "--point"]);
    dev.ok(&format!("backup restore t=old --point {}", point["id"]));
    assert_eq!(read(&dev, "old"), "old\n");
}

#[test]
#[ignore = "slow"]
fn a_topic_that_was_created_again_points_to_the_deleted_one() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 1");
    dev.write("t", "wanted\n");
    take_point(&dev);
    dev.ok("topic delete t");
    dev.ok("topic create t --partitions 1");
    take_point(&dev);
    let warning = dev.command("backup restore t=copy --dry-run").run().ok().stderr;
    let (_, id) = warning.lines().find_map(|line| line.split_once("name it by its id ")).unwrap();
    dev.ok(&format!("backup restore {id}=copy"));
    assert_eq!(read(&dev, "copy"), "wanted\n");
}

#[test]
#[ignore = "slow"]
fn a_group_resumes_at_its_saved_offset_in_a_deleted_topic_that_keeps_its_name() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 1");
    dev.write("t", &numbers(0..10));
    dev.ok("consume t --group g --auto-offset-reset earliest -n 4");
    take_point(&dev);
    dev.ok("consume t --group g -n 3");
    dev.ok("topic delete t");
    dev.ok("backup restore t");
    assert_eq!(dev.ok("consume t --group g --until-end"), numbers(4..10));
}

#[test]
#[ignore = "slow"]
fn retention_keeps_the_unfinished_jobs_of_a_copy() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 1 -c segment.ms=100 -c remote.storage.enable=true");
    dev.ok("queue configure q --topic t");
    dev.write("t", "job\n");
    dev.ok("topic alter t -c retention.ms=100");
    take_point(&dev);
    dev.ok("backup restore t=copy");
    dev.ok("topic create unread --partitions 1 -c segment.ms=100 -c retention.ms=100 -c remote.storage.enable=true");
    dev.write("unread", "expires later than the copy\n");
    eventually("retention has run", || read(&dev, "unread").is_empty().then_some(()));
    assert_eq!(dev.ok("queue work q copy --until-end"), "job\n");
    eventually("the finished job expires", || read(&dev, "copy").is_empty().then_some(()));
}

#[test]
#[ignore = "slow"]
fn dev_with_a_relative_folder_can_verify_its_points() {
    let home = tempfile::tempdir().unwrap();
    let up = "../".repeat(std::env::current_dir().unwrap().components().count());
    let relative = format!("{up}{}/data", home.path().display());
    let dev = Dev::start_with(home, relative.into());
    take_point(&dev);
    dev.ok("backup verify");
}

#[test]
#[ignore = "slow"]
fn running_members_join_again_when_their_topic_is_restored() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 1");
    dev.write("t", &numbers(0..3));
    dev.ok("group reset-offsets g --topic t --to-offset 2 --execute");
    take_point(&dev);
    let bootstrap = dev.addr().to_string();
    let mut member = RunningCommand::start(&["consume", "t", "--group", "g", "--bootstrap", &bootstrap]);
    assert_eq!(member.line(), b"2");
    dev.ok("topic delete t");
    dev.ok("backup restore t");
    assert_eq!(member.line(), b"2");
}

#[test]
#[ignore = "slow"]
fn a_redrive_sends_only_the_dead_jobs_that_the_restored_topic_has() {
    let dev = Dev::start();
    dev.ok("topic create jobs failed --partitions 1");
    dev.ok("queue configure q --dead-letter-topic failed");
    for (count, job) in [(1, "early\n"), (2, "late\n")] {
        dev.write("jobs", job);
        finish_jobs(&dev, "nothing");
        eventually("the letter is written", || (read(&dev, "failed").lines().count() == count).then_some(()));
        if count == 1 {
            take_point(&dev);
        }
    }
    dev.ok("backup restore jobs --as checked");
    dev.ok("topic delete jobs");
    take_point(&dev);
    dev.ok("backup restore checked --as jobs");
    dev.ok("queue configure q --topic jobs");

    let redriven = dev.command("queue retry q --from-dead-letter-topic").run();
    assert!(redriven.stderr.contains("does not remember"), "{}", redriven.stderr);
    assert_eq!(dev.ok("queue work q jobs --until-end"), "early\n");
    dev.ok("queue retry q --topic jobs");
    dev.ok("queue retry q --from-dead-letter-topic --include-unknown");
    assert_eq!(dev.ok("queue work q jobs --until-end"), "late\n");
}

#[test]
#[ignore = "slow"]
fn a_queue_that_is_younger_than_the_point_begins_at_its_start_position() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    dev.write("t", "history\n");
    take_point(&dev);
    dev.ok("queue configure new --topic t --start latest");
    dev.ok("queue configure all --topic t --start earliest");
    dev.ok("topic delete t --purge");
    dev.ok("backup restore t");
    dev.write("t", "job\n");
    assert_eq!(dev.ok("queue work new t --until-end -j 1"), "job\n");
    assert_eq!(dev.ok("queue work all t --until-end -j 1"), "history\njob\n");
}
