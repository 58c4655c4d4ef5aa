//! The properties of the encoding that stored data relies on.

use super::*;
use proptest::prelude::*;
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Id([u8; 16]);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Pair(i8, u16);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Kind {
    Plain,
    Wrapped(Id),
    Tuple(Pair, Option<bool>),
    Fields { signed: i64, unsigned: u64 },
    Rare(Unit, (), char, u128, f64),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Value {
    kinds: Vec<Kind>,
    names: BTreeMap<String, Option<i32>>,
    last: u32,
}

fn values() -> impl Strategy<Value = Value> {
    let kind = prop_oneof![
        Just(Kind::Plain),
        any::<[u8; 16]>().prop_map(|id| Kind::Wrapped(Id(id))),
        any::<(i8, u16, Option<bool>)>().prop_map(|(a, b, flag)| Kind::Tuple(Pair(a, b), flag)),
        (any::<i64>(), any::<u64>(), 0..64)
            .prop_map(|(a, b, bits)| Kind::Fields { signed: a >> bits, unsigned: b >> bits }),
        any::<(char, u128)>().prop_map(|(letter, number)| Kind::Rare(Unit, (), letter, number, 0.5)),
    ];
    let names = prop::collection::btree_map(".{0,20}", any::<Option<i32>>(), 0..20);
    (prop::collection::vec(kind, 0..20), names, any::<u32>()).prop_map(|(kinds, names, last)| Value {
        kinds,
        names,
        last,
    })
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes, value);
    bytes
}

proptest! {
    #[test]
    fn a_written_value_is_read_and_a_part_of_it_is_refused(value in values(), cut: prop::sample::Index) {
        let bytes = [encoded(&value), vec![7]].concat();
        prop_assert_eq!(read(&bytes).ok(), Some((value, &[7][..])));
        prop_assert!(read::<Value>(&bytes[..cut.index(bytes.len() - 1)]).is_err());
    }

    #[test]
    fn unknown_fields_are_skipped(value in values()) {
        #[derive(Deserialize)]
        struct Older {
            last: u32,
        }
        prop_assert_eq!(read::<Older>(&encoded(&value)).unwrap().0.last, value.last);
    }

    #[test]
    fn changed_bytes_are_refused_or_give_a_value_that_can_be_stored(value in values(), at: prop::sample::Index, to: u8) {
        let mut bytes = encoded(&value);
        *at.get_mut(&mut bytes) = to;
        if let Ok((changed, _)) = read::<Value>(&bytes) {
            let stored = encoded(&changed);
            prop_assert_eq!(encoded(&read::<Value>(&stored).unwrap().0), stored);
        }
    }
}

#[test]
fn long_strings_lists_and_maps_are_read() {
    for length in [255, 256, 65_535, 65_536] {
        let value =
            ("x".repeat(length), vec![true; length], (0..length).zip(0_u32..).collect::<BTreeMap<_, _>>());
        assert!(read(&encoded(&value)).ok() == Some((value, &[][..])), "{length}");
    }
}

#[test]
fn values_that_do_not_fit_the_type_are_refused() {
    assert!(read::<u8>(&encoded(&256)).is_err());
    assert!(read::<u64>(&encoded(&-1)).is_err());
    assert!(read::<i64>(&encoded(&u64::MAX)).is_err());
    assert!(read::<Pair>(&encoded(&(1, 2, 3))).is_err());
    assert!(read::<Kind>(&encoded(&"Wrapped")).is_err());
    assert!(read::<Kind>(&encoded(&BTreeMap::from([("Plain", 1)]))).is_err());
}
