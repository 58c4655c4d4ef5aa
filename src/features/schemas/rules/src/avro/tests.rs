//! Legacy schemas, unions, exact numbers, times and misreadings. In all texts, `'` stands for `"`.

use super::{BytesForm, Codec};
use crate::compare::Budget;
use crate::data::{Part, Steps, Times};
use crate::meaning::ReaderIs;
use crate::parsed::{Forms, Referenced};

fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|(name, of)| format!("{{'name':'{name}','type':{of}}}")));
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn logical(kind: &str, name: &str) -> String {
    format!("{{'type':'{kind}','logicalType':'{name}'}}")
}

fn decimal(precision: usize, scale: usize) -> String {
    format!("{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}")
}

fn forms(schema: &str) -> Result<Forms, String> {
    super::parse(&json(schema), &[]).map(|(_, forms)| forms).map_err(|error| error.message)
}

fn codec(schema: &str) -> Codec {
    Codec::of(&json(schema), &[]).unwrap()
}

fn encode_with(bytes_form: BytesForm, schema: &str, value: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let result = codec(schema).encode(Part::Value, &json(value), bytes_form, &mut Steps::default(), &mut out);
    result.map(|()| out).map_err(|fault| fault.to_string())
}

fn encode(schema: &str, value: &str) -> Result<Vec<u8>, String> {
    encode_with(BytesForm::Base64, schema, value)
}

/// The value after it was encoded and decoded. Checks that this form has the same encoding.
#[track_caller]
fn again(schema: &str, value: &str, times: Times) -> String {
    let encoded = encode(schema, value).unwrap();
    let decoded = codec(schema).decode(&encoded, times, &mut Steps::default()).unwrap();
    assert_eq!(encode(schema, &decoded), Ok(encoded), "{decoded}");
    decoded.replace('"', "'")
}

#[track_caller]
fn assert_refused(schema: &str, value: &str, why: &str) {
    let error = encode(schema, value).expect_err(value);
    assert!(error.contains(why), "{value}: {error}");
}

/// Checks that the reader can read the writer, and returns what it misreads.
#[track_caller]
fn misread(writer: &str, reader: &str) -> String {
    let [writer, reader] = [writer, reader].map(|schema| super::parse(&json(schema), &[]).unwrap().0);
    let mut budget = Budget::default();
    let problems = super::compare(&reader, &writer, &mut budget).unwrap();
    assert!(problems.is_empty(), "{problems:?}");
    let found = super::misreadings(&reader, &writer, ReaderIs::Next, &mut budget).unwrap();
    Vec::from_iter(found.0.into_iter().map(|one| one.description)).join("\n")
}

#[test]
fn legacy_schemas_break_a_rule_and_still_work() {
    for (schema, value, rule) in [
        (
            format!("['int',{}]", record("shop-db.V", &[])),
            "{'shop-db.V':{}}",
            "\"shop-db\" is not a valid name",
        ),
        (record("R", &[("@at", "'int'")]), "{'@at':1}", "\"@at\""),
        ("{'type':'enum','name':'E','symbols':['3G']}".to_owned(), "'3G'", "\"3G\""),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}".to_owned(), "'A'", "not a symbol"),
        ("['int','int','string']".to_owned(), "{'string':''}", "two branches"),
    ] {
        assert!(forms(&schema).unwrap().broken_rule.unwrap().message.contains(rule), "{schema}");
        assert_eq!(again(&schema, value, Times::Plain), value);
        assert_eq!(misread(&schema, &schema), "");
    }
    let legacy = json(&record("shop-db.V", &[]));
    let user = json(&record("Größe", &[("名前", "'shop-db.V'")]));
    let (_, forms) =
        super::parse(&user, &[Referenced { name: "shop-db.V", text: &legacy, ..Default::default() }])
            .unwrap();
    assert!(forms.broken_rule.is_none());
}

