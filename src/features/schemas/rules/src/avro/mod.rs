//! Avro schemas and their data.

mod binary;
mod build;
mod compare;
mod data;
mod decimal;
mod digits;
mod fields;
mod from_json;
mod meaning;
mod print;
mod resolve;
mod simple;
#[cfg(test)]
mod tests;
mod time;
mod to_json;
mod types;

pub(crate) use compare::compare;
pub(crate) use data::Codec;
pub(crate) use from_json::BytesForm;
pub(crate) use meaning::misreadings;
pub(crate) use print::{may_have_ambiguous_name, type_names};
pub(crate) use types::Types;

use crate::json_text;
use crate::parsed::{Forms, Referenced};
use crate::revision::Revision;
use print::{Definitions, Style};
use serde_json::Value;
use thalweg_proto::ApiError;

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Types, Forms), ApiError> {
    parse_as(Revision::Current, text, referenced)
}

/// Like [`parse`], with the names that this revision prints.
pub(crate) fn parse_as(
    revision: Revision,
    text: &str,
    referenced: &[Referenced<'_>],
) -> Result<(Types, Forms), ApiError> {
    let schema = digits::parse(text)?;
    let others = json_of(referenced)?;
    let definitions = Definitions::of(&others)?;
    let print =
        |style| print::print(&schema, &definitions, style, revision).map(|form| digits::to_text(&form));
    let (types, broken_rule) = build::build(&schema, &definitions)?;
    let exact = print(Style::Exact)?;
    // A definition moves to the first use of its type. The stored text must not get too deep by that.
    json_text::parse(&exact)?;
    let forms = Forms {
        stored: exact.clone(),
        exact,
        normal: print(Style::Normal)?,
        inlined: Some(print(Style::Inlined)?),
        is_generated: false,
        broken_rule,
        warnings: Vec::new(),
    };
    Ok((types, forms))
}

fn json_of(referenced: &[Referenced<'_>]) -> Result<Vec<Value>, ApiError> {
    referenced.iter().map(|one| digits::parse(one.text)).collect()
}
