//! `thalweg schema register` finds the right file for each `$ref`.

use crate::harness::Dev;
use serde_json::{Value, json};

#[test]
fn files_with_the_same_name_stay_apart() {
    let dev = Dev::start();
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, schema: Value| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, schema.to_string()).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let register = |references: &[&str]| {
        let items = Vec::from_iter(references.iter().map(|reference| json!({"$ref": reference})));
        let order =
            file("order/v1.json", json!({"$id": "https://example.com/order/v1.json", "items": items}));
        dev.cli(&["schema", "register", "orders-value", &order]).run()
    };
    file("customer/v1.json", json!({"$id": "https://example.com/customer/v1.json", "const": 0}));
    file("order/net/host.json", json!({"$ref": "id.json"}));
    file("order/net/id.json", json!({"const": 2}));
    file("order/money.json", json!({"$id": "urn:shop:price", "const": 3}));
    let references = ["https://example.com/customer/v1.json", "id.json", "net/host.json", "urn:shop:price"];
    register(&["https://example.com/vendor/v1.json"]).refused(&["vendor/v1.json is not known"]);
    register(&references).refused(&["no file for the $ref id.json"]);

    file("order/id.json", json!({"const": 1}));
    register(&references).ok();
    dev.cli(&["topic", "create", "orders", "--partitions", "1"]).run().ok();
    let produce = |json: &str| dev.cli(&["produce", "orders", "--encode"]).input(json).run();
    produce("[0, 1, 2, 3]").ok();
    produce("[0, 1, 1, 3]").refused(&["[2]: expected 2"]);
}
