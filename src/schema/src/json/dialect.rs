//! [`Dialect`]: which keywords count in a schema.

use super::value::Json;
use referencing::Draft;

/// The drafts, by a part of their address. People write the rest of it in many ways.
const DRAFTS: [(&str, Draft); 5] = [
    ("draft-04", Draft::Draft4),
    ("draft-06", Draft::Draft6),
    ("draft-07", Draft::Draft7),
    ("draft/2019-09", Draft::Draft201909),
    ("draft/2020-12", Draft::Draft202012),
];

/// The draft that `$schema` names. Without one, it is draft 7 with the keywords of later drafts: Confluent's registry
/// assumes draft 7, and pydantic writes 2020-12.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Dialect(Option<Draft>);

impl Dialect {
    /// The dialect of a schema within one that has this dialect.
    pub(super) fn of_inner(self, schema: &Json) -> Dialect {
        let address = schema.text_of("$schema").unwrap_or_default();
        let named = DRAFTS.iter().find(|(part, _)| address.contains(part));
        named.map_or(self, |(_, draft)| Dialect(Some(*draft)))
    }

    pub(super) fn has(self, keyword: &str) -> bool {
        self.0.unwrap_or(Draft::Draft202012).is_known_keyword(keyword)
    }

    /// Whether the schema has a `$ref`, beside which all other keywords are ignored.
    pub(super) fn is_only_reference(self, schema: &Json) -> bool {
        self.0 < Some(Draft::Draft201909) && schema.get("$ref").is_some()
    }

    /// The id of a schema, if it counts by the specification.
    pub(super) fn id_of(self, schema: &Json) -> Option<&str> {
        if self.is_only_reference(schema) {
            return None;
        }
        schema.text_of(self.0.unwrap_or(Draft::Draft7).id_keyword())
    }

    /// A warning if a keyword of this schema does not have the effect that its author expects.
    pub(super) fn warning(self, schema: &Json, keyword: &str) -> Option<String> {
        if keyword == "nullable" && schema.get(keyword) == Some(&Json::Bool(true)) {
            Some(
                "\"nullable\" is ignored, because it is no keyword of JSON Schema; add \"null\" to \"type\""
                    .into(),
            )
        } else if !is_condition(keyword) {
            None
        } else if !self.has(keyword) {
            Some(format!("\"{keyword}\" is ignored, because the draft in \"$schema\" does not have it"))
        } else if keyword != "$ref" && self.is_only_reference(schema) {
            Some(format!(
                "\"{keyword}\" beside \"$ref\" is ignored, unless \"$schema\" names draft 2019-09 or later"
            ))
        } else if self.0.is_none() && !Draft::Draft7.is_known_keyword(keyword) {
            Some(format!(
                "\"{keyword}\" counts here, but clients that assume draft 7 ignore it; name the draft in \"$schema\""
            ))
        } else {
            None
        }
    }
}

/// Whether a keyword limits the values in the latest draft.
fn is_condition(keyword: &str) -> bool {
    match keyword {
        "$ref" | "$dynamicRef" | "$recursiveRef" => true,
        "definitions" | "format" | "contentEncoding" | "contentMediaType" | "contentSchema" => false,
        _ => !keyword.starts_with('$') && Draft::Draft202012.is_known_keyword(keyword),
    }
}
