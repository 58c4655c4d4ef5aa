//! [`Types`]: a JSON Schema as a graph of conditions, in which all references are resolved.

use super::formats::Format;
use super::number::Decimal;
use super::pattern::Pattern;
use super::units::Unit;
use super::value::Json;
use crate::{MAX_NESTING, invalid, too_deep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_proto::ApiError;

/// The index of a [`Node`].
pub(super) type Id = usize;
/// The node that allows all values.
pub(super) const ANY: Id = 0;
/// The node that allows none.
pub(super) const NEVER: Id = 1;

/// A set of kinds of values, with one bit for each.
pub(super) type Kinds = u8;
pub(super) const NULL: Kinds = 1;
pub(super) const BOOLEAN: Kinds = 2;
pub(super) const INTEGER: Kinds = 4;
pub(super) const NUMBER: Kinds = INTEGER | 8;
pub(super) const STRING: Kinds = 16;
pub(super) const ARRAY: Kinds = 32;
pub(super) const OBJECT: Kinds = 64;
pub(super) const ALL_KINDS: Kinds = 127;
/// The values of `type`. A name comes before those of its subsets.
pub(super) const TYPES: [(&str, Kinds); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

/// The keywords that are limits, with the kinds to which they apply. Those that begin with `min` are lower limits.
pub(super) const LIMITS: [(&str, Kinds); 8] = [
    ("minimum", NUMBER),
    ("maximum", NUMBER),
    ("minLength", STRING),
    ("maxLength", STRING),
    ("minItems", ARRAY),
    ("maxItems", ARRAY),
    ("minProperties", OBJECT),
    ("maxProperties", OBJECT),
];

/// The conditions of a schema and of all that it uses.
#[derive(Debug, Default)]
pub(crate) struct Types {
    /// Annotations have no effect on the nodes or their order.
    pub(super) nodes: Vec<Node>,
    pub(super) root: Id,
    /// The schemas that have a `default`.
    pub(super) defaults: BTreeSet<Id>,
    /// The schemas that have a known `format`.
    pub(super) formats: BTreeMap<Id, Format>,
    /// The schemas that have a unit.
    pub(super) units: BTreeMap<Id, Unit>,
    /// The memory that the patterns need.
    pub(super) pattern_bytes: usize,
}

/// A condition for a value.
#[derive(Debug, PartialEq)]
pub(super) enum Node {
    /// The keywords about the value and its parts.
    Plain(Box<Plain>),
    /// Each of these: `allOf`, `$ref`, or several keywords of one schema.
    All(Vec<Id>),
    /// One of these.
    Either(Vec<Id>, Choice),
    Not(Id),
    /// One of these values: `enum` or `const`. With their kinds.
    Values(BTreeSet<Json>, Kinds),
    /// `if`, `then` and `else`.
    If([Id; 3]),
    Contains(Contains),
    /// `propertyNames`.
    Names(Id),
    Unevaluated(Unevaluated),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Choice {
    AnyOf,
    OneOf,
}

/// `contains`, with `minContains` and `maxContains`.
#[derive(Debug, PartialEq)]
pub(super) struct Contains {
    pub(super) item: Id,
    pub(super) least: usize,
    pub(super) most: usize,
    /// Whether the items that fit count as evaluated.
    pub(super) evaluates: bool,
}

/// A schema with `unevaluatedItems` or `unevaluatedProperties`.
#[derive(Debug, PartialEq)]
pub(super) struct Unevaluated {
    /// [`ARRAY`] or [`OBJECT`].
    pub(super) kind: Kinds,
    /// The other keywords of the schema.
    pub(super) inner: Id,
    /// The condition for the parts to which `inner` has applied no schema.
    pub(super) rest: Id,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plain {
    /// `type`.
    pub(super) kinds: Option<Kinds>,
    /// The kinds to which the other keywords apply.
    pub(super) described: Kinds,
    pub(super) limits: Vec<Limit>,
    pub(super) multiple_of: Option<Decimal>,
    pub(super) pattern: Option<Arc<Pattern>>,
    pub(super) has_unique_items: bool,
    pub(super) first_items: Vec<Id>,
    pub(super) other_items: Option<Id>,
    /// `additionalItems`. Without a list in `items` it has no effect on values, but Confluent's registry compares it.
    pub(super) additional_items: Option<Id>,
    pub(super) properties: BTreeMap<String, Id>,
    /// By the text of the pattern.
    pub(super) pattern_properties: BTreeMap<String, (Arc<Pattern>, Id)>,
    pub(super) other_properties: Option<Id>,
    pub(super) required: BTreeSet<String>,
    /// For each property: those that must be there with it.
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Id>,
}

/// One of the [`LIMITS`].
#[derive(Debug, PartialEq)]
pub(super) struct Limit {
    pub(super) keyword: &'static str,
    pub(super) kinds: Kinds,
    pub(super) value: Decimal,
    /// The value for a comparison with a length, for which it is exact enough.
    pub(super) rounded: f64,
    /// Whether the value itself is excluded.
    pub(super) is_exclusive: bool,
}

impl Limit {
    pub(super) fn is_lower(&self) -> bool {
        self.keyword.starts_with("min")
    }

    /// Whether it excludes more than another limit with the same keyword.
    pub(super) fn is_stricter_than(&self, other: &Limit) -> bool {
        let order = if self.is_lower() { self.value.cmp(&other.value) } else { other.value.cmp(&self.value) };
        order.then(self.is_exclusive.cmp(&other.is_exclusive)).is_gt()
    }
}

impl Plain {
    /// Whether it has no keyword.
    pub(super) fn is_empty(&self) -> bool {
        self.kinds.is_none() && self.described == 0
    }

    /// The condition for the item with this index.
    pub(super) fn item(&self, index: usize) -> Option<Id> {
        self.first_items.get(index).copied().or(self.other_items)
    }
}

impl Node {
    /// If it consists of other conditions: those that each of its values meets.
    pub(super) fn parts(&self) -> Option<&[Id]> {
        match self {
            Node::All(parts) => Some(parts),
            Node::Unevaluated(node) => Some(std::slice::from_ref(&node.inner)),
            _ => None,
        }
    }

    /// The conditions that apply to the value itself, and not to its parts.
    pub(super) fn inner(&self) -> Vec<Id> {
        match self {
            Node::All(ids) | Node::Either(ids, _) => ids.clone(),
            Node::Not(id) | Node::Unevaluated(Unevaluated { inner: id, .. }) => vec![*id],
            Node::If(ids) => ids.iter().copied().filter(|id| *id != ANY).collect(),
            Node::Plain(plain) => plain.dependent_schemas.values().copied().collect(),
            Node::Values(..) | Node::Contains(_) | Node::Names(_) => Vec::new(),
        }
    }
}

impl Types {
    /// The bytes of text that cost as much as the patterns and the nodes. A short text can have many of them.
    pub(super) fn weight(&self) -> usize {
        self.pattern_bytes / 16 + self.nodes.len() * 16
    }

    /// Refuses too many conditions within each other that apply to the same value, and a cycle of them.
    pub(super) fn check_nesting(&self) -> Result<(), ApiError> {
        let mut heights = vec![None; self.nodes.len()];
        (0..self.nodes.len()).try_for_each(|id| self.height(id, &mut heights, 0).map(drop))
    }

    fn height(&self, id: Id, heights: &mut [Option<usize>], above: usize) -> Result<usize, ApiError> {
        const UNDER_WAY: usize = usize::MAX;
        match heights[id] {
            Some(UNDER_WAY) => {
                return Err(invalid("a $ref leads back to itself without a property or item in between"));
            }
            Some(known) if above + known <= MAX_NESTING => return Ok(known),
            None if above < MAX_NESTING => heights[id] = Some(UNDER_WAY),
            _ => return Err(too_deep()),
        }
        let mut below = 0;
        for inner in self.nodes[id].inner() {
            below = below.max(self.height(inner, heights, above + 1)?);
        }
        heights[id] = Some(below + 1);
        Ok(below + 1)
    }

    /// Whether it is obvious that each value fits. The nesting must be checked.
    pub(super) fn allows_everything(&self) -> bool {
        self.is_open(self.root, &mut vec![None; self.nodes.len()], 0)
    }

    fn is_open(&self, id: Id, known: &mut [Option<bool>], depth: usize) -> bool {
        if let Some(is_open) = known[id] {
            return is_open;
        }
        known[id] = Some(false);
        let mut is_open = |id: &Id| depth < MAX_NESTING && self.is_open(*id, known, depth + 1);
        let result = match &self.nodes[id] {
            Node::All(parts) => parts.iter().all(is_open),
            Node::Either(branches, Choice::AnyOf) => branches.iter().any(is_open),
            Node::Plain(plain) => {
                plain.kinds.is_none_or(|kinds| kinds == ALL_KINDS)
                    && plain.described & !OBJECT == 0
                    && plain.limits.is_empty()
                    && plain.required.is_empty()
                    && plain.dependent_required.is_empty()
                    && plain.dependent_schemas.is_empty()
                    && plain.pattern_properties.is_empty()
                    && plain.properties.values().chain(&plain.other_properties).all(&mut is_open)
            }
            _ => false,
        };
        known[id] = Some(result);
        result
    }
}

/// The smallest of the [`TYPES`] that has this value.
pub(super) fn kind_of(value: &Json) -> Kinds {
    match value {
        Json::Null => NULL,
        Json::Bool(_) => BOOLEAN,
        Json::Number(number) if number.is_integer() => INTEGER,
        Json::Number(_) => NUMBER,
        Json::String(_) => STRING,
        Json::Array(_) => ARRAY,
        Json::Object(_) => OBJECT,
    }
}

pub(super) fn has_kind(value: &Json, kinds: Kinds) -> bool {
    kind_of(value) & !kinds == 0
}

/// The names of kinds, for a message.
pub(super) fn kind_names(mut kinds: Kinds) -> Vec<&'static str> {
    let mut names = Vec::new();
    for (name, one) in TYPES {
        // Integers alone have their own name.
        if kinds & one != 0 && (one != NUMBER || kinds & NUMBER != INTEGER) {
            names.push(name);
            kinds &= !one;
        }
    }
    names
}
