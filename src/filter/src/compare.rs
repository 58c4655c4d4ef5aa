//! [`Comparison`]: tests such as `=` and `>`, for text, numbers and null.

use crate::is_binary;
use std::cmp::Ordering::{self, Equal, Greater, Less};
use thalweg_json::walk;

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
    operand: Operand,
}

#[derive(Debug, Clone)]
enum Operand {
    Null,
    Number(Number),
    Text(String),
}

/// Whole numbers are exact, so that large ids stay apart.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Whole(i128),
    Fraction(f64),
}

impl Number {
    /// A number as JSON writes it. So `007` and `1e3abc` are text.
    pub(crate) fn parse(text: &str) -> Option<Number> {
        let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
        if matches!(digits, [b'0', b'0'..=b'9', ..]) || !digits.first()?.is_ascii_digit() {
            return None;
        }
        match digits.iter().all(u8::is_ascii_digit) {
            true => text.parse().ok().map(Number::Whole),
            false => text.parse().ok().filter(|number: &f64| number.is_finite()).map(Number::Fraction),
        }
    }

    /// The order of binary data and this number. The data is a signed big-endian integer, as Kafka's serializers write
    /// it, or a floating-point number if this one has a point.
    pub(crate) fn order_of_binary(self, data: &[u8]) -> Option<Ordering> {
        match (self, data) {
            (Number::Whole(number), [first, rest @ ..]) if matches!(data.len(), 1 | 2 | 4 | 8) => {
                let first = i128::from(first.cast_signed());
                Some(rest.iter().fold(first, |high, byte| high << 8 | i128::from(*byte)).cmp(&number))
            }
            (Number::Fraction(number), &[a, b, c, d]) => {
                f32::from_be_bytes([a, b, c, d]).partial_cmp(&(number as f32))
            }
            (Number::Fraction(number), _) => f64::from_be_bytes(data.try_into().ok()?).partial_cmp(&number),
            _ => None,
        }
    }

    fn order(self, other: Number) -> Option<Ordering> {
        let rounded = |number| match number {
            Number::Whole(whole) => whole as f64,
            Number::Fraction(fraction) => fraction,
        };
        match (self, other) {
            (Number::Whole(one), Number::Whole(other)) => Some(one.cmp(&other)),
            _ => rounded(self).partial_cmp(&rounded(other)),
        }
    }
}

impl Comparison {
    /// A comparison with an operand that was in quotes.
    pub(crate) fn with_text(holds: Holds, text: String) -> Comparison {
        Comparison { holds, operand: Operand::Text(text) }
    }

    /// A comparison with `null`, a number, or other text.
    pub(crate) fn with_word(holds: Holds, word: &str) -> Comparison {
        let operand = match Number::parse(word) {
            Some(number) => Operand::Number(number),
            None if word == "null" => Operand::Null,
            None => Operand::Text(word.to_owned()),
        };
        Comparison { holds, operand }
    }

    /// Tests a whole key, value or header.
    pub(crate) fn holds_for_bytes(&self, data: Option<&[u8]>) -> bool {
        (self.holds)(match (&self.operand, data) {
            (Operand::Number(number), Some(data)) if is_binary(data) => number.order_of_binary(data),
            _ => self.order_of_text(data),
        })
    }

    /// Tests a field of JSON. An array passes if one of its elements does.
    pub(crate) fn holds_for_json(&self, json: &str) -> bool {
        if !json.starts_with('[') {
            return self.holds_for_element(json);
        }
        // The first element that passes ends the walk, as an error does.
        walk::elements(
            json,
            |element| if self.holds_for_element(element) { Err(String::new()) } else { Ok(()) },
        )
        .is_err()
    }

    fn holds_for_element(&self, json: &str) -> bool {
        let string = json.starts_with('"').then(|| serde_json::from_str::<String>(json).ok()).flatten();
        let text = string.as_deref().or(Some(json).filter(|json| *json != "null"));
        (self.holds)(self.order_of_text(text.map(str::as_bytes)))
    }

    fn order_of_text(&self, data: Option<&[u8]>) -> Option<Ordering> {
        match &self.operand {
            Operand::Null => data.is_none().then_some(Equal),
            Operand::Number(number) => Number::parse(str::from_utf8(data?).ok()?)?.order(*number),
            Operand::Text(text) => Some(data?.cmp(text.as_bytes())),
        }
    }
}
