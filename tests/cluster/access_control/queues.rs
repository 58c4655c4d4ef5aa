//! The rights for queues.

use super::Secured;
use crate::harness::{RunningCommand, eventually};
use crate::queues::json_of;

#[test]
fn a_backlog_with_a_hidden_topic_is_unknown() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "empty", "secrets", "--partitions", "1"]);
    secured.by("admin", &["produce", "secrets"]).input("secret\n").run().ok();
    secured.admin(&["queue", "configure", "q", "--topic", "empty", "--topic", "secrets"]);
    for topic in ["empty", "secrets"] {
        secured.admin(&["group", "reset-offsets", "g", "--topic", topic, "--to-earliest", "--execute"]);
    }
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "describe", "group:q"]);
    secured.admin(&["acl", "add", "ann", "describe", "group:g"]);
    let figures = |user| {
        let queue = json_of(secured.by(user, &["queue", "describe", "q"]));
        let group = json_of(secured.by(user, &["group", "describe", "g"]));
        [queue["backlog"].as_i64(), queue["waiting"].as_i64(), group["lag"].as_i64()]
    };
    eventually("the administrator sees the record", || (figures("admin") == [Some(1); 3]).then_some(()));
    assert_eq!(figures("ann"), [None; 3]);
    secured.admin(&["acl", "add", "ann", "describe", "empty"]);
    assert_eq!(figures("ann"), [None; 3]);
}

#[test]
fn a_priority_adds_only_topics_that_the_caller_may_read() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "secrets", "--partitions", "1"]);
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read,alter-configs", "group:q"]);
    secured.admin(&["acl", "add", "ann", "describe", "secrets"]);
    let configure = || secured.by("ann", &["queue", "configure", "q", "--priority", "secrets"]).run();
    configure().refused(&["no right to", "secrets"]);
    secured.admin(&["acl", "add", "ann", "read", "secrets"]);
    configure().ok();
}

#[test]
fn nobody_writes_to_a_topic_by_naming_it_for_dead_letters() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "jobs", "secrets", "failed"]);
    secured.by("admin", &["produce", "jobs"]).input("job\n").run().ok();
    secured.by("admin", &["produce", "secrets"]).input("secret\n").run().ok();
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read,alter-configs", "group:q"]);
    secured.admin(&["acl", "add", "ann", "read", "jobs"]);
    let configure = || secured.by("ann", &["queue", "configure", "q", "--dead-letter-topic", "failed"]).run();
    configure().refused(&["no right to", "failed"]);
    secured.admin(&["acl", "add", "ann", "write", "failed"]);
    configure().ok();

    let reject = |user, topic| {
        secured
            .by(user, &["queue", "work", "q", topic, "-n", "1"])
            .args(["--", "sh", "-c", "exit 65"])
            .run()
            .ok()
    };
    let await_problem = |topic: &str| {
        eventually("the copy is refused", || {
            let queue = json_of(secured.by("admin", &["queue", "describe", "q"]));
            queue["partitions"]
                .as_array()?
                .iter()
                .find(|one| {
                    one["topic"] == topic
                        && one["problem"].as_str().is_some_and(|text| text.contains("user:ann"))
                })
                .map(drop)
        });
    };
    // She cannot have records copied that she may not read.
    reject("admin", "secrets");
    await_problem("secrets");
    assert_eq!(json_of(secured.by("ann", &["queue", "dead", "q"])), serde_json::json!([]));
    // The right counts at the time of the copy.
    secured.admin(&["acl", "remove", "ann", "write", "failed"]);
    reject("ann", "jobs");
    await_problem("jobs");
    let letters = ["consume", "failed", "--from-beginning", "--until-end"];
    assert_eq!(secured.admin(&letters).text(), "");
    secured.admin(&["queue", "configure", "q", "--dead-letter-topic", "failed"]);
    eventually("both letters are copied", || {
        (secured.admin(&letters).text().lines().count() == 2).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_topic_that_was_named_before_access_control_was_required_needs_the_rights_too() {
    let mut secured = Secured::start(&[("THALWEG_ACCESS_CONTROL", "permissive")]);
    secured.admin(&["topic", "create", "jobs", "secrets"]);
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read", "jobs"]);
    let name = |queue| ["queue", "configure", queue, "--dead-letter-topic", "secrets"];
    secured.by("ann", &name("of-ann")).run().ok();
    secured.cli(&name("of-nobody")).run().ok();
    secured.admin(&name("of-admin"));
    let reject_all = |secured: &Secured| {
        secured.by("admin", &["produce", "jobs"]).input("job\n").run().ok();
        for queue in ["of-ann", "of-nobody", "of-admin"] {
            let worker = secured.by("admin", &["queue", "work", queue, "jobs", "-n", "1"]);
            worker.args(["--", "sh", "-c", "exit 65"]).run().ok();
        }
    };
    let await_letters = |secured: &Secured, count| {
        let letters = || secured.admin(&["consume", "secrets", "--from-beginning", "--until-end"]).text();
        eventually("the letters are copied", || (letters().lines().count() == count).then_some(()));
    };
    reject_all(&secured);
    await_letters(&secured, 3);

    secured.dev.stop();
    let log = String::from_utf8(secured.dev.log()).unwrap();
    assert!(log.contains("dead letters of of-ann") && !log.contains("dead letters of of-admin"), "{log}");
    secured.dev.set_variable("THALWEG_ACCESS_CONTROL", "required");
    secured.dev.restart();
    reject_all(&secured);
    for (queue, why) in [("of-ann", "user:ann"), ("of-nobody", "without a credential")] {
        eventually("the copy is refused", || {
            let queue = json_of(secured.by("admin", &["queue", "describe", queue]));
            queue["partitions"].to_string().contains(why).then_some(())
        });
    }
    await_letters(&secured, 4);
    secured.admin(&name("of-nobody"));
    await_letters(&secured, 5);
}

#[test]
#[ignore = "slow"]
fn a_worker_ends_when_it_loses_its_right() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "jobs"]);
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read", "group:q"]);
    secured.admin(&["acl", "add", "ann", "read", "jobs"]);
    let (address, token) = (secured.dev.addr().to_string(), secured.token_file("ann"));
    let mut worker = RunningCommand::start(&[
        "queue",
        "work",
        "q",
        "jobs",
        "--bootstrap",
        &address,
        "--token-file",
        &token,
    ]);
    secured.by("admin", &["produce", "jobs"]).input("one\n").run().ok();
    assert_eq!(worker.line().trim_ascii(), b"one");
    secured.admin(&["acl", "remove", "ann", "read", "jobs"]);
    secured.by("admin", &["produce", "jobs"]).input("two\n").run().ok();
    assert_eq!(worker.wait().code(), Some(1));
    assert_eq!(worker.rest_of_lines(), [[0; 0]; 0]);
}
