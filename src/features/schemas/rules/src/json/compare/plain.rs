//! Compares the keywords of [`Plain`].

use super::{Compared, Comparison, lacks_kinds};
use crate::compare::Problems;
use crate::data::Steps;
use crate::invalid;
use crate::json::graph::{ALL_KINDS, ANY, ARRAY, Id, Kinds, NEVER, NUMBER, OBJECT, Plain, STRING};
use crate::json::pattern::Pattern;
use thalweg_proto::ApiError;

impl Comparison<'_> {
    pub(super) fn plain(&mut self, reader: &Plain, writer: &Plain, mut kinds: Kinds) -> Compared {
        if writer.kinds.is_none() && writer.described != 0 && kinds == ALL_KINDS {
            kinds = writer.described;
        }
        let missing = kinds & !reader.kinds.unwrap_or(ALL_KINDS);
        if missing != 0 {
            return Ok(lacks_kinds(missing));
        }
        let mut problems = self.limits(reader, writer, kinds)?;
        if kinds & ARRAY != 0 {
            for index in 0..=reader.first_items.len().max(writer.first_items.len()) {
                let item = |of: &Plain| of.item(index).or(of.additional_items).unwrap_or(ANY);
                problems.add_within("[]", self.allows(item(reader), item(writer), ALL_KINDS)?);
            }
        }
        if kinds & OBJECT != 0 {
            problems.add_within("", self.named_properties(reader, writer)?);
            problems.add_within("", self.other_properties(reader, writer)?);
            problems.add_within("", self.requirements(reader, writer)?);
        }
        Ok(problems)
    }

    /// The keywords that have no schemas in them.
    fn limits(&mut self, reader: &Plain, writer: &Plain, kinds: Kinds) -> Compared {
        let divides = match (&reader.multiple_of, &writer.multiple_of) {
            (Some(read), Some(written)) => {
                self.pairs.budget.spend(written.division_steps(read))?;
                written.is_multiple_of(read)
            }
            (read, _) => read.is_none(),
        };
        let limits = reader.limits.iter().map(|read| {
            let is_stricter = match writer.limits.iter().find(|written| written.keyword == read.keyword) {
                Some(written) => read.is_stricter_than(written),
                // No length is below 0.
                None => read.kinds == NUMBER || !read.is_lower() || read.value.is_positive(),
            };
            (read.keyword, read.kinds, is_stricter)
        });
        let others = [
            ("multipleOf", NUMBER, !divides),
            ("pattern", STRING, reader.pattern.is_some() && reader.pattern != writer.pattern),
            ("uniqueItems", ARRAY, reader.has_unique_items && !writer.has_unique_items),
        ];
        let mut problems = Problems::default();
        for (keyword, applies_to, is_stricter) in limits.chain(others) {
            if is_stricter && kinds & applies_to != 0 {
                problems.add("", format_args!("the reader's \"{keyword}\" is stricter"));
            }
        }
        Ok(problems)
    }

    fn named_properties(&mut self, reader: &Plain, writer: &Plain) -> Compared {
        const OPEN: &str = "only the reader has this property, and the writer's object is open, so it may have any \
                            value there; an object is closed with \"additionalProperties\": false";
        const CLOSED: &str = "the reader's object is closed, and lacks this property";
        let mut problems = Problems::default();
        let added = reader.properties.keys().filter(|name| !writer.properties.contains_key(*name));
        for name in writer.properties.keys().chain(added) {
            let written = self.property(writer, name)?;
            let is_open = written == [ANY] && !writer.properties.contains_key(name);
            for read in self.property(reader, name)? {
                match self.any_part(read, &written, ALL_KINDS)? {
                    found if found.is_empty() => {}
                    _ if is_open => problems.add(name, format_args!("{OPEN}")),
                    _ if read == NEVER => problems.add(name, format_args!("{CLOSED}")),
                    found => problems.add_within(name, found),
                }
            }
        }
        Ok(problems)
    }

    fn other_properties(&mut self, reader: &Plain, writer: &Plain) -> Compared {
        let mut problems = Problems::default();
        let other = |of: &Plain| of.other_properties.unwrap_or(ANY);
        let added =
            reader.pattern_properties.keys().filter(|text| !writer.pattern_properties.contains_key(*text));
        for text in writer.pattern_properties.keys().chain(added) {
            let matching = |of: &Plain| of.pattern_properties.get(text).map_or(other(of), |(_, id)| *id);
            problems.add_within(text, self.allows(matching(reader), matching(writer), ALL_KINDS)?);
        }
        if !self.allows_all(other(reader), other(writer))? {
            problems.add("", format_args!("the reader's \"additionalProperties\" is stricter"));
        }
        Ok(problems)
    }

    fn requirements(&mut self, reader: &Plain, writer: &Plain) -> Compared {
        self.pairs.budget.spend(reader.required.len() + reader.dependent_schemas.len())?;
        let mut problems = Problems::default();
        for name in reader.required.difference(&writer.required) {
            if !reader.properties.get(name).is_some_and(|id| self.reader.defaults.contains(id)) {
                problems.add(
                    name,
                    format_args!("only the reader requires this property, and has no default for it"),
                );
            }
        }
        for (name, read) in &reader.dependent_required {
            self.pairs.budget.spend(1 + read.len())?;
            let written = writer.dependent_required.get(name);
            for other in read.iter().filter(|other| written.is_none_or(|written| !written.contains(*other))) {
                problems.add(name, format_args!("only the reader requires {other} with this property"));
            }
        }
        for (name, read) in &reader.dependent_schemas {
            let written = writer.dependent_schemas.get(name).copied().unwrap_or(ANY);
            problems.add_within(name, self.allows(*read, written, ALL_KINDS)?);
        }
        Ok(problems)
    }

    /// The nodes that apply to the property with this name.
    fn property(&mut self, object: &Plain, name: &str) -> Result<Vec<Id>, ApiError> {
        let mut ids = Vec::from_iter(object.properties.get(name).copied());
        for (pattern, id) in object.pattern_properties.values() {
            if self.matches(pattern, name)? {
                ids.push(*id);
            }
        }
        Ok(if ids.is_empty() { vec![object.other_properties.unwrap_or(ANY)] } else { ids })
    }

    fn matches(&mut self, pattern: &Pattern, name: &str) -> Result<bool, ApiError> {
        let mut steps = Steps::default();
        let before = steps.left();
        let result = pattern.is_match(name, &mut steps);
        self.pairs.budget.spend(before - steps.left())?;
        match result {
            // A new version must be able to correct a stored pattern that has no meaning.
            Err(_) if pattern.problem().is_some() => Ok(false),
            result => result.map_err(|fault| invalid(fault.in_field(name))),
        }
    }
}
