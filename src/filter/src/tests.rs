use super::*;

fn matches(filter: &str, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) -> bool {
    filter.parse::<Filter>().unwrap().matches(key, value, || headers.iter().copied())
}

/// Checks that each of `found` matches the value, and none of `missed`.
#[track_caller]
fn check(value: impl AsRef<[u8]>, found: &[&str], missed: &[&str]) {
    for (filters, expected) in [(found, true), (missed, false)] {
        for filter in filters {
            assert_eq!(matches(filter, None, Some(value.as_ref()), &[]), expected, "{filter}");
        }
    }
}

#[test]
fn text_is_found_whatever_json_has_escaped() {
    check(
        r#"{"city":"Z\u00fcrich","url":"https:\/\/a.test\/b","say":"\"hi\"\nthen \ud83d\ude00","tag":"\u003Cb\u003e"}"#,
        &[
            "Zürich",
            "ZÜRICH",
            r"Z\u00fcrich",
            "https://a.test/b",
            r#""hi" then 😀"#,
            r#"\"hi\"\nthen"#,
            "<b>",
        ],
        &["Zurich", "Zörich", "https://b"],
    );
    check(r#"{"body":"{\"city\":\"Z\\u00fcrich\"}"}"#, &[r#""city": "Zürich""#], &[]);
    check(r#""x\u0020y\u0041" C:\new"#, &["x ya", "new", r"c:\NEW"], &[]);
    check("Zürich \u{1b}[0m \u{202e}", &[r"z\u00DCrich", "␛[0m", r"\u202e"], &["␇"]);
}

#[test]
fn json_is_found_in_any_formatting() {
    let filters = [r#""id": 7, "tags": [ "a""#, r#"{"id":7,"tags":["a"]}"#, "\"id\": 7,\n  \"tags\""];
    check(r#"{"id":7,"tags":["a"]}"#, &filters, &[r#""id": 8"#]);
    check("{\r\n  \"id\" : 7,\r\n  \"tags\": [\n\t\"a\"\n]\n}", &filters, &[]);
    check("two\n  words", &["two words", "two "], &["twowords", "tw "]);
}

#[test]
fn bytes_are_found_as_digits_and_as_numbers() {
    check(b"\xff\xfe<\0", &["ff fe 3c", "FFFE", "0x3c00", "3c"], &["fe ff", "f f"]);
    check("AB", &["41 42", "0x41", "16706"], &["4142", "41", "value=16706"]);
    check(300_i64.to_be_bytes(), &["300", "value=300", "value>299", "01 2c"], &["30", "value<300"]);
    check((-2_i32).to_be_bytes(), &["value=-2", "value<0"], &["value=2"]);
    check(0.1_f32.to_be_bytes(), &["value=0.1"], &["value=0.2"]);
    check(0.1_f64.to_be_bytes(), &["0.1", "value>0.0"], &["value>0.1"]);
}

#[test]
fn fields_of_json_are_compared() {
    check(
        "\u{feff}{\"id\":12345678901234567891, \"total\":12.50, \"code\":\"007\", \"count\":\"3\", \"paid\":true, \"note\":null,
         \"a.b\":{\"city\":\"Z\\u00fcrich\"}, \"items\":[{\"sku\":\"x AND y\"},{\"sku\":\"z\"}], \"tags\":[\"new\",5], \"at\":\"2026-01-31\"}",
        &[
            "value.id=12345678901234567891",
            "value.total = 12.5 AND value.total<13 AND value.paid==true",
            "value.code=007",
            "value.count>=3",
            "value.note=null AND value.paid!=null AND value.note:",
            r#"value."a.b".city=Zürich"#,
            r#"value."a.b": zür"#,
            r#"value.items.sku="x AND y" AND value.items.1.sku=z"#,
            "value.tags=new AND value.tags>4",
            "value.at>2026-01-01",
        ],
        &[
            "value.id=12345678901234567890",
            "value.code=7",
            "value.missing:",
            "value.missing!=1",
            r#"value.note="null""#,
            r#"value."a.b".city=zürich"#,
            "value.items.0.sku=z",
            "value.paid=true AND value.total>13",
            "value.at>5",
        ],
    );
    check(r#"{"a":"abc","b":{"c":1}}"#, &["value.a!=50"], &["value.a>50", "value.b>50", "value.a<50"]);
    check(r#"{"id":1"#, &[], &["value.id=1"]);
    check(format!("{}{{\"id\":1}}{}", "[".repeat(100_000), "]".repeat(100_000)), &[], &["value.id=1"]);
}

#[test]
fn a_condition_looks_only_at_its_part() {
    let headers = [Header { key: b"app:step", value: Some(b"pay") }, Header { key: b"x.y", value: None }];
    let holds = |filter| matches(filter, Some(b"Order-7"), None, &headers);
    let step = r#"header."app:step"=pay"#;
    for filter in [
        "",
        "key:order",
        "key=Order-7",
        "value=null",
        "header.x.y:",
        "header.x.y=null",
        "app:st",
        "PAY",
        step,
    ] {
        assert!(holds(filter), "{filter}");
    }
    for filter in
        ["key=order-7", "key=null", "value:order", "key:pay", "header.x:", "header.x.y:pay", "text:key:order"]
    {
        assert!(!holds(filter), "{filter}");
    }
    check(
        "keyboard key=1 values: text = a value.",
        &["keyboard", "text:key=1", "values:", "text = a", "value."],
        &["key=1"],
    );
}

#[test]
fn an_error_names_its_cause() {
    for (filter, cause) in [
        ("a".repeat(MAX_BYTES + 1), "1024 bytes"),
        ("a AND ".repeat(17), "16 conditions"),
        (format!("value{}=1", ".a".repeat(17)), "16 names"),
        (r#"key="open"#.to_owned(), "quote"),
        (r#"key="a" b"#.to_owned(), "AND"),
    ] {
        let error = filter.parse::<Filter>().unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    for longest in
        ["ü".repeat(MAX_BYTES / 2), "\\".repeat(MAX_BYTES), ",".repeat(MAX_BYTES), "k".repeat(MAX_BYTES)]
    {
        check(&longest, &[&longest], &[]);
    }
}
