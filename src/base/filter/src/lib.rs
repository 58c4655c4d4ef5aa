//! The filter for records: conditions on their text, key, value, headers and fields of JSON.
//!
//! It runs no scripts, and its time grows no faster than a record's size. `docs/reference/filter.md` has the syntax.
#![forbid(unsafe_code)]

mod compare;
mod condition;
mod expression;
mod field;
mod number;
mod outcome;
mod parse;
#[cfg(test)]
mod tests;
mod text;

use condition::{Condition, Data, Part};
use expression::{Decision, Expression};
use outcome::{Doubt, Outcome};
use parse::Rules;
use std::cell::Cell;
use thalweg_proto::v1::DecodedRecord;
use thalweg_types::batch::Header;

/// The longest filter, in bytes.
pub const MAX_BYTES: usize = 1_024;

const KEY_SCHEMA_HEADER: &[u8] = b"__key_schema_id";
const VALUE_SCHEMA_HEADER: &[u8] = b"__value_schema_id";

/// Why a text is no filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFilter(String);

/// Conditions on a record, joined by `AND`, `OR` and `NOT`. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    expression: Expression,
    /// See [`Filter::keeping_tombstones`].
    keeps_tombstones: bool,
}

/// A field that a condition names, with the path to it. A number in the path can select an element of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field<'a> {
    /// A field of the key.
    OfKey(&'a [String]),
    /// A field of the value.
    OfValue(&'a [String]),
}

/// What a filter says about a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It matches.
    Match,
    /// It does not match. No other record may be skipped silently.
    Miss,
    /// It might match if it decoded. The text says why it does not.
    Undecoded(String),
    /// It might match, but a condition has no answer, as with unlike types. The text says why, and is the same
    /// for all such records.
    Open(String),
}

impl Verdict {
    /// Why the filter cannot decide. A reader that does not get the record must be told.
    pub fn into_problem(self) -> Option<String> {
        match self {
            Verdict::Match | Verdict::Miss => None,
            Verdict::Undecoded(problem) | Verdict::Open(problem) => Some(problem),
        }
    }
}

impl std::str::FromStr for Filter {
    type Err = InvalidFilter;

    fn from_str(text: &str) -> Result<Filter, InvalidFilter> {
        parse::expression(text, Rules::Search).map(Filter::of).map_err(InvalidFilter)
    }
}

impl Filter {
    fn of(expression: Expression) -> Filter {
        Filter { expression, keeps_tombstones: false }
    }

    /// Parses a filter for a queue, a group or a program's reader, where nobody sees what a mistake skips. Each
    /// condition must name its part, and names and operands with spaces or unusual signs need quotes.
    pub fn strict(text: &str) -> Result<Filter, InvalidFilter> {
        parse::expression(text, Rules::Strict).map(Filter::of).map_err(InvalidFilter)
    }

    /// The same filter for a compacted topic. A record without a value matches if the value that it deletes might
    /// have matched, so that a reader learns of the deletion.
    #[must_use]
    pub fn keeping_tombstones(self) -> Filter {
        Filter { keeps_tombstones: true, ..self }
    }

    /// Whether the filter has no condition, so that all records match.
    pub fn is_empty(&self) -> bool {
        !self.expression.has(&|_| true)
    }

    /// Whether the filter only compares the key and headers, which takes about as long as reading them.
    pub fn is_quick(&self) -> bool {
        !self.expression.has(&|condition| !condition.is_quick())
    }

    /// Whether a condition looks at the key, and whether one looks at the value.
    pub fn parts(&self) -> [bool; 2] {
        [0, 1].map(|part| self.expression.has(&|condition| condition.parts()[part]))
    }

    /// The condition that keeps every record from matching, if records never have the fields for which `is_missing`
    /// returns `true`. A filter that asks whether a field exists expects records without it, so that field does not
    /// count.
    pub fn impossible_condition(&self, mut is_missing: impl FnMut(Field<'_>) -> bool) -> Option<&str> {
        let mut missing = self.expression.conditions();
        missing.retain(|condition| {
            let is_optional =
                self.expression.has(&|other| other.asks_for_presence() && other.part == condition.part);
            !is_optional && condition.field().is_some_and(&mut is_missing)
        });
        let first_needed = Cell::new(None);
        let decision = self.expression.decide(false, &|condition, is_negated| {
            let Some(found) = missing.iter().find(|one| std::ptr::eq(**one, condition)) else {
                return Outcome::Open(Doubt::Undecoded);
            };
            if !is_negated && first_needed.get().is_none() {
                first_needed.set(Some(found.text.as_str()));
            }
            Outcome::Fails
        });
        if matches!(decision, Decision::Known(false)) { first_needed.get() } else { None }
    }

    /// Whether a condition looks at a field. Data with a schema has fields only when it is decoded.
    pub fn names_field(&self) -> bool {
        self.expression.has(&Condition::names_field)
    }

    /// Whether a record must be decoded even for a reader that wants its bytes.
    pub fn needs_decoded_field<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        data: (Option<&[u8]>, Option<&[u8]>),
        headers: impl Fn() -> H,
    ) -> bool {
        self.expression.has(&|condition| condition.names_field() && needs_schema(condition, data, &headers))
    }

    /// The key that a record must have, unless its key is not [plain](is_plain_key).
    pub fn only_key(&self) -> Option<&[u8]> {
        self.expression.only_key()
    }

