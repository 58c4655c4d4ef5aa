//! `thalweg schema` with files that use others, and with whole registries.

use super::{numbered, register};
use crate::harness::Dev;
use crate::http::Web;
use crate::queues::json_of;
use serde_json::json;

#[test]
fn the_files_that_a_schema_uses_are_checked_and_registered_with_it() {
    let (dev, folder) = (Dev::start(), tempfile::tempdir().unwrap());
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).and_then(|()| std::fs::write(&path, text)).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let schema = |args: &[&str]| dev.cli(&["schema"]).args(args);
    let subjects = || {
        Vec::from_iter(
            json_of(schema(&["list"])).as_array().unwrap().iter().map(|one| one["subject"].clone()),
        )
    };
    let money = |kind| {
        file(
            "base/money.proto",
            &format!("\u{feff}syntax = \"proto3\";\r\nmessage Money {{\r\n  {kind} cents = 1;\r\n}}"),
        )
    };
    money("int32");
    file(
        "shop/item.proto",
        r#"syntax = "proto3"; import "base/money.proto"; message Item { Money price = 1; }"#,
    );
    let order = r#"syntax = "proto3"; // import "other.proto";
        import "shop/item.proto"; import "base/money.proto"; import "google/type/date.proto";
        message Order { Item item = 1; Money total = 2; }"#;
    let order = file("shop/order.proto", order);
    schema(&["check", "p", &order]).run().refused(&["no subject \"p\"", "--new"]);
    schema(&["check", "p", &order, "--new"]).run().ok();
    assert_eq!(subjects(), [""; 0]);
    schema(&["register", "p", &order]).run().ok();
    assert_eq!(subjects(), ["base/money.proto", "p", "shop/item.proto"]);
    money("string");
    let check = schema(&["check", "p", &order, "--new"]).run();
    assert!(check.code == 1 && check.text().contains("Money.cents"), "{}", check.text());
    money("int64");
    assert_eq!(json_of(schema(&["register", "p", &order]))["version"], 2);
    assert_eq!(json_of(schema(&["register", "p", &order]))["new"], false);
    assert!(
        schema(&["compare", "base/money.proto"])
            .run()
            .ok()
            .text()
            .contains("\n-  int32 cents = 1;\n+  int64 cents = 1;\n")
    );
    assert!(
        schema(&["compare", "p", "1", "2"])
            .run()
            .ok()
            .text()
            .contains("\n+// reference base/money.proto=base/money.proto:2\n")
    );

    file(
        "types/kind.avsc",
        "// A comment.\n{\"type\": \"enum\", \"name\": \"shop.Kind\", \"symbols\": [\"NEW\"]}",
    );
    let avro = file(
        "order.avsc",
        r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "kind", "type": ["null", "Kind"]}]}"#,
    );
    schema(&["register", "a", &avro]).run().refused(&["Kind", "--include"]);
    let types = folder.path().join("types");
    assert_eq!(
        json_of(schema(&["register", "a", &avro, "-I", types.to_str().unwrap()]))["imports"][0]["subject"],
        "shop.Kind"
    );

    let json = file(
        "shop/order.json",
        r#"{"properties": {"total": {"$ref": "../base/money.json#/definitions/cents"}}}"#,
    );
    file("base/money.json", r#"{"definitions": {"cents": {"type": "integer"}}}"#);
    assert_eq!(json_of(schema(&["register", "j", &json]))["imports"][0]["subject"], "base/money.json");
    file("base/money.json", r#"{"$ref": "../shop/order.json"}"#);
    schema(&["register", "j", &json]).run().refused(&["uses itself"]);
}

#[test]
#[ignore = "slow"]
fn a_registry_is_copied_with_its_ids_through_a_file_and_through_its_api() {
    let (web, folder) = (Web::free(), tempfile::tempdir().unwrap());
    let (old, new) = (Dev::start(), Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]));
    let url = format!("http://{}", web.0);
    for (number, subject) in ["gone", "a/b", "a/b", "a/b"].into_iter().enumerate() {
        register(old.cli(&[]), subject, &numbered(number));
    }
    register(old.cli(&[]), "z", r#"{"type": "fixed", "name": "F", "size": 1}"#);
    old.cli(&["schema", "register", "user", "-", "--format", "avro", "--reference", "F=z"])
        .input(r#"["F"]"#)
        .run()
        .ok();
    for more in [&["gone"][..], &["gone", "--permanent"], &["a/b", "2"], &["user"], &["z"]] {
        old.cli(&["schema", "delete"]).args(more).run().ok();
    }
    old.cli(&["schema", "configure", "a/b", "--compatibility", "full"]).run().ok();
    let content = |dev: &Dev| json_of(dev.cli(&["schema", "export"]));
    assert_eq!(
        json_of(old.cli(&["schema", "export", &url])),
        json!({"versions": 5, "copied": 5, "deleted": 3})
    );
    assert_eq!(content(&new), content(&old));
    assert_eq!(register(new.cli(&[]), "a/b", &numbered(9)), 7);

    assert_eq!(
        json_of(old.cli(&["schema", "import", &url])),
        json!({"versions": 6, "copied": 1, "deleted": 0})
    );
    assert_eq!(content(&old)["versions"], content(&new)["versions"]);
    let file = folder.path().join("schemas.json").to_str().unwrap().to_owned();
    register(old.cli(&[]), "other", &numbered(10));
    old.cli(&["schema", "export", &file]).run().ok();
    register(new.cli(&[]), "own", &numbered(11));
    new.cli(&["schema", "import", &file])
        .run()
        .refused(&["the id 8 belongs to another schema", "subject \"other\""]);
    assert_eq!(json_of(new.cli(&["schema", "configure"]))["mode"]["value"], "readwrite");
}
