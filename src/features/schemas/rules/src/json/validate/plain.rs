//! Checks the keywords of [`Plain`].

use super::{Checked, Evaluated, Validator, expected_kinds, mark, search_steps};
use crate::json::graph::{Limit, Plain, has_kind};
use crate::json::value::{BYTES_OF_STEP, Json};
use std::cmp::Ordering;

impl Validator<'_> {
    pub(super) fn plain(&mut self, plain: &Plain, value: &Json, evaluated: &mut Evaluated) -> Checked {
        if let Some(kinds) = plain.kinds {
            self.require(has_kind(value, kinds), || expected_kinds(kinds, value))?;
        }
        if !has_kind(value, plain.described) {
            return Ok(());
        }
        for limit in plain.limits.iter().filter(|limit| has_kind(value, limit.kinds)) {
            self.limit(limit, value)?;
        }
        match (value, &plain.multiple_of, &plain.pattern) {
            (Json::Number(number), Some(divisor), _) => {
                self.steps.spend(number.division_steps(divisor))?;
                self.require(number.is_multiple_of(divisor), || {
                    format!("it does not fit \"multipleOf\": {divisor}")
                })
            }
            (Json::String(text), _, Some(pattern)) => {
                let is_match = pattern.is_match(text, self.steps)?;
                self.require(is_match, || format!("it does not match the pattern {pattern}"))
            }
            (Json::Array(_), ..) => self.array(plain, value, evaluated),
            (Json::Object(_), ..) => self.object(plain, value, evaluated),
            _ => Ok(()),
        }
    }

    fn limit(&mut self, limit: &Limit, value: &Json) -> Checked {
        let of_count = |count: usize| (count as f64).total_cmp(&limit.rounded);
        let (what, order, bytes) = match value {
            Json::Number(number) => ("it", number.cmp(&limit.value), number.digit_count()),
            Json::String(text) => ("its length", of_count(text.chars().count()), text.len()),
            Json::Array(items) => ("the number of its items", of_count(items.len()), 0),
            _ => ("the number of its fields", of_count(value.fields().len()), 0),
        };
        self.steps.spend(bytes / BYTES_OF_STEP)?;
        let (holds, relation) = match (limit.is_lower(), limit.is_exclusive) {
            (true, false) => (order != Ordering::Less, "at least"),
            (true, true) => (order == Ordering::Greater, "above"),
            (false, false) => (order != Ordering::Greater, "at most"),
            (false, true) => (order == Ordering::Less, "below"),
        };
        self.require(holds, || format!("{what} must be {relation} {}", limit.value))
    }

    fn array(&mut self, plain: &Plain, value: &Json, evaluated: &mut Evaluated) -> Checked {
        for (index, item) in value.items().iter().enumerate() {
            let Some(id) = plain.item(index) else { break };
            self.check(id, item, &mut []).map_err(|stop| stop.in_part(value, index))?;
            mark(evaluated, index);
        }
        if plain.has_unique_items { self.unique_items(value) } else { Ok(()) }
    }

    fn unique_items(&mut self, value: &Json) -> Checked {
        self.steps.spend(value.weight() * search_steps(value.items().len()))?;
        let mut sorted = Vec::from_iter(value.items().iter().zip(0..));
        sorted.sort_unstable();
        let Some(pair) = sorted.windows(2).find(|pair| pair[0].0 == pair[1].0) else { return Ok(()) };
        let why = || format!("it repeats item {}, but the items must be unique", pair[0].1);
        Err(self.unfit(why).in_part(value, pair[1].1))
    }

    fn object(&mut self, plain: &Plain, value: &Json, evaluated: &mut Evaluated) -> Checked {
        for name in &plain.required {
            self.require_field(value, name, || "it is missing".to_owned())?;
        }
        // Simple fields come first. They tell the branches of a union apart, before each branch checks a whole tree.
        for has_parts in [false, true] {
            for (index, (name, field)) in value.fields().iter().enumerate() {
                self.steps.spend(1 + name.len() / BYTES_OF_STEP)?;
                if has_parts == matches!(field, Json::Array(_) | Json::Object(_))
                    && self.field(plain, name, field).map_err(|stop| stop.in_field(name))?
                {
                    mark(evaluated, index);
                }
            }
        }
        for (name, _) in value.fields() {
            for other in plain.dependent_required.get(name).into_iter().flatten() {
                self.require_field(value, other, || format!("it is missing, and the field {name} needs it"))?;
            }
            if let Some(id) = plain.dependent_schemas.get(name) {
                self.check(*id, value, evaluated)?;
            }
        }
        Ok(())
    }

    fn require_field(&mut self, value: &Json, name: &str, why: impl FnOnce() -> String) -> Checked {
        self.steps.spend(1 + name.len() / BYTES_OF_STEP)?;
        self.require(value.get(name).is_some(), why).map_err(|stop| stop.in_field(name))
    }

    /// Checks a field, and tells whether a schema applies to it.
    fn field(&mut self, plain: &Plain, name: &str, field: &Json) -> Checked<bool> {
        let mut is_matched = false;
        for (pattern, id) in plain.pattern_properties.values() {
            if pattern.is_match(name, self.steps)? {
                self.check(*id, field, &mut [])?;
                is_matched = true;
            }
        }
        let other = if is_matched { None } else { plain.other_properties };
        match plain.properties.get(name).copied().or(other) {
            Some(id) => self.check(id, field, &mut []).map(|()| true),
            None => Ok(is_matched),
        }
    }
}
