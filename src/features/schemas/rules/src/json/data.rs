//! [`Codec`]: records with a JSON Schema.

use super::key::KeyOrder;
use super::value::{Json, checked_text};
use super::{Types, graph_of, read, validate};
use crate::data::{Fault, Formats, JsonOutput, Steps};
use crate::json_text::tokens;
use crate::parsed::Referenced;
use crate::revision::Revision;
use std::io::Write;
use thalweg_proto::ApiError;

/// The most bytes of a value.
const MAX_BYTES: usize = 8 << 20;
/// The most steps for one value, however large it is.
const MAX_STEPS: usize = 50_000_000;
/// The bytes that are parsed in one step.
const BYTES_OF_STEP: usize = 4;

/// A schema that is prepared for data.
pub(crate) struct Codec {
    types: Box<Types>,
    title: Option<String>,
    key_order: KeyOrder,
}

impl Codec {
    pub(crate) fn of(
        text: &str,
        referenced: &[Referenced<'_>],
        revision: Revision,
    ) -> Result<Codec, ApiError> {
        let schema = read(text)?;
        let (types, _) = graph_of(&schema, text.len(), referenced, revision)?;
        let title = schema.text_of("title").map(str::to_owned);
        Ok(Codec { types: Box::new(types), title, key_order: KeyOrder::of(text) })
    }

    /// The name by which serializers choose a subject: the `title`.
    pub(crate) fn record_name(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// The bytes of text that need as much memory as the graph.
    pub(crate) fn weight(&self) -> usize {
        self.types.weight()
    }

    /// Checks that the data is JSON, and fits the schema.
    pub(crate) fn check(&self, data: &[u8], formats: Formats, steps: &mut Steps) -> Result<(), Fault> {
        if data.len() > MAX_BYTES {
            return Err(Fault::new(format!("it has more than {} MiB", MAX_BYTES >> 20)));
        }
        steps.spend(data.len() / BYTES_OF_STEP)?;
        let value = Json::of_record(data)?;
        let allowed = steps.left().min(MAX_STEPS);
        let mut own = Steps::at_most(allowed);
        let result = validate::validate(&self.types, &value, formats, &mut own);
        steps.spend(allowed - own.left())?;
        steps.is_exceeded |= own.is_exceeded;
        result
    }

    /// The text that all equal keys have. The data must have passed [`Self::check`].
    pub(crate) fn key(&self, data: &[u8]) -> Result<String, Fault> {
        let mut text = String::new();
        self.key_order.print(&Json::of_record(data)?, &mut text);
        Ok(text)
    }

    /// The data without white space. It is not checked against the schema.
    pub(crate) fn decode(data: &[u8], steps: &mut Steps) -> Result<String, Fault> {
        let text = checked_text(data)?;
        JsonOutput::collect(
            steps,
            |_| Ok(()),
            |out| tokens(text).try_for_each(|token| out.write_all(token.as_bytes())),
        )
    }
}
