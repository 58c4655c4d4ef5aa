//! [`Splitter`]: finds the values in a stream of JSON, without waiting for its end. It does not check the values.

/// A byte-order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// Where a value ends. A line can end with LF, CR or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// At the end of its line.
    Lines,
    /// An object or an array ends with its closing bracket, and any other value with its line.
    Values,
    /// Like `Values`, but an outermost array stands for its elements.
    Elements,
}

/// A value of the stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    /// The line in which it begins, from 1 on.
    pub line: u64,
    /// Its bytes, or what is wrong with the array around it.
    pub bytes: Result<Vec<u8>, BrokenArray>,
}

/// What is wrong with an outermost array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokenArray {
    /// A comma is missing, or there is one too many.
    Comma,
    /// The stream ends inside it.
    NotClosed,
}

/// What was last read of an outermost array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Last {
    Bracket,
    Element,
    Comma,
}

/// The value that is being read.
#[derive(Debug, Default)]
struct Partial {
    bytes: Vec<u8>,
    line: u64,
    /// The number of open brackets.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Partial {
    /// Adds a byte. Returns whether it closes the outermost bracket.
    fn push(&mut self, byte: u8) -> bool {
        self.bytes.push(byte);
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' if self.depth > 0 || self.bytes.len() == 1 => self.depth += 1,
            b'}' | b']' if self.depth > 0 => {
                self.depth -= 1;
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }
}

/// Splits one stream. Empty lines and byte-order marks between the values are skipped.
#[derive(Debug)]
pub struct Splitter {
    layout: Layout,
    partial: Partial,
    /// Set inside an array that stands for its elements.
    array: Option<Last>,
    line: u64,
    is_after_cr: bool,
    complete: Vec<Piece>,
}

impl Splitter {
    /// A splitter at the start of a stream.
    pub fn new(layout: Layout) -> Splitter {
        Splitter {
            layout,
            partial: Partial::default(),
            array: None,
            line: 1,
            is_after_cr: false,
            complete: Vec::new(),
        }
    }

    /// Returns the values that `chunk` completes.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<Piece> {
        for &byte in chunk {
            self.read(byte);
            if byte == b'\r' || (byte == b'\n' && !self.is_after_cr) {
                self.line += 1;
            }
            self.is_after_cr = byte == b'\r';
        }
        std::mem::take(&mut self.complete)
    }

    /// Returns what is left at the end of the stream.
    pub fn finish(&mut self) -> Vec<Piece> {
        if self.array.is_some() {
            // The last element may be a number that is cut off.
            self.fail(BrokenArray::NotClosed);
        } else {
            self.end_value();
        }
        std::mem::take(&mut self.complete)
    }

    /// The first line of the incomplete value, and the number of its bytes. The caller must limit that number.
    pub fn pending(&self) -> (u64, usize) {
        (self.partial.line, self.partial.bytes.len())
    }

    fn read(&mut self, byte: u8) {
        if self.ends_before(byte) {
            self.end_value();
        }
        if self.partial.bytes.is_empty() {
            if self.skip_separator(byte) {
                return;
            }
            self.partial.line = self.line;
        }
        if self.layout == Layout::Lines {
            self.partial.bytes.push(byte);
        } else if self.partial.push(byte) {
            self.end_value();
        }
        if self.partial.bytes == MARK {
            self.partial.bytes.clear();
        }
    }

    /// Whether this byte cannot belong to the value that is being read.
    fn ends_before(&self, byte: u8) -> bool {
        let Partial { depth, is_in_string, .. } = self.partial;
        match byte {
            // A string cannot have a line end, so a missing quote does not swallow the next values.
            b'\n' | b'\r' => depth == 0 || is_in_string,
            b',' | b']' => depth == 0 && !is_in_string && self.array.is_some(),
            _ => false,
        }
    }

    /// Reads a byte between values. Returns `false` if it begins a value.
    fn skip_separator(&mut self, byte: u8) -> bool {
        match (byte, self.array) {
            (b'\n' | b'\r', _) => {}
            (b' ' | b'\t', _) if self.layout != Layout::Lines => {}
            (b'[', None) if self.layout == Layout::Elements => self.array = Some(Last::Bracket),
            (b']', Some(Last::Bracket | Last::Element)) => self.array = None,
            (b',', Some(Last::Element)) => self.array = Some(Last::Comma),
            (b',' | b']', Some(_)) | (_, Some(Last::Element)) => self.fail(BrokenArray::Comma),
            _ => return false,
        }
        true
    }

    fn end_value(&mut self) {
        let Partial { mut bytes, line, .. } = std::mem::take(&mut self.partial);
        if bytes.is_empty() {
            return;
        }
        if let Some(last) = &mut self.array {
            *last = Last::Element;
            bytes.truncate(bytes.trim_ascii_end().len());
        }
        self.complete.push(Piece { line, bytes: Ok(bytes) });
    }

    fn fail(&mut self, why: BrokenArray) {
        self.array = None;
        self.complete.push(Piece { line: self.line, bytes: Err(why) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each piece as `LINE:TEXT`. Checks that the boundaries of chunks do not matter.
    fn split(layout: Layout, text: &str) -> Vec<String> {
        let in_chunks = |size| {
            let mut splitter = Splitter::new(layout);
            let mut pieces =
                Vec::from_iter(text.as_bytes().chunks(size).flat_map(|chunk| splitter.push(chunk)));
            pieces.extend(splitter.finish());
            pieces
        };
        assert_eq!(in_chunks(1), in_chunks(1_000));
        let shown = |Piece { line, bytes }| match bytes {
            Ok(bytes) => format!("{line}:{}", String::from_utf8(bytes).unwrap()),
            Err(why) => format!("{line}:{why:?}"),
        };
        in_chunks(1).into_iter().map(shown).collect()
    }

    #[test]
    fn lines_can_end_in_any_way() {
        assert_eq!(split(Layout::Lines, "\u{feff}{a\r\n\r\n \"b\rc\nd"), ["1:{a", "3: \"b", "4:c", "5:d"]);
    }

    #[test]
    fn values_can_span_lines_and_share_them() {
        let text = "\u{feff}{\r\n\"a\\\"}\": [1]\r\n} [2,3]\r7\n{\"cut\n{}";
        assert_eq!(
            split(Layout::Values, text),
            ["1:{\r\n\"a\\\"}\": [1]\r\n}", "3:[2,3]", "4:7", "5:{\"cut", "6:{}"]
        );
    }

    #[test]
    fn an_array_can_stand_for_its_elements() {
        assert_eq!(
            split(Layout::Elements, "[{},\n\"a,]\" , [1],2]\n[]{}"),
            ["1:{}", "2:\"a,]\"", "2:[1]", "2:2", "3:{}"]
        );
        assert_eq!(split(Layout::Elements, "[1,\n23"), ["1:1", "2:NotClosed"]);
        for broken in ["[{} {}]", "[{},]", "[{},,{}]"] {
            assert_eq!(split(Layout::Elements, broken)[..2], ["1:{}", "1:Comma"]);
        }
    }
}
