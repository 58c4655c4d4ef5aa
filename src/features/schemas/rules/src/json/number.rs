//! [`Decimal`]: what JSON Schema does with exact numbers.

use num_bigint::BigUint;
use std::fmt;
use thalweg_json::number::Exact;

/// The most zeros that are printed in place of an exponent.
const MAX_ZEROS: i64 = 20;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Decimal(Exact);

impl Decimal {
    /// `None` if it is no number, or sums of its exponent could overflow.
    pub(super) fn of(text: &str) -> Option<Decimal> {
        Exact::parse(text).filter(|number| number.point.checked_mul(4).is_some()).map(Decimal)
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent() >= 0
    }

    pub(super) fn is_positive(&self) -> bool {
        !self.0.is_negative && !self.0.digits.is_empty()
    }

    pub(super) fn digit_count(&self) -> usize {
        self.0.digits.len()
    }

    /// The nearest floating-point number.
    pub(super) fn rounded(&self) -> f64 {
        self.to_string().parse().unwrap_or_default()
    }

    /// The steps that [`is_multiple_of`](Self::is_multiple_of) takes.
    pub(super) fn division_steps(&self, divisor: &Decimal) -> usize {
        8 + ((self.0.digits.len() + 5 * divisor.0.digits.len()) / 32).saturating_pow(2)
    }

    pub(super) fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        let Ok(own) = self.0.digits.parse::<BigUint>() else { return true };
        let Ok(other) = divisor.0.digits.parse::<BigUint>() else { return false };
        // Zeros only add the factors 2 and 5. The divisor has fewer than 4 of them for each digit.
        let zeros = (self.exponent() - divisor.exponent()).min(4 * divisor.0.digits.len() as i64);
        u32::try_from(zeros).is_ok_and(|zeros| own * BigUint::from(10_u8).pow(zeros) % other == BigUint::ZERO)
    }

    /// The power of ten that the last digit has.
    fn exponent(&self) -> i64 {
        self.0.point - self.0.digits.len() as i64
    }
}

/// Keys and the normal forms of schemas have this text, and the hashes of both count. So it must not change.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Exact { is_negative, ref digits, point } = self.0;
        let exponent = self.exponent();
        let sign = if is_negative { "-" } else { "" };
        let zeros = |count: i64| "0".repeat(count as usize);
        if digits.is_empty() {
            f.write_str("0")
        } else if exponent > MAX_ZEROS || point < -MAX_ZEROS {
            write!(f, "{sign}{digits}e{exponent}")
        } else if self.is_integer() {
            write!(f, "{sign}{digits}{}", zeros(exponent))
        } else if point > 0 {
            let (whole, fraction) = digits.split_at(point as usize);
            write!(f, "{sign}{whole}.{fraction}")
        } else {
            write!(f, "{sign}0.{}{digits}", zeros(-point))
        }
    }
}
