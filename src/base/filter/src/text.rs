//! [`Text`]: finds what a person has typed, in each form in which a record may store it.
//!
//! The typed text and the data are brought into one form, and then compared. So the time is linear for any text.

use crate::is_binary;
use crate::number::Number;
use memchr::memmem::Finder;
use std::cmp::Ordering;

/// The signs around which JSON may have white space.
const PUNCTUATION: &[u8] = b"{}[]:,";
/// The sign that stands for the control character 0. Those of the next 31 follow it.
const CONTROL_PICTURES: u32 = 0x2400;
/// How often escapes are removed. JSON within a string of JSON has two levels.
const ESCAPE_LEVELS: usize = 2;

/// Text to find. Capital and small letters are the same.
#[derive(Debug, Clone)]
pub(crate) struct Text {
    exact: Finder<'static>,
    /// The folded text, with and without its escapes.
    folded: Vec<Finder<'static>>,
    hex: Option<Hex>,
    number: Option<Number>,
}

/// The bytes that the text names as hexadecimal digits.
#[derive(Debug, Clone)]
struct Hex {
    bytes: Finder<'static>,
    /// Whether it is written as only bytes are: with `0x`, or in pairs. Else it may be a word, and counts only in
    /// binary data.
    is_certain: bool,
}

impl Text {
    pub(crate) fn new(typed: &str) -> Text {
        let forms = [Some(typed.as_bytes().to_vec()), unescape(typed.as_bytes())].into_iter().flatten();
        Text {
            exact: Finder::new(typed).into_owned(),
            folded: forms.map(|form| Finder::new(&fold(&form)).into_owned()).collect(),
            hex: Hex::parse(typed.trim()),
            number: Number::parse(typed),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.exact.needle().is_empty()
    }

    pub(crate) fn is_in(&self, data: &[u8]) -> bool {
        let has_text = |form: &[u8]| {
            let folded = fold(form);
            self.folded.iter().any(|text| text.find(&folded).is_some())
        };
        let has_bytes = |hex: &Hex| hex.bytes.find(data).is_some() && (hex.is_certain || is_binary(data));
        let unescaped = || std::iter::successors(unescape(data), |form| unescape(form)).take(ESCAPE_LEVELS);
        self.exact.find(data).is_some()
            || has_text(data)
            || unescaped().any(|form| has_text(&form))
            || self.hex.as_ref().is_some_and(has_bytes)
            || self.number.is_some_and(|number| number.order_of_binary(data) == Some(Ordering::Equal))
    }
}

impl Hex {
    fn parse(typed: &str) -> Option<Hex> {
        let after_prefix = typed.strip_prefix("0x");
        let groups = Vec::from_iter(after_prefix.unwrap_or(typed).split_whitespace());
        if groups.is_empty() || groups.iter().any(|group| !group.len().is_multiple_of(2)) {
            return None;
        }
        let pairs = groups.iter().flat_map(|group| group.as_bytes().chunks(2));
        let bytes = pairs.map(|pair| hex_number(pair).map(|byte| byte as u8)).collect::<Option<Vec<_>>>()?;
        let is_certain = after_prefix.is_some() || (groups.len() > 1 && bytes.len() == groups.len());
        Some(Hex { bytes: Finder::new(&bytes).into_owned(), is_certain })
    }
}

fn hex_number(digits: &[u8]) -> Option<u16> {
    digits.iter().try_fold(0, |high, digit| Some(high << 4 | char::from(*digit).to_digit(16)? as u16))
}

/// The data in small letters, with one space for any white space, and none next to the punctuation of JSON.
fn fold(data: &[u8]) -> Vec<u8> {
    let mut folded = Vec::with_capacity(data.len());
    let mut push = |byte: u8| match (byte, folded.last()) {
        (_, Some(last)) if byte.is_ascii_whitespace() && (*last == b' ' || PUNCTUATION.contains(last)) => {}
        _ if byte.is_ascii_whitespace() => folded.push(b' '),
        (_, Some(b' ')) if PUNCTUATION.contains(&byte) => {
            *folded.last_mut().expect("there is a space") = byte
        }
        _ => folded.push(byte.to_ascii_lowercase()),
    };
    if data.is_ascii() {
        data.iter().copied().for_each(push);
        return folded;
    }
    for chunk in data.utf8_chunks() {
        for sign in chunk.valid().chars() {
            match (sign as u32).checked_sub(CONTROL_PICTURES) {
                _ if sign.is_ascii() => push(sign as u8),
                Some(control @ 0..32) => push(control as u8),
                _ => sign
                    .to_lowercase()
                    .for_each(|small| small.encode_utf8(&mut [0; 4]).bytes().for_each(&mut push)),
            }
        }
        chunk.invalid().iter().copied().for_each(&mut push);
    }
    folded
}

/// The data with the characters that its escapes of JSON stand for. `None` if it has no backslash.
fn unescape(mut data: &[u8]) -> Option<Vec<u8>> {
    memchr::memchr(b'\\', data)?;
    let mut plain = Vec::with_capacity(data.len());
    while let Some(at) = memchr::memchr(b'\\', data) {
        let (sign, len) = escaped(&data[at..]).unwrap_or(('\\', 1));
        plain.extend_from_slice(&data[..at]);
        plain.extend_from_slice(sign.encode_utf8(&mut [0; 4]).as_bytes());
        data = &data[at + len..];
    }
    plain.extend_from_slice(data);
    Some(plain)
}

/// The character of the escape with which the text begins, and the length of the escape.
fn escaped(text: &[u8]) -> Option<(char, usize)> {
    if let Some(at) = br#""\/bfnrt"#.iter().position(|letter| Some(letter) == text.get(1)) {
        return Some((b"\"\\/\x08\x0c\n\r\t"[at].into(), 2));
    }
    let (escapes, _) = text.as_chunks::<6>();
    let units = escapes.iter().take(2).map_while(|escape| hex_number(escape.strip_prefix(br"\u")?));
    let sign = char::decode_utf16(units).next()?.ok()?;
    Some((sign, 6 * sign.len_utf16()))
}