    /// Tests a record. Where its key or value has decoded, the JSON takes the place of the bytes. JSON that is only a
    /// string counts as its text.
    pub fn judge<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        data: (Option<&[u8]>, Option<&[u8]>),
        decoded: Option<&DecodedRecord>,
        headers: impl Fn() -> H,
    ) -> Verdict {
        self.judge_with_times(data, decoded, None, headers)
    }

    /// Like [`judge`](Self::judge). A comparison with a time that `decoded` leaves open looks at `with_iso_times`,
    /// which is the same record with its times as ISO 8601 text.
    pub fn judge_with_times<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        data: (Option<&[u8]>, Option<&[u8]>),
        decoded: Option<&DecodedRecord>,
        with_iso_times: Option<&DecodedRecord>,
        headers: impl Fn() -> H,
    ) -> Verdict {
        let [key, value] = Data::of_record(data, decoded);
        let problem = |condition: &Condition| {
            let decoded = decoded?;
            let parts = condition.parts();
            let undecoded = decoded.problem_in(parts).map(Verdict::Undecoded);
            undecoded.or_else(|| thalweg_json::ambiguity_in(decoded, parts).map(Verdict::Open))
        };
        let decision = self.expression.decide(false, &|condition, is_negated| {
            if decoded.is_none() && condition.names_field() && needs_schema(condition, data, &headers) {
                return Outcome::Open(Doubt::Undecoded);
            }
            let mut outcome = self.outcome(condition, is_negated, [&key, &value], &headers);
            if with_iso_times.is_some() && outcome.lacks_time() {
                let [key, value] = Data::of_record(data, with_iso_times);
                outcome = condition.outcome(&key, &value, &headers);
            }
            // Bytes that have not decoded can be a reason to take a record, but never to skip it.
            let is_against = outcome == Outcome::Fails || (is_negated && outcome == Outcome::Holds);
            if is_against && problem(condition).is_some() { Outcome::Open(Doubt::Undecoded) } else { outcome }
        });
        match decision {
            Decision::Open(condition, _) => problem(condition).unwrap_or_else(|| decision.verdict()),
            _ => decision.verdict(),
        }
    }

    /// Tests a record without schemas. `None` if the result may depend on a key or a value that names one.
    pub fn judge_before_decoding<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        headers: impl Fn() -> H,
    ) -> Option<Verdict> {
        let is_encoded = |condition: &Condition| needs_schema(condition, (key, value), &headers);
        let decision = self.expression.decide(false, &|condition, is_negated| match is_encoded(condition) {
            true => Outcome::Open(Doubt::Undecoded),
            false => self.outcome(condition, is_negated, [&Data::Bytes(key), &Data::Bytes(value)], &headers),
        });
        match decision {
            Decision::Open(..) if self.expression.has(&is_encoded) => None,
            _ => Some(decision.verdict()),
        }
    }

    /// The outcome of a condition. For a tombstone that is kept, the deleted value counts in favour of a match.
    fn outcome<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        condition: &Condition,
        is_negated: bool,
        [key, value]: [&Data<'_>; 2],
        headers: impl Fn() -> H,
    ) -> Outcome {
        let is_kept = self.keeps_tombstones && matches!(value, Data::Bytes(None));
        match &condition.part {
            Part::Value(_) if is_kept && !condition.asks_for_null() => Outcome::from(!is_negated),
            Part::Any if is_kept && !is_negated => Outcome::Holds,
            _ => condition.outcome(key, value, headers),
        }
    }
}

/// Whether a condition looks at a key or a value that names a schema.
fn needs_schema<'a, H: Iterator<Item = Header<'a>>>(
    condition: &Condition,
    (key, value): (Option<&[u8]>, Option<&[u8]>),
    headers: impl Fn() -> H,
) -> bool {
    let [reads_key, reads_value] = condition.parts();
    (reads_key && names_schema(key, KEY_SCHEMA_HEADER, headers()))
        || (reads_value && names_schema(value, VALUE_SCHEMA_HEADER, headers()))
}

/// Whether a key equals only the operand that has its bytes: it is text, and names no schema.
pub fn is_plain_key<'a>(key: &[u8], headers: impl Iterator<Item = Header<'a>>) -> bool {
    !is_binary(key) && !names_schema(Some(key), KEY_SCHEMA_HEADER, headers)
}

/// Whether data or its header begins with the id or the GUID of a schema, in the forms of Confluent's serializers.
fn names_schema<'a>(data: Option<&[u8]>, name: &[u8], headers: impl Iterator<Item = Header<'a>>) -> bool {
    let Some(data) = data else { return false };
    let header = headers.filter(|header| header.key == name).last().and_then(|header| header.value);
    match header.unwrap_or(data) {
        // No schema has the id 0.
        [0, 0, 0, 0, 0, ..] => false,
        [0, id @ ..] => id.len() >= size_of::<i32>(),
        [1, guid @ ..] => guid.len() >= size_of::<u128>(),
        _ => false,
    }
}

/// Whether people see these bytes as hexadecimal digits or as a number, and not as text. The control
/// characters from the bell on occur in text.
fn is_binary(data: &[u8]) -> bool {
    str::from_utf8(data).is_err() || data.iter().any(|byte| *byte < 7)
}
