//! `thalweg schema`.

use super::{numbered, register, text_of};
use crate::harness::Dev;
use crate::queues::json_of;
use serde_json::json;

#[test]
fn files_are_registered_checked_listed_and_deleted() {
    let (dev, folder) = (Dev::start(), tempfile::tempdir().unwrap());
    let file = |name: &str, bytes: &[u8]| {
        std::fs::write(folder.path().join(name), bytes).unwrap();
        folder.path().join(name).to_str().unwrap().to_owned()
    };
    let schema = |args: &[&str]| dev.cli(&["schema"]).args(args);
    assert_eq!(json_of(schema(&["list"])), json!([]));

    let utf16 = "\u{feff}syntax = \"proto3\";\r\n// In cents.\r\nmessage Money { int64 cents = 1; }\r\n"
        .encode_utf16();
    let money = file("money.proto", &Vec::from_iter(utf16.flat_map(u16::to_le_bytes)));
    schema(&["register", "money", &money]).run().ok();
    let order = |kind| {
        file(
            "order.proto",
            format!("syntax = \"proto3\"; import \"money.proto\";\nmessage Order {{ {kind} total = 1; }}")
                .as_bytes(),
        )
    };
    let with_money = |command, kind| {
        schema(&[command, "orders-value", &order(kind), "--reference", "money.proto=money"]).run()
    };
    let alone =
        schema(&["register", "orders-value", "-", "--format", "protobuf"]).input("import \"money.proto\";");
    alone.run().refused(&["money.proto", "--reference"]);
    with_money("register", "Mony").refused(&["line 2", "Mony"]);
    assert_eq!(
        with_money("register", "Money").ok().text(),
        "registered version 1 of subject orders-value, with id 2\n"
    );
    with_money("check", "Money").ok();
    let check = with_money("check", "double");
    assert!(
        check.code == 1 && check.text().contains("Order.total: .Money cannot be read as double"),
        "{}",
        check.text()
    );
    with_money("register", "double").refused(&["Order.total", "BACKWARD"]);
    schema(&["configure", "orders-value", "--compatibility", "none"]).run().ok();
    with_money("register", "double").ok();

    assert!(schema(&["show", "money"]).run().ok().text().contains("// In cents."));
    assert_eq!(
        json_of(schema(&["show", "orders-value", "1"]))["references"],
        json!([{"name": "money.proto", "subject": "money", "version": 1}])
    );
    assert_eq!(json_of(schema(&["list"]))[1]["version"], 2);
    schema(&["delete", "money"]).run().refused(&["has a reference"]);
    schema(&["delete", "orders-value", "2", "--permanent"]).run().refused(&["soft-deleted"]);
    assert_eq!(json_of(schema(&["delete", "orders-value"]))["versions"], json!([1, 2]));
    schema(&["list", "orders-value"]).run().refused(&["no subject"]);
    assert_eq!(json_of(schema(&["list", "orders-value", "--deleted"]))[0]["deleted"], true);
    schema(&["configure", "--mode", "readonly"]).run().ok();
    schema(&["delete", "money"]).run().refused(&["read-only"]);
}

#[test]
fn the_topic_of_the_registry_takes_no_writes_and_no_unsafe_settings() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "__schemas"]).run().refused(&["__schemas"]);
    dev.cli(&["topic", "create", "_schemas"]).run().ok();
    let id = register(dev.cli(&[]), "s", &numbered(1));
    dev.cli(&["produce", "__schemas", "--key", "k"]).input("x\n").run().refused(&["internal"]);
    for setting in ["write.caching=true", "unclean.leader.election.enable=true", "cleanup.policy=delete"] {
        dev.cli(&["topic", "alter", "__schemas", "--config", setting]).run().refused(&["could lose schemas"]);
    }
    assert_eq!(text_of(dev.cli(&[]), id), numbered(1));
}
