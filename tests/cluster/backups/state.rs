//! Each kind of state returns with each kind of restore, and moves with a mirror. A new [`StateKind`] does not compile until it is here.

use super::{read, read_exactly, start, take_point};
use crate::harness::{Commands, Dev, Store, eventually};
use crate::mirrors::Site;
use serde_json::{Value, json};
use std::fs;
use thalweg_state_transfer::StateKind;

/// Rejects the job `dead`, postpones `later`, and prints and accepts the others.
const HANDLER: &str = "read job; case $job in dead) exit 65;; later) exit 75;; *) echo $job;; esac";

/// Creates the topic `t` with every kind of state, and its dead-letter topic.
fn build(dev: &Dev) {
    dev.ok("topic create t --partitions 1 -c retention.ms=1d");
    dev.ok("topic create failed --partitions 1");
    dev.write("t -H kind=job", "later\ndead\ndone\n");
    dev.write("t --message-id one", "note\n");
    for kind in StateKind::ALL {
        match kind {
            StateKind::DenyRules => _ = dev.ok("acl add analyst read t --deny"),
            StateKind::Schemas => {
                dev.command("schema register t-value - --format avro").input(r#""string""#).run().ok();
            }
            StateKind::Groups => {
                dev.ok("group configure g --filter header.kind=job");
                dev.ok("group reset-offsets g --topic t --to-offset 2 --execute");
            }
            StateKind::Queues => {
                dev.ok("queue configure q --topic t --filter header.kind=job --dead-letter-topic failed");
                dev.ok("topic alter t -c retention.queues=q");
                dev.command("queue work q t -n 3 --snooze 1h").args(["--", "sh", "-c", HANDLER]).run().ok();
                dev.ok("queue pause q");
                dev.write("t -H kind=job", "waiting\n");
                eventually("the dead letter is written", || (read(dev, "failed") == "dead\n").then_some(()));
            }
            StateKind::DelayedRecords => {
                dev.write("t -H kind=job --delay 1h --delay-id kept --message-id two", "reminder\n");
                dev.write("t -H kind=job --delay 1h --delay-id cancelled", "cancelled\n");
                dev.ok("delayed cancel t cancelled");
            }
        }
    }
}

/// Changes every kind of state after the point.
fn go_on(dev: &Dev) {
    dev.ok("queue resume q");
    dev.ok("queue retry q --from-dead-letter-topic");
    assert_eq!(work(dev, "t", 2), "waiting\ndead\n");
    dev.ok("queue configure q --unset share.filter");
    dev.ok("group configure g --no-filter");
    dev.ok("consume t --group g --until-end");
    dev.ok("delayed cancel t kept");
    dev.ok("schema delete t-value");
    dev.ok("schema delete t-value --permanent");
}

/// The next jobs of the queue.
#[track_caller]
fn work(dev: &Dev, topic: &str, count: usize) -> String {
    dev.ok(&format!("queue work q {topic} -j 1 -n {count}"))
}

fn fields(value: &Value, names: &[&str]) -> Value {
    let field = |name: &&str| value.get(name).unwrap_or_else(|| panic!("{value} lacks {name}")).clone();
    names.iter().map(field).collect()
}

/// One kind of state as the API shows it, without the topic's name.
fn describe(dev: &Dev, kind: StateKind, topic: &str) -> Value {
    let of_topic = |list: &Value, names: &[&str]| -> Value {
        let entries = list.as_array().unwrap().iter().filter(|one| one["topic"] == topic);
        let entries = Vec::from_iter(entries.map(|one| fields(one, names)));
        assert!(!entries.is_empty(), "{kind:?}: {list}");
        entries.into()
    };
    match kind {
        StateKind::DenyRules => {
            let name = format!("\"{topic}\"");
            let rules = dev.ok("acl list");
            rules.lines().filter_map(|line| line.strip_suffix(&name)).collect()
        }
        StateKind::Schemas => fields(&dev.json("schema show t-value"), &["id", "version", "schema"]),
        StateKind::Groups => {
            let offsets =
                of_topic(&dev.json("group describe g")["partitions"], &["partition", "current_offset"]);
            json!([dev.json("group configure g")["filter"], offsets])
        }
        StateKind::Queues => {
            let counts = ["start_offset", "waiting", "retrying", "dead", "dead_total", "accepted_total"];
            let queue = dev.json("queue describe q");
            let dead = of_topic(&dev.json("queue dead q"), &["offset", "reason"]);
            json!([queue["settings"], of_topic(&queue["partitions"], &counts), dead])
        }
        StateKind::DelayedRecords => {
            let listed = dev.ok(&format!("delayed list {topic} -o json"));
            let records = listed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            records.map(|record| fields(&record, &["delay_id", "due_ms", "value", "headers"])).collect()
        }
    }
}

fn describe_all(dev: &Dev, topic: &str) -> Vec<Value> {
    let records = read_exactly(dev, topic).join("\n").replace(&format!("\"topic\":\"{topic}\""), "");
    let mut all = vec![json!(records), dev.json(&format!("topic describe {topic}"))["configs"].clone()];
    all.extend(StateKind::ALL.map(|kind| describe(dev, kind, topic)));
    assert!(all.iter().all(|one| *one != json!([]) && !one.is_null()), "{all:?}");
    all
}

/// Does the work that was waiting at the point. Each job and each record must come exactly once.
fn finish_work(dev: &Dev, topic: &str) {
    // The command cannot read for a group with a filter.
    dev.ok("group configure g --no-filter");
    assert_eq!(dev.ok(&format!("consume {topic} --group g --until-end")), "done\nnote\nwaiting\n");
    dev.write(&format!("{topic} --message-id one"), "note\n");
    dev.write(&format!("{topic} -H kind=job --delay 1h --delay-id kept --message-id two"), "reminder\n");
    dev.ok("queue resume q");
    assert_eq!(work(dev, topic, 1), "waiting\n");
    match topic {
        "t" => dev.ok("queue retry q --from-dead-letter-topic"),
        // The dead letter is that of the original.
        _ => dev.ok(&format!("queue retry q --topic {topic}")),
    };
    assert_eq!(work(dev, topic, 1), "dead\n");
    dev.ok(&format!("delayed reschedule {topic} kept --delay 0s"));
    assert_eq!(work(dev, topic, 1), "reminder\n");
    assert_eq!(dev.ok(&format!("queue work q {topic} --timeout-ms 500")), "");
    assert_eq!(read(dev, topic), "later\ndead\ndone\nnote\nwaiting\nreminder\n");
}

/// The cluster and the topic in which the state is after a restore.
type Restore = fn(Dev, &Store) -> (Dev, &'static str);

fn check(restore: Restore) {
    let store = Store::folder();
    let dev = start(&store);
    build(&dev);
    let at_point = describe_all(&dev, "t");
    take_point(&dev);
    let (dev, topic) = restore(dev, &store);
    check_restored(dev, topic, &at_point);
}

fn check_restored(mut dev: Dev, topic: &str, at_point: &[Value]) {
    assert_eq!(describe_all(&dev, topic), at_point);
    dev.kill();
    dev.restart();
    assert_eq!(describe_all(&dev, topic), at_point);
    finish_work(&dev, topic);
}

#[test]
#[ignore = "slow"]
fn all_state_returns_with_the_whole_cluster() {
    check(|old, store| {
        go_on(&old);
        (super::replace(store, old), "t")
    });
}

#[test]
#[ignore = "slow"]
fn all_state_returns_with_a_cluster_that_keeps_its_access_data() {
    check(|_, store| {
        let dev = start(store);
        dev.ok("backup restore --without-access");
        (dev, "t")
    });
}

#[test]
fn all_state_returns_with_a_purged_topic() {
    check(|dev, _| {
        go_on(&dev);
        dev.ok("topic delete t --purge");
        dev.ok("acl remove analyst read t --deny");
        dev.ok("backup restore t");
        (dev, "t")
    });
}

#[test]
#[ignore = "slow"]
fn all_state_returns_with_a_topic_that_is_restored_twice() {
    check(|dev, _| {
        for _ in 0..2 {
            go_on(&dev);
            dev.ok("topic delete t --purge");
            dev.ok("backup restore t");
            take_point(&dev);
        }
        (dev, "t")
    });
}

#[test]
#[ignore = "slow"]
fn all_state_returns_with_topics_in_another_cluster() {
    check(|_, store| {
        let dev = start(store);
        dev.ok("backup restore t failed");
        (dev, "t")
    });
}

#[test]
#[ignore = "slow"]
fn all_state_returns_under_another_name() {
    check(|dev, _| {
        dev.ok("backup restore t --as copy");
        let partitions = dev.json("queue describe q")["partitions"].to_string();
        assert!(!partitions.contains("copy"), "the queue would run each job twice");
        dev.ok("queue configure q --topic copy");
        (dev, "copy")
    });
}

/// Promotes the mirror of `to`, and lets the former primary follow it.
fn switch(from: &Site, to: &Site) {
    let expected = describe_all(&from.dev, "t");
    let promoted = to.ok("mirror promote m");
    assert!(!promoted.contains("keeps"), "{promoted}");
    assert_eq!(describe_all(&to.dev, "t"), expected);
    to.ok("mirror delete m");
    from.ok(&format!("mirror failback m --from {} --acls", to.kafka));
}

#[test]
#[ignore = "slow"]
fn all_state_moves_to_a_standby_and_back_twice() {
    let first = Site::start();
    build(&first.dev);
    let second = Site::start();
    second.ok(&format!("mirror create m --from {}", first.kafka));
    for (round, (from, to)) in [(&first, &second), (&second, &first)].repeat(2).into_iter().enumerate() {
        // Each kind of state changes, and is then as `finish_work` expects it.
        from.ok(&format!("acl add reader-{round} read t --deny"));
        from.command("schema register t-value - --format avro").input(r#""string""#).run().ok();
        from.ok(&format!("group configure g --filter header.round={round}"));
        from.ok(&format!("group reset-offsets g --topic t --to-offset {} --execute", 5 - round));
        from.ok(&format!("queue configure q --deliveries {}", 10 + round));
        from.ok(&format!("delayed reschedule t kept --delay {}h", 2 + round));
        from.write(&format!("t --delay 1h --delay-id passing-{round}"), "passing\n");
        if round > 0 {
            from.ok(&format!("delayed cancel t passing-{}", round - 1));
            from.ok(&format!("acl remove reader-{} read t --deny", round - 1));
        }
        switch(from, to);
    }
    first.ok("delayed cancel t passing-3");
    assert!(!first.ok("delayed list t -o json").contains(r#""undeliverable":true"#));
    let expected = describe_all(&first.dev, "t");
    check_restored(first.dev, "t", &expected);
}

fn start_tiered(store: &Store) -> Dev {
    let variables = store.variables().into_iter().map(|(name, value)| (&*name.leak(), value));
    Dev::start_with_variables(variables.collect())
}

/// Turns tiered storage on for both topics, and waits until the store has a state whose index is `wanted`.
fn await_saved(dev: &Dev, store: &Store, lag: &str, wanted: impl Fn(&str) -> bool) {
    for topic in ["t", "failed"] {
        dev.ok(&format!("topic alter {topic} -c remote.storage.enable=true -c remote.max.lag.ms={lag}"));
    }
    await_state(store, wanted);
}

fn await_state(store: &Store, wanted: impl Fn(&str) -> bool) {
    eventually("the state is saved", || {
        let folder = store.objects("0").first()?.parent()?.to_owned();
        let names = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
        let newest = names.filter(|path| path.extension().is_none()).max()?;
        let index = String::from_utf8_lossy(&fs::read(newest).ok()?).into_owned();
        (index.contains(r#""unsaved_topics":[]"#) && wanted(&index)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn all_state_returns_from_tiered_storage() {
    let store = Store::folder();
    let old = start_tiered(&store);
    build(&old);
    old.ok("queue configure unused --filter header.kind=other");
    await_saved(&old, &store, "100", |index| !index.contains(r#""is_uploaded":false"#));
    let saved = describe_all(&old, "t");
    drop(old);
    let dev = start_tiered(&store);
    let parts = store.objects("0");
    parts.iter().for_each(|file| fs::rename(file, file.with_extension("hidden")).unwrap());
    dev.command("cluster store restore --all").run().refused(&["state is lost", "--allow-missing"]);
    parts.iter().for_each(|file| fs::rename(file.with_extension("hidden"), file).unwrap());
    dev.command("cluster store restore --all --offsets-before -1h")
        .run()
        .refused(&["the oldest usable ones"]);
    dev.ok("cluster store restore --all");
    assert!(dev.ok("queue describe unused").contains("header.kind=other"));
    check_restored(dev, "t", &saved);
}

#[test]
#[ignore = "slow"]
fn a_queue_repeats_the_jobs_whose_output_tiered_storage_may_lack() {
    let store = Store::folder();
    let old = start_tiered(&store);
    old.ok("topic create t failed --partitions 1");
    old.ok("queue configure q --topic t --filter header.kind=job");
    old.write("t -H kind=job", "first\nsecond\n");
    old.write("t", "note\n");
    assert_eq!(work(&old, "t", 1), "first\n");
    old.ok("group reset-offsets reused --topic t --to-offset 1 --execute");
    await_saved(&old, &store, "100", |index| !index.contains(r#""is_uploaded":false"#));
    let earlier = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    old.ok("topic alter failed -c remote.max.lag.ms=1h");
    old.write("failed", "the output of the second job\n");
    assert_eq!(work(&old, "t", 1), "second\n");
    old.ok("acl add analyst read group:q --deny");
    old.ok("queue configure young --topic t --filter value=note");
    assert_eq!(old.ok("queue work young t -n 1"), "note\n");
    old.ok("queue configure changed --topic t --filter value=first");
    assert_eq!(old.ok("queue work changed t -n 1"), "first\n");
    old.ok("group delete reused");
    for queue in ["q", "changed", "reused"] {
        old.ok(&format!("queue configure {queue} --topic t --filter value=later"));
    }
    // The export of the first state with a new topic may have begun earlier, but not that of the next one.
    for topic in ["new", "newer"] {
        old.ok(&format!("topic create {topic} --partitions 1 -c remote.storage.enable=true"));
        await_saved(&old, &store, "1h", |index| index.contains(&format!(r#""name":"{topic}""#)));
    }
    drop(old);

    let dev = start_tiered(&store);
    dev.command("cluster store restore --all --dry-run").run().refused(&["earlier filter: changed;"]);
    let restore = "cluster store restore --all --allow-missing";
    let planned = dev.ok(&format!("{restore} --dry-run --offsets-before {earlier}"));
    assert!(planned.contains("the queue reused, because"), "{planned}");
    assert!(dev.ok(&format!("{restore} --dry-run")).contains("a time before that): reused"));
    let warnings = dev.command(restore).run().ok().stderr;
    assert!(warnings.contains("the queue q goes back"), "{warnings}");
    dev.ok("queue configure changed --filter value=first");
    dev.ok("queue resume changed");
    assert_eq!(dev.ok("queue work changed t --until-end"), "first\n");
    assert_eq!(dev.ok("queue work q t --until-end"), "second\n");
    assert_eq!(dev.ok("queue work young t --until-end"), "note\n");
    assert!(dev.ok("acl list").contains("deny user:analyst"));
}

#[test]
#[ignore = "slow"]
fn a_deleted_topic_returns_from_tiered_storage_with_the_progress_of_its_queue() {
    let store = Store::folder();
    let old = start_tiered(&store);
    old.ok("topic create t failed --partitions 1");
    old.write("t", "first\nsecond\n");
    assert_eq!(work(&old, "t", 1), "first\n");
    await_saved(&old, &store, "100", |index| !index.contains(r#""is_uploaded":false"#));
    old.ok("topic delete t");
    for topic in ["new", "newer"] {
        old.ok(&format!("topic create {topic} --partitions 1 -c remote.storage.enable=true"));
        await_state(&store, |index| index.contains(&format!(r#""name":"{topic}""#)));
    }
    drop(old);

    let dev = start_tiered(&store);
    dev.ok("cluster store restore t");
    assert_eq!(dev.ok("queue work q t --until-end"), "second\n");
}
