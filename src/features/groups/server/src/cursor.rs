//! The cursor: the state of a polling member between two polls. The broker keeps nothing. The client sends
//! the cursor back with the next poll.
//!
//! ```text
//!   | version 2 | CRC-32C over group, member and the rest | epoch, options, heard step
//!   | topics { id, partitions { .. } } | leader epochs | number |
//! ```
//!
//! The leader epochs and the number are encoded as topics without partitions, with four leader epochs in
//! each. The last such entry is the number.
//!
//! A client gains nothing by changing its cursor: the coordinator checks epochs and commits as for any other
//! client. The checksum detects damage, and the cursor of another member.

use super::options::Reset;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::api::millis;
use thalweg_group_rules::Attempt;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::MemberEpoch;
use thalweg_types::group::ids::MAX_ID_LEN;
use thalweg_types::{PartitionId, Timestamp, TopicId, TopicIdPartition, crc32c};

/// The most bytes of a cursor.
const MAX_BYTES: usize = 4 << 20;
const VERSION: u8 = 2;
/// The value for "no step". The coordinator counts steps from 0, by one.
const NO_STEP: u64 = u64::MAX;
/// The bytes of the version and the checksum.
const HEAD: usize = 5;
/// The bytes of one partition.
const PARTITION_BYTES: usize = 4 + 1 + 8 + 8;
/// There is no offset to read from. The member must seek.
pub const NO_OFFSET: i64 = -1;
/// The start offset is not known yet.
pub const UNRESOLVED: i64 = -2;

/// The state of a polling member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    /// The member's epoch.
    pub epoch: MemberEpoch,
    /// The instance id of a static member. Empty for other members.
    pub instance: String,
    /// `session.timeout.ms`.
    pub session: Duration,
    /// `auto.commit.interval.ms`. `None` without automatic commits.
    pub auto_commit: Option<Duration>,
    /// When the last automatic commit was made.
    pub committed_at: Timestamp,
    /// `auto.offset.reset`.
    pub reset: Reset,
    /// The number of a [`v1::RecordFormat`].
    pub format: i32,
    /// The number of a [`v1::IsolationLevel`].
    pub isolation: i32,
    /// Which partition is read first. The value changes, so that each partition gets its turn.
    pub rotation: u32,
    /// The step of the last assignment that the member followed. Heartbeats send it together with the
    /// member's partitions.
    pub heard_step: Option<u64>,
    /// The number of this cursor among the member's cursors. The coordinator uses it to detect requests with
    /// an older cursor that arrive late.
    pub number: Option<Attempt>,
    /// The member's partitions.
    pub partitions: BTreeMap<TopicIdPartition, PartitionState>,
}

/// The state of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionState {
    /// The next offset to read, or [`NO_OFFSET`], or [`UNRESOLVED`].
    pub next: i64,
    /// The leader epoch of the last records that were read, or -1 if it is not known.
    pub leader_epoch: i32,
    /// The last offset that is known to be committed, or -1 if there is none.
    pub committed: i64,
    /// Whether the member was told to give the partition back.
    pub is_revoking: bool,
}

impl PartitionState {
    /// A newly assigned partition.
    pub const NEW: PartitionState =
        PartitionState { next: UNRESOLVED, leader_epoch: -1, committed: -1, is_revoking: false };

    /// Continues at an offset whose leader epoch is not known. Forgets the committed offset, so that the
    /// next commit includes the partition.
    pub fn move_to(&mut self, offset: i64) {
        self.next = offset;
        self.leader_epoch = -1;
        self.committed = -1;
    }

    /// The partition's entry in a commit.
    pub fn to_commit(self, topic: &str, at: TopicIdPartition) -> v1::OffsetToCommit {
        v1::OffsetToCommit {
            topic: topic.to_owned(),
            partition: at.partition.get(),
            offset: self.next,
            topic_id: at.topic.0.to_vec().into(),
            leader_epoch: self.last_leader_epoch(),
            ..Default::default()
        }
    }

    /// The leader epoch of the last records that were read, if it is known.
    pub fn last_leader_epoch(self) -> Option<i32> {
        Some(self.leader_epoch).filter(|epoch| *epoch >= 0)
    }
}

impl Cursor {
    /// Makes the next cursor's number at least the present time. So if a member wrongly returns to an earlier
    /// cursor, its requests count as late only while another broker's clock is ahead of this broker's.
    pub fn advance_number(&mut self, now: Timestamp) {
        if let Some(last) = &mut self.number {
            last.number = u64::try_from(now.as_millis()).unwrap_or(0).max(last.number.saturating_add(1));
        }
    }

