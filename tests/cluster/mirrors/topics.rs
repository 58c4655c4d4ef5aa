//! A mirror follows topics, partitions, settings and schemas.

use super::{Site, await_copy, await_text, first_topic, numbers, read};
use crate::harness::{Commands, eventually};

#[test]
#[ignore = "slow"]
fn new_topics_partitions_and_settings_follow_but_a_deletion_does_not() {
    let (source, copy) = (Site::start(), Site::start());
    copy.ok("topic create eu.own --partitions 1");
    copy.ok(&format!("mirror create m --from {} --topic eu.* --exclude *.tmp", source.kafka));
    source.ok("topic create eu.orders eu.tmp eu.own us.orders --partitions 1 -c retention.ms=5d");
    source.write("eu.orders", &numbers(0..3));
    await_copy(&source, &copy, "eu.orders");
    assert_eq!(copy.ok("topic list"), "eu.orders\neu.own\n");
    await_text(
        &copy,
        "mirror describe m",
        "topic eu.own: it is not copied, because a topic with its name exists",
    );
    for line in ["mirror promote m --dry-run", "mirror promote m"] {
        copy.command(line).run().refused(&["topic eu.own"]);
    }

    source.ok("topic alter eu.orders --partitions 3");
    source.ok("topic alter eu.orders -c max.message.bytes=50000 --delete-config retention.ms");
    source.write("eu.orders -p 2", "third\n");
    await_copy(&source, &copy, "eu.orders");
    let configs = |site: &Site| site.json("topic describe eu.orders")["configs"].take();
    eventually("the settings are equal", || (configs(&source) == configs(&copy)).then_some(()));

    copy.ok("mirror alter m --exclude eu.own --topic eu.*,__offsets");
    source.ok("topic create __offsets --partitions 1 -c confluent.value.schema.validation=true");
    await_text(&copy, "topic describe __offsets", "value.schema.validation");
    assert!(!copy.ok("topic list").contains("eu.tmp"), "the first exclusion has ended");

    source.ok("topic delete eu.orders");
    await_text(&copy, "cluster health", "the source has deleted the topic");
    assert_eq!(read(&copy, "eu.orders").lines().count(), 4);
    copy.ok("mirror promote m --force");
    await_text(
        &copy,
        "mirror describe m",
        "topic eu.orders is not fenced, because the source has deleted it",
    );
    copy.ok("mirror delete m --force");
}

#[test]
#[ignore = "slow"]
fn a_paused_mirror_copies_nothing_and_a_throttled_one_copies_all() {
    let source = Site::with_topic(&[]);
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    copy.ok("mirror pause m");
    copy.ok(&format!("mirror create m --from {} --group other --or-alter", source.kafka));
    assert_eq!(first_topic(&copy)["state"], "paused");
    source.write("t --compression none", &numbers(0..2_000));
    copy.command("mirror promote m").run().refused(&["paused"]);
    copy.ok("mirror alter m --throttle 10KiB");
    assert_eq!(read(&copy, "t"), "");
    copy.ok("mirror resume m");
    await_copy(&source, &copy, "t");
}

/// Registers an Avro schema, and returns its id.
fn register(site: &Site, subject: &str, schema: &str) -> i64 {
    let output =
        site.command(&format!("schema register {subject} - --format avro -o json")).input(schema).run();
    serde_json::from_slice::<serde_json::Value>(&output.ok().stdout).unwrap()["id"].as_i64().unwrap()
}

