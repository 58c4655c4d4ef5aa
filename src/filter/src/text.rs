//! [`Text`]: finds what a person has typed, in each form in which a record may store it.

use crate::compare::Number;
use crate::is_binary;
use regex::bytes::{Regex, RegexBuilder};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The signs around which JSON may have white space.
const PUNCTUATION: &str = "{}[]:,";
/// White space, also as a string of JSON has it.
const SPACE: &str = r"(?:[ \t\r\n]|\\+[trn])";
/// The sign that stands for the control character 0. Those of the next 31 follow it.
const CONTROL_PICTURES: u32 = 0x2400;
/// The memory for the automaton of one text, in bytes. With too little, a search is much slower.
const AUTOMATON_BYTES: usize = 8 << 20;

/// Text to find. Capital and small letters are the same.
#[derive(Debug, Clone)]
pub(crate) struct Text {
    spellings: Regex,
    hex: Option<Hex>,
    number: Option<Number>,
}

/// The bytes that the text names as hexadecimal digits.
#[derive(Debug, Clone)]
struct Hex {
    bytes: Regex,
    /// Whether it is written as only bytes are: with `0x`, or in pairs. Else it may be a word, and counts only in
    /// binary data.
    is_certain: bool,
}

impl Text {
    pub(crate) fn new(typed: &str) -> Result<Text, String> {
        let spellings =
            RegexBuilder::new(&pattern(typed)).case_insensitive(true).dfa_size_limit(AUTOMATON_BYTES).build();
        let spellings = spellings.or(Err("the text is too long"))?;
        Ok(Text { spellings, hex: Hex::parse(typed.trim()), number: Number::parse(typed) })
    }

    pub(crate) fn is_in(&self, data: &[u8]) -> bool {
        let is_number = |number: Number| number.order_of_binary(data) == Some(Ordering::Equal);
        self.spellings.is_match(data)
            || self
                .hex
                .as_ref()
                .is_some_and(|hex| hex.bytes.is_match(data) && (hex.is_certain || is_binary(data)))
            || (self.number.is_some_and(is_number) && is_binary(data))
    }
}

impl Hex {
    fn parse(typed: &str) -> Option<Hex> {
        let after_prefix = typed.strip_prefix("0x");
        let groups = Vec::from_iter(after_prefix.unwrap_or(typed).split_whitespace());
        let is_hex = |group: &&str| {
            group.len().is_multiple_of(2) && group.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        if groups.is_empty() || !groups.iter().all(is_hex) {
            return None;
        }
        let digits = groups.concat();
        let bytes =
            String::from_iter((0..digits.len()).step_by(2).flat_map(|at| [r"\x", &digits[at..at + 2]]));
        let is_certain = after_prefix.is_some() || (groups.len() > 1 && digits.len() == 2 * groups.len());
        Some(Hex { bytes: RegexBuilder::new(&bytes).unicode(false).build().ok()?, is_certain })
    }
}

/// A regular expression for the text with any escapes and any formatting of JSON.
fn pattern(typed: &str) -> String {
    let (mut pattern, mut rest, mut previous) = (String::new(), typed, None::<char>);
    loop {
        let word = rest.trim_ascii_start();
        let (has_space, next) = (word.len() < rest.len(), first_sign(word));
        let sides = [previous, next.map(|(sign, _)| sign)];
        if sides.iter().all(Option::is_some) && sides.iter().flatten().any(|sign| PUNCTUATION.contains(*sign))
        {
            pattern.extend([SPACE, "*"]);
        } else if has_space {
            pattern.extend([SPACE, "+"]);
        }
        let Some((sign, len)) = next else { return pattern };
        pattern += &spellings(sign);
        (rest, previous) = (&word[len..], Some(sign));
    }
}

/// The first character and its length. `\u00fc` counts as one.
fn first_sign(text: &str) -> Option<(char, usize)> {
    let digits = text.strip_prefix(r"\u").and_then(|digits| digits.get(..4));
    let escaped = digits.and_then(|digits| char::from_u32(u32::from_str_radix(digits, 16).ok()?));
    let escaped = escaped.filter(|sign| !sign.is_ascii_alphanumeric()).map(|sign| (sign, 6));
    escaped.or_else(|| text.chars().next().map(|sign| (sign, sign.len_utf8())))
}

/// A regular expression for one character and its escapes. JSON within a string of JSON has more backslashes.
fn spellings(sign: char) -> String {
    if sign.is_ascii_alphanumeric() {
        return sign.into();
    }
    let control =
        (sign as u32).checked_sub(CONTROL_PICTURES).filter(|code| *code < 32).and_then(char::from_u32);
    let cases = [only(sign.to_lowercase()), only(sign.to_uppercase())];
    let mut forms = Vec::new();
    for sign in BTreeSet::from_iter([Some(sign), control].into_iter().chain(cases).flatten()) {
        forms.push(format!(r"\x{{{:x}}}", sign as u32));
        forms.push(sign.encode_utf16(&mut [0; 2]).iter().map(|unit| format!(r"\\+u{unit:04x}")).collect());
        let short = "\"\\/\u{8}\u{c}\n\r\t".find(sign).map(|at| &"\"\\/bfnrt"[at..=at]);
        forms.extend(short.map(|letter| format!(r"\\+{}", regex::escape(letter))));
    }
    format!("(?:{})", forms.join("|"))
}

/// The character, unless there are several.
fn only(mut signs: impl Iterator<Item = char>) -> Option<char> {
    signs.next().filter(|_| signs.next().is_none())
}
