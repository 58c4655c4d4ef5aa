//! The pairs of types that Avro's rules resolve, although the reader gets other values than the writer has meant.

use super::decimal::Decimal;
use super::time::TimeType;
use super::types::{Kind, Logical, Type};
use num_bigint::BigInt;

/// The most digits of a number in an example.
const EXAMPLE_DIGITS: usize = 100;

/// The cause of a misreading, with an example. `None` if all values keep their meaning.
pub(super) fn misreading(reader: &Type, writer: &Type) -> Option<String> {
    match (reader.logical, writer.logical) {
        (Some(Logical::Decimal(read)), Some(Logical::Decimal(written))) => of_decimals(read, written),
        (Some(Logical::Decimal(read)), _) => Some(format!(
            "only the reader has a decimal, so the bytes of the text \"09\" are read as {}",
            number(read, 0x3039)
        )),
        (_, Some(Logical::Decimal(written))) => Some(format!(
            "only the writer has a decimal, so {} is read as the bytes of the text \"1\"",
            number(written, 0x31)
        )),
        (Some(Logical::Time(read)), Some(Logical::Time(written))) if read != written => {
            Some(of_times(read, written))
        }
        _ => of_promotion(&reader.kind, &writer.kind),
    }
}

fn of_decimals(read: Decimal, written: Decimal) -> Option<String> {
    if read.scale != written.scale {
        let unscaled = if written.precision < 4 { 1 } else { 1234 };
        return Some(format!(
            "the writer's scale is {} and the reader's {}, so {} is read as {}",
            written.scale,
            read.scale,
            number(written, unscaled),
            number(read, unscaled)
        ));
    }
    if read.precision >= written.precision {
        return None;
    }
    let cause =
        format!("the writer's precision is {} and the reader's {}", written.precision, read.precision);
    if read.precision > EXAMPLE_DIGITS {
        return Some(format!("{cause}, so long numbers can be rounded"));
    }
    let rounded = BigInt::from(10).pow(read.precision as u32);
    Some(format!("{cause}, so {} can be read as {}", number(written, &rounded + 1), number(read, rounded)))
}

/// The number that a decimal has with these digits.
fn number(of: Decimal, unscaled: impl Into<BigInt>) -> String {
    let unscaled = unscaled.into();
    let text = of.text(&unscaled.to_signed_bytes_be()).filter(|_| of.scale <= EXAMPLE_DIGITS);
    text.unwrap_or_else(|| format!("{unscaled}e-{}", of.scale))
}

fn of_times(read: TimeType, written: TimeType) -> String {
    let [meant, taken] = [written, read]
        .map(|time| time.text(written.example()).unwrap_or_else(|| "a time that is out of range".to_owned()));
    format!("the writer has {written} and the reader {read}, so {meant} is read as {taken}")
}

fn of_promotion(read: &Kind, written: &Kind) -> Option<String> {
    let example = match (read, written) {
        (Kind::Float, Kind::Int | Kind::Long) => "16777217 is read as 16777216",
        (Kind::Double, Kind::Long) => "9007199254740993 is read as 9007199254740992",
        (Kind::String, Kind::Bytes) => "the byte 0xff is read as the character U+FFFD",
        _ => return None,
    };
    Some(format!("the writer has {} and the reader {}, so {example}", written.keyword(), read.keyword()))
}
