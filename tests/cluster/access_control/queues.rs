//! The rights for queues.

use super::Secured;
use crate::harness::{RunningCommand, eventually};
use crate::queues::json_of;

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
