//! Avro schemas and their data.

mod binary;
mod build;
mod compare;
mod data;
mod decimal;
mod from_json;
mod print;
mod simple;
#[cfg(test)]
mod tests;
mod time;
mod to_json;
mod types;

pub(crate) use compare::compare;
pub(crate) use data::Codec;
pub(crate) use print::type_names;
pub(crate) use types::Types;

use crate::json_text;
use crate::parsed::{Forms, Referenced};
use print::{Definitions, Style};
use serde_json::Value;
use thalweg_proto::ApiError;

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Types, Forms), ApiError> {
    let (schema, _) = json_text::parse(text)?;
    let others = json_of(referenced)?;
    let definitions = Definitions::of(&others)?;
    let print = |style| print::print(&schema, &definitions, style);
    let (types, broken_rule) = build::build(&schema, &definitions)?;
    let exact = print(Style::Exact)?.to_string();
    // A definition moves to the first use of its type. The stored text must not get too deep by that.
    json_text::parse(&exact)?;
    let forms = Forms {
        stored: exact.clone(),
        exact,
        normal: print(Style::Normal)?.to_string(),
        inlined: Some(print(Style::Inlined)?.to_string()),
        is_generated: false,
        broken_rule,
        warnings: Vec::new(),
    };
    Ok((types, forms))
}

fn json_of(referenced: &[Referenced<'_>]) -> Result<Vec<Value>, ApiError> {
    referenced.iter().map(|one| Ok(json_text::parse(one.text)?.0)).collect()
}
