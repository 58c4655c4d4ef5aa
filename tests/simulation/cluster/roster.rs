//! The names of all nodes of a run.

/// The kind of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// A voter of the Raft group.
    Controller,
    /// A broker.
    Broker,
    /// A coordinator of groups.
    Coordinator,
    /// A machine with clients.
    Client,
    /// A broker of the other cluster, in a run with a mirror.
    Remote,
}

/// The names of all nodes, in a fixed order.
#[derive(Debug, Clone, Default)]
pub struct Roster {
    nodes: Vec<(String, NodeKind)>,
}

impl Roster {
    /// Adds a node.
    pub fn add(&mut self, name: String, kind: NodeKind) {
        self.nodes.push((name, kind));
    }

    /// Returns all nodes of a kind.
    pub fn of(&self, kind: NodeKind) -> Vec<String> {
        self.nodes.iter().filter(|(_, of)| *of == kind).map(|(name, _)| name.clone()).collect()
    }

    /// Returns all nodes.
    pub fn all(&self) -> Vec<String> {
        self.nodes.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Returns the kind of a node.
    pub fn kind(&self, name: &str) -> Option<NodeKind> {
        self.nodes.iter().find(|(node, _)| node == name).map(|(_, kind)| *kind)
    }
}
