//! Queues, filters and delayed records follow their source. `backups/state.rs` has the test with all kinds of state.

use super::{Site, await_committed, await_copy, await_text, commit, committed, read};
use crate::harness::{Commands, eventually};

/// Waits until the output of a command lacks a text.
#[track_caller]
fn await_absent(site: &Site, line: &str, text: &str) {
    eventually(&format!("`{line}` lacks {text:?}"), || (!site.ok(line).contains(text)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn deletions_and_resets_follow_and_what_is_only_here_stays() {
    let source = Site::with_topic(&[]);
    source.write("t", "first\nsecond\n");
    commit(&source, "gone-group", 1);
    source.ok("group configure unstarted --filter value=first");
    source.ok("queue configure gone-unused --deliveries 3");
    for queue in ["gone-queue", "reset"] {
        source.ok(&format!("queue work {queue} t --until-end"));
    }
    source.write("t --delay 1h --delay-id gone-record", "reminder\n");
    let copy = source.mirrored();
    await_committed(&copy, "gone-group", 1);
    await_text(&copy, "delayed list t", "reminder");
    await_text(&copy, "queue list", "gone-unused");
    await_text(&copy, "group configure unstarted", "value=first");
    commit(&copy, "own-group", 1);
    copy.ok("queue work own-queue t -n 1");
    copy.ok("queue configure own-unused --deliveries 3");
    copy.command("delayed cancel t gone-record").run().refused(&["read-only"]);

    source.ok("group delete gone-group");
    source.ok("queue delete gone-queue");
    source.ok("queue delete gone-unused");
    source.ok("queue reset reset --topic t --to-offset 1 --execute");
    source.ok("delayed cancel t gone-record");
    await_absent(&copy, "group list", "gone");
    await_absent(&copy, "queue list", "gone");
    await_absent(&copy, "delayed list t", "reminder");
    await_text(&copy, "queue describe reset -o json", r#""start_offset":1"#);
    copy.ok("mirror promote m --force");
    assert_eq!(committed(&copy, "own-group"), Some(1));
    assert!(copy.ok("queue list").contains("own-unused"));
    for queue in ["reset", "own-queue"] {
        assert_eq!(copy.ok(&format!("queue work {queue} t --until-end")), "second\n");
    }
}

#[test]
#[ignore = "slow"]
fn a_failback_keeps_the_delayed_records_that_a_forced_failover_has_missed() {
    let first = Site::with_topic(&[]);
    first.write("t --delay 1h --delay-id copied", "copied\n");
    let second = first.mirrored();
    await_text(&second, "delayed list t", "copied");
    second.ok("mirror pause m");
    first.write("t --delay 1h --delay-id missed", "missed\n");
    assert!(second.ok("mirror promote m --force").contains("delayed records are as old as"));
    await_text(&first, "topic describe t", "mirror.replaced.by");
    first.command("delayed reschedule t copied --delay 0s").run().refused(&["read-only"]);

    first.ok(&format!("mirror failback back --from {}", second.kafka));
    await_text(&first, "delayed list t --id missed -o json", r#""undeliverable":true"#);
    await_text(&first, "cluster health", "has set 1 delayed records aside");
    second.ok("delayed reschedule t copied --delay 0s");
    await_text(&first, "consume t --from-beginning --until-end", "copied");
    first.ok("mirror promote back");
    let left = first.ok("delayed list t -o json");
    assert!(left.contains("missed") && !left.contains("copied"), "{left}");
    assert_eq!(read(&first, "t"), "copied\n");
}

#[test]
#[ignore = "slow"]
fn a_queue_of_a_promoted_topic_keeps_its_settings() {
    let source = Site::with_topic(&[]);
    source.ok("topic create other --partitions 1");
    source.ok("queue configure q --topic t --topic other --deliveries 3");
    source.write("other", "job\n");
    let copy = source.mirrored();
    await_copy(&source, &copy, "other");
    copy.ok("mirror promote m --topic t");
    copy.ok("queue configure q --deliveries 7");
    source.ok("queue work q other -n 1");
    await_text(&copy, "mirror describe m", "queue q keeps its own settings");
    await_text(&copy, "queue describe q -o json", r#""start_offset":1"#);
    assert!(copy.json("queue describe q")["settings"].to_string().contains(r#""7""#));
}

#[test]
#[ignore = "slow"]
fn a_failback_deletes_what_the_new_primary_has_deleted() {
    let first = Site::with_topic(&[]);
    first.write("t", "job\n");
    commit(&first, "gone-group", 1);
    first.ok("queue work gone-queue t --until-end");
    let second = first.mirrored();
    second.ok("mirror promote m");
    second.ok("group delete gone-group");
    second.ok("queue delete gone-queue");
    first.ok(&format!("mirror failback back --from {}", second.kafka));
    first.ok("mirror promote back");
    assert!(!first.ok("group list").contains("gone") && !first.ok("queue list").contains("gone"));
}

#[test]
#[ignore = "slow"]
fn a_conflict_shows_before_the_source_is_fenced_and_dead_letters_wait_for_the_promotion() {
    let source = Site::with_topic(&[]);
    source.ok("topic create failed --partitions 1");
    source.ok("queue configure q --topic t --dead-letter-topic failed");
    source.write("t", "dead\nsecond\n");
    let copy = source.mirrored();
    await_text(&copy, "queue list", "q");
    copy.ok("mirror promote m --topic failed");
    source.command("queue work q t -n 1 --reject-status 1").args(["--", "false"]).run().ok();
    await_text(&copy, "queue dead q", "rejected");
    source.ok("queue work q t -n 1");
    await_text(&copy, "queue describe q -o json", r#""start_offset":2"#);
    assert_eq!(read(&copy, "failed"), "");

    commit(&copy, "taken", 0);
    source.ok("queue configure taken --topic t");
    await_text(&copy, "mirror describe m", "is a consumer group");
    assert_ne!(copy.command("mirror promote m --wait 2s").run().code, 0);
    source.write("t", "the source is not fenced\n");
    copy.ok("group delete taken");
    copy.ok("mirror promote m");
    eventually("the letter is written once", || (read(&copy, "failed") == "dead\n").then_some(()));
}

#[test]
#[ignore = "slow"]
fn mirrors_in_opposite_directions_undo_no_change_of_a_denial_or_a_schema() {
    let (first, second) = (Site::with_topic(&[]), Site::start());
    second.ok("topic create other --partitions 1");
    first.ok("acl add analyst read subject:t-value --deny");
    first.command("schema register shared - --format avro").input(r#""int""#).run().ok();
    first.ok("schema configure --compatibility full");
    second.ok(&format!("mirror create m --from {} --exclude other", first.kafka));
    first.ok(&format!("mirror create m --from {} --exclude t --schemas=true", second.kafka));
    await_text(&second, "acl list", "analyst");
    await_text(&second, "schema list", "shared");
    second.ok("mirror pause m");
    first.ok("schema delete shared");
    first.ok("schema configure --compatibility none");
    second.command("schema register later - --format avro").input(r#""long""#).run().ok();
    assert!(!await_text(&first, "schema list", "later").contains("shared"));
    await_text(&first, "mirror describe m", "has a change that the source lacks");
    for line in ["mirror promote m --dry-run", "mirror promote m --wait 1ms"] {
        first.command(line).run().refused(&["has a change that the source lacks"]);
    }
    first.ok("acl remove analyst read subject:t-value --deny");
    second.ok("acl add other-user read other --deny");
    assert!(!await_text(&first, "acl list", "other-user").contains("analyst"));
    second.ok("mirror resume m");
    await_absent(&second, "acl list", "analyst");
    await_absent(&second, "schema list", "shared");
    for site in [&first, &second] {
        await_text(site, "schema configure", "none");
    }
}

#[test]
#[ignore = "slow"]
fn every_kind_of_rule_and_the_members_of_roles_are_equal_after_a_switch_back() {
    let first = Site::with_topic(&[]);
    first.ok("topic create short-lived --partitions 1");
    let rules =
        ["ann read group:g", "ann alter cluster", "ann operate cluster --deny", "role:temp read t --deny"];
    for rule in rules {
        first.ok(&format!("acl add {rule}"));
    }
    first.ok("role grant temp ann");
    first.ok("role grant temp bob");
    let without_acls = first.mirrored();
    let denials = await_text(&without_acls, "acl list", "deny user:bob read");
    assert!(denials.contains("operate") && !denials.contains("allow"), "{denials}");
    drop(without_acls);

    let second = Site::start();
    second.ok(&format!("mirror create m --from {} --acls", first.kafka));
    second.ok("mirror promote m");
    let access = |site: &Site| (site.ok("acl list"), site.ok("role list"));
    assert_eq!(access(&second), access(&first));
    for rule in &rules[..3] {
        second.ok(&format!("acl remove {rule}"));
    }
    second.ok("role revoke temp bob");
    second.ok("topic delete short-lived");
    first.ok(&format!("mirror failback back --from {} --acls", second.kafka));
    first.command("mirror promote back").run().refused(&["topic short-lived has moved to the source"]);
    first.ok("topic delete short-lived");
    first.ok("mirror promote back");
    assert_eq!(access(&first), access(&second));
}

#[test]
#[ignore = "slow"]
fn no_change_at_the_source_opens_a_topic_that_it_does_not_have() {
    let source = Site::with_topic(&[]);
    source.ok("topic create deleted reused taken --partitions 1");
    for rule in
        ["ann read deleted --deny", "role:out read deleted --deny", "role:in read reused", "eve read taken"]
    {
        source.ok(&format!("acl add {rule}"));
    }
    source.ok("role grant out bob");
    let copy = Site::start();
    copy.ok("topic create taken --partitions 1");
    copy.command(&format!("mirror create m --from {} --acls", source.kafka)).run();
    await_text(&copy, "topic list", "reused");

    source.ok("topic delete deleted reused");
    source.ok("acl remove ann read deleted --deny");
    source.ok("role revoke out bob");
    source.ok("topic create reused --partitions 1");
    source.ok("acl add eve read reused");
    source.ok("role grant in eve");
    source.ok("acl add last read t");
    let rules = await_text(&copy, "acl list", "user:last");
    assert!(rules.contains("deny user:ann") && rules.contains("deny user:bob"), "{rules}");
    assert!(!rules.contains("eve") && !copy.ok("role list").contains("eve"), "{rules}");
    await_text(&copy, "mirror describe m", "it would open topic reused");

    copy.ok("topic delete deleted reused taken");
    let access = |site: &Site| (site.ok("acl list"), site.ok("role list"));
    eventually("the rules and roles are equal", || (access(&copy) == access(&source)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_second_standby_reports_that_its_source_was_replaced() {
    let source = Site::with_topic(&[]);
    let (promoted, other) = (source.mirrored(), source.mirrored());
    await_copy(&source, &other, "t");
    promoted.ok("mirror promote m");
    await_text(&other, "mirror describe m", "has replaced its source");
}

#[test]
#[ignore = "slow"]
fn a_failback_keeps_the_rules_that_an_unfinished_mirror_has_copied() {
    let first = Site::with_topic(&[]);
    first.ok("acl add ann read group:g");
    first.ok("acl add bob read * --deny");
    let rules = first.ok("acl list");
    let second = Site::start();
    second.ok(&format!("mirror create m --from {} --acls", first.kafka));
    await_copy(&first, &second, "t");
    second.ok("mirror promote m --topic t");
    first.ok(&format!("mirror failback back --from {} --acls", second.kafka));
    first.ok("mirror promote back");
    assert_eq!(first.ok("acl list"), rules);
}

#[test]
#[ignore = "slow"]
fn a_revoked_role_follows_also_after_a_topic_was_excluded() {
    let source = Site::with_topic(&[]);
    source.ok("role grant staff bob");
    let copy = Site::start();
    copy.ok(&format!("mirror create m --from {} --acls", source.kafka));
    await_text(&copy, "role list", "bob");
    copy.ok("mirror alter m --exclude other");
    source.ok("role revoke staff bob");
    await_absent(&copy, "role list", "bob");
}

#[test]
#[ignore = "slow"]
fn a_failback_keeps_a_denial_together_with_the_permission_that_it_limits() {
    let first = Site::with_topic(&[]);
    let rules = ["ann read *", "ann read t --deny"];
    rules.iter().for_each(|rule| _ = first.ok(&format!("acl add {rule}")));
    let second = Site::start();
    second.ok(&format!("mirror create m --from {} --acls", first.kafka));
    second.ok("mirror promote m");
    rules.iter().for_each(|rule| _ = second.ok(&format!("acl remove {rule}")));
    first.ok("topic create own --partitions 1");
    first.ok(&format!("mirror failback back --from {} --acls", second.kafka));
    assert!(first.ok("mirror promote back -o json").contains("keeps 2 access rules"));
    assert!(first.ok("acl list").contains("deny user:ann"));
}

#[test]
#[ignore = "slow"]
fn the_last_cluster_of_a_chain_reports_the_lag_of_its_source_too() {
    let first = Site::with_topic(&[]);
    let mut second = first.mirrored();
    await_copy(&first, &second, "t");
    let third = second.mirrored();
    await_text(&third, "mirror describe m", "missing offsets 0, records behind");
    assert!(!second.ok("mirror describe m").contains("standby itself"));
    second.ok("mirror pause m");
    await_text(&third, "mirror describe m", "it is paused");
    second.dev.stop();
    await_text(&third, "mirror describe m", "problem:");
    let report = third.ok("mirror promote m --force -o json");
    assert!(report.contains("the source is a standby itself") && report.contains("it is paused"), "{report}");
}

#[test]
#[ignore = "slow"]
fn a_failback_beside_own_topics_refuses_revoked_rights_and_deletes_only_readers_that_had_moved() {
    let first = Site::with_topic(&[]);
    first.write("t", "job\n");
    for name in ["app", "local"] {
        commit(&first, &format!("{name}-group"), 1);
        first.ok(&format!("queue work {name}-queue t --until-end"));
    }
    for line in ["acl add ann read *", "acl add role:staff read t", "role grant staff bob"] {
        first.ok(line);
    }
    let second = Site::start();
    second.ok(&format!("mirror create m --from {} --acls --group app-*", first.kafka));
    second.ok("mirror promote m");
    for line in
        ["acl remove ann read *", "role revoke staff bob", "group delete app-group", "queue delete app-queue"]
    {
        second.ok(line);
    }

    first.ok("topic create own --partitions 1");
    first.ok(&format!("mirror failback back --from {} --acls", second.kafka));
    first.command("mirror promote back").run().refused(&["user:ann", "opens topic t"]);
    first.ok("acl remove ann read *");
    first.command("mirror promote back").run().refused(&["user:bob", "opens topic t"]);
    first.ok("role revoke staff bob");
    first.ok("mirror promote back");
    assert!(!first.ok("group list").contains("app-") && !first.ok("queue list").contains("app-"));
    assert_eq!(committed(&first, "local-group"), Some(1));
    assert!(first.ok("queue describe local-queue -o json").contains(r#""start_offset":1"#));
}

#[test]
#[ignore = "slow"]
fn a_promotion_waits_for_the_new_copy_of_a_topic_that_a_failback_sets_aside() {
    let first = Site::with_topic(&["cleanup.policy=compact"]);
    first.write("t --key k", "copied\n");
    let second = first.mirrored();
    await_copy(&first, &second, "t");
    second.ok("mirror pause m");
    first.write("t --key k", "missed\n");
    first.write("t --key later --delay 1h", "reminder\n");
    second.ok("mirror promote m --force");
    await_text(&second, "mirror describe m", "a failback there sets them aside");

    first.ok(&format!("mirror failback back --from {}", second.kafka));
    first.ok("mirror promote back");
    assert_eq!(read(&first, "t"), "copied\n");
    assert!(first.ok("mirror describe back").contains("has set the former topic aside"));
    await_text(&first, "delayed list t -o json", r#""undeliverable":true"#);
}
