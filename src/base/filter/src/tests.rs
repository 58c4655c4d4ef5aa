use super::*;

fn matches(filter: &str, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) -> bool {
    filter.parse::<Filter>().unwrap().judge((key, value), None, || headers.iter().copied()) == Verdict::Match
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
        ("(key=a OR key=b".to_owned(), "not closed"),
        ("key=a OR ".to_owned(), "missing"),
        ("()".to_owned(), "missing"),
        ("(".repeat(MAX_BYTES), "16 parentheses"),
        ("NOT ".repeat(MAX_BYTES / 4), "16 parentheses"),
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

/// Tests a value whose field `a` has this JSON.
fn judge_field(json: &str, filter: &str) -> Verdict {
    let value = format!(r#"{{"a":{json},"b":1}}"#);
    let filter: Filter = format!("value.a{filter}").parse().unwrap();
    filter.judge((None, Some(value.as_bytes())), None, std::iter::empty)
}

#[test]
fn numbers_and_times_are_compared_by_their_exact_values() {
    for (json, found, missed) in [
        ("1234567890123456789.01", "<1234567890123456789.02", "=1234567890123456789.02"),
        ("9007199254740993", ">9007199254740992.0", "=9007199254740992.0"),
        ("-0.0", "=0", "<0"),
        ("0.001", ">0", ">1e-3"),
        ("-1e400", "<-2", ">-1e399"),
        ("20", r#"<"100""#, r#">"100""#),
        (r#""20""#, r#">"100""#, ">100"),
        (r#""Infinity""#, ">1e308", "<0"),
        (r#""NaN""#, "!=0", ">=0"),
        ("null", "!=2026-01-31", ">2026-01-31"),
        ("7", "!=abc", "=abc"),
        (r#""10.500s""#, "=10.5s", "<5s"),
        (r#""OPEN""#, "!=1", "=1"),
        ("7", "=+7", "!=007"),
        ("true", "!=abc", "=false"),
        (r#""12:30:00""#, "=12:30", r#"="12:30""#),
        (r#""2026-01-31T13:00:00Z#7""#, ">=2026-01-31T12:00", "<2026-01-31T12:00:00Z"),
        (r#""2026-01-31T12:00:00.000Z""#, "=2026-01-31T13:00+01:00", "<2026-01-31T12:00:00Z"),
        (r#""2026-01-31T12:00:00.5Z""#, r#">"2026-01-31T12:00:00Z""#, "<2026-01"),
        (r#""2026-01-31T00:30:00+01:00[Europe/Berlin]""#, "<2026-01-31", ">=2026-01-31"),
        (r#""2026-01-31 12:00:00""#, ">2026-01-31T11:00", "=2026-01-31"),
        (r#""2026-01-31/report""#, ">2026-01-31", ">2026-02-01"),
        (r#""09:30:00.000""#, "=09:30", ">09:30"),
        (r#"["x",7]"#, ">5", ">8 AND value.b=2"),
    ] {
        assert_eq!(judge_field(json, found), Verdict::Match, "{json} {found}");
        assert_eq!(judge_field(json, missed), Verdict::Miss, "{json} {missed}");
    }
}

#[test]
fn a_comparison_of_unlike_types_is_reported() {
    for (json, filter, problem) in [
        (
            "1769860800000",
            "<2020-01-01 AND value.b=1",
            "value.a<2020-01-01 compares a number in the record with a time",
        ),
        (r#""1769860800000""#, "!=2026-01-31", "ISO times"),
        ("1769860800000", "<2020-01", "a number in the record with text"),
        (r#""2026-01-31""#, "=20484", "a time in the record with a number"),
        (r#""2026-01-31T12:00:00Z""#, ">11:00", "with a time of day"),
        (r#""31.01.2019""#, ">2026-01-31", "text in the record with a time"),
        (r#"["x",7]"#, ">8", "text in the record with a number"),
        (r#"{"int":7}"#, "=7", "name a field"),
        (r#""10s""#, ">5m", "give seconds"),
        (r#""10:00:00.000""#, ">9:00", "such as 09:30"),
        (r#""2026-01-31T12:00:00Z""#, ">2026-1-5", "a time in the record with text"),
        ("true", "=1", "a boolean"),
        (r#"{"@type":"t/M","@unknown":"CAc="}"#, ".id=7", "an Any"),
    ] {
        let verdict = judge_field(json, filter);
        assert!(matches!(&verdict, Verdict::Open(why) if why.contains(problem)), "{filter}: {verdict:?}");
    }
    let header = Header { key: b"at", value: Some(&[0, 0, 0, 7]) };
    let filter: Filter = "header.at<2026-01-31".parse().unwrap();
    assert!(matches!(filter.judge((None, None), None, || [header].into_iter()), Verdict::Open(_)));
}

#[test]
fn a_decoded_key_has_the_type_of_its_json() {
    let judge = |json: &str, filter: &str| {
        let key = thalweg_proto::v1::DecodedData { json: json.to_owned(), ..Default::default() };
        let decoded = DecodedRecord { key: Some(key), value: None };
        filter.parse::<Filter>().unwrap().judge((Some(b"\0"), None), Some(&decoded), std::iter::empty)
    };
    assert!(matches!(judge(r#"{"state":"OPEN"}"#, "key.state!=1"), Verdict::Open(_)));
    assert_eq!(judge("7", "key=7"), Verdict::Match);
    assert_eq!(judge(r#""7""#, "key<a"), Verdict::Match);
    assert!(matches!(judge("7", "key<a"), Verdict::Open(_)));
    assert!(matches!(judge(r#"{"id":7}"#, "key=7"), Verdict::Open(_)));
}

fn tenant(name: &str) -> [Header<'_>; 1] {
    [Header { key: b"tenant", value: Some(name.as_bytes()) }]
}

#[test]
fn not_binds_closer_than_and_and_that_closer_than_or() {
    let holds = |filter| matches(filter, Some(b"f(x)"), Some(b"a OR b"), &tenant("small"));
    for filter in [
        "header.tenant=small OR key=none",
        "key=none AND key=none OR header.tenant=small",
        "NOT key=none AND NOT(header.missing=1 OR value:z)",
        "( key=none OR (key=f(x)) ) AND (header.tenant: )",
        r#"(key="none" OR value="a OR b")"#,
        "header.tenant: OR key=none",
        "NOT NOT key=f(x)",
        "a or b",
        "x)",
        "text:(x",
    ] {
        assert!(holds(filter), "{filter}");
    }
    for filter in [
        "key=none AND (key=none OR header.tenant=small)",
        "NOT header.tenant=small OR key=none",
        "NOT (key=none OR header.tenant=small)",
        "NOTHING",
        "text:NOT z",
    ] {
        assert!(!holds(filter), "{filter}");
    }
}

#[test]
fn an_open_condition_counts_only_if_the_result_depends_on_it() {
    assert_eq!(judge_field("true", "=1 OR value.b=1"), Verdict::Match);
    assert_eq!(judge_field("true", "=1 AND value.b=2"), Verdict::Miss);
    assert!(matches!(judge_field("true", "=1 OR value.b=2"), Verdict::Open(_)));
    assert!(matches!(judge_field("true", "=true AND NOT value.a=1"), Verdict::Open(_)));
    let deep = format!("{}{{\"id\":1}}{}", "[".repeat(40), "]".repeat(40));
    assert!(matches!(judge_field(&deep, ".id=1"), Verdict::Open(_)));
}

fn judge_value(value: &[u8], filter: &str) -> Verdict {
    filter.parse::<Filter>().unwrap().judge((None, Some(value)), None, std::iter::empty)
}

#[test]
fn a_field_of_invalid_json_is_open() {
    let values: [&[u8]; 6] = [
        br#"{"event":"lost","kg":NaN}"#,
        b"{\"event\":\"lost\",\"city\":\"Z\xfcrich\"}",
        b"{\"event\":\"lost\",\"note\":\"a\tb\"}",
        b"\xef\xbb\xbf {\"event\":\"lost\",",
        br#"[ {"event":"lost"}, NaN]"#,
        br#"[[1], {"event":"lo"#,
    ];
    for value in values {
        for filter in ["value.event=lost", "value.event!=lost", "NOT value.event=lost", "value.event:"] {
            let verdict = judge_value(value, filter);
            let is_open = matches!(&verdict, Verdict::Open(why) if why.contains("not valid"));
            assert!(is_open, "{filter} on {}: {verdict:?}", value.escape_ascii());
        }
    }
    assert!(matches!(judge_value(b"[7, NaN]", "value.0=7"), Verdict::Open(_)));
}

#[test]
fn plain_text_has_no_fields() {
    let values: [&[u8]; 5] =
        [b"", b"event=lost", b"\xff\xfe", b"[2026-01-01] Z\xfcrich", br#"[INFO] got {"event":"lost"}"#];
    for value in values {
        assert_eq!(judge_value(value, "value.event=lost"), Verdict::Miss, "{}", value.escape_ascii());
    }
}

#[test]
fn keys_and_headers_equal_only_the_same_text() {
    for (data, other) in
        [("12000", "12E3"), ("0E451234", "0E998877"), ("1.0", "1"), ("2026-01-31", "2026-01-31T00:00Z")]
    {
        let holds = |filter: String| matches(&filter, Some(data.as_bytes()), None, &tenant(data));
        for part in ["key", "header.tenant"] {
            assert!(holds(format!("{part}={data}")) && holds(format!("{part}!={other}")), "{part} {data}");
            assert!(!holds(format!("{part}={other}")), "{part} {data}");
            assert!(holds(format!("{part}>={other}")), "an order is that of the values: {part} {data}");
        }
    }
    assert!(matches("key=300", Some(&300_i64.to_be_bytes()), None, &[]));
}

#[test]
fn only_a_key_that_each_match_needs_is_named() {
    let only_key = |filter: &str| filter.parse::<Filter>().unwrap().only_key().map(<[u8]>::to_vec);
    assert_eq!(only_key(r#"value:x AND (key="a b")"#), Some(b"a b".to_vec()));
    for filter in ["key=a OR key=b", "NOT key=a", "key!=a", "key>=a", "key=null", "key.id=a", "key:a", ""] {
        assert_eq!(only_key(filter), None, "{filter}");
    }
}

#[test]
fn data_that_names_a_schema_is_never_judged_by_its_bytes_alone() {
    let data = (None, Some(&b"\0\0\0\0\x07abc"[..]));
    let value = thalweg_proto::v1::DecodedData {
        problem: "it names an unknown schema".to_owned(),
        schema_id: Some(7),
        ..Default::default()
    };
    let undecoded = DecodedRecord { key: None, value: Some(value) };
    for (filter, known) in [
        ("value.id=1", None),
        ("NOT value.id=1", None),
        ("NOT value!=x", None),
        ("header.tenant=small AND value.id=1", None),
        ("value.id=1 AND header.tenant=big", Some(Verdict::Miss)),
        ("value.id=1 OR header.tenant=small", Some(Verdict::Match)),
    ] {
        let parsed: Filter = filter.parse().unwrap();
        let headers = || tenant("small").into_iter();
        assert_eq!(parsed.judge_before_decoding(data, headers), known, "{filter}");
        match parsed.judge(data, Some(&undecoded), headers) {
            Verdict::Undecoded(_) => assert_eq!(known, None, "{filter}"),
            verdict => assert_eq!(Some(verdict), known, "{filter}"),
        }
    }
}

#[test]
fn a_search_refuses_only_what_is_nearly_certainly_a_mistake() {
    for filter in ["header.e=a or header.e=b", "value.kg>5 and key:a", "header.e='a'", "headers.e=a"] {
        assert!(filter.parse::<Filter>().is_err() && Filter::strict(filter).is_err(), "{filter}");
    }
    for filter in ["value=lock and key", "key=it's", r#"key="'a'""#, "text:headers.e=a", "a or key=b"] {
        assert!(filter.parse::<Filter>().is_ok(), "{filter}");
    }
}

#[test]
fn a_strict_filter_has_no_likely_mistakes() {
    for filter in [
        "tenant=small",
        "header.tenant=small OR big",
        "header.tenant: or key=none",
        "key=a||key=b",
        "key=a OR",
        "key=a AND ",
        "header.retry: AND",
        "key=a)",
        "key=",
        " ",
        "header.event<>scanned",
        "header.urgent or header.x=1",
        "header.event not = x",
        "header.event~=x",
        "value.items[0].sku=a",
        "key:a || key:b",
        "header.a:x && header.b=1",
        "header.a:x OR(key=b)",
        "header.a:x\nOR key=b",
        r#"key:"a" or key:"b""#,
        "header.event:'lost'",
        "header.event=delivered,lost",
        "key=order-*",
    ] {
        assert!(filter.parse::<Filter>().is_ok() && Filter::strict(filter).is_err(), "{filter}");
    }
    for filter in [
        "",
        r#"key="a or b" OR NOT (header.retry: AND text:"two words")"#,
        r#"key="order-*" OR header."a b"="x,y" OR key:"a || b""#,
        "value.total > 100 AND value.at>2026-01-31T13:00+01:00",
        "header.x-b3.id=a/b_c@zürich",
    ] {
        assert!(filter.parse::<Filter>().is_ok() && Filter::strict(filter).is_ok(), "{filter}");
    }
}

#[test]
fn quotes_around_the_whole_text_of_a_part_are_not_searched() {
    let found = [r#"value:"lost""#, r#"(value:"lost OR found") AND text:"(" "#];
    check("(lost OR found)", &found, &[r#""lost""#, r#"value:\"lost\""#]);
    check(r#"{"id":7}"#, &[r#"value:"id": 7"#], &[r#"value:"id": 8"#]);
}

#[test]
fn a_field_of_data_that_is_not_decoded_is_open() {
    let value = b"\0\0\0\0\x07abc";
    for filter in ["value.id=1", "NOT value.id=1"] {
        assert!(matches!(judge_value(value, filter), Verdict::Open(_)), "{filter}");
    }
    assert_eq!(judge_value(value, "value:abc"), Verdict::Match);
}

#[test]
fn a_tombstone_is_kept_if_the_deleted_value_might_have_matched() {
    let data = (Some(&b"u1"[..]), None);
    for (text, verdict) in [
        ("value.region=eu", Verdict::Match),
        ("NOT value.region=eu", Verdict::Match),
        ("value:eu AND text:eu AND key=u1", Verdict::Match),
        ("value.region=eu AND key=u2", Verdict::Miss),
        ("value.region=eu AND header.tenant=big", Verdict::Miss),
        ("value.region=eu AND value!=null", Verdict::Miss),
        ("NOT text:u1", Verdict::Miss),
    ] {
        let filter = Filter::strict(text).unwrap().keeping_tombstones();
        assert_eq!(filter.judge(data, None, std::iter::empty), verdict, "{text}");
        assert_eq!(filter.judge_before_decoding(data, std::iter::empty), Some(verdict), "{text}");
    }
}

#[test]
fn a_missing_field_is_named_only_if_no_record_can_match() {
    for (text, expected) in [
        ("value.typo=1", Some("value.typo=1")),
        ("key=a AND (value.typo:a OR value.typo.id>1)", Some("value.typo:a")),
        ("value.typo: AND value.typo=1", None),
        ("value.typo=1 OR header.a=b", None),
        ("NOT value.typo=1", None),
        ("NOT value.typo=1 AND value.typo.id=2", Some("value.typo.id=2")),
        ("key.typo=1 AND value.id=1", None),
    ] {
        let filter = Filter::strict(text).unwrap();
        let is_missing = |field: Field<'_>| matches!(field, Field::OfValue(path) if path[0] == "typo");
        assert_eq!(filter.impossible_condition(is_missing), expected, "{text}");
    }
}
