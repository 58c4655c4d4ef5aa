//! Compares schemas with `unevaluatedProperties` or `unevaluatedItems`.

use super::{Compared, Comparison, Question};
use crate::compare::Problems;
use crate::json::graph::{ANY, ARRAY, Id, Kinds, Node, Plain, Unevaluated};
use thalweg_proto::ApiError;

impl Comparison<'_> {
    pub(super) fn unevaluated(&mut self, read: &Unevaluated, writer: Id, kinds: Kinds) -> Compared {
        let mut problems = self.allows(read.inner, writer, kinds)?;
        if !problems.is_empty() || kinds & read.kind == 0 || self.allows_all(read.rest, ANY)? {
            return Ok(problems);
        }
        let types = self.writer;
        let is_as_loose = match &types.nodes[writer] {
            Node::Unevaluated(written) if written.kind == read.kind => {
                self.allows_all(read.rest, written.rest)?
                    && self.evaluates(read.inner, written.inner, read.kind)?
            }
            _ => false,
        };
        if !is_as_loose {
            let keyword = if read.kind == ARRAY { "unevaluatedItems" } else { "unevaluatedProperties" };
            problems.add("", format_args!("the reader's \"{keyword}\" may exclude more than the writer"));
        }
        Ok(problems)
    }

    /// For values of this kind that fit both nodes: whether the reader's evaluates all parts that the writer's does.
    fn evaluates(&mut self, reader: Id, writer: Id, kind: Kinds) -> Result<bool, ApiError> {
        let pair = (reader, writer, Question::Evaluates(kind), self.is_reversed);
        if let Some(known) = self.pairs.begin(&pair)? {
            return Ok(known.is_empty());
        }
        let problems = match self.evaluates_new_pair(reader, writer, kind)? {
            true => Problems::default(),
            false => Problems::of(format_args!("the reader evaluates less")),
        };
        Ok(self.pairs.end(pair, problems)?.is_empty())
    }

    fn evaluates_new_pair(&mut self, reader: Id, writer: Id, kind: Kinds) -> Result<bool, ApiError> {
        let read = &self.reader.nodes[reader];
        let written = &self.writer.nodes[writer];
        match (read, written) {
            (_, Node::Not(_) | Node::Values(..) | Node::Names(_)) => Ok(true),
            (_, Node::Contains(written)) if kind != ARRAY || !written.evaluates => Ok(true),
            (Node::Unevaluated(read), _) => {
                Ok(read.kind == kind || self.evaluates(read.inner, writer, kind)?)
            }
            (_, Node::Unevaluated(written)) if written.kind != kind => {
                self.evaluates(reader, written.inner, kind)
            }
            (_, Node::All(parts)) => all(parts, |part| self.evaluates(reader, *part, kind)),
            (Node::All(parts), _) => any(parts, |part| self.evaluates(*part, writer, kind)),
            (Node::Either(read, _), Node::Either(written, _)) => all(written, |written| {
                any(read, |read| {
                    Ok(self.evaluates(*read, *written, kind)? && self.allows_all(*read, *written)?)
                })
            }),
            (Node::If(read), Node::If(written)) if self.are_equal(&read[..1], &written[..1])? => {
                all(read.iter().zip(written), |(read, written)| self.evaluates(*read, *written, kind))
            }
            (_, Node::Either(parts, _)) => all(parts, |part| self.evaluates(reader, *part, kind)),
            (_, Node::If(parts)) => all(parts, |part| self.evaluates(reader, *part, kind)),
            (Node::Contains(read), Node::Contains(written)) => {
                Ok(read.evaluates && self.allows_all(read.item, written.item)?)
            }
            (Node::Plain(read), Node::Plain(written)) => self.evaluates_plain(read, written, kind),
            (_, Node::Plain(written)) => self.evaluates_plain(&Plain::default(), written, kind),
            (_, Node::Contains(_) | Node::Unevaluated(_)) => Ok(false),
        }
    }

    fn evaluates_plain(&mut self, read: &Plain, written: &Plain, kind: Kinds) -> Result<bool, ApiError> {
        if kind == ARRAY {
            let count = |of: &Plain| if of.other_items.is_some() { usize::MAX } else { of.first_items.len() };
            return Ok(count(read) >= count(written));
        } else if read.other_properties.is_some() {
            return Ok(true);
        }
        self.pairs.budget.spend(written.properties.len() + written.pattern_properties.len())?;
        Ok(written.other_properties.is_none()
            && written.properties.keys().all(|name| read.properties.contains_key(name))
            && written.pattern_properties.keys().all(|text| read.pattern_properties.contains_key(text))
            && all(&written.dependent_schemas, |(name, id)| {
                self.evaluates(read.dependent_schemas.get(name).copied().unwrap_or(ANY), *id, kind)
            })?)
    }
}

fn all<T>(
    items: impl IntoIterator<Item = T>,
    mut holds: impl FnMut(T) -> Result<bool, ApiError>,
) -> Result<bool, ApiError> {
    Ok(!any(items, |item| Ok(!holds(item)?))?)
}

fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut holds: impl FnMut(T) -> Result<bool, ApiError>,
) -> Result<bool, ApiError> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