#[test]
#[ignore = "slow"]
fn both_clusters_register_schemas_under_different_ids_while_topics_move_one_by_one() {
    let source = Site::with_topic(&[]);
    source.ok("topic create stays --partitions 1");
    let copy = source.mirrored();
    await_copy(&source, &copy, "t");
    assert_ne!(register(&copy, "here", r#""long""#), register(&source, "there", r#""float""#));
    copy.ok("mirror promote m --topic t");
    assert_ne!(register(&copy, "t-value", r#""int""#), register(&source, "stays-value", r#""string""#));
    source.write("stays --encode", "\"text\"\n");

    // Each cluster gives the first version of a shared subject to another schema.
    copy.ok("mirror pause m");
    let ids = [register(&source, "shared", r#""boolean""#), register(&copy, "shared", r#""double""#)];
    source.ok(&format!("mirror failback back --from {} --topic t", copy.kafka));
    assert!(source.ok("mirror promote back").contains("version 1 is version 2 here"));
    copy.ok("mirror resume m");
    copy.ok("mirror promote m");
    for site in [&source, &copy] {
        assert_eq!([register(site, "shared", r#""boolean""#), register(site, "shared", r#""double""#)], ids);
    }
    assert_eq!(read(&copy, "stays --decode"), "\"text\"\n");
}

#[test]
#[ignore = "slow"]
fn m17_schemas_keep_their_ids_and_their_deletions() {
    let source = Site::with_topic(&[]);
    register(&source, "deleted", r#""int""#);
    let id = register(&source, "t-value", r#""string""#);
    source.write("t --encode", "\"text\"\n");
    let copy = source.mirrored();
    await_text(&copy, "schema list", "deleted");
    source.ok("schema delete deleted");
    copy.ok("mirror promote m");
    assert!(!copy.ok("schema list").contains("deleted"));
    assert_eq!(read(&copy, "t --decode"), "\"text\"\n");
    assert!(register(&copy, "new", r#""long""#) > id);
}

#[test]
#[ignore = "slow"]
fn a_mirror_that_cannot_work_is_not_created() {
    let site = Site::start();
    let create = |from: &str| site.command(&format!("mirror create m --from {from}")).run();
    create(&site.kafka).refused(&["cannot mirror itself"]);
    let closed = format!("127.0.0.1:{}", crate::harness::free_ports(1)[0]);
    create(&closed).refused(&[&closed]);
    create(&site.dev.addr().to_string()).refused(&["Kafka's protocol"]);
    create(&format!("{closed} --topic-config delete.retention.ms=7d"))
        .refused(&["its own delete.retention.ms"]);
    assert_eq!(site.ok("mirror list"), "no mirrors\n");
}

#[test]
#[ignore = "slow"]
fn a_promoted_topic_keeps_its_own_schemas_and_outlives_its_abandoned_mirror() {
    let source = Site::with_topic(&[]);
    source.ok("topic create stays --partitions 1");
    register(&source, "t-value", r#""int""#);
    let copy = source.mirrored();
    await_copy(&source, &copy, "stays");
    copy.ok("mirror promote m --topic t");
    copy.ok("schema delete t-value");
    register(&source, "stays-value", r#""string""#);
    assert!(!await_text(&copy, "schema list", "stays-value").contains("t-value"));

    copy.ok("mirror pause m");
    copy.command("mirror abandon m").run().refused(&["still has topic stays", "--force"]);
    assert_eq!(copy.json("mirror abandon m --force")["deleted_topics"], serde_json::json!(["stays"]));
    assert_eq!(copy.ok("mirror list"), "no mirrors\n");
    copy.command("topic describe stays").run().refused(&["does not exist"]);
    copy.write("t", "record\n");
}

#[test]
#[ignore = "slow"]
fn only_the_owner_of_a_topic_adds_versions_and_no_id_is_given_twice_after_a_switch_back() {
    let refused = |site: &Site, subject: &str| {
        let command = site.command(&format!("schema register {subject} - --format avro")).input(r#""long""#);
        command.run().refused(&["cluster that takes its writes"]);
    };
    let first = Site::with_topic(&[]);
    let second = first.mirrored();
    await_copy(&first, &second, "t");
    refused(&second, "t-value");
    second.ok("mirror promote m");
    refused(&first, "t-value");
    refused(&first, "com.example.Order");
    for line in ["schema configure t-value --compatibility none", "schema configure --compatibility none"] {
        first.command(line).run().refused(&["this cluster is fenced"]);
    }
    first.ok("schema configure --mode readwrite");
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    first.ok("mirror promote back");
    second.ok("topic create other --partitions 1");
    assert_ne!(register(&first, "t-value", r#""int""#), register(&second, "other-value", r#""string""#));
}

#[test]
#[ignore = "slow"]
fn a_read_only_subject_stays_so_and_still_follows_its_source() {
    let source = Site::with_topic(&[]);
    register(&source, "frozen", r#""int""#);
    source.ok("schema configure frozen --mode readonly");
    let copy = source.mirrored();
    await_text(&copy, "schema list", "frozen");
    source.ok("schema configure frozen --mode readwrite");
    let id = register(&source, "frozen", r#""long""#);
    source.ok("schema configure frozen --mode readonly");
    copy.ok("mirror promote m");
    assert_eq!(register(&copy, "frozen", r#""long""#), id);
    copy.command("schema register frozen - --format avro").input(r#""double""#).run().refused(&["read-only"]);
}
