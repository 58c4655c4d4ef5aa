//! Patterns in the syntax of RE2, which the API and Kafka's clients use.
//!
//! The crate `regex` has nearly the same syntax. It differs in quotes (`\Q...\E`), octal and other escapes, braces
//! that begin no repetition, flags, the names of groups, and in what `-`, `[`, `&&` and `~~` mean in a class.
//! What RE2 does not know stays as it is, so the crate reports the error or applies its own syntax.

/// Rewrites a pattern so that the crate `regex` reads it as RE2 does.
pub fn from_re2(pattern: &str) -> String {
    Rewriter::run(pattern, Alphabet::Unicode).out
}

/// Like [`from_re2`], for ASCII texts such as topic names. Classes like `\pL` then need much less memory.
pub fn from_re2_for_ascii(pattern: &str) -> String {
    Rewriter::run(pattern, Alphabet::Ascii).out
}

/// Whether a pattern repeats a repetition, as `a**` does. RE2 refuses that, and the crate `regex` accepts it.
pub fn repeats_a_repetition(pattern: &str) -> bool {
    Rewriter::run(pattern, Alphabet::Unicode).repeats_a_repetition
}

/// The escapes that RE2 limits to ASCII, and the crate does not.
const PERL_CLASSES: [(&str, &str); 6] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\s", r"[\t\n\f\r\ ]"),
    (r"\S", r"[^\t\n\f\r\ ]"),
    (r"\w", "[0-9A-Z_a-z]"),
    (r"\W", "[^0-9A-Z_a-z]"),
];

/// The characters of the texts that a pattern is compared with.
#[derive(Clone, Copy)]
enum Alphabet {
    Ascii,
    Unicode,
}

struct Rewriter<'a> {
    rest: &'a str,
    alphabet: Alphabet,
    out: String,
    /// Flags like `(?i)` that are not written yet, because a repetition after them belongs to what is before them.
    flags: String,
    repeats_a_repetition: bool,
}

