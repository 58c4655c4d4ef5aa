//! Keys and values that name a schema: their check, and their conversion to and from JSON.

mod codec;
mod codecs;
mod convert;
mod encoder;
mod fault;
mod framing;
mod integer;
mod members;
mod reader;
mod reader_schemas;
mod subjects;
#[cfg(test)]
mod tests;
mod turn;
mod validate;

pub use codecs::Codecs;
pub use encoder::Encoder;
pub(crate) use fault::{Fault, Steps};
pub use framing::Part;
pub(crate) use framing::{varint, zigzag};
pub(crate) use integer::parse_integer;
pub(crate) use members::{Members, members};
pub use reader::{Missed, RecordReader};
pub use reader_schemas::ReaderSchemas;
pub use subjects::subjects_of_topic;
pub use validate::{Refusal, Rule};

use std::io;

/// The most levels of values within values.
pub(crate) const MAX_DEPTH: usize = 100;
/// The stack that a thread needs for data, apart from [`RecordReader::quick`]. The libraries need much for each level.
pub const STACK_BYTES: usize = 32 << 20;
/// The most bytes of a key or a value as JSON.
pub const MAX_JSON_BYTES: usize = 16 << 20;
/// The most values in a key or a value that is converted. The libraries need memory for each.
pub(crate) const MAX_VALUES: usize = 1_000_000;
/// The bytes of JSON that count as one step.
pub(crate) const BYTES_OF_STEP: usize = 8;

/// The path to a field within an element of an array, from the path within the array.
pub(crate) fn without_index(path: &[String]) -> &[String] {
    match path {
        [index, rest @ ..] if index.parse::<usize>().is_ok() => rest,
        _ => path,
    }
}

/// How decoding shows dates, times and timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Times {
    /// As the format's own JSON has them.
    #[default]
    Plain,
    /// As ISO 8601 text.
    Iso,
}

impl Times {
    /// The form that the field `iso_times` of a request asks for.
    pub fn of_request(iso_times: bool) -> Times {
        if iso_times { Times::Iso } else { Times::Plain }
    }
}

/// What validation does with the keyword `format` of JSON Schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Formats {
    /// It is only an annotation.
    #[default]
    Ignored,
    /// A string must have its format.
    Checked,
}

/// Collects JSON. A write fails if the text gets too long, or the steps are used up.
pub(crate) struct JsonOutput<'a> {
    bytes: Vec<u8>,
    steps: &'a mut Steps,
}

impl JsonOutput<'_> {
    /// For work that writes nothing.
    pub(crate) fn steps(&mut self) -> &mut Steps {
        self.steps
    }

    /// Runs `check` and then `print`, and returns what that has written.
    pub(crate) fn collect(
        steps: &mut Steps,
        check: impl FnOnce(&mut Steps) -> Result<(), Fault>,
        print: impl FnOnce(&mut JsonOutput<'_>) -> io::Result<()>,
    ) -> Result<String, Fault> {
        let before = steps.left();
        check(steps)?;
        if before - steps.left() > MAX_VALUES {
            return Err(Fault::new(format!("it has more than {MAX_VALUES} values")));
        }
        let mut output = JsonOutput { bytes: Vec::new(), steps };
        print(&mut output).map_err(Fault::new)?;
        String::from_utf8(output.bytes).map_err(Fault::new)
    }
}

impl io::Write for JsonOutput<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (before, after) = (self.bytes.len(), self.bytes.len() + bytes.len());
        if after > MAX_JSON_BYTES || self.steps.spend(after / BYTES_OF_STEP - before / BYTES_OF_STEP).is_err()
        {
            return Err(io::Error::other("it is too large as JSON"));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
