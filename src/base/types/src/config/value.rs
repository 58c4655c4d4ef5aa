//! The values of configuration keys: their types, limits, units and text forms.

use super::error::{ConfigError, echo};
use crate::group::GroupId;
use crate::limits::MAX_PARTITIONS_PER_TOPIC;
use crate::partitioner::MAX_FORMER_COUNTS;
use crate::successor::{MAX_SUCCESSOR_LEN, Successor};
use std::fmt;

/// The unit of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// The value is not a quantity.
    None,
    /// Bytes.
    Bytes,
    /// Milliseconds.
    Milliseconds,
    /// Records.
    Records,
    /// Replicas of a partition.
    Replicas,
    /// A fraction from 0 to 1.
    Ratio,
}

impl Unit {
    /// The unit's short name; empty for [`Unit::None`].
    pub const fn as_str(self) -> &'static str {
        match self {
            Unit::None => "",
            Unit::Bytes => "bytes",
            Unit::Milliseconds => "ms",
            Unit::Records => "records",
            Unit::Replicas => "replicas",
            Unit::Ratio => "ratio",
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The type and the allowed values of a key.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// An integer from `min` to `max` inclusive.
    Int {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
        /// The meaning of `-1`, if it has a special meaning. `-1` is then allowed in addition to the range.
        minus_one: Option<&'static str>,
    },
    /// A number from 0 to 1.
    Ratio,
    /// `true` or `false`.
    Bool,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// `cleanup.policy`: a list with `compact`, `delete`, both or neither.
    CleanupPolicy,
    /// `*`, or a list of `PARTITION:BROKER`.
    Replicas,
    /// A version of Kafka, such as `3.0-IV1`.
    Version,
    /// A list of the ids of queues, which may be empty.
    Queues,
    /// A list of numbers of partitions, which may be empty.
    Counts,
    /// A [`Successor`], or nothing.
    Successor,
}

/// The allowed values of a key, as text for a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allowed(String);

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A validated value. Its [`fmt::Display`] is the normalized text form, which is stored and shown.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Int(i64),
    Ratio(f64),
    Bool(bool),
    Word(&'static str),
    Text(String),
    Queues(Vec<GroupId>),
    Counts(Vec<usize>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Int(number) => number.fmt(f),
            Value::Ratio(number) => number.fmt(f),
            Value::Bool(flag) => flag.fmt(f),
            Value::Word(word) => f.write_str(word),
            Value::Text(text) => f.write_str(text),
            Value::Queues(ids) => f.write_str(&Vec::from_iter(ids.iter().map(GroupId::as_str)).join(",")),
            Value::Counts(counts) => {
                f.write_str(&Vec::from_iter(counts.iter().map(usize::to_string)).join(","))
            }
        }
    }
}

/// The maximum length of a value other than a [`Successor`], in bytes. Longer values are refused without parsing.
pub const MAX_VALUE_LEN: usize = 1024;

/// The most ids in a list of queues.
const MAX_QUEUES: usize = 16;

impl Kind {
    /// The allowed values, as the end of a sentence.
    pub fn allowed(self, unit: Unit) -> Allowed {
        Allowed(match self {
            Kind::Int { min, max, minus_one } => {
                let what = match unit {
                    Unit::None | Unit::Ratio => "a whole number".to_owned(),
                    Unit::Milliseconds => {
                        "a whole number of milliseconds (or with a unit, such as 7d)".to_owned()
                    }
                    Unit::Bytes => "a whole number of bytes (or with a unit, such as 64MiB)".to_owned(),
                    unit => format!("a whole number of {unit}"),
                };
                let range = match max {
                    _ if min == i64::MIN => what,
                    i64::MAX => format!("{what}, {min} or more"),
                    max => format!("{what} from {min} to {max}"),
                };
                match minus_one {
                    Some(meaning) => format!("{range}, or -1 for {meaning}"),
                    None => range,
                }
            }
            Kind::Ratio => "a number from 0 to 1".to_owned(),
            Kind::Bool => "\"true\" or \"false\"".to_owned(),
            Kind::Choice(words) => format!("one of {}", words.join(", ")),
            Kind::CleanupPolicy => "a list of compact, delete".to_owned(),
            Kind::Replicas => "\"*\" or a list of PARTITION:BROKER".to_owned(),
            Kind::Queues => format!("up to {MAX_QUEUES} ids of queues, separated by commas"),
            Kind::Counts => format!("up to {MAX_FORMER_COUNTS} numbers of partitions, separated by commas"),
            Kind::Version => "a version, such as 3.0-IV1".to_owned(),
            Kind::Successor => "empty, or CLUSTER-ID/TOPIC-ID/MILLISECONDS".to_owned(),
        })
    }

