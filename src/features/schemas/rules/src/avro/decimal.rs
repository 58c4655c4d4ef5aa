//! [`Decimal`]: converts between the digits of a decimal and its bytes, which are a signed big-endian integer.

use num_bigint::BigInt;
use serde_json::Value;
use thalweg_json::number::Exact;

/// The most digits of a decimal on each side of its point. The conversion of more would take long.
const MAX_DIGITS: usize = 1_000;
/// The most bytes of a decimal. They have room for the digits on both sides.
const MAX_BYTES: usize = 1_000;

/// The logical type `decimal`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Decimal {
    /// The most digits.
    pub(super) precision: usize,
    /// The digits after the point.
    pub(super) scale: usize,
}

impl Decimal {
    /// Reads the logical type of a schema. By the specification, one that is not valid counts as none.
    pub(super) fn of(schema: &Value) -> Option<Decimal> {
        let count = |value: &Value| usize::try_from(value.as_u64()?).ok();
        let precision = count(&schema["precision"])?;
        let scale = schema.get("scale").map_or(Some(0), count)?;
        let is_valid = schema["logicalType"] == "decimal" && precision > 0 && scale <= precision;
        is_valid.then_some(Decimal { precision, scale })
    }

    /// The number that the bytes stand for. `None` if it has too many digits to be converted.
    pub(super) fn text(self, bytes: &[u8]) -> Option<String> {
        let unscaled = BigInt::from_signed_bytes_be(bytes);
        if self.scale > MAX_DIGITS || unscaled.bits() > 8 * MAX_BYTES as u64 {
            return None;
        }
        let sign = if unscaled < BigInt::ZERO { "-" } else { "" };
        let digits = format!("{:0>1$}", unscaled.magnitude().to_string(), self.scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - self.scale);
        let point = if fraction.is_empty() { "" } else { "." };
        Some(format!("{sign}{whole}{point}{fraction}"))
    }

    /// The fewest bytes for a number. `None` if it does not fit without rounding.
    pub(super) fn bytes(self, number: &str) -> Option<Vec<u8>> {
        let number = Exact::parse(number)?;
        if number.digits.is_empty() {
            return Some(vec![0]);
        }
        let len = self.scale.checked_add_signed(isize::try_from(number.point).ok()?)?;
        if len < number.digits.len() || len > self.precision.min(2 * MAX_DIGITS) {
            return None;
        }
        let sign = if number.is_negative { "-" } else { "" };
        let unscaled: BigInt = format!("{sign}{:0<len$}", number.digits).parse().ok()?;
        Some(unscaled.to_signed_bytes_be())
    }
}

/// The same decimal in `size` bytes. `None` if it needs more.
pub(super) fn padded(bytes: &[u8], size: usize) -> Option<Vec<u8>> {
    if size > MAX_BYTES {
        return None;
    }
    let is_negative = bytes.first().is_some_and(|first| first.cast_signed() < 0);
    let mut padded = vec![if is_negative { 0xff } else { 0 }; size.checked_sub(bytes.len())?];
    padded.extend_from_slice(bytes);
    Some(padded)
}
