//! Numbers in a filter and in records.

use std::cmp::Ordering;
use thalweg_json::number::Exact;

/// A number as JSON writes it. So `007` and `1e3abc` are text.
pub(crate) fn exact(text: &str) -> Option<Exact> {
    match text.strip_prefix('-').unwrap_or(text).as_bytes() {
        [b'0', b'0'..=b'9', ..] => None,
        [b'0'..=b'9', ..] => Exact::parse(text),
        _ => None,
    }
}

/// A number that binary data can be.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Whole(i128),
    Fraction(f64),
}

impl Number {
    pub(crate) fn parse(text: &str) -> Option<Number> {
        exact(text)?;
        if text.contains(['.', 'e', 'E']) {
            text.parse().ok().filter(|number: &f64| number.is_finite()).map(Number::Fraction)
        } else {
            text.parse().ok().map(Number::Whole)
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
}