impl<'a> Rewriter<'a> {
    fn run(rest: &'a str, alphabet: Alphabet) -> Rewriter<'a> {
        let mut rewriter = Rewriter {
            rest,
            alphabet,
            out: String::new(),
            flags: String::new(),
            repeats_a_repetition: false,
        };
        while !rewriter.rest.is_empty() {
            rewriter.step();
        }
        rewriter
    }

    fn step(&mut self) {
        if let Some(len) = repetition_len(self.rest) {
            self.repetition(len);
        } else if let Some(flags) = self.take_flags(')') {
            if !flags.is_empty() {
                self.flags.push_str(&format!("(?{flags})"));
            }
        } else if !self.skip(r"\Q\E") {
            self.out.push_str(&std::mem::take(&mut self.flags));
            self.element();
        }
    }

    fn repetition(&mut self, len: usize) {
        let operator = self.take(len);
        // Flags or an empty quote can separate two operators. The second must not make the first one lazy.
        let may_look_lazy = operator == "?" && self.out.ends_with(['+', '}']);
        self.out.push_str(if may_look_lazy { "{0,1}" } else { operator });
        self.copy("?");
        self.repeats_a_repetition |= repetition_len(self.rest).is_some();
    }

    /// Rewrites the next part that is neither a repetition nor flags.
    fn element(&mut self) {
        if self.skip(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            quoted.chars().for_each(|character| self.put_literal(character));
            self.rest = rest;
        } else if let Some(flags) = self.take_flags(':') {
            self.out.push_str(&format!("(?{flags}:"));
        } else if let Some(rest) = after_group_name(self.rest) {
            self.out.push_str("(?:");
            self.rest = rest;
        } else if self.rest.starts_with(r"\b") || self.rest.starts_with(r"\B") {
            let boundary = self.take(2);
            self.out.push_str(&format!("(?-u:{boundary})"));
        } else if self.copy("[") {
            self.class();
        } else if !self.rest.starts_with(['\\', '{']) {
            let character = self.take_char();
            self.out.extend(character);
        } else if !self.escaped_class() {
            self.character();
        }
    }

    /// Rewrites a class after its `[`. A `]` at its start and a `-` outside a range stand for themselves.
    fn class(&mut self) {
        self.copy("^");
        loop {
            if !self.escaped_class() && !self.named_class() {
                self.character();
                if !self.rest.starts_with("-]") && self.copy("-") {
                    self.character();
                }
            }
            if self.rest.is_empty() || self.copy("]") {
                return;
            }
        }
    }

    /// Copies a class like `[:alpha:]`. Returns whether one was next.
    fn named_class(&mut self) -> bool {
        let Some(name) = self.rest.strip_prefix("[:") else { return false };
        let end =
            name.trim_start_matches(|character: char| character.is_ascii_alphabetic() || character == '^');
        let Some(rest) = end.strip_prefix(":]") else { return false };
        let class = self.take(self.rest.len() - rest.len());
        self.out.push_str(class);
        true
    }

    /// Rewrites a class like `\d` or `\p{Lu}`. Returns whether one was next.
    fn escaped_class(&mut self) -> bool {
        for (escape, class) in PERL_CLASSES {
            if self.skip(escape) {
                self.out.push_str(class);
                return true;
            }
        }
        let mut is_negated = self.skip(r"\P");
        if !is_negated && !self.skip(r"\p") {
            return false;
        }
        let name = if self.skip("{") {
            is_negated ^= self.skip("^");
            format!("{{{}", self.take_through('}'))
        } else {
            String::from_iter(self.take_char())
        };
        let escape = if is_negated { r"\P" } else { r"\p" };
        self.out.push_str(&match self.alphabet {
            Alphabet::Ascii => format!("[{escape}{name}&&[:ascii:]]"),
            Alphabet::Unicode => format!("{escape}{name}"),
        });
        true
    }

    /// Rewrites a character that stands for itself, or an escape that is no class.
    fn character(&mut self) {
        let is_escape = self.skip(r"\");
        if is_escape && let Some((len, code)) = octal(self.rest) {
            self.take(len);
            self.out.push_str(&format!(r"\x{{{code:X}}}"));
            return;
        }
        match self.take_char() {
            Some('x') if is_escape => {
                let digits = self.rest.bytes().take(2).take_while(u8::is_ascii_hexdigit).count();
                let code =
                    if self.rest.starts_with('{') { self.take_through('}') } else { self.take(digits) };
                self.out.push_str(&format!(r"\x{code}"));
            }
            Some(letter) if is_escape && letter.is_ascii_alphanumeric() => self.out.extend(['\\', letter]),
            // The crate's flag `x` ignores a space without its escape.
            Some(' ') if is_escape => self.out.push_str(r"\ "),
            Some(character) => self.put_literal(character),
            None if is_escape => self.out.push('\\'),
            None => {}
        }
    }

    /// Takes flags like `(?i-s` and the character `end` after them. Returns them with each letter once.
    fn take_flags(&mut self, end: char) -> Option<String> {
        let text = self.rest.strip_prefix("(?")?;
        let after = text.trim_start_matches(['i', 'm', 's', 'U', '-']);
        let flags = &text[..text.len() - after.len()];
        let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
        if flags.ends_with('-') || cleared.contains('-') {
            return None;
        }
        self.rest = after.strip_prefix(end)?;
        let letters = "imsU".chars();
        let mut flags: String =
            letters.clone().filter(|flag| set.contains(*flag) && !cleared.contains(*flag)).collect();
        if !cleared.is_empty() {
            flags.push('-');
            flags.extend(letters.filter(|flag| cleared.contains(*flag)));
        }
        Some(flags)
    }

    fn put_literal(&mut self, character: char) {
        if character.is_ascii_punctuation() && !matches!(character, '<' | '>') {
            self.out.push('\\');
        }
        self.out.push(character);
    }

    fn take(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn take_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.take(next.len_utf8());
        Some(next)
    }

    /// Takes the text up to and including `end`, or all.
    fn take_through(&mut self, end: char) -> &'a str {
        self.take(self.rest.find(end).map_or(self.rest.len(), |at| at + end.len_utf8()))
    }

    /// Skips `text` if it is next, and returns whether it was.
    fn skip(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        true
    }

    /// Copies `text` if it is next, and returns whether it was.
    fn copy(&mut self, text: &str) -> bool {
        let is_next = self.skip(text);
        if is_next {
            self.out.push_str(text);
        }
        is_next
    }
}

/// The length of an operator like `*`, `{2}`, `{2,}` or `{2,5}` at the start of a text.
fn repetition_len(text: &str) -> Option<usize> {
    if text.starts_with(['*', '+', '?']) {
        return Some(1);
    }
    let mut rest = after_number(text.strip_prefix('{')?)?;
    if let Some(most) = rest.strip_prefix(',') {
        rest = after_number(most).unwrap_or(most);
    }
    Some(text.len() - rest.strip_prefix('}')?.len())
}

/// The text after a number without leading zeros.
fn after_number(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|character: char| character.is_ascii_digit());
    let digits = text.len() - rest.len();
    (digits == 1 || (digits > 1 && !text.starts_with('0'))).then_some(rest)
}

