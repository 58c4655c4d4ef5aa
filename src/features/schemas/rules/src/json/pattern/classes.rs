//! Sets of characters. The crate `regex-syntax` has the tables of Unicode.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

pub(super) const LINE_ENDS: [char; 4] = ['\n', '\r', '\u{2028}', '\u{2029}'];
pub(super) const DIGIT: &[(char, char)] = &[('0', '9')];
pub(super) const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
pub(super) const SPACE: &[(char, char)] = &[
    ('\t', '\r'),
    (' ', ' '),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{2028}', '\u{2029}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
    ('\u{feff}', '\u{feff}'),
];
const POSIX: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "word", "xdigit",
];

pub(super) fn of_ranges(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}

/// The characters from one code point to another. Surrogates are left out, because no text has them.
pub(super) fn between(first: u32, last: u32) -> ClassUnicode {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

/// All other characters.
pub(super) fn negated(class: &ClassUnicode) -> ClassUnicode {
    let mut others = of_ranges(&[('\0', char::MAX)]);
    others.difference(class);
    others
}

/// Java's `\h`.
pub(super) fn horizontal_space() -> ClassUnicode {
    let mut class = of_ranges(SPACE);
    class.difference(&of_ranges(&[('\n', '\r'), ('\u{2028}', '\u{2029}'), ('\u{feff}', '\u{feff}')]));
    class
}

/// The class `[:NAME:]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    POSIX
        .iter()
        .find(|known| known.eq_ignore_ascii_case(name))
        .and_then(|name| parsed(&format!("[[:{name}:]]")))
}

/// The class `\p{NAME}`.
pub(super) fn property(name: &str) -> Option<ClassUnicode> {
    match name {
        "Cs" | "Surrogate" => Some(ClassUnicode::empty()),
        // Only Java has these names, and means ASCII.
        "Alnum" | "Blank" | "Cntrl" | "Digit" | "Graph" | "Print" | "Punct" | "Space" | "XDigit" => {
            posix(name)
        }
        _ => parsed(&format!(r"\p{{{name}}}")),
    }
}

fn parsed(class: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => {
            str::from_utf8(&only.0).ok()?.chars().next().map(|one| of_ranges(&[(one, one)]))
        }
        _ => None,
    }
}

pub(super) fn contains(class: &ClassUnicode, character: char) -> bool {
    let ranges = class.ranges();
    let index = ranges.partition_point(|range| range.end() < character);
    ranges.get(index).is_some_and(|range| range.start() <= character)
}
