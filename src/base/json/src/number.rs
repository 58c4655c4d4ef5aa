//! Reads numbers without a silent change of their value.

use std::cmp::Ordering;
use std::str::FromStr;

/// The `f32` or `f64` that is nearest to a number. `None` if it would be infinite, or if the number cannot have come from
/// an `f64`: it is too small, or a whole number with too many digits, such as an id.
pub fn nearest_float<F: FromStr + Into<f64> + Copy>(text: &str) -> Option<F> {
    let given = Exact::parse(text)?;
    let nearest: F = text.parse().ok()?;
    let wide: f64 = text.parse().ok()?;
    if f64::is_infinite(nearest.into()) || (wide == 0.0 && !given.digits.is_empty()) {
        return None;
    }
    if text.contains(['e', 'E']) || given.point < given.digits.len() as i64 {
        return Some(nearest);
    }
    // Programs print a large number with as few digits as identify it, or with all.
    let is_given = |printed: String| Exact::parse(&printed).as_ref() == Some(&given);
    let is_kept = is_given(wide.to_string()) || is_given(format!("{wide:.0}"));
    is_kept.then_some(nearest)
}

/// The number `0.DIGITS` times ten to the power of `point`. Equal numbers have equal fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Exact {
    /// Whether it is below zero.
    pub is_negative: bool,
    /// The digits, without zeros at either end. Zero has none.
    pub digits: String,
    /// The number of digits before the point.
    pub point: i64,
}

impl Exact {
    /// Parses a number of JSON. It also takes `007`, `7.` and `.7`.
    pub fn parse(text: &str) -> Option<Exact> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i64 = exponent.parse().ok()?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let has_only_digits = whole.bytes().chain(fraction.bytes()).all(|digit| digit.is_ascii_digit());
        if !has_only_digits || whole.len() + fraction.len() == 0 {
            return None;
        }
        let all = [whole, fraction].concat();
        let significant = all.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Exact::default());
        }
        Some(Exact {
            is_negative: text.starts_with('-'),
            digits: significant.trim_end_matches('0').to_owned(),
            point: exponent.checked_add(significant.len() as i64 - fraction.len() as i64)?,
        })
    }

    /// A key that sorts numbers by their distance from zero.
    fn magnitude(&self) -> (bool, i64, &str) {
        (!self.digits.is_empty(), self.point, &self.digits)
    }
}

impl Ord for Exact {
    fn cmp(&self, other: &Exact) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.magnitude().cmp(&other.magnitude()),
            (true, true) => other.magnitude().cmp(&self.magnitude()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }
}

impl PartialOrd for Exact {
    fn partial_cmp(&self, other: &Exact) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