#[test]
fn schemas_without_a_clear_meaning_are_refused() {
    for (schema, why) in [
        (record("R", &[("a", "'int'"), ("a", "'int'")]), "the field a is defined twice"),
        (record("R", &[("a", "[['int']]")]), "field a: a union cannot"),
        (record("R", &[("a", &record("R", &[]))]), "the type R is defined twice"),
        ("{'type':'enum','name':'E','symbols':['A','A']}".to_owned(), "the symbol A"),
        ("{'type':'enum','name':'E','symbols':[1]}".to_owned(), "symbols"),
        ("{'type':'fixed','name':'F','size':-1}".to_owned(), "size"),
        ("{'type':'record','name':'R','fields':{}}".to_owned(), "fields"),
    ] {
        assert!(forms(&schema).unwrap_err().contains(why), "{schema}");
    }
}

#[test]
fn a_late_or_repeated_definition_is_stored_at_its_first_use() {
    let inner = record("I", &[]);
    let usual = json(&record("R", &[("a", &inner), ("b", "'I'")]));
    assert_eq!(forms(&record("R", &[("a", "'I'"), ("b", &inner)])).unwrap().stored, usual);
    assert_eq!(forms(&record("R", &[("a", &inner), ("b", &inner)])).unwrap().stored, usual);
}

#[test]
fn a_new_doc_is_compatible_although_an_alias_names_another_field() {
    let with =
        |doc: &str| record("R", &[("a", &format!("'int','aliases':['b'],'doc':'{doc}'")), ("b", "'int'")]);
    assert_eq!(misread(&with("old"), &with("new")), "");
}

#[test]
fn a_misreading_has_its_field_and_an_example() {
    let millis = logical("long", "timestamp-millis");
    let debezium = |name| format!("{{'type':'long','connect.name':'io.debezium.time.{name}'}}");
    let nested = |of: &str| record("R", &[("a", &record("I", &[("b", &format!("['null',{of}]"))]))]);
    for (writer, reader, example) in [
        (decimal(9, 2), decimal(9, 4), "12.34 is read as 0.1234"),
        (decimal(9, 2), decimal(5, 2), "1000.01 can be read as 1000.00"),
        ("'string'".to_owned(), decimal(9, 2), "\"09\" are read as 123.45"),
        (decimal(9, 2), "'bytes'".to_owned(), "0.49 is read as the bytes"),
        (
            millis.clone(),
            logical("long", "timestamp-micros"),
            "2026-01-31T12:00:00.000Z is read as 1970-01-21T",
        ),
        (logical("long", "timestamp-micros"), millis.clone(), "is read as a time that is out of range"),
        (debezium("Timestamp"), debezium("MicroTimestamp"), "a local timestamp in milliseconds"),
        (logical("int", "date"), millis.clone(), "2026-01-31 is read as 1970-01-01T00:00:20.484Z"),
        ("'int'".to_owned(), millis.clone(), "1800000000 is read as 1970-01-21T20:00:00.000Z"),
        ("'long'".to_owned(), millis.clone(), "1800000000 is read as 1970-01-21T20:00:00.000Z"),
        ("'long'".to_owned(), debezium("MicroTimestamp"), "1800000000 is read as 1970-01-01T00:30:00"),
        ("'int'".to_owned(), logical("int", "date"), "3600 is read as 1979-11-10"),
        ("'int'".to_owned(), logical("int", "time-millis"), "3600 is read as 00:00:03.600"),
        ("'long'".to_owned(), "'double'".to_owned(), "9007199254740993 is read as 9007199254740992"),
        ("'int'".to_owned(), "'float','long'".to_owned(), "16777217 is read as 16777216"),
    ] {
        let found = misread(&nested(&writer), &nested(&reader));
        assert!(found.starts_with("a.b: ") && found.contains(example), "{found}");
    }
    assert_eq!(misread(&decimal(5, 2), &decimal(9, 2)), "");
    assert_eq!(misread(&millis, "'long'"), "");
    assert_eq!(misread("'long'", "['double','long']"), "");
    assert_eq!(misread("['int','float','string']", "['double','bytes']"), "");
}

