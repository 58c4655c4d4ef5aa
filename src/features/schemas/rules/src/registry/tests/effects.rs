//! New versions that can be read, but would misread values, move keys or change the type of messages.

use super::*;
use Compatibility::{Backward, BackwardTransitive, Forward, Full};

fn priced(scale: u32, more: &str) -> v1::Schema {
    let decimal =
        format!(r#"{{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": {scale}}}"#);
    record("R", &format!(r#"{{"name": "price", "type": ["null", {decimal}], "default": null}}{more}"#))
}

fn message(fields: &str) -> v1::Schema {
    proto(&format!("message M {{ {fields} }}"))
}

impl Logged {
    fn with_level(level: Compatibility) -> Logged {
        let mut registry = Logged::default();
        registry.configure("", level, SubjectMode::Unspecified).unwrap();
        registry
    }

    fn checked(&self, subject: &str, schema: &v1::Schema, version: Option<i32>) -> v1::CheckSchemaResponse {
        let schema = Some(schema.clone());
        let check = v1::CheckSchemaRequest { subject: subject.into(), schema, version, ..Default::default() };
        self.now.check(&check, ALL).unwrap()
    }

    /// Checks that a registration and a check both give this reason.
    #[track_caller]
    fn assert_refuses(&self, subject: &str, schema: v1::Schema, why: &str) {
        for version in [None, Some(-1)] {
            let problems = self.checked(subject, &schema, version).problems;
            assert!(problems.concat().contains(why), "{problems:?}");
        }
        let error = self.now.register(&request(subject, schema), ALL).unwrap_err();
        assert!(error.code == E::IncompatibleSchema && error.message.contains(why), "{}", error.message);
    }

    /// Registers with the level `none`, and returns the warnings.
    fn force(&mut self, subject: &str, schema: v1::Schema) -> Vec<String> {
        let level = self.now.effective_settings(subject).compatibility();
        self.configure(subject, Compatibility::None, SubjectMode::Unspecified).unwrap();
        let warnings = self.commit(self.now.register(&request(subject, schema), ALL)).unwrap().warnings;
        self.configure(subject, level, SubjectMode::Unspecified).unwrap();
        warnings
    }
}

const MISREAD_PRICE: &str = "the new schema misreads data of version 1: price: the writer's scale is 2 and the \
                             reader's 4, so 12.34 is read as 0.1234";

#[test]
fn a_changed_scale_is_refused_at_each_level_but_none() {
    for level in [Backward, Forward, Full] {
        let mut registry = Logged::with_level(level);
        registry.register("s", priced(2, "")).unwrap();
        registry.assert_refuses("s", priced(4, ""), MISREAD_PRICE);
        assert_eq!(registry.force("s", priced(4, "")), [MISREAD_PRICE]);
    }
}

#[test]
fn a_wider_number_is_refused_only_if_old_versions_must_read_it() {
    for level in [Backward, Forward, Full] {
        let mut registry = Logged::with_level(level);
        registry.register("s", message("int32 a = 1;")).unwrap();
        if level == Backward {
            registry.register("s", message("int64 a = 1;")).unwrap();
        } else {
            registry.assert_refuses(
                "s",
                message("int64 a = 1;"),
                "version 1 misreads data of the new schema: M.a",
            );
        }
    }
}

#[test]
fn a_removed_field_cannot_return_with_another_meaning() {
    let with = |values| message(&format!("enum E {{ NONE = 0; {values} }} E e = 1;"));
    for (first, second, third, why) in [
        (priced(2, ""), record("R", ""), priced(4, ""), MISREAD_PRICE),
        (message("int64 a = 1;"), message(""), message("int64 b = 1;"), "the removed field a"),
        (message("int64 a = 1;"), message(""), message("sint64 a = 1;"), "the reader sint64"),
        (message("reserved 1;"), message(""), message("int64 a = 1;"), "is reserved"),
        (with("SENT = 1;"), with(""), with("LOST = 1;"), "SENT is read as LOST"),
        (
            with("SENT = 1;"),
            message("enum E { NONE = 0; LOST = 1; }"),
            with("LOST = 1;"),
            "SENT is read as LOST",
        ),
    ] {
        let mut registry = Logged::default();
        registry.register("s", first).unwrap();
        registry.register("s", second).unwrap();
        registry.assert_refuses("s", third.clone(), why);
        registry.delete("s", Some(1), false).unwrap();
        registry.register("s", third).unwrap();
    }
}

#[test]
fn a_misreading_of_a_soft_deleted_version_is_a_warning() {
    let mut registry = Logged::default();
    registry.register("s", priced(2, "")).unwrap();
    registry.delete("s", None, false).unwrap();
    let warnings = registry.now.register(&request("s", priced(4, "")), ALL).unwrap().answer.warnings;
    assert!(warnings.concat().contains(MISREAD_PRICE), "{warnings:?}");
}

#[test]
fn names_can_change_step_by_step() {
    let mut registry = Logged::with_level(Compatibility::FullTransitive);
    for (values, field) in [
        ("A = 0;", "a = 1"),
        ("option allow_alias = true; A = 0; B = 0;", "b = 1 [json_name = 'a']"),
        ("B = 0;", "b = 1"),
        ("B = 0;", "c = 1 [json_name = 'b']"),
    ] {
        registry.register("s", message(&format!("enum E {{ {values} }} E {field}; reserved 2;"))).unwrap();
    }
}

#[test]
fn an_avro_rename_is_refused_if_old_versions_must_read_it() {
    let amount = "{'name':'amount','type':'int','default':0}";
    let cents = "{'name':'cents','type':'int','default':0,'aliases':['amount']}";
    let why = "amount: only the writer knows the name cents, so a value of cents is read as the default 0";
    for level in [Forward, Full] {
        let mut registry = Logged::with_level(level);
        registry.register("s", with_fields(amount)).unwrap();
        registry.assert_refuses("s", with_fields(cents), why);

        // A rename that was made at another level blocks nothing.
        registry.force("s", with_fields(cents));
        registry.register("s", with_fields(&format!("{cents},{}", with_default("'int'", "0")))).unwrap();
    }
}

#[test]
fn an_imported_change_of_meaning_does_not_block_later_versions() {
    for level in [Backward, BackwardTransitive, Full] {
        let mut registry = Logged::with_level(level);
        let versions = [(1, 2), (2, 4)].map(|(number, scale)| v1::SchemaVersion {
            subject: "s".into(),
            version: number,
            id: number,
            schema: Some(priced(scale, "")),
            ..Default::default()
        });
        let import = v1::ImportSchemasRequest { versions: versions.into(), ..Default::default() };
        registry.commit(registry.now.import(&import, ALL)).unwrap();
        let next = priced(4, r#", {"name": "note", "type": "string", "default": ""}"#);
        assert_eq!(registry.checked("s", &next, Some(1)).problems, [MISREAD_PRICE]);
        assert_eq!(registry.register("s", next), Ok((3, 3)));
    }
}

#[test]
fn a_subject_of_keys_takes_a_new_version_only_with_the_level_none() {
    let mut registry = Logged::default();
    let first = message("int32 a = 1; int32 b = 2;");
    registry.register("t-key", first.clone()).unwrap();
    assert_eq!(registry.checked("t-key", &first, None), v1::CheckSchemaResponse::default());
    assert_eq!(registry.register("t-key", message("int32 b = 2; int32 a = 1;")), Ok((1, 1)));

    let described = v1::Schema { metadata: r#"{"properties": {"owner": "ann"}}"#.into(), ..first };
    let longer = message("int32 a = 1; int32 b = 2; int32 c = 3;");
    for schema in [described, longer.clone()] {
        registry.assert_refuses("t-key", schema, "each key moves to another partition");
    }
    assert!(registry.force("t-key", longer)[0].contains("each key moves"));
}

#[test]
fn a_soft_deleted_schema_of_keys_can_only_return_with_its_id() {
    let mut registry = Logged::default();
    let first = message("int32 a = 1; int32 b = 2;");
    let other = message("int32 a = 1;");
    registry.register("t-key", first.clone()).unwrap();
    for (number, same) in [(2, first.clone()), (3, message("int32 b = 2; int32 a = 1;"))] {
        registry.delete("t-key", None, false).unwrap();
        registry.assert_refuses("t-key", other.clone(), "register the soft-deleted schema again");
        assert_eq!(registry.register("t-key", same), Ok((number, 1)));
    }

    registry.force("t-key", other);
    registry.delete("t-key", None, false).unwrap();
    registry.assert_refuses("t-key", first.clone(), "each key moves");
    registry.delete("t-key", None, true).unwrap();
    registry.register("t-key", first).unwrap();
}

/// An Avro record. In its fields, `'` stands for `"`.
fn with_fields(fields: &str) -> v1::Schema {
    record("R", &fields.replace('\'', "\""))
}

fn with_symbols(symbols: &str) -> String {
    with_default(&format!("{{'type':'enum','name':'E','symbols':[{symbols}],'default':'OK'}}"), "'OK'")
}

fn with_default(of_type: &str, default: &str) -> String {
    format!("{{'name':'v','type':{of_type},'default':{default}}}")
}

#[test]
fn avro_keeps_the_symbols_aliases_and_defaults_that_old_records_need() {
    let failed = with_symbols("'OK','FAILED'");
    let [euros, dollars] = ["'EUR'", "'USD'"].map(|default| with_default("'string'", default));
    let changed = r#"v: the writer lacks this field and its default has changed, so "EUR" is read as "USD""#;
    let amount = "{'name':'amount','type':'int'}";
    let cents = "{'name':'cents','type':'int','default':0,'aliases':['amount']}";
    let lost = "a value of amount is read as the default 0";
    let histories: [(&[&str], &str, &str); 9] = [
        (&[&failed], &with_symbols("'OK','FAILURE'"), "FAILED is read as OK"),
        (&[&failed, ""], &with_symbols("'OK'"), "FAILED is read as OK"),
        (&["", &euros], &dollars, changed),
        (&["", &euros, "{'name':'v','type':'string'}"], &dollars, changed),
        (&[amount, cents], "{'name':'cents','type':'int','default':0}", lost),
        (&[amount, cents], "{'name':'total','type':'int','default':0,'aliases':['cents']}", lost),
        (
            &[&format!("{amount},{{'name':'grams','type':'int'}}"), cents],
            &cents.replace("amount", "grams"),
            "a value of amount is read as the value of grams",
        ),
        (
            &["", &with_default("{'type':'map','values':'int'}", "{}")],
            &with_default("{'type':'map','values':'int'}", "{'a':1}"),
            "has changed",
        ),
        (
            &[&with_default("'int'", "0"), &with_default("'long'", "0")],
            &with_default("{'type':'long','logicalType':'timestamp-micros'}", "0"),
            "1800000000 is read as 1970-01-01T00:30:00",
        ),
    ];
    for (history, next, why) in histories {
        let nested = |fields: &str| {
            format!("{{'name':'in','type':{{'type':'record','name':'I','fields':[{fields}]}}}}")
        };
        let mut registry = Logged::default();
        for (number, fields) in history.iter().enumerate() {
            let extra = format!("{{'name':'extra{number}','type':'int','default':0}}");
            registry.register("s", with_fields(&format!("{},{extra}", nested(fields)))).unwrap();
        }
        registry.assert_refuses("s", with_fields(&nested(next)), why);
        // A change that was made on purpose blocks nothing.
        assert!(registry.force("s", with_fields(&nested(next))).concat().contains(why));
        registry.register("s", with_fields(&format!("{},{euros}", nested(next)))).unwrap();
    }
}

#[test]
fn the_usual_changes_of_avro_are_accepted() {
    let inner = |fields: &str, default: &str| {
        with_default(&format!("{{'type':'record','name':'I','fields':[{fields}]}}"), default)
    };
    let [a, b] = ["a", "b"].map(|name| format!("{{'name':'{name}','type':'int','default':0}}"));
    let histories: [(Compatibility, &[&str]); 6] = [
        (Full, &[&with_symbols("'OK'"), &with_symbols("'NEW','OK'")]),
        (Full, &["", &a, &format!("{a},{b}"), &b]),
        // Each record has its own value.
        (Full, &[&with_default("'string'", "'EUR'"), &with_default("'string'", "'USD'")]),
        (Backward, &["", &with_default("'int'", "1"), &with_default("'double'", "1.0")]),
        (
            Full,
            &["", &inner(&a, "{'a':1}"), &inner(&format!("{a},{b}"), "{'b':2,'a':1}"), &inner(&b, "{'b':2}")],
        ),
        (
            Backward,
            &[
                &a,
                "{'name':'b','type':'int','aliases':['a']}",
                "{'name':'c','type':'int','aliases':['a','b']}",
            ],
        ),
    ];
    for (level, history) in histories {
        let mut registry = Logged::with_level(level);
        for (number, fields) in (1..).zip(history) {
            assert_eq!(registry.register("s", with_fields(fields)), Ok((number, number)), "{fields}");
        }
    }
}

#[test]
fn json_schema_keeps_its_units() {
    let with = |unit: &str| v1::Schema {
        format: SchemaFormat::Json.into(),
        ..avro(&format!(r#"{{"type": "integer", "title": "io.debezium.time.{unit}"}}"#))
    };
    let mut registry = Logged::default();
    registry.register("s", with("Timestamp")).unwrap();
    registry.assert_refuses("s", with("MicroTimestamp"), "is read as one of io.debezium.time.MicroTimestamp");
}

#[test]
fn a_new_version_keeps_the_message_that_writers_get() {
    let mut registry = Logged::default();
    let reordered = proto("package p; message Note {} message Order {}");
    for subject in ["t-value", "t-p.Order", "order.proto"] {
        registry.register(subject, proto("package p; message Order {}")).unwrap();
    }
    registry.assert_refuses("t-value", reordered.clone(), "would get p.Note instead of p.Order");
    registry.register("t-value", proto("package p; message Order {} message Note {}")).unwrap();
    registry.register("t-p.Order", reordered.clone()).unwrap();
    registry.register("order.proto", reordered).unwrap();

    let parts_first = "message Item {} message Order { Item item = 1; }";
    registry.register("u-value", proto(parts_first)).unwrap();
    let wrapped = proto(&format!("{parts_first} message Batch {{ repeated Order orders = 1; }}"));
    registry.assert_refuses("u-value", wrapped, "Order would no longer count");
}