    /// Parses a value of `key`. Surrounding whitespace is ignored, as in Kafka.
    pub(crate) fn parse(self, key: &'static str, unit: Unit, given: &str) -> Result<Value, ConfigError> {
        let text = given.trim();
        let max_len = if matches!(self, Kind::Successor) { MAX_SUCCESSOR_LEN } else { MAX_VALUE_LEN };
        let value = match self {
            _ if given.len() > max_len => None,
            Kind::Int { min, max, minus_one } => text
                .parse()
                .ok()
                .filter(|number| (min..=max).contains(number) || (*number == -1 && minus_one.is_some()))
                .map(Value::Int),
            Kind::Ratio => {
                text.parse().ok().filter(|number| (0.0..=1.0).contains(number)).map(|number: f64| {
                    // `-0` is in the range, but would be stored as "-0".
                    Value::Ratio(number.abs())
                })
            }
            Kind::Bool if text.eq_ignore_ascii_case("true") => Some(Value::Bool(true)),
            Kind::Bool if text.eq_ignore_ascii_case("false") => Some(Value::Bool(false)),
            Kind::Bool => None,
            Kind::Choice(words) => words.iter().find(|word| **word == text).map(|word| Value::Word(word)),
            Kind::CleanupPolicy => cleanup_policy(text),
            Kind::Replicas => is_replica_list(text).then(|| Value::Text(text.to_owned())),
            Kind::Queues => queue_list(text),
            Kind::Counts => count_list(text),
            Kind::Successor => {
                (text.is_empty() || Successor::parse(text).is_some()).then(|| Value::Text(text.to_owned()))
            }
            Kind::Version => is_version(text).then(|| Value::Text(text.to_owned())),
        };
        value.ok_or_else(|| ConfigError::IllegalValue {
            key,
            given: echo(given),
            allowed: self.allowed(unit),
        })
    }
}

fn is_number(text: &str) -> bool {
    text.parse::<u32>().is_ok()
}

fn is_replica_list(text: &str) -> bool {
    let is_replica =
        |one: &str| one.trim().split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b));
    matches!(text, "" | "*") || text.split(',').all(is_replica)
}

fn queue_list(text: &str) -> Option<Value> {
    let mut ids = Vec::new();
    for name in text.split(',').filter(|_| !text.is_empty()) {
        let id = GroupId::of_any_protocol(name.trim()).ok()?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    (ids.len() <= MAX_QUEUES).then_some(Value::Queues(ids))
}

fn count_list(text: &str) -> Option<Value> {
    let mut counts = Vec::new();
    for number in text.split_terminator(',') {
        let count = number.trim().parse().ok()?;
        if !(1..=MAX_PARTITIONS_PER_TOPIC).contains(&count) {
            return None;
        }
        counts.push(count);
    }
    (counts.len() <= MAX_FORMER_COUNTS).then_some(Value::Counts(counts))
}

fn is_version(text: &str) -> bool {
    text.replacen("-IV", ".", 1).split('.').all(is_number)
}

/// Normalizes the policy: no duplicates, `compact` first.
fn cleanup_policy(text: &str) -> Option<Value> {
    let (mut compact, mut delete) = (false, false);
    for word in text.split(',').filter(|_| !text.is_empty()) {
        match word.trim() {
            "compact" => compact = true,
            "delete" => delete = true,
            _ => return None,
        }
    }
    Some(Value::Word(match (compact, delete) {
        (true, true) => "compact,delete",
        (true, false) => "compact",
        (false, true) => "delete",
        (false, false) => "",
    }))
}
