//! Erased and excluded records leave the store.

use super::{numbers, objects, read, replace, start, start_with, take_point};
use crate::harness::{Commands, Store, eventually};

fn has(store: &Store, text: &str) -> bool {
    let has_text = |bytes: Vec<u8>| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    // Expiry may delete an object meanwhile.
    objects(store, "data").iter().any(|path| std::fs::read(path).is_ok_and(has_text))
}

#[test]
#[ignore = "slow"]
fn erased_records_leave_with_the_points_from_before_their_erasure() {
    let store = Store::folder();
    let dev = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms"), ("THALWEG_CLEANER_BACKOFF", "50ms")]);
    dev.ok("topic create trimmed purged excluded other --partitions 1");
    dev.ok("topic create compacted --partitions 1 -c cleanup.policy=compact");
    let write =
        |arguments: &str, records: &str| dev.write(&format!("{arguments} --compression none"), records);
    write("trimmed", "secret of trimmed\nin the same batch\n");
    write("purged", "secret of purged\n");
    write("purged --delay 1h", "secret of a delay\n");
    write("excluded", "secret of excluded\n");
    write("compacted --key k", "secret of compacted\n");
    write("other", &numbers(0..100));
    write("other --delay 1h", "kept\n");
    take_point(&dev);
    let secrets =
        ["trimmed", "purged", "a delay", "excluded", "compacted"].map(|name| format!("secret of {name}"));
    assert!(secrets.iter().all(|secret| has(&store, secret)));

    dev.ok("topic trim trimmed --offset 1");
    dev.ok("topic delete purged --purge");
    dev.ok("topic alter excluded -c backup.enable=false");
    write("compacted --key k", "new\n");
    dev.ok("topic alter compacted -c max.compaction.lag.ms=100");
    eventually("the topic is compacted", || (read(&dev, "compacted") == "new\n").then_some(()));
    eventually("the secrets are gone", || {
        take_point(&dev);
        (!has(&store, "secret of")).then_some(())
    });

    dev.ok("backup verify");
    let dev = replace(&store, dev);
    assert_eq!(read(&dev, "trimmed -f %o=%s"), "1=in the same batch");
    assert_eq!(read(&dev, "compacted"), "new\n");
    assert_eq!(read(&dev, "other"), numbers(0..100));
    assert!(dev.ok("delayed list other").contains("kept"));
}

#[test]
#[ignore = "slow"]
fn the_delayed_records_and_dead_jobs_of_a_topic_are_saved_only_while_it_is_not_excluded() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1 -c backup.enable=false");
    dev.write("t --delay 1h", "reminder\n");
    dev.write("t", "job\n");
    let handler = ["--", "sh", "-c", "echo secret >&2; exit 65"];
    dev.command("queue work q t -n 1").args(handler).run().ok();
    assert!(dev.ok("queue dead q").contains("secret"));
    take_point(&dev);
    assert!(!has(&store, "reminder") && !has(&store, "secret"));
    dev.ok("topic alter t -c backup.enable=true");
    take_point(&dev);
    let restored = replace(&store, dev);
    assert!(restored.ok("delayed list t").contains("reminder"));
    assert!(restored.ok("queue dead q").contains("secret"));
}