#[test]
fn namesakes_in_a_union_match_only_by_their_full_names() {
    let resolve = |writer: &str, reader: &str, data: &[u8]| {
        codec(reader).resolve(&codec(writer), data, &mut Steps::default()).map_err(|fault| fault.to_string())
    };
    // The data has the second branch.
    for (rest, data) in [
        ("'type':'record','fields':[]", &b"\x02"[..]),
        ("'type':'enum','symbols':['A']", b"\x02\0"),
        ("'type':'fixed','size':1", b"\x02x"),
    ] {
        let named = |name: &str, aliases: &str| format!("{{'name':'{name}','aliases':[{aliases}],{rest}}}");
        let sale = named("sale.P", "");
        let both = format!("[{sale},{}]", named("refund.P", ""));
        for reader in [format!("[{sale},'string']"), sale.clone()] {
            let example = "a refund.P is read as a sale.P";
            assert!(misread(&both, &reader).contains(example), "{reader}");
            assert!(resolve(&both, &reader, data).unwrap_err().contains(example), "{reader}");
            assert_eq!(misread(&sale, &both), "");
        }
        assert_eq!(misread(&both, &named("sale.P", "'refund.P'")), "");
        assert_eq!(misread(&sale, &named("shop.P", "")), "");
        let moved = format!("[{sale},{}]", named("back.P", "'refund.P'"));
        assert_eq!(misread(&both, &moved), "");
        assert_eq!(resolve(&both, &moved, data).unwrap(), data);
    }
}

#[test]
fn two_fields_cannot_stand_for_the_same_one() {
    let alias = "'int','aliases':['a']";
    for first in [("a", "'int'"), ("c", alias)] {
        let found = misread(&record("R", &[("a", "'int'")]), &record("R", &[first, ("b", alias)]));
        assert!(found.starts_with("a: two fields have this name or alias"), "{found}");
    }
}

#[test]
fn json_with_two_readings_is_refused_unless_decoding_prints_it() {
    let map = |values: &str| format!("{{'type':'map','values':{values}}}");
    let texts = map("['null','string']");
    let nullable = format!("['null',{texts}]");
    let several = format!("['null','int',{texts}]");
    assert_refused(&nullable, "{'map':{'string':'a'}}", "can name a branch");
    assert_refused(&several, "{'null':null}", "can name a branch");
    assert_refused(&format!("['null',{}]", map("'string'")), "{'null':null}", "expected string");
    let node = record("N", &[("N", "['null','N'],'default':null")]);
    assert_refused(&node, "{'N':{'N':{}}}", "can name a branch");
    for (schema, value) in [
        (&nullable, "{'null':null}"),
        (&nullable, "{'map':'a'}"),
        (&nullable, "{'string':'a'}"),
        (&several, "{'map':{'null':null}}"),
        (&node, "{'N':{'N':{'N':null}}}"),
    ] {
        assert_eq!(again(schema, value, Times::Plain), value);
    }
    assert_eq!(again(&nullable, "{'map':{'k':{'string':'a'}}}", Times::Plain), "{'k':'a'}");
    assert_eq!(again("['null','int']", "{'null':null}", Times::Plain), "null");
}

#[test]
fn a_number_in_a_key_names_its_branch_if_several_have_numbers() {
    let key = |schema: &str, value: &str| {
        let mut out = Vec::new();
        let result = codec(schema).encode(
            Part::Key,
            &json(value),
            BytesForm::Unknown,
            &mut Steps::default(),
            &mut out,
        );
        result.map(|()| out).map_err(|fault| fault.to_string())
    };
    for (of, value) in [
        ("['double','long']".to_owned(), "12"),
        ("['float','double']".to_owned(), "0.5"),
        ("['null','int','long']".to_owned(), "-5000000000"),
        (format!("['long',{}]", decimal(4, 2)), "12.0"),
    ] {
        let error = key(&record("K", &[("id", &of)]), &format!("{{'id':{value}}}")).unwrap_err();
        assert!(error.starts_with("field id: ") && error.contains("name the branch"), "{error}");
    }
    assert_eq!(key("['double','long']", "{'long':12}").unwrap(), b"\x02\x18");
    assert_eq!(key("['string','long']", "12").unwrap(), b"\x02\x18");
    assert_eq!(key(&record("K", &[("id", "['long','double'],'default':12")]), "{}").unwrap(), b"\0\x18");
}

