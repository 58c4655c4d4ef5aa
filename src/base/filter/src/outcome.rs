//! [`Outcome`]: the result of a condition, which can be open.

use std::fmt;

/// The result of a condition. In this order, "or" is the maximum of two results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Fails,
    /// Either answer could be wrong.
    Open(Doubt),
    Holds,
}

/// Why a condition is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// It compares types that cannot be compared.
    Unlike { data: Type, operand: Type },
    /// Its field may be in a Protobuf `Any` that decoding has left as bytes.
    UnreadAny,
    /// Its field may be deeper in the JSON than the filter looks.
    TooDeep,
    /// Its field may be in data that begins like JSON, but does not parse.
    InvalidJson,
    /// It looks at a key or a value that is not decoded with its schema.
    Undecoded,
}

/// The type of one side of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Type {
    Boolean,
    Number,
    Text,
    Time,
    TimeOfDay,
    Duration,
    Binary,
    Object,
    Array,
}

impl From<bool> for Outcome {
    fn from(holds: bool) -> Outcome {
        if holds { Outcome::Holds } else { Outcome::Fails }
    }
}

impl Outcome {
    /// Whether it is open because the operand is a time, and the data is none.
    pub(crate) fn lacks_time(self) -> bool {
        matches!(self, Outcome::Open(Doubt::Unlike { operand: Type::Time | Type::TimeOfDay, .. }))
    }

    /// The result if one of two tests is enough. The other one runs only if it can matter.
    pub(crate) fn or(self, other: impl FnOnce() -> Outcome) -> Outcome {
        if self == Outcome::Holds { self } else { self.max(other()) }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (data, operand) = match *self {
            Doubt::Unlike { data, operand } => (data, operand),
            Doubt::UnreadAny => {
                return f.write_str("looks into an Any whose type the schema does not import");
            }
            Doubt::TooDeep => return f.write_str("looks into JSON with too many levels"),
            Doubt::InvalidJson => return f.write_str("looks into JSON that is not valid"),
            Doubt::Undecoded => return f.write_str("looks at data that is not decoded"),
        };
        write!(f, "compares {} in the record with {}", data.name(), operand.name())?;
        f.write_str(match (data, operand) {
            (Type::Number, Type::Time | Type::TimeOfDay) => {
                "; give a number. A search can also decode a schema's times as ISO times (--iso-times, iso_times)"
            }
            (Type::Time, _) => "; give a time such as 2026-01-31T12:00:00Z",
            (Type::TimeOfDay, _) => "; give a time such as 09:30",
            (Type::Duration, _) => "; give seconds such as 1.5s",
            (Type::Text, Type::Number) => {
                "; put the number in quotes to compare text, or give an enum's symbol"
            }
            (Type::Object, _) => "; name a field of the object",
            _ => "",
        })
    }
}

impl Type {
    fn name(self) -> &'static str {
        match self {
            Type::Boolean => "a boolean",
            Type::Number => "a number",
            Type::Text => "text",
            Type::Time => "a time",
            Type::TimeOfDay => "a time of day",
            Type::Duration => "a duration",
            Type::Binary => "binary data",
            Type::Object => "an object",
            Type::Array => "an array",
        }
    }
}
