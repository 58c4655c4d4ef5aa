//! Decodes the text files that people give to the programs: settings, credentials, certificates and schemas.

use std::borrow::Cow;

/// A file is not text in a supported encoding. The message has no part of the file, which may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is neither UTF-8, nor UTF-16 with a byte-order mark (line {line})")]
pub struct TextError {
    line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell writes it. The mark is removed.
///
/// A NUL character is an error, because UTF-16 without the mark is often valid UTF-8 with such characters.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if !is_malformed && !text.contains('\0') {
        return Ok(text);
    }
    let valid_lines = text.lines().take_while(|line| !line.contains(['\0', char::REPLACEMENT_CHARACTER]));
    Err(TextError { line: valid_lines.count() + 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "one\r\ngr\u{fc}n \u{1f600} \u{fffd}";

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn the_byte_order_mark_names_the_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let little = utf16(&marked, u16::to_le_bytes);
        let big = utf16(&marked, u16::to_be_bytes);
        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode_text(bytes).unwrap(), TEXT);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_their_first_line() {
        let cases: [(&str, &[u8], usize); 5] = [
            ("UTF-16LE without a mark", &utf16("one\ntwo", u16::to_le_bytes), 1),
            ("UTF-16BE without a mark", &utf16("one\ntwo", u16::to_be_bytes), 1),
            ("UTF-32", b"\xff\xfe\0\0a\0\0\0", 1),
            ("UTF-16 that is cut off", b"\xff\xfea\0\n\0b", 2),
            ("Windows-1252", b"one\ngr\xfcn", 2),
        ];
        for (name, bytes, line) in cases {
            assert_eq!(decode_text(bytes), Err(TextError { line }), "{name}");
        }
    }
}