#[test]
fn a_decimal_in_quotes_is_refused_because_it_can_be_avros_own_json() {
    let nullable = format!("['null',{}]", decimal(10, 2));
    assert_refused(&decimal(10, 2), "'09'", "a decimal without quotes");
    assert_refused(&nullable, "{'bytes':'09'}", "a decimal without quotes");
    assert_eq!(again(&nullable, "{'bytes':123.45}", Times::Plain), "123.45");
}

#[test]
fn bytes_are_refused_unless_the_writer_says_that_they_are_base64() {
    for (of, value, path) in [
        ("'bytes'", "'test'", "field data:"),
        ("['null','bytes']", "'test'", "field data:"),
        ("['null','bytes']", "{'bytes':'test'}", "field data:"),
        ("['string','bytes']", "{'bytes':'test'}", "field data:"),
        ("['null',{'type':'array','items':'bytes'}]", "['','test']", "field data[1]:"),
        ("{'type':'map','values':'bytes'}", "{'a':'test'}", "field data.a:"),
    ] {
        let schema = record("File", &[("data", of)]);
        let value = format!("{{'data':{value}}}");
        // The second text is no base64.
        for text in ["test", "a b"] {
            let error = encode_with(BytesForm::Unknown, &schema, &value.replace("test", text)).unwrap_err();
            assert!(error.starts_with(path), "{error}");
            assert!(error.contains("--avro-base64") && error.contains("in the console"), "{error}");
        }
        assert!(encode(&schema, &value).unwrap().windows(4).any(|part| part == b"\x06\xb5\xeb\x2d"));
    }
    // The refusal does not make a union choose another branch.
    encode_with(BytesForm::Unknown, "['bytes','string']", "'test'").unwrap_err();
}

#[test]
fn bytes_with_only_one_meaning_need_no_choice() {
    let with_default = record("R", &[("a", "'bytes','default':'test'")]);
    for (schema, value, encoded) in [
        ("['null','bytes']", "''", &b"\x02\0"[..]),
        ("['bytes','string']", "'a b'", b"\x02\x06a b"),
        (decimal(4, 2).as_str(), "0.01", b"\x01"),
        (with_default.as_str(), "{}", b"\x08test"),
        ("{'type':'fixed','name':'F','size':4}", "'dGVzdA=='", b"test"),
    ] {
        assert_eq!(encode_with(BytesForm::Unknown, schema, value).unwrap(), encoded);
    }
    for size in 1..=12 {
        let fixed = format!("{{'type':'fixed','name':'F','size':{size}}}");
        assert_refused(&fixed, &format!("'{}'", "A".repeat(size)), "bytes in base64");
    }
}

#[test]
fn a_whole_number_can_have_a_point_or_an_exponent() {
    for (schema, value, stored) in [
        ("'long'", "12.0", "12"),
        ("'int'", "-1.2e3", "-1200"),
        ("['long','double']", "12.0", "{'double':12.0}"),
        ("['float','long']", "16777217.0", "{'long':16777217}"),
    ] {
        assert_eq!(again(schema, value, Times::Plain), stored);
    }
    assert_refused("'long'", "12.5", "expected long");
    assert_refused("'long'", "12.00000000000000000001", "expected long");
    assert_refused("'int'", "3e9", "expected int");
}

#[test]
fn a_value_that_fits_two_branches_must_name_one() {
    let events = format!("[{},{}]", record("Paid", &[("id", "'int'")]), record("Lost", &[("id", "'int'")]));
    assert_refused(&events, "{'id':1}", "it fits both Paid and Lost");
    assert_eq!(again(&events, "{'Lost':{'id':1}}", Times::Plain), "{'Lost':{'id':1}}");
    assert_refused("['bytes','string']", "'abcd'", "both bytes and string");
    assert_refused("['double','string']", "'NaN'", "both double and string");
    assert_refused(&format!("[{},'long']", logical("int", "date")), "7", "both int and long");
    assert_refused(&format!("[{},'int']", logical("int", "date")), "{'int':7}", "several branches");
    assert_refused("['int',{'type':'map','values':'long'}]", "{'int':3000000000}", "expected int");

    let outer =
        format!("[{},{}]", record("A", &[("x", "['bytes','string']")]), record("B", &[("x", "'string'")]));
    assert_refused(&outer, "{'x':'abcd'}", "field x: it fits both");
    let maps = "['null',{'type':'map','values':{'type':'map','values':'int'}}]";
    assert_eq!(again(maps, "{'map':{}}", Times::Plain), "{'map':{}}");
}

