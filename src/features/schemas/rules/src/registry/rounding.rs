//! How releases up to 0.10 have read the numbers in a schema. Their hashes of stored schemas depend on it.

use crate::json_text;
use std::borrow::Cow;
use thalweg_json::number::Exact;

/// The JSON with the numbers that those releases have seen in it. `None` if they have read all of them exactly.
pub(super) fn rounded_json(text: &str) -> Option<String> {
    let (_, compact) = json_text::parse(text.trim_start_matches('\u{feff}')).ok()?;
    let tokens =
        json_text::tokens(&compact).map(|token| rounded_number(token).map_or(Cow::from(token), Cow::from));
    let rounded = String::from_iter(tokens);
    (rounded != compact).then_some(rounded)
}

fn rounded_number(token: &str) -> Option<String> {
    let exact = Exact::parse(token)?;
    if token.parse::<u64>().is_ok() || token.parse::<i64>().is_ok() {
        return None;
    }
    let magnitude = approximate(token.trim_start_matches('-'))?;
    let number = if token.starts_with('-') { -magnitude } else { magnitude };
    let rounded = serde_json::Number::from_f64(number)?.to_string();
    (Exact::parse(&rounded)? != exact).then_some(rounded)
}

/// Takes the digits that fit in 64 bits, and scales them in floating point, which rounds up to three times.
fn approximate(unsigned: &str) -> Option<f64> {
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = 0;
    let dropped = whole.len() - append_digits(&mut digits, whole);
    let decimals = append_digits(&mut digits, fraction);
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + dropped as i64 - decimals as i64;
    let power = |exponent: i64| format!("1e{exponent}").parse::<f64>().ok();
    Some(match exponent {
        0.. => digits as f64 * power(exponent)?,
        -308..0 => digits as f64 / power(-exponent)?,
        _ => digits as f64 / 1e308 / power(-exponent - 308)?,
    })
}

/// Returns how many of the digits fit.
fn append_digits(number: &mut u64, digits: &str) -> usize {
    for (count, digit) in digits.bytes().enumerate() {
        match number.checked_mul(10).and_then(|tens| tens.checked_add(u64::from(digit - b'0'))) {
            Some(longer) => *number = longer,
            None => return count,
        }
    }
    digits.len()
}