    /// Encodes the cursor for the client.
    pub fn encode(&self, group: &str, member: &str) -> Bytes {
        let mut out = BytesMut::with_capacity(HEAD + 64 + self.partitions.len() * (PARTITION_BYTES + 1));
        out.put_u8(VERSION);
        out.put_u32(0);
        out.put_i32(self.epoch.0);
        out.put_u32(millis(self.session));
        out.put_u32(self.auto_commit.map_or(0, millis));
        out.put_i64(self.committed_at.as_millis());
        out.put_u8(self.reset as u8);
        out.put_i32(self.format);
        out.put_i32(self.isolation);
        out.put_u32(self.rotation);
        // An instance id has at most 249 bytes.
        out.put_u8(u8::try_from(self.instance.len()).unwrap_or(u8::MAX));
        out.put_slice(self.instance.as_bytes());
        out.put_u64(self.heard_step.unwrap_or(NO_STEP));
        let mut topics: Vec<(TopicId, Vec<(PartitionId, PartitionState)>)> = Vec::new();
        for (at, state) in &self.partitions {
            match topics.last_mut().filter(|(topic, _)| *topic == at.topic) {
                Some((_, partitions)) => partitions.push((at.partition, *state)),
                None => topics.push((at.topic, vec![(at.partition, *state)])),
            }
        }
        for (topic, partitions) in topics {
            out.put_slice(&topic.0);
            out.put_u32(u32::try_from(partitions.len()).unwrap_or(u32::MAX));
            for (partition, state) in partitions {
                out.put_i32(partition.get());
                out.put_u8(u8::from(state.is_revoking));
                out.put_i64(state.next);
                out.put_i64(state.committed);
            }
        }
        if let Some(Attempt { life, number }) = self.number {
            let epochs: Vec<i32> = self.partitions.values().map(|state| state.leader_epoch).collect();
            for four in epochs.chunks(4) {
                (0..4).for_each(|i| out.put_i32(four.get(i).copied().unwrap_or(-1)));
                out.put_u32(0);
            }
            out.put_u64(life);
            out.put_u64(number);
            out.put_u32(0);
        }
        let checksum = checksum(group, member, &out[HEAD..]);
        out[1..HEAD].copy_from_slice(&checksum.to_be_bytes());
        out.freeze()
    }

    /// Reads a cursor that a client sent. Errors: `INVALID_REQUEST`.
    pub fn decode(bytes: &Bytes, group: &str, member: &str) -> Result<Cursor, ApiError> {
        let wrong =
            |why: &str| ApiError::invalid("cursor", format!("not a valid cursor of this member: {why}"));
        if bytes.len() > MAX_BYTES {
            return Err(wrong("it is too long"));
        }
        let mut rest = bytes.clone();
        if rest.try_get_u8().ok() != Some(VERSION) {
            return Err(wrong("its version is unknown; join again"));
        }
        let expected = rest.try_get_u32().map_err(|_| wrong("it is cut off"))?;
        if checksum(group, member, &rest) != expected {
            return Err(wrong("it is another member's, or damaged"));
        }
        parse(rest).ok_or_else(|| wrong("it is malformed"))
    }
}

fn parse(mut rest: Bytes) -> Option<Cursor> {
    let rest = &mut rest;
    let epoch = MemberEpoch(rest.try_get_i32().ok()?);
    let session = Duration::from_millis(rest.try_get_u32().ok()?.into());
    let auto_commit = rest.try_get_u32().ok().map(|ms| Duration::from_millis(ms.into()))?;
    let committed_at = Timestamp(rest.try_get_i64().ok()?);
    let reset = Reset::from_number(rest.try_get_u8().ok()?)?;
    let format = v1::RecordFormat::try_from(rest.try_get_i32().ok()?).ok()? as i32;
    let isolation = v1::IsolationLevel::try_from(rest.try_get_i32().ok()?).ok()? as i32;
    let rotation = rest.try_get_u32().ok()?;
    let length = usize::from(rest.try_get_u8().ok()?);
    if length > MAX_ID_LEN || length > rest.len() {
        return None;
    }
    let instance = String::from_utf8(rest.split_to(length).to_vec()).ok()?;
    let heard_step = Some(rest.try_get_u64().ok()?).filter(|step| *step != NO_STEP);
    // The entries without partitions: the leader epochs, and last the number.
    let mut extra = Vec::new();
    let mut partitions = BTreeMap::new();
    while rest.has_remaining() {
        let mut topic = TopicId::default();
        rest.try_copy_to_slice(&mut topic.0).ok()?;
        let count = rest.try_get_u32().ok()? as usize;
        if count > rest.len() / PARTITION_BYTES {
            return None;
        }
        if count == 0 {
            extra.push(topic.0);
        }
        for _ in 0..count {
            let partition = PartitionId(rest.try_get_i32().ok().filter(|index| *index >= 0)?);
            let is_revoking = rest.try_get_u8().ok()? != 0;
            let next = rest.try_get_i64().ok().filter(|next| *next >= UNRESOLVED)?;
            let committed = rest.try_get_i64().ok()?;
            let state = PartitionState { next, leader_epoch: -1, committed, is_revoking };
            partitions.insert(TopicIdPartition { topic, partition }, state);
        }
    }
    let number = extra.pop().map(|raw| {
        let mut raw = &raw[..];
        Attempt { life: raw.get_u64(), number: raw.get_u64() }
    });
    let epochs = extra.iter().flatten().copied().collect::<Vec<u8>>();
    for (state, epoch) in partitions.values_mut().zip(epochs.as_chunks().0) {
        state.leader_epoch = i32::from_be_bytes(*epoch).max(-1);
    }
    let auto_commit = Some(auto_commit).filter(|every| !every.is_zero());
    (epoch > MemberEpoch::JOIN).then_some(Cursor {
        epoch,
        instance,
        session,
        auto_commit,
        committed_at,
        reset,
        format,
        isolation,
        rotation,
        heard_step,
        number,
        partitions,
    })
}

