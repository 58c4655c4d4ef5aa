//! [`ReaderSchemas`]: the Avro schemas whose form a reader wants.

use super::framing::Part;
use crate::{MAX_SCHEMA_BYTES, avro, invalid};
use thalweg_proto::ApiError;

/// A reader's own Avro schemas for keys and for values. Without one, data keeps the form of its writer's schema.
#[derive(Default)]
pub struct ReaderSchemas {
    key: Option<avro::Codec>,
    value: Option<avro::Codec>,
}

impl ReaderSchemas {
    /// Parses the texts that are not empty. This needs a thread that may block.
    ///
    /// Errors: `INVALID_SCHEMA`.
    pub fn parse(key: &str, value: &str) -> Result<ReaderSchemas, ApiError> {
        Ok(ReaderSchemas { key: parse(Part::Key, key)?, value: parse(Part::Value, value)? })
    }

    pub(super) fn of(&self, part: Part) -> Option<&avro::Codec> {
        match part {
            Part::Key => self.key.as_ref(),
            Part::Value => self.value.as_ref(),
        }
    }
}

fn parse(part: Part, text: &str) -> Result<Option<avro::Codec>, ApiError> {
    let refusal = |why: &str| {
        let message = format!("a reader's schema must be Avro, with all the types that it uses: {why}");
        invalid(message).with_field(format!("{part}_reader_schema"))
    };
    if text.is_empty() {
        return Ok(None);
    }
    if text.len() > MAX_SCHEMA_BYTES {
        return Err(refusal(&format!("it has more than {MAX_SCHEMA_BYTES} bytes")));
    }
    avro::Codec::of(text, &[]).map(Some).map_err(|error| refusal(&error.message))
}
