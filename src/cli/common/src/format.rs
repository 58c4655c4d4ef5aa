//! The format strings of `consume`, which are those of kcat.

use std::io::{self, Write};
use thalweg_types::batch::RecordView;

/// A parsed format string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Format(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeyLength,
    Value,
    ValueLength,
    Headers,
    Timestamp,
}

impl Format {
    /// Parses kcat's `-f`: `%t %p %o %k %K %s %S %h %T %%` and the escapes `\n \r \t \0 \\ \xNN`.
    pub fn parse(text: &str) -> Result<Format, String> {
        let mut parts = Vec::new();
        let mut literal = Vec::new();
        let mut rest = text.bytes();
        while let Some(byte) = rest.next() {
            match byte {
                b'%' => {
                    let part = match rest.next() {
                        Some(b'%') => {
                            literal.push(b'%');
                            continue;
                        }
                        Some(b't') => Part::Topic,
                        Some(b'p') => Part::Partition,
                        Some(b'o') => Part::Offset,
                        Some(b'k') => Part::Key,
                        Some(b'K') => Part::KeyLength,
                        Some(b's' | b'v') => Part::Value,
                        Some(b'S') => Part::ValueLength,
                        Some(b'h') => Part::Headers,
                        Some(b'T') => Part::Timestamp,
                        Some(other) => {
                            return Err(format!(
                                "%{} is not known: use %t %p %o %k %K %s %S %h %T or %%",
                                other as char
                            ));
                        }
                        None => return Err("the format ends in the middle of a % token".to_owned()),
                    };
                    if !literal.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut literal)));
                    }
                    parts.push(part);
                }
                b'\\' => literal.push(match rest.next() {
                    Some(b'n') => b'\n',
                    Some(b'r') => b'\r',
                    Some(b't') => b'\t',
                    Some(b'0') => 0,
                    Some(b'\\') => b'\\',
                    Some(b'x') => {
                        let digits = [rest.next(), rest.next()];
                        let hex: Option<Vec<u8>> = digits.into_iter().collect();
                        hex.and_then(|hex| u8::from_str_radix(std::str::from_utf8(&hex).ok()?, 16).ok())
                            .ok_or_else(|| "\\x needs two hexadecimal digits".to_owned())?
                    }
                    Some(other) => {
                        return Err(format!(
                            "\\{} is not known: use \\n \\r \\t \\0 \\\\ or \\xNN",
                            other as char
                        ));
                    }
                    None => return Err("the format ends in the middle of an escape".to_owned()),
                }),
                other => literal.push(other),
            }
        }
        if !literal.is_empty() {
            parts.push(Part::Text(literal));
        }
        Ok(Format(parts))
    }

    /// Writes one record. A null key or value prints nothing and has length -1.
    pub fn write(
        &self,
        out: &mut impl Write,
        topic: &str,
        partition: i32,
        record: &RecordView<'_>,
    ) -> io::Result<()> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |b| b.len() as i64);
        for part in &self.0 {
            match part {
                Part::Text(text) => out.write_all(text)?,
                Part::Topic => out.write_all(topic.as_bytes())?,
                Part::Partition => write!(out, "{partition}")?,
                Part::Offset => write!(out, "{}", record.offset)?,
                Part::Key => out.write_all(record.key.unwrap_or_default())?,
                Part::KeyLength => write!(out, "{}", length(record.key))?,
                Part::Value => out.write_all(record.value.unwrap_or_default())?,
                Part::ValueLength => write!(out, "{}", length(record.value))?,
                Part::Timestamp => write!(out, "{}", record.timestamp)?,
                Part::Headers => {
                    for (i, header) in record.headers.iter().enumerate() {
                        if i > 0 {
                            out.write_all(b",")?;
                        }
                        out.write_all(header.key)?;
                        out.write_all(b"=")?;
                        out.write_all(header.value.unwrap_or(b"NULL"))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Replaces the escapes `\n \r \t \0 \\ \xNN`. A backslash before anything else stays as it is.
pub fn unescape(text: &str) -> Result<Vec<u8>, std::convert::Infallible> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        let (byte, length) = match (first, after) {
            (b'\\', [b'n', ..]) => (b'\n', 2),
            (b'\\', [b'r', ..]) => (b'\r', 2),
            (b'\\', [b't', ..]) => (b'\t', 2),
            (b'\\', [b'0', ..]) => (0, 2),
            (b'\\', [b'\\', ..]) => (b'\\', 2),
            (b'\\', [b'x', high, low, ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                let digit = |byte: &u8| (*byte as char).to_digit(16).unwrap_or(0) as u8;
                (digit(high) * 16 + digit(low), 4)
            }
            _ => (*first, 1),
        };
        out.push(byte);
        rest = &rest[length..];
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_formats() {
        assert_eq!(Format::parse("a%%\\x41\\n").unwrap().0, [Part::Text(b"a%A\n".to_vec())]);
        assert_eq!(Format::parse("%t%p").unwrap().0, [Part::Topic, Part::Partition]);
        for bad in ["%", "%q", "\\", "\\q", "\\x4", "\\xzz"] {
            assert!(Format::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn escapes_are_replaced_and_other_backslashes_stay() {
        for (text, wanted) in [
            ("\\t", &b"\t"[..]),
            ("\\x1f|\\n", b"\x1f|\n"),
            (":", b":"),
            ("\\", b"\\"),
            ("\\\\", b"\\"),
            ("\\d\\xzz", b"\\d\\xzz"),
            ("", b""),
        ] {
            assert_eq!(unescape(text).unwrap(), wanted, "{text}");
        }
    }
}
