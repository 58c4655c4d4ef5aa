//! The addresses of the controllers.

use crate::config::Voter;
use crate::state_machine::Published;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::feature_level::FeatureLevels;
use thalweg_types::limits::MAX_CONTROLLERS;
use thalweg_types::{Endpoint, NodeId};
use tokio::sync::watch;

/// The addresses of the controllers, from three sources: the metadata, this controller's settings, and what
/// the other controllers tell about themselves.
pub struct Peers {
    node_id: NodeId,
    own: Endpoint,
    listed: BTreeMap<NodeId, Endpoint>,
    heard: Mutex<BTreeMap<NodeId, PeerInfo>>,
    changed: watch::Sender<u64>,
    published: Arc<Published>,
}

/// What a controller tells about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PeerInfo {
    endpoint: Endpoint,
    /// Whether the controller knows its cluster. A controller that knows it has, or once had, the metadata.
    knows_cluster: bool,
    /// The feature levels that the controller supports; `None` if they may have changed.
    levels: Option<FeatureLevels>,
    /// The number of open streams from the controller to this one.
    streams: usize,
}

/// An open stream from a controller that has introduced itself. When its last stream ends, the feature levels
/// that it supports are no longer known, because it may restart with an older version.
pub struct InboundStream {
    peers: Arc<Peers>,
    /// `None` if the stream is not counted.
    id: Option<NodeId>,
}

impl Drop for InboundStream {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.peers.stream_ended(id);
        }
    }
}

impl Peers {
    /// The controllers in `listed`, and this one at `own`.
    pub fn new(node_id: NodeId, own: Endpoint, listed: &[Voter], published: Arc<Published>) -> Peers {
        Peers {
            node_id,
            own,
            listed: listed.iter().map(|voter| (voter.id, voter.endpoint.clone())).collect(),
            heard: Mutex::default(),
            changed: watch::Sender::new(0),
            published,
        }
    }

    /// The id of this controller.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The address of this controller.
    pub fn own(&self) -> &Endpoint {
        &self.own
    }

    /// Stores what a controller tells about itself on a new stream: its address, whether it knows its
    /// cluster, and which feature levels it supports.
    pub fn record_hello(
        self: &Arc<Self>,
        id: NodeId,
        endpoint: Endpoint,
        knows_cluster: bool,
        levels: FeatureLevels,
    ) -> InboundStream {
        let mut heard = self.heard.lock();
        let full = heard.len() >= MAX_CONTROLLERS && !heard.contains_key(&id);
        if full || id == self.node_id {
            return InboundStream { peers: Arc::clone(self), id: None };
        }
        let streams = heard.get(&id).map_or(0, |before| before.streams);
        let mut news = PeerInfo { endpoint, knows_cluster, levels: Some(levels), streams };
        let is_news = heard.get(&id) != Some(&news);
        // Count the stream under the same lock. Otherwise the end of an older stream could remove the new
        // levels.
        news.streams += 1;
        heard.insert(id, news);
        drop(heard);
        if is_news {
            self.changed.send_modify(|count| *count += 1);
        }
        InboundStream { peers: Arc::clone(self), id: Some(id) }
    }

    fn stream_ended(&self, id: NodeId) {
        let level = self.published.image().feature_level();
        let mut heard = self.heard.lock();
        let Some(heard) = heard.get_mut(&id) else { return };
        heard.streams = heard.streams.saturating_sub(1);
        // Keep levels that make the controller incompatible until it reports others. This does no harm and
        // shows operators the reason.
        let keeps_out = |levels: FeatureLevels| level > 0 && !levels.contain(level);
        if heard.streams == 0 {
            heard.levels = heard.levels.filter(|levels| keeps_out(*levels));
        }
    }

    /// Changes whenever a controller tells something new about itself.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// The address that a controller advertises. Only controllers that know their cluster are written to the
    /// metadata: see [`Peers::is_in_metadata`].
    pub fn advertised(&self, id: NodeId) -> Option<Endpoint> {
        if id == self.node_id {
            return Some(self.own.clone());
        }
        self.heard.lock().get(&id).filter(|heard| heard.knows_cluster).map(|heard| heard.endpoint.clone())
    }