fn checksum(group: &str, member: &str, rest: &[u8]) -> u32 {
    let mut sum = 0;
    // Include the lengths, so that two different pairs of ids never give the same bytes.
    for part in [group.as_bytes(), member.as_bytes(), rest] {
        sum = crc32c::append(sum, &(part.len() as u64).to_be_bytes());
        sum = crc32c::append(sum, part);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cursor(partitions: &[(u8, i32, i64)]) -> Cursor {
        let state = |(topic, partition, next): &(u8, i32, i64)| {
            let at = TopicIdPartition { topic: TopicId([*topic; 16]), partition: PartitionId(*partition) };
            (
                at,
                PartitionState {
                    next: *next,
                    leader_epoch: *partition - 1,
                    committed: *next / 2,
                    is_revoking: next % 3 == 0,
                },
            )
        };
        Cursor {
            epoch: MemberEpoch(7),
            instance: "i".into(),
            session: Duration::from_secs(45),
            auto_commit: Some(Duration::from_secs(5)),
            committed_at: Timestamp(1_700_000_000_000),
            reset: Reset::Earliest,
            format: 2,
            isolation: 1,
            rotation: 3,
            heard_step: Some(8),
            number: Some(Attempt { life: 5, number: 1_700_000_000_001 }),
            partitions: partitions.iter().map(state).collect(),
        }
    }

    #[test]
    fn a_cursor_is_valid_only_for_its_own_member() {
        let bytes = cursor(&[(1, 0, 10)]).encode("g", "m");
        assert!(Cursor::decode(&bytes, "g", "m").is_ok());
        for (group, member) in [("g", "n"), ("h", "m"), ("gm", ""), ("", "gm")] {
            let error = Cursor::decode(&bytes, group, member).unwrap_err();
            assert_eq!(error.field.as_deref(), Some("cursor"));
        }
        assert!(Cursor::decode(&Bytes::new(), "g", "m").is_err());
        assert!(Cursor::decode(&vec![1; MAX_BYTES + 1].into(), "g", "m").is_err());
    }

    proptest! {
        #[test]
        fn a_cursor_survives_encoding(partitions in prop::collection::vec((0u8..4, 0i32..9, -2i64..99), 0..30)) {
            let cursor = cursor(&partitions);
            let bytes = cursor.encode("group", "member");
            prop_assert_eq!(Cursor::decode(&bytes, "group", "member").unwrap(), cursor);
        }

        #[test]
        fn damage_is_found_without_a_panic(cut in 0usize..200, bit in 0usize..1600, junk: Vec<u8>) {
            let bytes = cursor(&[(1, 0, 10), (1, 1, 7), (2, 5, -1)]).encode("g", "m");
            let cut = bytes.slice(..cut.min(bytes.len() - 1));
            prop_assert!(Cursor::decode(&cut, "g", "m").is_err());
            let mut flipped = bytes.to_vec();
            let at = bit % (flipped.len() * 8);
            flipped[at / 8] ^= 1 << (at % 8);
            prop_assert!(Cursor::decode(&flipped.into(), "g", "m").is_err());
            // Random bytes with a valid checksum must be parsed or refused, without a panic.
            let mut signed = vec![VERSION];
            signed.extend(checksum("g", "m", &junk).to_be_bytes());
            signed.extend(junk);
            let _ = Cursor::decode(&signed.into(), "g", "m");
        }
    }
}
