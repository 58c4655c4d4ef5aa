//! Finds markers in answers. A marker is `SECRET_kind_`, and its kind tells where in the data it was put.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use std::collections::BTreeSet;
use thalweg_types::batch::{BatchHeader, HEADER_LEN, MAGIC, ProducerStamp};
use thalweg_types::compression::Compression;

const PREFIX: &str = "SECRET_";
/// The position of the format's version in a record batch.
const MAGIC_AT: usize = 16;
/// How many encodings inside each other are removed.
const MAX_DEPTH: usize = 2;
const MAX_INFLATED_BYTES: usize = 16 << 20;

/// The kinds of the markers in some bytes, also inside of base64, hex and compressed record batches.
pub fn find(bytes: &[u8]) -> BTreeSet<String> {
    let mut kinds = BTreeSet::new();
    collect(bytes, MAX_DEPTH, &mut kinds);
    kinds
}

fn collect(bytes: &[u8], depth: usize, kinds: &mut BTreeSet<String>) {
    let text = String::from_utf8_lossy(bytes);
    for rest in text.split(PREFIX).skip(1) {
        kinds.insert(rest.chars().take_while(char::is_ascii_lowercase).collect());
    }
    if depth > 0 {
        for decoded in [from_base64(&text), from_hex(&text), from_batches(bytes)] {
            collect(&decoded, depth - 1, kinds);
        }
    }
}

/// Decodes each word that could be base64. The encoded part can begin anywhere in the word.
fn from_base64(text: &str) -> Vec<u8> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"+/-_".contains(letter));
    let mut decoded = Vec::new();
    for word in words.filter(|word| word.len() > PREFIX.len()) {
        let padded = word.replace('-', "+").replace('_', "/") + "AAA";
        for start in 0..4 {
            let rest = &padded[start..];
            STANDARD.decode_vec(&rest[..rest.len() / 4 * 4], &mut decoded).unwrap();
        }
    }
    decoded
}

/// The same for hex.
fn from_hex(text: &str) -> Vec<u8> {
    let words = text.split(|letter: char| !letter.is_ascii_hexdigit());
    let mut decoded = Vec::new();
    for word in words.filter(|word| word.len() > PREFIX.len()) {
        for start in 0..2 {
            let pairs = (start..word.len() - 1).step_by(2).map(|at| &word[at..at + 2]);
            decoded.extend(pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()));
        }
    }
    decoded
}

/// The records of the compressed batches at any position.
fn from_batches(bytes: &[u8]) -> Vec<u8> {
    let inflate = |start: usize| {
        let header = BatchHeader::parse(&bytes[start..]).ok()?;
        let compression = header.attributes.compression().ok().filter(|kind| *kind != Compression::None)?;
        let body = bytes[start..].get(HEADER_LEN..header.size())?;
        let mut records = Vec::new();
        compression.inflate(body, &mut records, MAX_INFLATED_BYTES).ok()?;
        Some(records)
    };
    let starts = 0..bytes.len().saturating_sub(HEADER_LEN);
    starts
        .filter(|start| bytes[start + MAGIC_AT].cast_signed() == MAGIC)
        .filter_map(inflate)
        .flatten()
        .collect()
}

#[test]
fn markers_are_found_in_each_encoding() {
    // With the repeated parts, no codec leaves the marker as it is.
    let value = "SECRET-CRET_value ".repeat(20) + "SECRET_value_" + &" ".repeat(50);
    for compression in Compression::ALL {
        let batch = crate::harness::batch_of(compression, ProducerStamp::NONE, &[value.as_bytes()]);
        let hex = String::from_iter(batch.iter().map(|byte| format!("{byte:02x}")));
        for encoded in
            [batch.clone(), STANDARD.encode(&batch).into(), URL_SAFE.encode(&batch).into(), hex.into()]
        {
            for before in ["", "a", "ab", "abc"] {
                let found = find(&[before.as_bytes(), &encoded].concat());
                assert!(found.contains("value"), "{compression:?} after {before:?}: {encoded:?}");
            }
        }
    }
    assert!(find(b"pay-wages has no SECRET").is_empty());
}