    /// The feature levels that a controller supports. `None` if it never connected, or disconnected since.
    pub fn levels(&self, id: NodeId) -> Option<FeatureLevels> {
        if id == self.node_id {
            return Some(FeatureLevels::SUPPORTED);
        }
        self.heard.lock().get(&id).and_then(|heard| heard.levels)
    }

    /// Whether a controller has an open stream to this one. If its process dies, the stream ends at once. If
    /// it is frozen or cut off, the stream stays open for a while.
    pub fn is_connected(&self, id: NodeId) -> bool {
        self.heard.lock().get(&id).is_some_and(|heard| heard.streams > 0)
    }

    /// Whether the metadata names the controller. A voter in the metadata has known its cluster. If it does
    /// not know its cluster any more, its disk was lost.
    pub fn is_in_metadata(&self, id: NodeId) -> bool {
        self.published.image().controllers().any(|(noted, _)| noted == id)
    }

    /// All known addresses of a controller, the best first. If an address does not answer, try the next one:
    /// after all controllers have moved, the addresses in the metadata are outdated.
    pub fn candidates(&self, id: NodeId) -> Vec<Endpoint> {
        let image = self.published.image();
        let noted = image.controllers().find(|(known, _)| *known == id).map(|(_, endpoint)| endpoint.clone());
        let heard = self.heard.lock().get(&id).map(|heard| heard.endpoint.clone());
        let mut found: Vec<Endpoint> = Vec::new();
        for endpoint in [noted, self.listed.get(&id).cloned(), heard].into_iter().flatten() {
            if !found.contains(&endpoint) {
                found.push(endpoint);
            }
        }
        found
    }

    /// The best address of a controller.
    pub fn endpoint(&self, id: NodeId) -> Option<Endpoint> {
        if id == self.node_id {
            return Some(self.own.clone());
        }
        self.candidates(id).into_iter().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Endpoint {
        text.parse().unwrap()
    }

    #[test]
    fn an_advertised_address_comes_after_those_in_metadata_and_settings() {
        let listed: Vec<Voter> = ["1@a:1", "2@b:1"].map(|text| text.parse().unwrap()).to_vec();
        let peers = Arc::new(Peers::new(NodeId(1), at("a:1"), &listed, Published::new(None)));
        let mut changes = peers.changes();
        assert_eq!(peers.candidates(NodeId(2)), [at("b:1")]);
        assert_eq!(peers.endpoint(NodeId(3)), None);
        let ours = FeatureLevels::SUPPORTED;
        peers.record_hello(NodeId(3), at("c:1"), false, ours);
        let first = peers.record_hello(NodeId(2), at("b:2"), true, ours);
        peers.record_hello(NodeId(1), at("nonsense:1"), true, ours);
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        let second = peers.record_hello(NodeId(2), at("b:2"), true, ours);
        assert!(!changes.has_changed().unwrap(), "no news");
        assert_eq!(peers.candidates(NodeId(2)), [at("b:1"), at("b:2")]);
        assert_eq!(peers.advertised(NodeId(2)), Some(at("b:2")));
        assert_eq!(peers.endpoint(NodeId(3)), Some(at("c:1")));
        assert_eq!(peers.advertised(NodeId(3)), None, "it does not know its cluster yet");
        assert_eq!(peers.advertised(NodeId(1)), Some(at("a:1")));
        let levels = [1, 2, 3, 4].map(|id| peers.levels(NodeId(id)));
        assert_eq!(levels, [Some(ours), Some(ours), None, None]);
        drop(first);
        assert_eq!(peers.levels(NodeId(2)), Some(ours), "another stream is open");
        assert!(peers.is_connected(NodeId(2)));
        drop(second);
        assert!(!peers.is_connected(NodeId(2)));
        assert_eq!(peers.levels(NodeId(2)), None, "it may come back as an older program");
        assert_eq!(peers.advertised(NodeId(2)), Some(at("b:2")), "its address is known still");
        let _again = peers.record_hello(NodeId(2), at("b:2"), true, ours);
        assert_eq!(peers.levels(NodeId(2)), Some(ours));
        for id in 10..100 {
            peers.record_hello(NodeId(id), at("d:1"), true, ours);
        }
        assert!(peers.heard.lock().len() <= MAX_CONTROLLERS);
    }
}
