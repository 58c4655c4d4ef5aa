//! Finds the branch of `anyOf` or `oneOf` that the writer has meant, for the message about a value that fits none.

use super::{Checked, MAX_NAMED_VALUES, Validator, expected_kinds, expected_values};
use crate::json::graph::{ALL_KINDS, Id, Kinds, Node, Plain, has_kind};
use crate::json::value::{BYTES_OF_STEP, Json};
use std::collections::{BTreeMap, BTreeSet};

/// The score of a value that is in an `enum`.
const LISTED: i64 = 100;
/// The score of a value that is the only allowed one. Such a field usually names the branch.
const CONSTANT: i64 = 10_000;

/// How much a value looks like those of a schema.
struct Likeness<'a> {
    /// The kinds that the schema allows.
    kinds: Kinds,
    score: i64,
    /// The fields that are not in their `enum` or `const`, with some allowed values. `None` is the value itself.
    unlisted: BTreeMap<Option<&'a str>, Vec<&'a Json>>,
}

impl<'a> Likeness<'a> {
    fn of_kinds(kinds: Kinds) -> Self {
        Likeness { kinds, score: 0, unlisted: BTreeMap::new() }
    }

    /// For a schema that needs both.
    fn and(mut self, other: Likeness<'a>) -> Self {
        self.unlisted.extend(other.unlisted);
        Likeness { kinds: self.kinds & other.kinds, score: self.score + other.score, ..self }
    }

    /// For a schema that needs one of both.
    fn or(mut self, other: &Likeness<'a>) -> Self {
        self.unlisted.retain(|name, _| other.unlisted.contains_key(name));
        for (name, values) in &mut self.unlisted {
            values.extend(&other.unlisted[name]);
        }
        Likeness { kinds: self.kinds | other.kinds, score: self.score.max(other.score), ..self }
    }
}

impl<'a> Validator<'a> {
    /// Fails with the best reason why a value fits none of these branches.
    pub(super) fn explain(&mut self, branches: &[Id], value: &Json) -> Checked {
        let (nearest, mut likeness) = self.nearest(branches, value)?;
        if let Some((name, values)) = likeness.unlisted.pop_first() {
            let stop = self.unfit(|| expected_values(BTreeSet::from_iter(values)));
            return Err(if let Some(name) = name { stop.in_field(name) } else { stop });
        }
        if let Some(branch) = nearest {
            self.check(branch, value, &mut [])?;
        }
        Err(self.unfit(|| expected_kinds(likeness.kinds, value)))
    }

    /// The best of the branches that allow the value's kind, and the likeness with their union.
    fn nearest(&mut self, branches: &[Id], value: &Json) -> Checked<(Option<Id>, Likeness<'a>)> {
        let mut kinds = 0;
        let mut best: Option<(Id, Likeness<'a>)> = None;
        for branch in branches {
            let own = self.likeness(*branch, value)?;
            kinds |= own.kinds;
            if has_kind(value, own.kinds) {
                best = Some(match best {
                    Some((id, others)) => {
                        (if own.score > others.score { *branch } else { id }, others.or(&own))
                    }
                    None => (*branch, own),
                });
            }
        }
        Ok(best.map_or((None, Likeness::of_kinds(kinds)), |(id, all)| (Some(id), Likeness { kinds, ..all })))
    }

    fn likeness(&mut self, id: Id, value: &Json) -> Checked<Likeness<'a>> {
        let types = self.types;
        self.deeper(|validator| match &types.nodes[id] {
            Node::Plain(plain) => validator.likeness_of_plain(plain, value),
            Node::Values(values, kinds) => validator.likeness_of_values(values, *kinds, value),
            Node::All(parts) => parts.iter().try_fold(Likeness::of_kinds(ALL_KINDS), |all, part| {
                Ok(all.and(validator.likeness(*part, value)?))
            }),
            Node::Either(branches, _) => Ok(validator.nearest(branches, value)?.1),
            Node::Unevaluated(node) => validator.likeness(node.inner, value),
            Node::Not(_) | Node::If(_) | Node::Contains(_) | Node::Names(_) => {
                Ok(Likeness::of_kinds(ALL_KINDS))
            }
        })
    }

    fn likeness_of_values(
        &mut self,
        values: &'a BTreeSet<Json>,
        kinds: Kinds,
        value: &Json,
    ) -> Checked<Likeness<'a>> {
        let mut likeness = Likeness::of_kinds(kinds);
        if self.is_among(values, value)? {
            likeness.score = if values.len() == 1 { CONSTANT } else { LISTED };
        } else {
            let named = Vec::from_iter(values.iter().take(MAX_NAMED_VALUES + 1));
            self.steps.spend(named.iter().map(|value| 4 * value.weight()).sum())?;
            likeness.score = if values.len() == 1 { -CONSTANT } else { 0 };
            likeness.unlisted.insert(None, named);
        }
        Ok(likeness)
    }

    fn likeness_of_plain(&mut self, plain: &'a Plain, value: &Json) -> Checked<Likeness<'a>> {
        let mut likeness = Likeness::of_kinds(plain.kinds.unwrap_or(ALL_KINDS));
        if let Some((id, first)) = plain.item(0).zip(value.items().first()) {
            let of_item = self.likeness(id, first)?;
            likeness.score = of_item.score + i64::from(has_kind(first, of_item.kinds));
        }
        if let Json::Object(_) = value {
            likeness.score = -(plain.required.len() as i64);
        }
        for (name, field) in value.fields() {
            self.steps.spend(1 + name.len() / BYTES_OF_STEP)?;
            likeness.score += 2 * i64::from(plain.required.contains(name));
            let Some((name, id)) = plain.properties.get_key_value(name) else { continue };
            likeness.score += 2 + i64::from(self.fits(*id, field, &mut [])?);
            if !matches!(field, Json::Array(_) | Json::Object(_)) {
                let mut of_field = self.likeness(*id, field)?;
                let allowed = of_field.unlisted.remove(&None);
                likeness.score += of_field.score;
                likeness.unlisted.extend(allowed.map(|values| (Some(name.as_str()), values)));
            }
        }
        Ok(likeness)
    }
}
