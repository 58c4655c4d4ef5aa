//! The fields that a filter can name.

use super::*;

/// Checks the paths, which are separated by spaces, against the subject `t-value` and its schema with the id 1.
#[track_caller]
fn check(topic: &Topic, present: &str, missing: &str) {
    let mut reader = RecordReader::new(&topic.0, &topic.1);
    for (paths, is_missing) in [(present, false), (missing, true)] {
        for text in paths.split_whitespace() {
            let path = Vec::from_iter(text.split('.').map(str::to_owned));
            assert_eq!(reader.subject_lacks_field("t-value", 1, &path), is_missing, "{text}");
            assert!(!reader.subject_lacks_field("other-value", 1, &path), "{text}");
        }
    }
}

#[test]
fn avro_has_the_fields_of_its_json() {
    let item = json!({"type": "record", "name": "Item", "fields": [{"name": "sku", "type": "string"}]});
    let order = json!({"type": "record", "name": "Order", "fields": [
        {"name": "items", "type": {"type": "array", "items": item}},
        {"name": "labels", "type": {"type": "map", "values": "Item"}},
        {"name": "note", "type": ["null", "string"]},
        {"name": "code", "type": ["int", "Item"]},
        {"name": "next", "type": ["null", "Order"]},
    ]});
    check(
        &Topic::of(Avro, &order.to_string()),
        "items items.0 items.sku items.0.sku labels.any labels.any.sku note code code.int code.Item.sku next.next.note",
        "Items items.name items.0.0 labels.any.name note.string code.sku code.long next.Order",
    );
    check(&Topic::of(Avro, r#""string""#), "any.field", "");
}

#[test]
fn protobuf_has_the_fields_of_its_json_in_any_message() {
    let schema = r#"
        syntax = "proto3";
        import "google/protobuf/struct.proto";
        message Order {
            message Item { string sku = 1; }
            string order_id = 1;
            repeated Item items = 2;
            map<string, Item> labels = 3;
            repeated int32 sizes = 4;
            google.protobuf.Struct extra = 5;
        }
        message Refund { int32 cents = 1; }"#;
    check(
        &Topic::of(Protobuf, schema),
        "order_id items.sku items.1.sku labels labels.any labels.any.sku sizes.0 extra.any.field cents sku @unknown",
        "orderId order_id.length items.name labels.any.name sizes.first fields",
    );
}

#[test]
fn a_field_of_any_version_counts_and_json_can_have_any() {
    let record = |fields| json!({"type": "record", "name": "Order", "fields": fields}).to_string();
    let mut topic = Topic::of(Avro, &record(json!([])));
    topic.register("t-value", Avro, &record(json!([{"name": "later", "type": "int", "default": 0}])), &[]);
    check(&topic, "later", "never");
    check(&Topic::of(Json, r#"{"type": "object", "additionalProperties": false}"#), "any.field", "");
}
