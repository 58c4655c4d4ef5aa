//! JSON Schema, from draft 4 to 2020-12. A schema becomes a graph of conditions. The checks of compatibility and of
//! values both use this graph, so they agree on what a schema means.

mod build;
mod compare;
mod data;
mod dialect;
mod documents;
mod formats;
mod graph;
mod key;
mod number;
mod pattern;
#[cfg(test)]
mod tests;
mod units;
mod validate;
mod value;

pub(crate) use compare::compare;
pub(crate) use data::Codec;
pub(crate) use graph::Types;
pub(crate) use units::{has_units, misreadings};

use crate::parsed::{Forms, Referenced};
use crate::revision::Revision;
use crate::{invalid, json_text};
use build::Findings;
use documents::Documents;
use number::Decimal;
use std::collections::BTreeSet;
use thalweg_proto::ApiError;
use value::Json;

/// The addresses of the other documents that a schema uses.
pub(crate) fn imports(text: &str) -> Result<BTreeSet<String>, ApiError> {
    Ok(Documents::new(&read(text)?, &[], Revision::Current)?.unknown_addresses())
}

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Types, Forms), ApiError> {
    let (rounded, exact) = json_text::parse(text)?;
    let schema = Json::of_schema(&exact).map_err(invalid)?;
    let (types, Findings { broken_rule, warnings }) =
        graph_of(&schema, text.len(), referenced, Revision::Current)?;
    let normal = with_all_digits(&json_text::sorted(rounded).to_string(), &schema);
    let stored = exact.clone();
    Ok((types, Forms { stored, exact, normal, inlined: None, is_generated: false, broken_rule, warnings }))
}

fn read(text: &str) -> Result<Json, ApiError> {
    Json::of_schema(&json_text::parse(text)?.1).map_err(invalid)
}

/// `bytes` is the size of the schema's own text.
fn graph_of(
    schema: &Json,
    bytes: usize,
    referenced: &[Referenced<'_>],
    revision: Revision,
) -> Result<(Types, Findings), ApiError> {
    let others = referenced.iter().map(|one| Ok((*one, read(one.text)?)));
    let others = others.collect::<Result<Vec<_>, ApiError>>()?;
    let bytes = bytes + referenced.iter().map(|one| one.text.len()).sum::<usize>();
    build::build(schema, &Documents::new(schema, &others, revision)?, bytes, revision)
}

/// Restores the numbers that were rounded in the sorted text of a schema.
fn with_all_digits(sorted: &str, schema: &Json) -> String {
    let exact = schema.to_string();
    let pairs = json_text::tokens(sorted).zip(json_text::tokens(&exact));
    String::from_iter(pairs.map(
        |(token, exact)| {
            if Decimal::of(token) == Decimal::of(exact) { token } else { exact }
        },
    ))
}
