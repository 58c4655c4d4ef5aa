//! [`Scopes`]: what `$dynamicRef` and `$recursiveRef` mean on each way through a schema.
//!
//! A scope has the outermost schema for each dynamic anchor on the way. A schema gets one node for each scope in which it
//! is reached, so the graph needs no dynamic references.

use crate::json::documents::{Documents, ResourceId};
use crate::json::value::Json;
use std::collections::{BTreeMap, HashMap};

/// The most bytes of all documents, times the number of scopes. Each scope can need its own copy of the graph.
const MAX_COPIED_BYTES: usize = 16 << 20;

pub(super) type ScopeId = usize;

pub(super) struct Scopes<'a> {
    anchors: Vec<BTreeMap<&'a str, &'a Json>>,
    /// The results of [`enter`](Self::enter).
    entered: HashMap<(ScopeId, ResourceId), Option<ScopeId>>,
    most: usize,
}

impl<'a> Scopes<'a> {
    pub(super) const EMPTY: ScopeId = 0;

    /// For documents of this size.
    pub(super) fn new(bytes: usize) -> Self {
        Scopes {
            anchors: vec![BTreeMap::new()],
            entered: HashMap::new(),
            most: MAX_COPIED_BYTES / bytes.max(1),
        }
    }

    pub(super) fn anchor(&self, scope: ScopeId, name: &str) -> Option<&'a Json> {
        self.anchors[scope].get(name).copied()
    }

    /// The scope of a schema that is reached from `outer`. `None` if there are too many.
    pub(super) fn enter(
        &mut self,
        outer: ScopeId,
        schema: &Json,
        documents: &Documents<'a>,
    ) -> Option<ScopeId> {
        let resource = documents.resource_of(schema);
        *self.entered.entry((outer, resource)).or_insert_with(|| {
            let own = documents.dynamic_anchors(resource);
            if own.iter().all(|(name, _)| self.anchors[outer].contains_key(name)) {
                return Some(outer);
            } else if self.anchors.len() >= self.most {
                return None;
            }
            let mut anchors = BTreeMap::from_iter(own.iter().copied());
            anchors.extend(&self.anchors[outer]);
            self.anchors.push(anchors);
            Some(self.anchors.len() - 1)
        })
    }
}
