//! Whether a reader's schema allows all values that a writer's schema allows. In case of doubt, it does not.
//!
//! As in Confluent's registry, `oneOf` counts as `anyOf`, `format` is ignored, a writer without `type` has the kinds that
//! its keywords describe, and a property with a default may become required.

use super::{
    ALL_KINDS, ANY, ARRAY, Id, Kinds, LIMITS, NEVER, NULL, NUMBER, Node, OBJECT, Plain, STRING, TYPES, Types,
};
use crate::compare::{Budget, Pairs, Problems};
use regex::{Regex, RegexBuilder};
use std::collections::HashMap;
use thalweg_proto::ApiError;

/// The most bytes of a compiled pattern, and the steps that its compilation counts for.
const PATTERN: (usize, usize) = (256 << 10, 100_000);

type Compared = Result<Problems, ApiError>;

pub(crate) fn compare(reader: &Types, writer: &Types, budget: &mut Budget) -> Compared {
    Comparison::new(reader, writer, budget).allows(reader.root, writer.root, ALL_KINDS)
}

/// Two nodes, and the kinds of values for which they are compared. With `true`, the reader's node is one of the
/// writer's schema, and the reverse.
type Pair = (Id, Id, Kinds, bool);

struct Comparison<'a> {
    reader: &'a [Node],
    writer: &'a [Node],
    is_reversed: bool,
    pairs: Pairs<'a, Pair>,
    patterns: HashMap<String, Option<Regex>>,
    /// The branch of each node that has matched last. Branches usually keep their order, so a search begins there.
    last_branches: HashMap<(Id, bool), usize>,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a Types, writer: &'a Types, budget: &'a mut Budget) -> Self {
        let (reader, writer) = (&reader.nodes, &writer.nodes);
        Comparison {
            reader,
            writer,
            is_reversed: false,
            pairs: Pairs::new(budget),
            patterns: HashMap::new(),
            last_branches: HashMap::new(),
        }
    }

    /// Whether the reader's node allows all values of these kinds that the writer's allows.
    fn allows(&mut self, reader: Id, writer: Id, kinds: Kinds) -> Compared {
        let kinds = kinds & self.kinds_of(writer)?;
        if reader == ANY || kinds == 0 {
            return Ok(Problems::default());
        }
        let pair = (reader, writer, kinds, self.is_reversed);
        if let Some(known) = self.pairs.begin(&pair)? {
            return Ok(known);
        }
        let problems = self.new_pair(reader, writer, kinds)?;
        self.pairs.end(pair, problems)
    }

    /// Whether the writer's node allows all that the reader's allows.
    fn allows_reversed(&mut self, reader: Id, writer: Id) -> Result<bool, ApiError> {
        (self.reader, self.writer, self.is_reversed) = (self.writer, self.reader, !self.is_reversed);
        let problems = self.allows(writer, reader, ALL_KINDS)?;
        (self.reader, self.writer, self.is_reversed) = (self.writer, self.reader, !self.is_reversed);
        Ok(problems.is_empty())
    }

    /// The kinds that the values of a writer's node can have at most.
    fn kinds_of(&mut self, writer: Id) -> Result<Kinds, ApiError> {
        self.pairs.budget.spend(1)?;
        let nodes = self.writer;
        match &nodes[writer] {
            Node::Plain(plain) => Ok(plain.kinds.unwrap_or(ALL_KINDS)),
            Node::All(parts) => {
                parts.iter().try_fold(ALL_KINDS, |kinds, part| Ok(kinds & self.kinds_of(*part)?))
            }
            Node::Either(branches) => {
                branches.iter().try_fold(0, |kinds, branch| Ok(kinds | self.kinds_of(*branch)?))
            }
            Node::Values(_, kinds) => Ok(*kinds),
            Node::Not(_) | Node::Other(..) => Ok(ALL_KINDS),
        }
    }

    fn new_pair(&mut self, reader: Id, writer: Id, kinds: Kinds) -> Compared {
        let (read, written) = (self.reader, self.writer);
        let mut problems = Problems::default();
        match (&read[reader], &written[writer]) {
            (_, Node::Either(branches)) => {
                for branch in branches {
                    problems.add_within("", self.allows(reader, *branch, kinds)?);
                }
            }
            (Node::All(parts), _) => {
                for part in parts {
                    problems.add_within("", self.allows(*part, writer, kinds)?);
                }
            }
            (Node::Either(branches), of_writer) => {
                problems = self.any_branch(reader, branches, writer, kinds)?;
                if let Node::All(parts) = of_writer
                    && !problems.is_empty()
                    && self.any_part(reader, parts, kinds)?.is_empty()
                {
                    return Ok(Problems::default());
                }
            }
            (_, Node::All(parts)) => return self.any_part(reader, parts, kinds),
            (Node::Plain(read), Node::Plain(written)) => return self.plain(read, written, kinds),
            (Node::Plain(read), _) => return self.plain(read, &Plain::default(), kinds),
            (Node::Values(read, _), Node::Values(written, _)) => {
                self.pairs.budget.spend(read.len() + written.len())?;
                for value in written.difference(read) {
                    problems.add("", format_args!("the reader does not allow the value {value}"));
                }
            }
            (Node::Values(read, _), _) if kinds == NULL && read.contains("null") => {}
            (Node::Values(..), _) => problems.add("", format_args!("only the reader has a list of values")),
            (Node::Not(read), Node::Not(written)) if self.allows_reversed(*read, *written)? => {}
            (Node::Not(_), _) => problems.add("", format_args!("the reader's \"not\" excludes more")),
            (Node::Other(key, read, values), written) => {
                if !matches!(written, Node::Other(same, ids, own) if (same, own) == (key, values) && self.are_equal(read, ids)?)
                {
                    problems.add("", format_args!("the reader's \"{key}\" is not that of the writer"));
                }
            }
        }
        Ok(problems)
    }

    fn are_equal(&mut self, readers: &[Option<Id>], writers: &[Option<Id>]) -> Result<bool, ApiError> {
        for (reader, writer) in readers.iter().zip(writers) {
            let (reader, writer) = (reader.unwrap_or(ANY), writer.unwrap_or(ANY));
            if !self.allows(reader, writer, ALL_KINDS)?.is_empty() || !self.allows_reversed(reader, writer)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Each kind of the writer needs a branch of the reader.
    fn any_branch(&mut self, reader: Id, branches: &[Id], writer: Id, kinds: Kinds) -> Compared {
        let mut problems = Problems::default();
        for kind in TYPES
            .iter()
            .filter(|(name, _)| *name != "integer")
            .map(|(_, one)| one & kinds)
            .filter(|kind| *kind != 0)
        {
            let mut nearest = Problems::of(format_args!("the reader does not allow {}", names(kind)));
            let last = self.last_branches.get(&(reader, self.is_reversed)).copied().unwrap_or(0);
            for index in (last..branches.len()).chain(0..last) {
                let of_branch = self.allows(branches[index], writer, kind)?;
                if of_branch.is_empty() {
                    self.last_branches.insert((reader, self.is_reversed), index);
                    nearest = of_branch;
                    break;
                } else if of_branch.names_a_field() && !nearest.names_a_field() {
                    nearest = of_branch;
                }
            }
            problems.add_within("", nearest);
        }
        Ok(problems)
    }

    /// The writer's values meet all its conditions, so one of these is enough.
    fn any_part(&mut self, reader: Id, parts: &[Id], kinds: Kinds) -> Compared {
        let mut first = None;
        for part in parts {
            let problems = self.allows(reader, *part, kinds)?;
            if problems.is_empty() {
                return Ok(problems);
            }
            first.get_or_insert(problems);
        }
        first.map_or_else(|| self.allows(reader, ANY, kinds), Ok)
    }

    fn plain(&mut self, reader: &Plain, writer: &Plain, mut kinds: Kinds) -> Compared {
        if writer.kinds.is_none() && writer.described != 0 && kinds == ALL_KINDS {
            kinds = writer.described;
        }
        let missing = kinds & !reader.kinds.unwrap_or(ALL_KINDS);
        if missing != 0 {
            return Ok(Problems::of(format_args!("the reader does not allow {}", names(missing))));
        }
        let mut problems = Problems::default();
        for (((key, applies_to), read), written) in LIMITS.iter().zip(reader.limits).zip(writer.limits) {
            let is_lower = key.starts_with("min");
            let strictness =
                |(limit, is_exclusive): (f64, bool)| (if is_lower { limit } else { -limit }, is_exclusive);
            let written = written.or((is_lower && *applies_to != NUMBER).then_some((0.0, false)));
            if kinds & applies_to != 0 && read.map(strictness) > written.map(strictness) {
                problems.add("", format_args!("the reader's \"{key}\" is stricter"));
            }
        }
        let divides = |step: f64| {
            writer.multiple_of.is_some_and(|own| (own / step - (own / step).round().max(1.0)).abs() < 1e-9)
        };
        let stricter = [
            ("multipleOf", NUMBER, !reader.multiple_of.is_none_or(divides)),
            ("pattern", STRING, reader.pattern.is_some() && reader.pattern != writer.pattern),
            ("uniqueItems", ARRAY, reader.has_unique_items && !writer.has_unique_items),
        ];
        for (key, ..) in
            stricter.iter().filter(|(_, applies_to, is_stricter)| *is_stricter && kinds & applies_to != 0)
        {
            problems.add("", format_args!("the reader's \"{key}\" is stricter"));
        }
        if kinds & ARRAY != 0 {
            for index in 0..=reader.first_items.len().max(writer.first_items.len()) {
                let [read, written] =
                    [reader, writer].map(|of| of.first_items.get(index).copied().unwrap_or(of.other_items));
                problems.add_within("[]", self.allows(read, written, ALL_KINDS)?);
            }
        }
        if kinds & OBJECT != 0 {
            problems.add_within("", self.objects(reader, writer)?);
        }
        Ok(problems)
    }

    fn objects(&mut self, reader: &Plain, writer: &Plain) -> Compared {
        self.pairs.budget.spend(
            reader.required.len() + reader.dependent_required.len() + reader.dependent_schemas.len(),
        )?;
        let mut problems = Problems::default();
        let added = reader.properties.keys().filter(|name| !writer.properties.contains_key(*name));
        for name in writer.properties.keys().chain(added) {
            let written = self.property(writer, name)?;
            for read in self.property(reader, name)? {
                match self.any_part(read, &written, ALL_KINDS)? {
                found if found.is_empty() => {}
                _ if written == [ANY] && !writer.properties.contains_key(name) => problems.add(name, format_args!(
                    "only the reader has this property, and the writer's object is open, so it may have any value there; \
                     an object is closed with \"additionalProperties\": false"
                )),
                _ if read == NEVER => problems.add(name, format_args!("the reader's object is closed, and lacks this property")),
                found => problems.add_within(name, found),
            }
            }
        }
        for pattern in writer.pattern_properties.keys().chain(reader.pattern_properties.keys()) {
            let [read, written] = [reader, writer]
                .map(|of| of.pattern_properties.get(pattern).copied().unwrap_or(of.other_properties));
            problems.add_within(pattern, self.allows(read, written, ALL_KINDS)?);
        }
        if !self.allows(reader.other_properties, writer.other_properties, ALL_KINDS)?.is_empty() {
            problems.add("", format_args!("the reader's \"additionalProperties\" is stricter"));
        }
        for (name, _) in reader
            .required
            .iter()
            .filter(|(name, has_default)| !**has_default && !writer.required.contains_key(*name))
        {
            problems
                .add(name, format_args!("only the reader requires this property, and has no default for it"));
        }
        for (name, other) in
            reader.dependent_required.iter().filter(|pair| !writer.dependent_required.contains(*pair))
        {
            problems.add(name, format_args!("only the reader requires {other} with this property"));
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
        for (pattern, id) in &object.pattern_properties {
            self.pairs.budget.spend((1 + name.len()) * pattern.len())?;
            if !self.patterns.contains_key(pattern) {
                self.pairs.budget.spend(PATTERN.1)?;
                // The engine takes linear time. A pattern that it cannot compile matches no name.
                self.patterns
                    .insert(pattern.clone(), RegexBuilder::new(pattern).size_limit(PATTERN.0).build().ok());
            }
            if self.patterns[pattern].as_ref().is_some_and(|pattern| pattern.is_match(name)) {
                ids.push(*id);
            }
        }
        Ok(if ids.is_empty() { vec![object.other_properties] } else { ids })
    }
}

/// The names of kinds, for a message.
fn names(mut kinds: Kinds) -> String {
    let mut names = Vec::new();
    for (name, one) in TYPES {
        // Integers alone have their own name.
        if kinds & one != 0 && (one != NUMBER || kinds & NUMBER != super::INTEGER) {
            names.push(name);
            kinds &= !one;
        }
    }
    format!("the type {}", names.join(", "))
}
