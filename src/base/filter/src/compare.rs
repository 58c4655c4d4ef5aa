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
    /// Whether text equals the operand only if it has the same bytes.
    is_exact: bool,
}

/// An operand in each form that it has.
#[derive(Debug, Clone)]
struct Operand {
    text: String,
    number: Option<Exact>,
    binary: Option<Number>,
    time: Option<IsoTime>,
    seconds: Option<Exact>,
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
        Comparison { holds, operand: Some(Box::new(operand)), is_exact: false }
    }

    /// A comparison with `null`, a number, a time, or other text.
    pub(crate) fn with_word(holds: Holds, word: &str) -> Comparison {
        let mut operand = Operand::new(word.to_owned());
        if exact(word).is_some() {
            operand.written_as = Type::Number;
        }
        Comparison { holds, operand: (word != "null").then(|| Box::new(operand)), is_exact: false }
    }

    /// The same comparison for a key or a header, in which `12E3` is not `12000`.
    pub(crate) fn of_identifier(self) -> Comparison {
        Comparison { is_exact: !needs_order(self.holds), ..self }
    }

    /// Whether the operand is null.
    pub(crate) fn is_with_null(&self) -> bool {
        self.operand.is_none()
    }

    /// The only text for which the comparison holds.
    pub(crate) fn only_text(&self) -> Option<&[u8]> {
        let operand = self.operand.as_ref()?;
        let is_equality = self.is_exact && (self.holds)(Some(Equal));
        is_equality.then_some(operand.text.as_bytes())
    }

    /// Tests a whole key, value or header.
    pub(crate) fn test_bytes(&self, data: Option<&[u8]>) -> Outcome {
        match self.is_exact {
            true => self.test(data, Operand::relate_exactly),
            false => self.test(data, Operand::relate_bytes),
        }
    }

    /// Tests a field of JSON. An array passes if one of its elements does.
    pub(crate) fn test_json(&self, json: &str, has_schema: bool) -> Outcome {
        let relate = |operand: &Operand, json: &str| match operand.relate_json(json) {
            // The text can be the name of this number in an enum.
            Relation::Different(Type::Text)
                if has_schema && operand.written_as == Type::Number && is_name(json) =>
            {
                Relation::Unknown(Type::Text)
            }
            relation => relation,
        };
        let test = |json: &str| self.test((json != "null").then_some(json), relate);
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
        let seconds = seconds(&text);
        let written_as =
            if seconds.is_some() { Type::Duration } else { time.map_or(Type::Text, type_of_time) };
        let number = Exact::parse(text.strip_prefix('+').unwrap_or(&text));
        Operand { number, binary: Number::parse(&text), time, seconds, written_as, text }
    }

    fn relate_exactly(&self, data: &[u8]) -> Relation {
        if self.written_as != Type::Text && is_binary(data) {
            return self.relate_bytes(data);
        }
        self.byte_by_byte(data)
    }

    fn relate_bytes(&self, data: &[u8]) -> Relation {
        match self.written_as {
            _ if !is_binary(data) => self.relate_text(&String::from_utf8_lossy(data)),
            Type::Text => self.byte_by_byte(data),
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
            None if self.time.is_some() || self.seconds.is_some() => Relation::Unknown(Type::Number),
            None => Relation::Different(Type::Number),
        }
    }

    fn relate_text(&self, data: &str) -> Relation {
        if self.written_as == Type::Text {
            return self.relate_as_text(data);
        }
        if let Some(data) = seconds(data) {
            let order = self.seconds.as_ref().map(|seconds| data.cmp(seconds));
            return order.map_or(Relation::Unknown(Type::Duration), Relation::Ordered);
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

    /// An operand such as `9:00` or `5m` is only text, but its bytes say nothing about the order of times.
    fn relate_as_text(&self, data: &str) -> Relation {
        if data == self.text || !self.text.starts_with(|first: char| first.is_ascii_digit()) {
            return self.byte_by_byte(data.as_bytes());
        }
        match IsoTime::parse(data) {
            Some(time) if !sorts_like_time(data, &self.text) => Relation::Different(type_of_time(time)),
            None if seconds(data).is_some() => Relation::Different(Type::Duration),
            _ => self.byte_by_byte(data.as_bytes()),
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

/// The number in a duration as Protobuf's JSON has it, such as `1.5s`.
fn seconds(text: &str) -> Option<Exact> {
    exact(text.strip_suffix('s')?)
}

/// Whether a string of JSON can be a symbol of an enum.
fn is_name(json: &str) -> bool {
    let text = json.trim_matches('"');
    text.starts_with(char::is_alphabetic) && text.chars().all(|one| one.is_alphanumeric() || one == '_')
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
