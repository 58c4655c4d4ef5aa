//! [`Comparison`]: tests such as `=` and `>`, for text, numbers, times and null.

use crate::number::{Number, exact};
use crate::outcome::{Doubt, Outcome, Type};
use crate::{field, is_binary};
use std::cmp::Ordering::{self, Equal, Greater, Less};
use thalweg_json::number::Exact;
use thalweg_json::time::{IsoTime, TimeKind};

/// Whether a comparison holds for this order of data and operand. `None`: they differ, and have no order.
pub(crate) type Holds = fn(Option<Ordering>) -> bool;

/// The signs of the operators. The longer ones come first.
pub(crate) const OPERATORS: [(&str, Holds); 7] = [
    ("==", |order| order == Some(Equal)),
    ("!=", |order| order != Some(Equal)),
    ("<=", |order| order.is_some_and(Ordering::is_le)),
    (">=", |order| order.is_some_and(Ordering::is_ge)),
    ("=", |order| order == Some(Equal)),
    ("<", |order| order == Some(Less)),
    (">", |order| order == Some(Greater)),
];

/// An operator with its operand.
#[derive(Debug, Clone)]
pub(crate) struct Comparison {
    holds: Holds,
    /// `None` is null.
    operand: Option<Box<Operand>>,
}

/// An operand in each form that it has.
#[derive(Debug, Clone)]
struct Operand {
    text: String,
    number: Option<Exact>,
    binary: Option<Number>,
    time: Option<IsoTime>,
    /// What the user has written. `"7"`, `007` and `+7` are text, and count as numbers only beside a number of JSON.
    written_as: Type,
}

/// How data relates to an operand.
enum Relation {
    Ordered(Ordering),
    /// They differ, and neither is greater: one is null or NaN.
    Unordered,
    /// They differ, but data of this type might be greater or less.
    Different(Type),
    /// Data of this type might even mean the same.
    Unknown(Type),
}

impl Comparison {
    /// A comparison with an operand that was in quotes. It equals only the same text, even if it is a time.
    pub(crate) fn with_text(holds: Holds, text: String) -> Comparison {
        let mut operand = Operand::new(text);
        if !needs_order(holds) {
            operand.written_as = Type::Text;
        }
        Comparison { holds, operand: Some(Box::new(operand)) }
    }

    /// A comparison with `null`, a number, a time, or other text.
    pub(crate) fn with_word(holds: Holds, word: &str) -> Comparison {
        let mut operand = Operand::new(word.to_owned());
        if exact(word).is_some() {
            operand.written_as = Type::Number;
        }
        Comparison { holds, operand: (word != "null").then(|| Box::new(operand)) }
    }

    /// Tests a whole key, value or header.
    pub(crate) fn test_bytes(&self, data: Option<&[u8]>) -> Outcome {
        self.test(data, Operand::relate_bytes)
    }

    /// Tests a field of JSON. An array passes if one of its elements does.
    pub(crate) fn test_json(&self, json: &str) -> Outcome {
        let test = |json: &str| self.test((json != "null").then_some(json), Operand::relate_json);
        if json.starts_with('[') { field::in_array(json, None, test) } else { test(json) }
    }

    fn test<T>(&self, data: Option<T>, relate: impl Fn(&Operand, T) -> Relation) -> Outcome {
        let holds = self.holds;
        let (operand, data) = match (&self.operand, data) {
            (Some(operand), Some(data)) => (operand, data),
            (None, None) => return holds(Some(Equal)).into(),
            _ => return holds(None).into(),
        };
        match relate(operand, data) {
            Relation::Ordered(order) => holds(Some(order)).into(),
            Relation::Unordered => holds(None).into(),
            Relation::Different(_) if !needs_order(holds) => holds(None).into(),
            Relation::Different(data) | Relation::Unknown(data) => {
                Outcome::Open(Doubt::Unlike { data, operand: operand.written_as })
            }
        }
    }
}