#[test]
fn a_fault_in_a_union_is_that_of_the_branch_that_was_meant() {
    let card = record("Card", &[("holder_name", "'string'"), ("cvc", "'int'")]);
    let cash = record("Cash", &[("cents", "'int'")]);
    let several = record("R", &[("pay", &format!("['null',{cash},{card}]"))]);
    let optional = record("R", &[("pay", &format!("['null',{card}]"))]);
    for schema in [&several, &optional] {
        assert_refused(schema, "{'pay':{'holder_name':'','cvc':'x'}}", "field pay.cvc: expected int");
        assert_refused(schema, "{'pay':{'holder_name':'','cvv':1}}", "field pay.cvv: the schema has no");
        assert_refused(schema, "{'pay':{'Card':{'holder_name':''}}}", "field pay.cvc: it is missing");
        assert_refused(schema, "{'pay':{'cvc':1,'cvc':2}}", "field pay.cvc: it is given twice");
    }
}

#[test]
fn numbers_stay_the_same_or_are_refused() {
    for value in ["-0.0", "'NaN'", "'-Infinity'", "1e-45", "0.1"] {
        assert_eq!(again("'float'", value, Times::Plain), value);
    }
    for value in ["94.52706955539223", "5e-324", "'Infinity'"] {
        assert_eq!(again("'double'", value, Times::Plain), value);
    }
    assert_eq!(encode("'float'", "3.4028235e38").unwrap(), f32::MAX.to_le_bytes());
    assert_eq!(encode("'double'", "1152921504606847000"), encode("'double'", "1152921504606846976"));
    for (schema, value) in [("'float'", "1e39"), ("'float'", "1e-500"), ("'double'", "9007199254740993")] {
        assert_refused(schema, value, "can hold");
    }
    let wide = format!("['float','double',{}]", decimal(30, 20));
    assert_eq!(again(&wide, "0.5", Times::Plain), "{'float':0.5}");
    assert_eq!(again(&wide, "0.12345678901234567891", Times::Plain), "{'bytes':0.12345678901234567891}");
    assert_refused(&decimal(9, 2), "1e9223372036854775807", "a decimal");
    assert_refused("['long','double']", "9007199254740993.0", "can hold");
    let rounded = format!("{},'default':1.2345678901234568e16", decimal(30, 2));
    assert_refused(&record("R", &[("a", &rounded)]), "{}", "its default does not fit");
    assert_refused("'string'", r"'\ud800'", "expected string");
}

#[test]
fn the_default_of_a_decimal_keeps_all_its_digits() {
    let long = "1.50000000000000000001";
    let stored = |of: &str, default: &str| {
        forms(&record("R", &[("a", &format!("{of},'default':{default}"))])).unwrap().stored
    };
    for (of, default) in [
        (decimal(30, 20), long.to_owned()),
        (decimal(30, 2), "12345678901234567.89".to_owned()),
        (decimal(30, 0), "-100000000000000000000001".to_owned()),
        (format!("[{},'null']", decimal(30, 20)), long.to_owned()),
        (record("I", &[("b", &decimal(30, 20))]), format!("{{'b':{long}}}")),
    ] {
        assert_eq!(again(&stored(&of, &default), "{}", Times::Plain), format!("{{'a':{default}}}"));
    }
    assert_refused(&stored(&decimal(9, 2), long), "{}", "its default does not fit");
    assert_refused(&stored(&decimal(9, 2), "1e-400"), "{}", "its default does not fit");
    assert_eq!(stored("['double','null']", long), stored("['double','null']", "1.5"));
}

