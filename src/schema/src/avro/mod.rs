//! Avro schemas.

mod compare;
mod data;
mod from_json;
mod print;
mod to_json;

pub(crate) use compare::compare;
pub(crate) use data::Codec;
pub(crate) use print::type_names;

use crate::parsed::{Forms, Referenced};
use crate::{invalid, json_text};
use apache_avro::Schema;
use print::{Definitions, NO_NAMESPACE, Style};
use thalweg_proto::ApiError;

/// A schema in the style [`Style::Library`].
#[derive(Debug)]
pub(crate) struct Types(Schema);

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Types, Forms), ApiError> {
    let (schema, _) = json_text::parse(text)?;
    let others = referenced.iter().map(|one| Ok(json_text::parse(one.text)?.0));
    let others = others.collect::<Result<Vec<_>, ApiError>>()?;
    let definitions = Definitions::of(&others)?;
    let print = |style| print::print(&schema, &definitions, style);
    let types = Schema::parse(print(Style::Library)?)
        .map_err(|error| invalid(error.to_string().replace(&format!("{NO_NAMESPACE}."), "")))?;
    let exact = print(Style::Exact)?.to_string();
    let forms = Forms {
        stored: exact.clone(),
        exact,
        normal: print(Style::Normal)?.to_string(),
        inlined: Some(print(Style::Inlined)?.to_string()),
        is_generated: false,
    };
    Ok((Types(types), forms))
}
