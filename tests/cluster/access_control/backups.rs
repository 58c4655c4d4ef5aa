//! Backups with access control.

use super::Secured;
use super::audit::audit_lines;
use crate::harness::{Commands, Dev, Store, eventually};

#[test]
#[ignore = "slow"]
fn credentials_return_with_a_warning_and_points_and_restores_are_audited() {
    let store = Store::folder();
    let start = || {
        Secured::start(&[
            ("THALWEG_BACKUP", &store.url),
            ("THALWEG_BACKUP_INTERVAL", "0s"),
            ("THALWEG_LOG_FORMAT", "json"),
        ])
    };
    let assert_audited = |secured: &mut Secured, method: &str| {
        secured.dev.stop();
        let lines = audit_lines(secured);
        let is_wanted =
            |line: &serde_json::Value| line["method"] == method && line["principal"] == "user:admin";
        assert!(lines.iter().any(is_wanted), "{lines:?}");
    };
    let mut old = start();
    old.admin(&["topic", "create", "events", "secrets"]);
    let token = old.user("billing");
    old.admin(&["acl", "add", "billing", "read,write", "events"]);
    old.admin(&["backup", "create"]);
    assert_audited(&mut old, "create_restore_point");
    for file in store.files(|_| true) {
        let text = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
        assert!(!text.contains(&token) && !text.contains(super::ADMIN_TOKEN));
    }

    let mut new = start();
    new.user("later");
    new.by("admin", &["backup", "restore"]).run().refused(&["--with-access", "--without-access"]);
    assert!(
        new.admin(&["backup", "restore", "--with-access"])
            .stderr
            .contains("revoked since then are valid again")
    );
    std::fs::write(new.token_file("billing"), token).unwrap();
    new.by("billing", &["produce", "events"]).input("one\n").run().ok();
    assert_eq!(new.by("billing", &["produce", "secrets"]).input("one\n").run().code, 1);
    eventually("the new user is gone", || {
        (new.by("later", &["topic", "list"]).run().code == 1).then_some(())
    });
    assert_audited(&mut new, "restore_backup");

    let kept = start();
    kept.user("later");
    kept.admin(&["backup", "restore", "--without-access"]);
    kept.by("later", &["topic", "list"]).run().ok();
    assert!(!kept.admin(&["acl", "list"]).text().contains("billing"));
}

#[test]
#[ignore = "slow"]
fn restored_records_are_as_protected_as_their_originals() {
    let store = Store::folder();
    let variables = [("THALWEG_BACKUP", store.url.as_str()), ("THALWEG_BACKUP_INTERVAL", "0s")];
    let start = || {
        let secured = Secured::start(&variables);
        secured.user("analyst");
        secured.admin(&["acl", "add", "analyst", "read", "*"]);
        secured
    };
    let is_denied = |secured: &Secured, topic: &str| {
        let read = secured.by("analyst", &["consume", topic, "--from-beginning", "--until-end"]).run();
        read.code == 1 && read.text().is_empty()
    };
    let old = start();
    old.admin(&["topic", "create", "salaries"]);
    old.by("admin", &["produce", "salaries"]).input("secret\n").run().ok();
    old.admin(&["acl", "add", "analyst", "read", "salaries", "--deny"]);
    old.admin(&["acl", "add", "guest", "read", "public"]);
    old.admin(&["backup", "create"]);
    old.by("admin", &["backup", "restore", "salaries=public"]).run().refused(&["user:guest", "another name"]);
    old.admin(&["backup", "restore", "salaries=before"]);
    assert!(is_denied(&old, "before"));

    let other = start();
    other.admin(&["backup", "restore", "salaries"]);
    assert!(is_denied(&other, "salaries"));

    let open = Dev::start_with_variables(variables.map(|(name, value)| (name, value.to_owned())).to_vec());
    for restore in ["backup restore --without-access", "backup restore salaries"] {
        open.command(restore).run().refused(&["access control", "--allow-open"]);
    }
    open.ok("backup restore salaries --allow-open");
}