#[test]
fn a_stored_name_does_not_become_that_of_another_type() {
    for name in ["n.int", "n.null", "n.record", ".R"] {
        let inner = record(name, &[("x", "'int'")]);
        let sent =
            forms(&record("n.R", &[("a", &inner), ("b", &format!("'{name}'")), ("c", &inner)])).unwrap();
        let value = "{'a':{'x':1},'b':{'x':2},'c':{'x':3}}";
        assert_eq!(again(&sent.stored, value, Times::Plain), value);
        assert_eq!(forms(&sent.normal).unwrap().stored, sent.stored);
    }
}

#[test]
fn floats_of_each_size_return_from_their_json() {
    let codec = codec("'float'");
    for bits in (0..f32::INFINITY.to_bits()).step_by(100_003) {
        let shown = codec.decode(&bits.to_le_bytes(), Times::Plain, &mut Steps::default()).unwrap();
        let mut encoded = Vec::new();
        codec.encode(Part::Value, &shown, BytesForm::Unknown, &mut Steps::default(), &mut encoded).unwrap();
        assert_eq!(encoded, bits.to_le_bytes(), "{shown}");
    }
}

#[test]
fn defaults_are_read_as_avro_reads_them() {
    for (field, shown) in [
        ("'double','default':94.52706955539223", "94.52706955539223"),
        ("'float','default':'1.5'", "1.5"),
        ("['float','int'],'default':16777217", "{'float':16777216.0}"),
        ("['string','bytes'],'default':''", "{'string':''}"),
    ] {
        assert_eq!(again(&record("R", &[("a", field)]), "{}", Times::Plain), format!("{{'a':{shown}}}"));
    }
    assert_refused(&record("R", &[("a", "'int','default':null")]), "{}", "field a: it is missing");
}

/// Equal keys must get to the same partition.
#[test]
fn a_map_has_one_encoding_and_one_json() {
    let map = "{'type':'map','values':'int'}";
    assert_eq!(encode(map, "{'b':2,'a':1}").unwrap(), b"\x04\x02a\x02\x02b\x04\0");
    let blocks = b"\x04\x02b\x00\x02a\x02\x01\x06\x02b\x04\0";
    assert_eq!(
        codec(map).decode(blocks, Times::Plain, &mut Steps::default()).unwrap(),
        json("{'a':1,'b':2}")
    );
}

#[test]
fn times_are_numbers_or_iso_text() {
    for (kind, name, number, text) in [
        ("int", "date", "-1", "'1969-12-31'"),
        ("int", "date", "2147483647", "2147483647"),
        ("int", "time-millis", "1", "'00:00:00.001'"),
        ("int", "time-millis", "86400000", "86400000"),
        ("long", "time-micros", "86399999999", "'23:59:59.999999'"),
        ("long", "timestamp-millis", "-1", "'1969-12-31T23:59:59.999Z'"),
        ("long", "timestamp-millis", "253402300799999", "'9999-12-31T23:59:59.999Z'"),
        ("long", "timestamp-millis", "-9223372036854775808", "-9223372036854775808"),
        ("long", "timestamp-nanos", "9223372036854775807", "'2262-04-11T23:47:16.854775807Z'"),
        ("long", "local-timestamp-micros", "0", "'1970-01-01T00:00:00.000000'"),
        ("long", "date", "1", "1"),
    ] {
        assert_eq!(again(&logical(kind, name), number, Times::Iso), text);
        assert_eq!(again(&logical(kind, name), text, Times::Plain), number);
    }
    let millis = logical("long", "timestamp-millis");
    assert_eq!(again(&millis, "'2026-01-31 13:00+01:00'", Times::Plain), "1769860800000");
    for (schema, text) in [
        (&millis, "'2026-01-31T12:00:00'"),
        (&millis, "'2026-01-31'"),
        (&millis, "'2026-01-31T12:00:00.0001Z'"),
        (&millis, "'2016-12-31T23:59:60Z'"),
        (&millis, "'2016-12-31T235960Z'"),
        (&logical("long", "timestamp-nanos"), "'2263-01-01T00:00:00Z'"),
        (&logical("long", "local-timestamp-millis"), "'2026-01-31T12:00:00Z'"),
        (&logical("int", "date"), "'2026-02-30'"),
        (&logical("int", "time-millis"), "'12:00:00+01:00'"),
    ] {
        assert_refused(schema, text, "or a text like");
    }
}
