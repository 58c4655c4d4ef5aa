//! Finds the values of `:authority` in the bytes of an HTTP/2 connection, and overwrites them.
//!
//! The scanner follows frames (RFC 9113, 4.1) and header fields (RFC 7541, 6) without decoding them. It keeps
//! every length. It checks nothing: the HTTP/2 library reads the same bytes next, and refuses what is invalid.

const FRAME_HEADER_LEN: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_LEN: usize = 5;
const NAME: &[u8] = b":authority";
/// The index of that name in HPACK's static table.
const NAME_INDEX: usize = 1;
/// What each byte of the value becomes.
const FILLER: u8 = b'x';

/// The position in the frames of one connection, after its preface.
#[derive(Debug, Default)]
pub struct Scanner {
    header: [u8; FRAME_HEADER_LEN],
    header_len: usize,
    /// Whether the next byte is the length of the frame's padding.
    has_padding: bool,
    /// The bytes that are left of the frame: before its header fields, of the fields, and after them.
    before: usize,
    fields: usize,
    after: usize,
    field: Field,
}

impl Scanner {
    /// Handles the next bytes of the connection.
    pub fn scan(&mut self, mut bytes: &mut [u8]) {
        while let Some(&first) = bytes.first() {
            let take = |left: &mut usize, available: usize| {
                let taken = available.min(*left);
                *left -= taken;
                taken
            };
            let taken = if std::mem::take(&mut self.has_padding) {
                self.after = take(&mut self.fields, first.into());
                1
            } else if self.before > 0 {
                take(&mut self.before, bytes.len())
            } else if self.fields > 0 {
                let taken = take(&mut self.fields, bytes.len());
                bytes[..taken].iter_mut().for_each(|byte| self.field.scan(byte));
                taken
            } else if self.after > 0 {
                take(&mut self.after, bytes.len())
            } else {
                self.read_header(first);
                1
            };
            bytes = &mut bytes[taken..];
        }
    }

    fn read_header(&mut self, byte: u8) {
        self.header[self.header_len] = byte;
        self.header_len = (self.header_len + 1) % FRAME_HEADER_LEN;
        if self.header_len > 0 {
            return;
        }
        let [high, middle, low, kind, flags, ..] = self.header;
        let len = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        match kind {
            HEADERS => {
                self.has_padding = flags & PADDED != 0 && len > 0;
                let len = len - usize::from(self.has_padding);
                self.before = if flags & PRIORITY == 0 { 0 } else { PRIORITY_LEN.min(len) };
                self.fields = len - self.before;
            }
            CONTINUATION => self.fields = len,
            _ => self.after = len,
        }
    }
}

/// The part of a header field that the next byte belongs to.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// A field begins with an index, or with a new size of the table.
    #[default]
    Index,
    NameLength,
    Name,
    ValueLength,
    Value,
}

/// The position in a header field.
#[derive(Debug, Default)]
struct Field {
    part: Part,
    /// The number that is being read, or the bytes that are left of a name or value.
    number: usize,
    /// Inside a number of several bytes: the position of its next bits.
    shift: Option<u32>,
    /// Whether the field has a value of its own, and not one from a table.
    is_literal: bool,
    is_authority: bool,
}

impl Field {
    fn scan(&mut self, byte: &mut u8) {
        match self.part {
            Part::Name => {
                self.is_authority = self.is_authority && NAME[NAME.len() - self.number] == *byte;
                self.number -= 1;
            }
            Part::Value => {
                if self.is_authority {
                    *byte = FILLER;
                }
                self.number -= 1;
            }
            Part::Index | Part::NameLength | Part::ValueLength => self.read_number(byte),
        }
        if self.shift.is_some() {
            return;
        }
        self.part = match (self.part, self.number) {
            (Part::Index, _) if !self.is_literal => Part::Index,
            (Part::Index, 0) => Part::NameLength,
            (Part::Index, index) => {
                self.is_authority = index == NAME_INDEX;
                Part::ValueLength
            }
            (Part::NameLength | Part::Name, 0) => Part::ValueLength,
            (Part::NameLength | Part::Name, _) => Part::Name,
            (Part::ValueLength | Part::Value, 0) => Part::Index,
            (Part::ValueLength | Part::Value, _) => Part::Value,
        };
    }

    /// Reads one byte of a number (RFC 7541, 5.1).
    fn read_number(&mut self, byte: &mut u8) {
        const HIGH_BIT: u8 = 0x80;
        if let Some(shift) = self.shift {
            let bits = usize::from(*byte & !HIGH_BIT).checked_shl(shift).unwrap_or(0);
            self.number = self.number.saturating_add(bits);
            self.shift = (*byte & HIGH_BIT != 0).then_some(shift.saturating_add(7));
            return;
        }
        let mask = match (self.part, *byte) {
            (Part::Index, 0x40..0x80) => 0x3f,
            (Part::Index, 0x20..0x40) => 0x1f,
            (Part::Index, ..0x20) => 0x0f,
            _ => 0x7f,
        };
        // The high bit of a length says that the text is in Huffman's code.
        match self.part {
            Part::Index => self.is_literal = matches!(mask, 0x3f | 0x0f),
            Part::NameLength => self.is_authority = usize::from(*byte) == NAME.len(),
            _ if self.is_authority => *byte &= !HIGH_BIT,
            _ => {}
        }
        self.number = (*byte & mask).into();
        self.shift = (*byte & mask == mask).then_some(0);
    }
}
