//! [`Generation`]: what is stored of a classic group.

use super::{ClassicGroup, Live, Phase};
use crate::records::GroupValue;
use crate::{Change, Group};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::Timestamp;
use thalweg_types::access::Reader;
use thalweg_types::group::{InstanceId, MemberId};

/// The result of a round: the members and their assignments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Generation {
    /// Counts the rounds.
    pub number: i32,
    /// The kind of the members, such as `consumer`.
    pub protocol_type: Arc<str>,
    /// The protocol that the members use.
    pub protocol: Arc<str>,
    /// The member that has computed the assignments.
    pub leader: Option<MemberId>,
    /// The members.
    pub members: BTreeMap<MemberId, ClassicMember>,
}

/// A member of a classic group.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClassicMember {
    /// The instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The name that the client has given itself.
    pub client_id: Arc<str>,
    /// The address from which it connects.
    pub host: Arc<str>,
    /// It is removed if it is silent for this many milliseconds.
    pub session_timeout_ms: u32,
    /// How many milliseconds it may take to join a round.
    pub rebalance_timeout_ms: u32,
    /// What it has sent for the group's protocol. For a consumer, that is its subscription.
    pub metadata: Bytes,
    /// What the leader has assigned to it.
    pub assignment: Bytes,
    /// Whom it belongs to. `None`: the broker does not check access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader: Option<Reader>,
}

impl ClassicMember {
    pub(super) fn session_timeout(&self) -> Duration {
        Duration::from_millis(self.session_timeout_ms.into())
    }
}

impl Generation {
    /// An upper bound for the bytes of the stored value.
    pub fn bytes(&self) -> usize {
        /// The names of the fields, the lengths and the numbers of one member.
        const OVERHEAD: usize = 200;
        let member = |(id, member): (&MemberId, &ClassicMember)| {
            let instance = member.instance.as_ref().map_or("", InstanceId::as_str);
            let texts = [id.as_str(), instance, &member.client_id, &member.host].map(str::len);
            let names =
                member.reader.iter().flat_map(|reader| reader.roles.iter().chain([&reader.principal]));
            let reader = names.map(|name| name.as_str().len() + 3).sum::<usize>();
            OVERHEAD + reader + texts.iter().sum::<usize>() + member.metadata.len() + member.assignment.len()
        };
        let leader = self.leader.as_ref().map_or(0, |leader| leader.as_str().len());
        OVERHEAD
            + leader
            + self.protocol_type.len()
            + self.protocol.len()
            + self.members.iter().map(member).sum::<usize>()
    }
}

impl ClassicGroup {
    /// The group that a coordinator finds in the log. Every member gets a whole session from `now`.
    pub fn load(stored: &Generation, now: Duration) -> ClassicGroup {
        let mut group = ClassicGroup {
            phase: Phase::Stable,
            generation: stored.number,
            protocol_type: Arc::clone(&stored.protocol_type),
            protocol: Arc::clone(&stored.protocol),
            leader: stored.leader.clone(),
            ..ClassicGroup::default()
        };
        for (id, member) in &stored.members {
            let protocols = vec![(Arc::clone(&stored.protocol), member.metadata.clone())];
            let expires_at = now.saturating_add(member.session_timeout());
            group.insert(id.clone(), Live { member: member.clone(), protocols, expires_at, waiting: None });
        }
        group
    }

    /// The group as it is now. During a round, the members still have their former assignments, or none.
    pub fn current(&self) -> Generation {
        let member = |live: &Live| ClassicMember { metadata: self.metadata_of(live), ..live.member.clone() };
        Generation {
            number: self.generation,
            protocol_type: Arc::clone(&self.protocol_type),
            protocol: Arc::clone(&self.protocol),
            leader: self.leader.clone(),
            members: self.members.iter().map(|(id, live)| (id.clone(), member(live))).collect(),
        }
    }
}

impl Group {
    /// The changes that store a generation, or that the last classic member has gone.
    pub fn store_generation(&self, generation: Option<Arc<Generation>>, now: Timestamp) -> Vec<Change> {
        match (generation, &self.classic) {
            (None, None) => Vec::new(),
            // The time comes first. Without it, the offsets would expire by their own age.
            (None, Some(_)) => vec![
                Change::Group(Some(GroupValue { empty_since: Some(now), ..self.value() })),
                Change::Classic(None),
            ],
            (generation, _) => vec![Change::Classic(generation)],
        }
    }
}
