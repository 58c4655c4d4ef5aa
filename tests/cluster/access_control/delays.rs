//! The rights for delayed records.

use super::Secured;
use crate::delays::{delivered, json_lines, texts};

#[test]
fn the_rights_of_the_topic_apply_at_the_write_and_only_a_super_user_reads_the_shards() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "mails", "secrets"]);
    secured.user("ann");
    secured.user("bob");
    secured.admin(&["acl", "add", "ann", "write", "mails"]);
    secured.admin(&["acl", "add", "bob", "read", "*"]);
    let ann = |args: &[&str]| secured.by("ann", args);
    secured.by("admin", &["produce", "secrets", "--delay", "1h"]).input("secret\n").run().ok();
    ann(&["produce", "mails", "--delay", "1h", "--delay-id", "a"]).input("x\n").run().ok();
    assert_eq!(texts(json_lines(ann(&["delayed", "describe"]))[0].as_array().unwrap(), "topic"), ["mails"]);
    ann(&["delayed", "list", "mails"]).run().refused(&["no right to read"]);
    ann(&["delayed", "cancel", "mails", "--all"]).run().refused(&["no right to delete"]);
    ann(&["delayed", "cancel", "mails", "a"]).run().ok();
    secured.by("bob", &["delayed", "list", "mails"]).run().ok();
    secured
        .by("bob", &["produce", "mails", "--delay", "1s"])
        .input("x\n")
        .run()
        .refused(&["no right to write"]);
    secured
        .by("bob", &["consume", "__delayed", "--include-internal", "--from-beginning", "--until-end"])
        .run()
        .refused(&["super user"]);

    ann(&["produce", "mails", "--delay", "500ms"]).input("allowed then\n").run().ok();
    secured.admin(&["acl", "remove", "ann", "write", "mails"]);
    assert_eq!(texts(&delivered(|args| secured.by("admin", args), "mails", 0), "value"), ["allowed then"]);
}