/// The text after `(?P<name>` or `(?<name>`.
fn after_group_name(text: &str) -> Option<&str> {
    let name = text.strip_prefix("(?P<").or_else(|| text.strip_prefix("(?<"))?;
    let rest =
        name.trim_start_matches(|character: char| character.is_ascii_alphanumeric() || character == '_');
    if rest.len() < name.len() { rest.strip_prefix('>') } else { None }
}

/// The length and the value of an octal code after a backslash. One digit other than 0 would be a backreference.
fn octal(text: &str) -> Option<(usize, u32)> {
    let len = text.bytes().take(3).take_while(|digit| (b'0'..=b'7').contains(digit)).count();
    let code = u32::from_str_radix(&text[..len], 8).ok()?;
    (len > 1 || code == 0).then_some((len, code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_operators_in_a_row_repeat_a_repetition() {
        assert!(["a**", "a+*", "a*??", "a{2}{3}", "a{2,}+"].into_iter().all(repeats_a_repetition));
        let valid = ["a*?", "a{2}?", "(a*)*", "[**]+", r"\**", r"\Q**\E*", "(?i)a??", "a*{x"];
        assert!(!valid.into_iter().any(repeats_a_repetition));
    }

    #[test]
    fn only_what_the_crate_reads_differently_is_rewritten() {
        for same in
            [r"a.b{2,3}c+", r"[^a-z\]]|[[:alpha:]]", r"\p{Lu}\x{41}\\Q", "(?i)ü*", "\\", "[a", r"(?x)\1"]
        {
            assert_eq!(from_re2(same), same);
        }
        for (given, rewritten) in [
            (r"\Qa.b\E.*", r"a\.b.*"),
            (r"x\Q[a", r"x\[a"),
            ("a{,2}b{01}", r"a\{,2}b\{01}"),
            (r"\<a\ü\101", r"<aü\x{41}"),
            ("[]a[&&b]", r"[\]a\[\&\&b]"),
            (r"[\d-.]", r"[[0-9]\-\.]"),
            ("[--9a-c-e+--]", r"[\--9a-c\-e\+-\-]"),
            (r"\p{^Lu}\b", r"\P{Lu}(?-u:\b)"),
            ("(?P<1st>a)(?iis-s:b)", "(?:a)(?i-s:b)"),
            ("a(?i)*b(?)", "a*(?i)b"),
            (r"a+\Q\E?", "a+{0,1}"),
        ] {
            assert_eq!(from_re2(given), rewritten);
        }
        assert_eq!(from_re2_for_ascii(r"\pL+"), r"[\pL&&[:ascii:]]+");
    }
}