impl Operand {
    fn new(text: String) -> Operand {
        let time = IsoTime::parse(&text);
        let written_as = time.map_or(Type::Text, type_of_time);
        let number = Exact::parse(text.strip_prefix('+').unwrap_or(&text));
        Operand { number, binary: Number::parse(&text), time, written_as, text }
    }

    fn relate_bytes(&self, data: &[u8]) -> Relation {
        match self.written_as {
            Type::Text => self.byte_by_byte(data),
            _ if !is_binary(data) => self.relate_text(&String::from_utf8_lossy(data)),
            Type::Number => {
                let order = self.binary.and_then(|number| number.order_of_binary(data));
                order.map_or(Relation::Different(Type::Binary), Relation::Ordered)
            }
            _ => Relation::Unknown(Type::Binary),
        }
    }

    fn relate_json(&self, json: &str) -> Relation {
        match json.chars().next() {
            Some('"') => self.relate_text(serde_json::from_str::<String>(json).as_deref().unwrap_or(json)),
            Some(bracket @ ('{' | '[')) if self.text.starts_with(bracket) => {
                self.byte_by_byte(json.as_bytes())
            }
            Some('{') => Relation::Unknown(Type::Object),
            Some('[') => Relation::Unknown(Type::Array),
            Some('t' | 'f') => self.relate_boolean(json),
            _ => exact(json).map_or(Relation::Unknown(Type::Number), |number| self.relate_number(&number)),
        }
    }

    fn relate_boolean(&self, json: &str) -> Relation {
        match self.text.as_str() {
            "true" | "false" => self.byte_by_byte(json.as_bytes()),
            "0" | "1" | "True" | "False" | "TRUE" | "FALSE" => Relation::Unknown(Type::Boolean),
            _ => Relation::Different(Type::Boolean),
        }
    }

    fn relate_number(&self, data: &Exact) -> Relation {
        match &self.number {
            Some(number) => Relation::Ordered(data.cmp(number)),
            // The unit of the number is not known.
            None if self.time.is_some() => Relation::Unknown(Type::Number),
            None => Relation::Different(Type::Number),
        }
    }

    fn relate_text(&self, data: &str) -> Relation {
        if self.written_as == Type::Text {
            return self.byte_by_byte(data.as_bytes());
        }
        if let Some(number) = exact(data) {
            return self.relate_number(&number);
        }
        if let Some(time) = IsoTime::parse(data) {
            return self.relate_time(time);
        }
        match (self.written_as, data) {
            (Type::Number, "Infinity") => Relation::Ordered(Greater),
            (Type::Number, "-Infinity") => Relation::Ordered(Less),
            (Type::Number, "NaN") => Relation::Unordered,
            (Type::Time, _) if sorts_like_time(data, &self.text) => self.byte_by_byte(data.as_bytes()),
            _ => Relation::Different(Type::Text),
        }
    }

    fn relate_time(&self, data: IsoTime) -> Relation {
        match self.time {
            Some(time) if type_of_time(data) == self.written_as => {
                Relation::Ordered(data.nanos.cmp(&time.nanos))
            }
            _ => Relation::Unknown(type_of_time(data)),
        }
    }

    fn byte_by_byte(&self, data: &[u8]) -> Relation {
        Relation::Ordered(data.cmp(self.text.as_bytes()))
    }
}

fn type_of_time(time: IsoTime) -> Type {
    if time.kind == TimeKind::TimeOfDay { Type::TimeOfDay } else { Type::Time }
}

/// Whether an operator needs more than to know if two values are equal.
fn needs_order(holds: Holds) -> bool {
    holds(Some(Less)) != holds(Some(Greater))
}

/// Whether a text such as `2026-01-31T12:00:00Z#7` begins in the layout of a time, so that their bytes are in order.
fn sorts_like_time(text: &str, time: &str) -> bool {
    let layout = |byte: u8| if byte.is_ascii_digit() { b'0' } else { byte };
    text.bytes().take(time.len()).map(layout).eq(time.bytes().map(layout))
}
