//! What the other features have stored returns with a whole cluster.

use super::{finish_jobs, numbers, read, replace, start, start_cluster, start_with, take_point};
use crate::harness::{Commands, Store, eventually};
use crate::tiered::AT_ONCE;

#[test]
#[ignore = "slow"]
fn queues_delayed_records_schemas_and_tiered_records_return() {
    let store = Store::folder();
    let dev = start_with(&store, &[("THALWEG_OBJECT_STORE_INTERVAL", "100ms")]);
    dev.ok("topic create jobs later typed --partitions 1");
    dev.ok(&format!("topic create tiered --partitions 1 -c {}", AT_ONCE.join(" -c ")));
    dev.write("tiered", &numbers(0..100));
    dev.write("jobs", "done\nbad\n");
    finish_jobs(&dev, "done");
    dev.write("jobs", "waiting\n");
    dev.write("later --delay 1h --delay-id kept", "kept\n");
    dev.write("later --delay 1h --delay-id cancelled", "cancelled\n");
    dev.write("later --delay 1ms", "delivered\n");
    dev.ok("delayed cancel later cancelled");
    let register = "schema register typed-value - --format avro";
    dev.command(register).input(r#""string""#).run().ok();
    dev.write("typed --encode", "\"text\"\n");
    eventually("only the store has the tiered records", || {
        (dev.json("topic usage tiered")[0]["log_bytes"] == 0 && read(&dev, "later") == "delivered\n")
            .then_some(())
    });
    take_point(&dev);
    let lost =
        dev.command("schema register lost - --format avro -o json").input(r#""int""#).run().ok().text();

    let dev = replace(&store, dev);
    assert_eq!(read(&dev, "tiered"), numbers(0..100));
    assert_eq!(dev.ok("queue work q jobs --until-end"), "waiting\n");
    assert_eq!(dev.ok("queue dead q").matches("jobs").count(), 1);
    assert_eq!(read(&dev, "typed --decode"), "\"text\"\n");
    let new = dev.command("schema register new - --format avro -o json").input(r#""long""#).run().ok().text();
    let id = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap()["id"].as_i64().unwrap();
    assert!(id(&new) > id(&lost), "producers may still know the lost id");
    dev.ok("delayed reschedule later kept --delay 0s");
    let delivered = crate::delays::delivered(|args| dev.cli(args), "later", 0);
    assert_eq!(crate::delays::texts(&delivered, "value"), ["delivered", "kept"]);
}

#[test]
#[ignore = "slow"]
fn each_replica_knows_the_message_ids_of_restored_and_of_deleted_records() {
    let store = Store::folder();
    let old = start(&store);
    old.ok("topic create t --partitions 1");
    old.write("t --message-id deleted", "deleted\n");
    old.ok("topic trim t --all");
    old.write("t --message-id kept", "kept\n");
    take_point(&old);
    assert_eq!(take_point(&old)["uploaded_bytes"], 0);
    drop(old);

    let cluster = start_cluster(&store, 2, "1");
    cluster.ok("backup restore --replication-factor 2");
    assert_eq!(read(&cluster, "t"), "kept\n");
    cluster.ok("topic trim t --all");
    let leader = cluster.await_in_sync("t")[0].leader;
    cluster.ok(&format!("topic reassign t --partition 0 --replicas {}", 3 - leader));
    cluster.await_topic("t", "the follower leads", |partitions| partitions[0].replicas == [3 - leader]);
    for id in ["deleted", "kept", "new"] {
        cluster.write(&format!("t --message-id {id}"), &format!("{id}\n"));
    }
    assert_eq!(read(&cluster, "t"), "new\n");
}

#[test]
#[ignore = "slow"]
fn a_repeated_message_id_does_not_upload_a_compacted_topic_again() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1 -c cleanup.policy=compact");
    dev.write("t --key k --compression none", &numbers(0..20_000));
    dev.write("t --key k --message-id one", "first\n");
    take_point(&dev);
    dev.write("t --key k --message-id one", "first\n");
    assert!(take_point(&dev)["uploaded_bytes"].as_u64().unwrap() < 1_000);
}

#[test]
#[ignore = "slow"]
fn three_brokers_are_restored_onto_one_and_take_writes() {
    let store = Store::folder();
    let old = start_cluster(&store, 3, "3");
    old.create_topic("t", 3, &[]);
    old.write("t -p 2", &numbers(0..10));
    old.ok("group reset-offsets g --topic t --to-latest --execute");
    take_point(&old);
    drop(old);
    let dev = start(&store);
    assert!(dev.command("backup restore").run().ok().stderr.contains("fewer replicas"));
    dev.write("t -p 2", "new\n");
    assert_eq!(dev.ok("consume t --group g --until-end"), "new\n");
    assert_eq!(read(&dev, "t"), numbers(0..10) + "new\n");
}
