//! Recognizes UTF-16 text, which cannot be divided into lines byte by byte.

/// The encoding that `iconv` needs, if the first bytes of a file are UTF-16 text, as Windows programs save
/// it. Its lines would be cut in the middle of a character.
pub fn utf16_encoding(bytes: &[u8]) -> Option<&'static str> {
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        // The byte order mark names the byte order. Only with this encoding does `iconv` remove the mark.
        return Some("UTF-16");
    }
    let start = &bytes[..bytes.len().min(1024)];
    let zeros = |first: usize| start.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let pairs = start.len() / 2;
    // Nearly every second byte of western text is zero, and no other.
    let are_high = |zeros: usize| pairs >= 4 && zeros * 10 >= pairs * 9;
    match (zeros(0), zeros(1)) {
        (0, high) if are_high(high) => Some("UTF-16LE"),
        (high, 0) if are_high(high) => Some("UTF-16BE"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_text_is_recognized() {
        let little = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let big = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
        assert_eq!(utf16_encoding(&little("\u{feff}hello")), Some("UTF-16"));
        assert_eq!(utf16_encoding(&big("\u{feff}hello")), Some("UTF-16"));
        assert_eq!(utf16_encoding(&little("hello, world\r\n")), Some("UTF-16LE"));
        assert_eq!(utf16_encoding(&big("hello, world\r\n")), Some("UTF-16BE"));
        for other in [
            &b"hello, world"[..],
            "gr\u{fc}n".as_bytes(),
            b"",
            b"\0\0\0\0\0\0\0\0\0\0",
            &[0, 1, 0, 0, 7, 0, 9, 9, 1, 2],
        ] {
            assert_eq!(utf16_encoding(other), None, "{other:?}");
        }
    }
}
