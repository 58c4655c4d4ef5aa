//! [`Dialect`]: which keywords count in a schema.

use super::documents::REFERENCES;
use super::value::Json;
use crate::revision::Revision;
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
pub(super) struct Dialect {
    named: Option<Draft>,
    /// In [`Revision::First`]: the draft whose keywords count, unless `$schema` has the exact address of one.
    assumed: Option<Draft>,
}

impl Dialect {
    /// The dialect of those documents of a schema that do not name one.
    pub(super) fn around(root: &Json, revision: Revision) -> Dialect {
        let assumed = match revision {
            Revision::Current => None,
            Revision::First if has_exact_draft(root) => {
                Some(Dialect::default().of_inner(root).draft_of_keywords())
            }
            Revision::First => Some(Draft::Draft7),
        };
        Dialect { named: None, assumed }
    }

    /// The dialect of a schema within one that has this dialect.
    pub(super) fn of_inner(self, schema: &Json) -> Dialect {
        let address = schema.text_of("$schema").unwrap_or_default();
        let Some((_, draft)) = DRAFTS.iter().find(|(part, _)| address.contains(part)) else { return self };
        Dialect { named: Some(*draft), assumed: if has_exact_draft(schema) { None } else { self.assumed } }
    }

    fn draft_of_keywords(self) -> Draft {
        self.assumed.or(self.named).unwrap_or(Draft::Draft202012)
    }

    /// The keywords that are references in each draft.
    fn references(self) -> &'static [&'static str] {
        if self.assumed.is_some() { &REFERENCES } else { &["$ref"] }
    }

    pub(super) fn has(self, keyword: &str) -> bool {
        self.draft_of_keywords().is_known_keyword(keyword) || self.references().contains(&keyword)
    }

    /// Whether the schema has a `$ref`, beside which all other keywords are ignored.
    pub(super) fn is_only_reference(self, schema: &Json) -> bool {
        self.named < Some(Draft::Draft201909)
            && self.references().iter().any(|keyword| schema.get(keyword).is_some())
    }

    /// The id of a schema, if it counts by the specification.
    pub(super) fn id_of(self, schema: &Json) -> Option<&str> {
        if self.is_only_reference(schema) {
            return None;
        }
        schema.text_of(self.named.unwrap_or(Draft::Draft7).id_keyword())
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
        } else if self.named.is_none() && !Draft::Draft7.is_known_keyword(keyword) {
            Some(format!(
                "\"{keyword}\" counts here unless a release before 0.11 has stored this schema, but clients that \
                 assume draft 7 ignore it; name the draft in \"$schema\""
            ))
        } else {
            None
        }
    }
}

/// Whether `$schema` has the address of a draft without a mistake.
fn has_exact_draft(schema: &Json) -> bool {
    schema.text_of("$schema").and_then(boon::Draft::from_url).is_some()
}

/// Whether a keyword limits the values in the latest draft.
fn is_condition(keyword: &str) -> bool {
    match keyword {
        "$ref" | "$dynamicRef" | "$recursiveRef" => true,
        "definitions" | "format" | "contentEncoding" | "contentMediaType" | "contentSchema" => false,
        _ => !keyword.starts_with('$') && Draft::Draft202012.is_known_keyword(keyword),
    }
}
