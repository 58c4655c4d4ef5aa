//! [`UsedRights`]: the only cache of the authorizer's decisions.

use std::collections::{HashMap, HashSet};
use thalweg_metadata::access::Revision;
use thalweg_types::access::{Operation, Resource, ResourceType};

/// How many rights a stream remembers. A stream that uses more ends after each change of rules.
const MAX_USED_RIGHTS: usize = 10_000;

/// The rights that a call has used. They must exist as long as the call.
#[derive(Debug)]
pub struct UsedRights {
    /// The facts with which all of them were checked.
    pub revision: Revision,
    rights: HashMap<(Operation, ResourceType), HashSet<String>>,
    count: usize,
}

impl UsedRights {
    /// The rights of a call that begins at this revision.
    pub fn new(revision: Revision) -> UsedRights {
        UsedRights { revision, rights: HashMap::new(), count: 0 }
    }

    /// The number of remembered rights.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Whether the call may have used rights that are not remembered.
    pub fn is_full(&self) -> bool {
        self.count >= MAX_USED_RIGHTS
    }

    /// Whether this right is remembered.
    pub fn contains(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.rights.get(&(operation, resource.kind)).is_some_and(|names| names.contains(resource.name))
    }

    /// Remembers a right if there is room. Returns whether it was not remembered before.
    pub fn insert(&mut self, operation: Operation, resource: Resource<'_>) -> bool {
        let is_new = !self.contains(operation, resource);
        if is_new && !self.is_full() {
            self.rights.entry((operation, resource.kind)).or_default().insert(resource.name.to_owned());
            self.count += 1;
        }
        is_new
    }

    /// The remembered rights, in no order.
    pub fn iter(&self) -> impl Iterator<Item = (Operation, Resource<'_>)> {
        self.rights.iter().flat_map(|((operation, kind), names)| {
            names.iter().map(|name| (*operation, Resource { kind: *kind, name }))
        })
    }
}
