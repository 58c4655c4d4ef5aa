//! Reads an integer from JSON, for all formats.

use thalweg_json::number::Exact;

/// From here on, a number with a point or an exponent is not taken as an integer. Its writer has probably rounded it.
const FIRST_INEXACT_INTEGER: f64 = (1_u64 << 53) as f64;

/// Also takes forms such as `1e3` and `5.0`, if they are exactly an integer.
pub(crate) fn parse_integer(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    let nearest: f64 = text.parse().ok()?;
    let number = nearest as i128;
    let is_exact = Exact::parse(text)? == Exact::parse(&number.to_string())?;
    (is_exact && nearest.abs() < FIRST_INEXACT_INTEGER).then_some(number)
}
