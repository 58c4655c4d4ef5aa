//! Mirrors of a source with TLS and access control.

use super::{PASSWORD, Secured};
use crate::harness::{Certificates, eventually, free_ports};

/// A source with the topic `t`, and a user who may only read.
struct Source {
    secured: Secured,
    kafka: String,
}

impl Source {
    fn start(files: &Certificates) -> Source {
        let (ca, port) = (files.path("ca.crt"), free_ports(1)[0]);
        let mut secured = Secured::start(&[
            ("THALWEG_TLS", "required"),
            ("THALWEG_TLS_CA_FILE", &ca),
            ("THALWEG_TLS_CERT_FILE", &files.path("localhost.crt")),
            ("THALWEG_TLS_KEY_FILE", &files.path("localhost.key")),
            ("THALWEG_KAFKA_LISTEN", &format!("127.0.0.1:{port}")),
        ]);
        secured.ca = Some(ca);
        let password = secured.token_file("password");
        std::fs::write(&password, PASSWORD).unwrap();
        secured.admin(&["user", "create", "mirror", "--scram", "--password-file", &password]);
        secured.admin(&["acl", "add", "mirror", "read,describe-configs", "*"]);
        secured.admin(&["acl", "add", "mirror", "describe", "group:*", "cluster"]);
        secured.admin(&["topic", "create", "t", "--partitions", "1"]);
        Source { secured, kafka: format!("127.0.0.1:{port}") }
    }

    /// The flags with which a mirror logs in. `password` names a file beside the tokens.
    fn flags(&self, mechanism: &str, password: &str) -> Vec<String> {
        vec![
            format!("--from={}", self.kafka),
            format!("--source-ca-file={}", self.secured.ca.as_ref().unwrap()),
            "--source-user=mirror".to_owned(),
            format!("--source-password-file={}", self.secured.token_file(password)),
            format!("--source-mechanism={mechanism}"),
        ]
    }
}

#[track_caller]
fn await_text(server: &Secured, args: &[&str], wanted: &str) {
    eventually(wanted, || server.by("admin", args).run().text().contains(wanted).then_some(()));
}

#[test]
#[ignore = "slow"]
fn m16_read_rights_are_enough_their_loss_is_reported_and_credentials_stay_secret() {
    let files = Certificates::new();
    let source = Source::start(&files);
    let copy = Secured::start(&[("THALWEG_LOG_LEVEL", "debug")]);
    let create = || copy.by("admin", &["mirror", "create", "m", "--schemas=false"]);
    create().args(source.flags("SCRAM-SHA-512", "admin")).run().refused(&["login"]);
    create().args(source.flags("SCRAM-SHA-512", "password")).run().ok();
    for mechanism in ["PLAIN", "SCRAM-SHA-256"] {
        copy.by("admin", &["mirror", "alter", "m"]).args(source.flags(mechanism, "password")).run().ok();
        source.secured.by("admin", &["produce", "t"]).input(mechanism).run().ok();
        await_text(&copy, &["consume", "t", "--from-beginning", "--until-end"], mechanism);
    }
    copy.by("admin", &["mirror", "promote", "m"]).run().refused(&["alter-configs"]);

    source.secured.admin(&["acl", "add", "mirror", "read", "t", "--deny"]);
    await_text(&copy, &["cluster", "health"], "t-0: at the source");
    let described = copy.admin(&["mirror", "describe", "m", "-o", "json"]).text();
    for text in [described, String::from_utf8_lossy(&copy.dev.log()).into_owned()] {
        assert!(!text.contains(PASSWORD) && !text.contains(super::ADMIN_TOKEN));
    }
}

#[test]
#[ignore = "slow"]
fn access_rules_and_their_removals_follow_on_request() {
    let files = Certificates::new();
    let source = Source::start(&files);
    source.secured.admin(&["acl", "add", "billing", "read", "t"]);
    let copy = Secured::start(&[]);
    copy.admin(&["acl", "add", "local", "write", "t"]);
    let create = copy.by("admin", &["mirror", "create", "m", "--schemas=false", "--acls"]);
    create.args(source.flags("SCRAM-SHA-512", "password")).run().ok();
    await_text(&copy, &["acl", "check", "billing", "read", "t"], "allowed");
    source.secured.admin(&["acl", "remove", "billing", "read", "t"]);
    await_text(&copy, &["acl", "check", "billing", "read", "t"], "denied");
    copy.admin(&["acl", "check", "local", "write", "t"]);

    // A mirror of some topics allows nothing on others.
    source.secured.admin(&["acl", "add", "shop", "read", "*"]);
    source.secured.admin(&["acl", "add", "shop", "alter", "cluster"]);
    await_text(&copy, &["acl", "check", "shop", "alter", "cluster"], "allowed");
    copy.admin(&["mirror", "alter", "m", "--topic", "t,shop-*"]);
    await_text(&copy, &["acl", "check", "shop", "alter", "cluster"], "denied");
    for (topic, decision) in [("t", "allowed"), ("shop-new", "allowed"), ("salaries", "denied")] {
        await_text(&copy, &["acl", "check", "shop", "read", topic], decision);
    }
    copy.admin(&["topic", "create", "shop-own"]);
    await_text(&copy, &["acl", "check", "shop", "read", "shop-own"], "denied");
}

#[test]
#[ignore = "slow"]
fn no_mirror_brings_back_a_permission_that_the_owner_of_a_topic_has_revoked() {
    let files = Certificates::new();
    let first = Source::start(&files);
    let second = Source::start(&files);
    second.secured.admin(&["topic", "delete", "t", "--purge"]);
    first.secured.admin(&["topic", "create", "stays", "--partitions", "1"]);
    first.secured.admin(&["acl", "add", "mirror", "alter-configs", "*"]);
    first.secured.admin(&["acl", "add", "bob", "read", "t", "stays"]);
    let follow = |copy: &Source, command: &str, source: &Source, more: &[&str]| {
        let create = copy.secured.by("admin", &["mirror", command, "m", "--schemas=false", "--acls"]);
        create.args(more).args(source.flags("SCRAM-SHA-512", "password")).run().ok();
    };
    follow(&second, "create", &first, &[]);
    await_text(&second.secured, &["acl", "check", "bob", "read", "t"], "allowed");
    second.secured.admin(&["mirror", "promote", "m", "--topic", "t"]);
    second.secured.admin(&["acl", "remove", "bob", "read", "t"]);
    first.secured.admin(&["acl", "add", "later", "read", "stays"]);
    await_text(&second.secured, &["acl", "check", "later", "read", "stays"], "allowed");
    assert!(
        second.secured.by("admin", &["acl", "check", "bob", "read", "t"]).run().text().contains("denied")
    );

    follow(&first, "failback", &second, &["--topic", "t"]);
    await_text(&first.secured, &["acl", "check", "bob", "read", "t"], "denied");
    first.secured.admin(&["acl", "check", "bob", "read", "stays"]);
    first.secured.admin(&["acl", "check", "mirror", "read", "future"]);
}
