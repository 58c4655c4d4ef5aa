//! Finds the fields for which a reader gets other values from a writer's data than an earlier reader did.
//!
//! Aliases and defaults are not stored with the data, so such a change shows only among three versions.

use super::compare::{Match, matches, sources};
use super::types::{Field, Kind, Record, Type, TypeId, Types};
use crate::compare::Budget;
use crate::meaning::Misreadings;
use crate::shortened;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, HashMap};
use thalweg_proto::ApiError;

/// Three versions, the latest first.
pub(super) struct Schemas<'a> {
    pub(super) reader: &'a Types,
    pub(super) earlier: &'a Types,
    pub(super) writer: &'a Types,
}

impl Schemas<'_> {
    /// `matched` is for the reader and the writer. `label` tells the places apart from those of another earlier reader.
    pub(super) fn find_changes(
        &self,
        matched: &[Match],
        label: &str,
        found: &mut Misreadings,
        budget: &mut Budget,
    ) -> Result<(), ApiError> {
        let mut earlier_types = HashMap::<TypeId, Vec<&Type>>::new();
        for one in matches(self.earlier, self.writer, budget)? {
            earlier_types.entry(one.writer).or_default().push(&self.earlier[one.reader]);
        }
        for Match { reader, writer, path } in matched {
            let Some(candidates) = earlier_types.get(writer) else { continue };
            budget.spend(candidates.len())?;
            let of_reader = &self.reader[*reader];
            let namesake = candidates.iter().find(|one| one.branch_name() == of_reader.branch_name());
            let (Kind::Record(read), Kind::Record(earlier), Kind::Record(written)) =
                (&of_reader.kind, &namesake.unwrap_or(&candidates[0]).kind, &self.writer[*writer].kind)
            else {
                continue;
            };
            for field in &read.fields {
                budget.spend(1 + field.aliases.len())?;
                let [before] = sources(field, earlier)[..] else { continue };
                if let Some(why) = self.change(field, before, written, budget)? {
                    let path = field.path_in(path);
                    found.add(format!("{}#{}#{label}", writer.0, before.name), &path, why, budget)?;
                }
            }
        }
        Ok(())
    }

    /// How the value of a field differs from that of the field `before`, for which it stands.
    fn change(
        &self,
        field: &Field,
        before: &Field,
        writer: &Record,
        budget: &mut Budget,
    ) -> Result<Option<String>, ApiError> {
        budget.spend(1 + before.aliases.len())?;
        let taken = match (&sources(field, writer)[..], &sources(before, writer)[..], &field.default) {
            ([now], [meant], _) if now.name != meant.name => {
                Some((*meant, format!("the value of {}", now.name)))
            }
            ([], [meant], Some(default)) => Some((*meant, format!("the default {}", shortened(default, 60)))),
            ([], [], Some(default)) => return self.changed_default(field.type_id, default, before, budget),
            _ => None,
        };
        Ok(taken.map(|(Field { name, .. }, taken)| {
            format!(
                "the reader lacks the alias {name}, so a value of {name} is read as {taken} (keep the alias)"
            )
        }))
    }

    fn changed_default(
        &self,
        id: TypeId,
        default: &str,
        before: &Field,
        budget: &mut Budget,
    ) -> Result<Option<String>, ApiError> {
        let Some(meant) = &before.default else { return Ok(None) };
        Ok((!self.is_same_value(id, default, meant, budget)?).then(|| {
            format!(
                "the writer lacks this field and its default has changed, so {} is read as {} (keep the default)",
                shortened(meant, 60),
                shortened(default, 60)
            )
        }))
    }

    /// Whether two defaults are the same value of the reader's type `id`. A record can gain and lose fields.
    fn is_same_value(
        &self,
        id: TypeId,
        now: &str,
        before: &str,
        budget: &mut Budget,
    ) -> Result<bool, ApiError> {
        budget.spend(1 + (now.len() + before.len()) / 8)?;
        if now == before {
            return Ok(true);
        }
        let Some(parts) = self.parts(id, now, before) else { return Ok(is_same_number(now, before)) };
        budget.spend(parts.len())?;
        for (id, now, before) in parts {
            if !self.is_same_value(id, now, before, budget)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The parts of two values in pairs, with their types. `None` if they have no parts, or not the same ones.
    fn parts<'j>(
        &'j self,
        id: TypeId,
        now: &'j str,
        before: &'j str,
    ) -> Option<Vec<(TypeId, &'j str, &'j str)>> {
        let members = |json: &'j str| serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok();
        let items = |json: &'j str| serde_json::from_str::<Vec<&RawValue>>(json).ok();
        match &self.reader[id].kind {
            Kind::Union(branches) => branches.iter().find_map(|branch| self.parts(*branch, now, before)),
            Kind::Array(of) => {
                let (now, before) =
                    items(now).zip(items(before)).filter(|(one, other)| one.len() == other.len())?;
                Some(
                    now.into_iter().zip(before).map(|(now, before)| (*of, now.get(), before.get())).collect(),
                )
            }
            Kind::Map(of) => {
                let (now, before) =
                    members(now).zip(members(before)).filter(|(one, other)| one.keys().eq(other.keys()))?;
                let pairs = now.into_values().zip(before.into_values());
                Some(pairs.map(|(now, before)| (*of, now.get(), before.get())).collect())
            }
            Kind::Record(record) => {
                let (now, before) = members(now).zip(members(before))?;
                let pair = |field: &'j Field| {
                    let mut names = std::iter::once(&field.name).chain(&field.aliases);
                    let before: &'j RawValue = names.find_map(|name| before.get(name).copied())?;
                    let now =
                        now.get(&field.name).copied().map(RawValue::get).or(field.default.as_deref())?;
                    Some((field.type_id, now, before.get()))
                };
                Some(record.fields.iter().filter_map(pair).collect())
            }
            _ => None,
        }
    }
}

/// Other registries and releases up to 0.10 have changed the last digit of a fraction, so that does not count.
fn is_same_number(one: &str, other: &str) -> bool {
    if let (Ok(one), Ok(other)) = (one.parse::<i64>(), other.parse::<i64>()) {
        return one == other;
    }
    let (Ok(one), Ok(other)) = (one.parse::<f64>(), other.parse::<f64>()) else { return false };
    (one - other).abs() <= 4.0 * f64::EPSILON * one.abs()
}
