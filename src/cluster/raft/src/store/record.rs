//! The records of a store and their encoding. Integers are big-endian. A list is a `u16` count followed by
//! its items.

use crate::error::StoreError;
use bytes::Bytes;

/// The most nodes in one list of a stored membership.
const MAX_NODES: usize = 1024;

/// The Raft state that must survive a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The latest known term.
    pub term: u64,
    /// The node for which this node voted in that term. 0 for none.
    pub vote: u64,
    /// The last index that is known to be committed. It may be too low, but is never above the end of the log
    /// or below the snapshot.
    pub commit: u64,
}

/// The kind of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A command for the state machine. Empty in the first entry of a new leader.
    Command = 0,
    /// A membership change in Raft's older format.
    Membership = 1,
    /// A membership change in Raft's newer format (joint consensus).
    MembershipV2 = 2,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The index of the entry. The first one is 1.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// The kind of `data`.
    pub kind: EntryKind,
    /// The command, or the encoded membership change.
    pub data: Bytes,
}

/// The membership of the group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfState {
    /// Voters.
    pub voters: Vec<u64>,
    /// Learners.
    pub learners: Vec<u64>,
    /// The voters of the old membership during a joint change.
    pub voters_outgoing: Vec<u64>,
    /// Voters of the old membership that become learners at the end of the joint change.
    pub learners_next: Vec<u64>,
    /// Whether Raft ends the joint change automatically.
    pub auto_leave: bool,
}

/// The position and membership of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SnapshotMeta {
    /// The index of the last applied entry in the snapshot.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The membership at that index.
    pub conf: ConfState,
}

// === bytes ===

/// Decodes records. Checks every length.
pub(super) struct Reader<'a> {
    what: &'static str,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(what: &'static str, bytes: &'a [u8]) -> Reader<'a> {
        Reader { what, rest: bytes }
    }

    fn damaged(&self) -> StoreError {
        StoreError::Damaged { what: format!("a {} is malformed", self.what) }
    }

    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N], StoreError> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or_else(|| self.damaged())?;
        self.rest = rest;
        Ok(*head)
    }

    pub(super) fn u8(&mut self) -> Result<u8, StoreError> {
        Ok(self.take::<1>()?[0])
    }

    pub(super) fn u32(&mut self) -> Result<u32, StoreError> {
        Ok(u32::from_be_bytes(self.take()?))
    }

    pub(super) fn u64(&mut self) -> Result<u64, StoreError> {
        Ok(u64::from_be_bytes(self.take()?))
    }

    fn nodes(&mut self) -> Result<Vec<u64>, StoreError> {
        let count = usize::from(u16::from_be_bytes(self.take()?));
        if count > MAX_NODES {
            return Err(self.damaged());
        }
        (0..count).map(|_| self.u64()).collect()
    }

    pub(super) fn rest(self) -> &'a [u8] {
        self.rest
    }

    pub(super) fn end(self) -> Result<(), StoreError> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.damaged()) }
    }
}

fn put_nodes(out: &mut Vec<u8>, nodes: &[u64]) {
    // A membership cannot have more than MAX_NODES nodes, because `MembershipChange` adds only one at a time.
    let count = nodes.len().min(MAX_NODES);
    out.extend_from_slice(&(count as u16).to_be_bytes());
    nodes[..count].iter().for_each(|node| out.extend_from_slice(&node.to_be_bytes()));
}

impl HardState {
    pub(super) fn encode(&self) -> Vec<u8> {
        [self.term, self.vote, self.commit].iter().flat_map(|field| field.to_be_bytes()).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<HardState, StoreError> {
        let mut reader = Reader::new("hard state", bytes);
        let state = HardState { term: reader.u64()?, vote: reader.u64()?, commit: reader.u64()? };
        reader.end()?;
        Ok(state)
    }
}

impl EntryKind {
    pub(super) fn decode(byte: u8) -> Result<EntryKind, StoreError> {
        match byte {
            0 => Ok(EntryKind::Command),
            1 => Ok(EntryKind::Membership),
            2 => Ok(EntryKind::MembershipV2),
            _ => Err(StoreError::Damaged { what: format!("a log entry has the unknown kind {byte}") }),
        }
    }
}

impl SnapshotMeta {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.term.to_be_bytes());
        out.push(u8::from(self.conf.auto_leave));
        put_nodes(out, &self.conf.voters);
        put_nodes(out, &self.conf.learners);
        put_nodes(out, &self.conf.voters_outgoing);
        put_nodes(out, &self.conf.learners_next);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<SnapshotMeta, StoreError> {
        let (index, term) = (reader.u64()?, reader.u64()?);
        let auto_leave = reader.u8()? != 0;
        let conf = ConfState {
            voters: reader.nodes()?,
            learners: reader.nodes()?,
            voters_outgoing: reader.nodes()?,
            learners_next: reader.nodes()?,
            auto_leave,
        };
        Ok(SnapshotMeta { index, term, conf })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn nodes() -> impl Strategy<Value = Vec<u64>> {
        proptest::collection::vec(any::<u64>(), 0..8)
    }

    proptest! {
        #[test]
        fn a_hard_state_reads_back(term: u64, vote: u64, commit: u64) {
            let state = HardState { term, vote, commit };
            prop_assert_eq!(HardState::decode(&state.encode()).unwrap(), state);
        }

        #[test]
        fn a_snapshot_meta_reads_back(
            index: u64, term: u64, auto_leave: bool,
            voters in nodes(), learners in nodes(), voters_outgoing in nodes(), learners_next in nodes(),
        ) {
            let conf = ConfState { voters, learners, voters_outgoing, learners_next, auto_leave };
            let meta = SnapshotMeta { index, term, conf };
            let mut bytes = Vec::new();
            meta.encode(&mut bytes);
            let mut reader = Reader::new("snapshot", &bytes);
            prop_assert_eq!(SnapshotMeta::decode(&mut reader).unwrap(), meta);
            reader.end().unwrap();
            for cut in 0..bytes.len() {
                prop_assert!(SnapshotMeta::decode(&mut Reader::new("snapshot", &bytes[..cut])).is_err());
            }
        }

        #[test]
        fn random_bytes_are_refused_or_read(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = HardState::decode(&bytes);
            let _ = SnapshotMeta::decode(&mut Reader::new("snapshot", &bytes));
        }
    }
}
