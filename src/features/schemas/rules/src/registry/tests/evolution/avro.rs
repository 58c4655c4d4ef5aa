//! Histories of one Avro field, which changes its type, name and default, disappears and returns.

use super::*;
use crate::avro::{BytesForm, Codec};
use crate::data::{Part, Steps, Times, zigzag};
use proptest::prelude::*;
use proptest::sample::select;
use thalweg_json::number::Exact;

/// A primitive type, with the attributes of its logical type.
#[derive(Debug, Clone, Copy)]
struct Type(&'static str, &'static str);

/// The types of each list can become each other by Avro's rules.
const FAMILIES: [&[Type]; 2] = [
    &[
        Type("int", ""),
        Type("long", ""),
        Type("float", ""),
        Type("double", ""),
        Type("int", r#","logicalType":"date""#),
        Type("int", r#","logicalType":"time-millis""#),
        Type("long", r#","logicalType":"time-micros""#),
        Type("long", r#","logicalType":"timestamp-millis""#),
        Type("long", r#","logicalType":"timestamp-micros""#),
        Type("long", r#","logicalType":"local-timestamp-millis""#),
    ],
    &[
        Type("string", ""),
        Type("bytes", ""),
        Type("bytes", r#","logicalType":"decimal","precision":4,"scale":2"#),
        Type("bytes", r#","logicalType":"decimal","precision":9,"scale":2"#),
        Type("bytes", r#","logicalType":"decimal","precision":9,"scale":4"#),
    ],
];

/// Each type writes those that it can hold.
const VALUES: [&str; 8] =
    ["-1", "1000", "16777217", "9007199254740993", "0.5", "12345.75", r#""abcd""#, r#""/w==""#];

impl Type {
    fn schema(self) -> String {
        format!(r#"{{"type":"{}"{}}}"#, self.0, self.1)
    }

    fn codec(self) -> Codec {
        Codec::of(&record("R", &format!(r#"{{"name":"v","type":{}}}"#, self.schema())).text, &[]).unwrap()
    }

    fn encode(self, value: &str) -> Option<Vec<u8>> {
        let mut data = Vec::new();
        let json = format!(r#"{{"v":{value}}}"#);
        self.codec().encode(Part::Value, &json, BytesForm::Base64, &mut Steps::default(), &mut data).ok()?;
        Some(data)
    }

    /// The value as JSON.
    fn decode(self, data: &[u8], times: Times) -> Option<String> {
        let json = self.codec().decode(data, times, &mut Steps::default()).ok()?;
        Some(json.strip_prefix(r#"{"v":"#)?.strip_suffix('}')?.to_owned())
    }
}

/// The data after the promotions of Avro's specification. `None` if a reader fails.
fn promoted(writer: Type, reader: Type, data: &[u8]) -> Option<Vec<u8>> {
    let whole = || zigzag(&mut &*data).unwrap();
    Some(match (writer.0, reader.0) {
        ("int" | "long", "float") => (whole() as f32).to_le_bytes().into(),
        ("int" | "long", "double") => (whole() as f64).to_le_bytes().into(),
        ("float", "double") => f64::from(f32::from_le_bytes(data.try_into().unwrap())).to_le_bytes().into(),
        ("int", "long") | ("string", "bytes") | ("bytes", "string") => data.into(),
        (written, read) if written == read => data.into(),
        _ => return None,
    })
}

fn assert_keeps_values(writer: Type, reader: Type) {
    let is_time = matches!(reader.0, "int" | "long") && !reader.1.is_empty();
    let is_plain = writer.1.is_empty() && (writer.0 == "int" || writer.0 == reader.0);
    assert!(!(is_plain && is_time), "{writer:?} was never {reader:?}");
    // A time and a plain number agree on the number. Two times must agree on the time.
    let times = if writer.1.is_empty() || reader.1.is_empty() { Times::Plain } else { Times::Iso };
    for data in VALUES.iter().filter_map(|value| writer.encode(value)) {
        let Some(resolved) = promoted(writer, reader, &data) else { continue };
        let meant = writer.decode(&data, times).unwrap();
        let read =
            reader.decode(&resolved, times).unwrap_or_else(|| panic!("{reader:?} cannot show {meant}"));
        let is_same = match (writer, reader) {
            (Type("string", _), Type("bytes", "")) => resolved == data,
            (Type("float", _), _) => meant.parse::<f32>().map(f64::from) == read.parse() || meant == read,
            _ => {
                meant == read || Exact::parse(&meant).is_some_and(|meant| Some(meant) == Exact::parse(&read))
            }
        };
        assert!(is_same, "{meant} of {writer:?} is read as {read} by {reader:?}");
        assert!(reader.encode(&read).is_some(), "{reader:?} would round {meant} of {writer:?}");
    }
}

/// The types of the field in a series of schemas. `None`: the schema lacks it.
fn series() -> impl Strategy<Value = Vec<Option<Type>>> {
    select(&FAMILIES[..])
        .prop_flat_map(|family| prop::collection::vec(prop::option::weighted(0.8, select(family)), 6))
}

/// A field whose type is an enum with the default `OK`.
#[derive(Debug, Clone)]
struct EnumField {
    name: &'static str,
    aliases: Vec<&'static str>,
    default: &'static str,
    /// Besides `OK` and `NONE`.
    symbols: Vec<&'static str>,
}

impl EnumField {
    fn schema(&self) -> v1::Schema {
        let EnumField { name, aliases, default, symbols } = self;
        let symbols = [&["OK", "NONE"][..], &symbols[..]].concat();
        let of = format!(r#"{{"type":"enum","name":"E","symbols":{symbols:?},"default":"OK"}}"#);
        record(
            "R",
            &format!(r#"{{"name":"{name}","aliases":{aliases:?},"default":"{default}","type":{of}}}"#),
        )
    }

    fn stands_for(&self, other: &EnumField) -> bool {
        self.name == other.name || self.aliases.contains(&other.name)
    }

    /// What a reader with this field gets for a writer's symbol, by Avro's specification.
    fn read(&self, writer: &EnumField, symbol: &'static str) -> &'static str {
        match (self.stands_for(writer), self.symbols.contains(&symbol)) {
            (true, true) => symbol,
            (true, false) => "OK",
            (false, _) => self.default,
        }
    }
}

fn enum_fields() -> impl Strategy<Value = EnumField> {
    let names = ["a", "b", "c"];
    let some = |all: &[&'static str]| prop::sample::subsequence(all.to_vec(), 0..=all.len());
    (select(names.to_vec()), some(&names), select(vec!["OK", "NONE"]), some(&["X", "Y"])).prop_map(
        |(name, mut aliases, default, symbols)| {
            aliases.retain(|alias| *alias != name);
            EnumField { name, aliases, default, symbols }
        },
    )
}

proptest! {
    #![proptest_config(seeded(250))]

    #[test]
    fn a_field_keeps_its_values_through_renames(
        level in select(&LEVELS[..]),
        fields in prop::collection::vec(enum_fields(), 8),
    ) {
        let mut history = History::new(level);
        for field in fields {
            history.offer(field.clone(), field.schema());
        }
        for (writer, reader) in history.pairs() {
            if reader < writer {
                let [older, newer] = [reader, writer].map(|index| &history.versions[index]);
                assert!(older.stands_for(newer) || !newer.stands_for(older), "{older:?} misses {newer:?}");
                continue;
            }
            let [writer, previous, reader] = [writer, reader - 1, reader].map(|index| &history.versions[index]);
            for &symbol in &writer.symbols {
                if reader.stands_for(writer) {
                    assert_eq!(reader.read(writer, symbol), symbol);
                } else if reader.stands_for(previous) {
                    assert_eq!(reader.read(writer, symbol), previous.read(writer, symbol));
                }
            }
        }
    }

    #[test]
    fn a_branch_is_never_read_as_its_namesake(
        level in select(&LEVELS[..]),
        unions in prop::collection::vec(prop::sample::subsequence(vec!["a.P", "b.P", "c.P"], 1..=3), 4),
    ) {
        let mut history = History::new(level);
        for names in unions {
            let branches = Vec::from_iter(names.iter().map(|name| record(name, "").text)).join(",");
            history.offer(names, record("R", &format!(r#"{{"name":"v","type":[{branches}]}}"#)));
        }
        for (writer, reader) in history.pairs() {
            let [written, known] = [writer, reader].map(|index| &history.versions[index]);
            // A single type can move to another namespace.
            let keeps_all = written.iter().all(|name| known.contains(name));
            assert!(keeps_all || written.len() == 1, "{known:?} reads {written:?}");
        }
    }

    #[test]
    fn no_accepted_version_changes_a_value(level in select(&LEVELS[..]), types in series()) {
        let mut history = History::new(level);
        for of in types {
            let field = of.map(|of| format!(r#"{{"name":"v","type":["null",{}],"default":null}}"#, of.schema()));
            history.offer(of, record("R", &field.unwrap_or_default()));
        }
        for (writer, reader) in history.pairs() {
            if let Some((writer, reader)) = history.versions[writer].zip(history.versions[reader]) {
                assert_keeps_values(writer, reader);
            }
        }
    }
}
