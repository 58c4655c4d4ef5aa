//! [`Addresses`]: the controllers' addresses, and the one to ask first.

use arc_swap::ArcSwap;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::MetadataImage;
use thalweg_types::NodeId;

/// The controllers' addresses, each as `host:port`. Never empty.
#[derive(Debug)]
pub struct Addresses {
    // Addresses from the configuration. They are kept even if the metadata does not name them.
    configured: Vec<Arc<str>>,
    known: ArcSwap<KnownAddresses>,
    favourite: ArcSwap<Arc<str>>,
}

#[derive(Debug)]
struct KnownAddresses {
    all: Vec<Arc<str>>,
    by_id: BTreeMap<NodeId, Arc<str>>,
}

impl Addresses {
    /// Starts with the addresses of the configuration. At least one is needed.
    pub fn new(configured: &[String]) -> Addresses {
        let configured = distinct(configured.iter().map(|address| address.as_str().into()));
        let first = configured.first().cloned().unwrap_or_else(|| "".into());
        let known = KnownAddresses { all: configured.clone(), by_id: BTreeMap::new() };
        Addresses { configured, known: ArcSwap::from_pointee(known), favourite: ArcSwap::from_pointee(first) }
    }

    /// Adds the controllers that the metadata names. Returns `false` if nothing changed.
    pub fn learn(&self, image: &MetadataImage) -> bool {
        let by_id: BTreeMap<NodeId, Arc<str>> =
            image.controllers().map(|(id, endpoint)| (id, endpoint.to_string().into())).collect();
        if self.known.load().by_id == by_id {
            return false;
        }
        let all = distinct(self.configured.iter().chain(by_id.values()).cloned());
        self.known.store(Arc::new(KnownAddresses { all, by_id }));
        true
    }

    /// All addresses, each once.
    pub fn all(&self) -> Vec<Arc<str>> {
        self.known.load().all.clone()
    }

    /// The number of addresses, at least 1.
    pub fn count(&self) -> usize {
        self.known.load().all.len().max(1)
    }

    /// The address of a controller, if the metadata names one.
    pub fn of(&self, id: NodeId) -> Option<Arc<str>> {
        self.known.load().by_id.get(&id).cloned()
    }

    /// The address to ask first.
    pub fn favourite(&self) -> Arc<str> {
        Arc::clone(&self.favourite.load())
    }

    /// Makes `address` the one to ask first.
    pub fn favour(&self, address: &Arc<str>) {
        self.favourite.store(Arc::new(Arc::clone(address)));
    }

    /// Makes the next address the one to ask first, after a call to `failed` has failed. Does nothing if
    /// another caller has already changed the address.
    pub fn turn_from(&self, failed: &Arc<str>) {
        let before = self.favourite.load();
        if **before == *failed {
            self.favourite.compare_and_swap(&before, Arc::new(self.after(failed)));
        }
    }

    /// The address after `address`, in a circle.
    pub fn after(&self, address: &Arc<str>) -> Arc<str> {
        let known = self.known.load();
        let at = known.all.iter().position(|other| other == address).map_or(0, |at| at + 1);
        known.all.get(at).or(known.all.first()).unwrap_or(address).clone()
    }
}

fn distinct(addresses: impl Iterator<Item = Arc<str>>) -> Vec<Arc<str>> {
    let mut all = Vec::new();
    for address in addresses {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::command::{InitCluster, PutController};
    use thalweg_metadata::{Command, apply};
    use thalweg_types::{ClusterId, MetadataVersion};

    #[test]
    fn configured_addresses_come_before_those_of_the_metadata() {
        let addresses = Addresses::new(&["a:1".to_owned(), "b:1".to_owned(), "a:1".to_owned()]);
        assert_eq!((addresses.count(), &*addresses.favourite()), (2, "a:1"));
        let mut image = MetadataImage::new();
        let init = InitCluster { cluster_id: ClusterId("c".into()), feature_level: 1 };
        apply(&mut image, MetadataVersion(1), &Command::InitCluster(init)).unwrap();
        for (version, (id, endpoint)) in (2..).zip([(2, "b:1"), (3, "c:1")]) {
            let put = PutController { id: NodeId(id), endpoint: endpoint.parse().unwrap() };
            apply(&mut image, MetadataVersion(version), &Command::PutController(put)).unwrap();
        }
        assert!(addresses.learn(&image) && !addresses.learn(&image));
        assert_eq!(addresses.all(), ["a:1".into(), "b:1".into(), Arc::<str>::from("c:1")]);
        assert_eq!(addresses.of(NodeId(3)).as_deref(), Some("c:1"));
    }

    #[test]
    fn two_failures_at_once_change_the_preferred_address_once() {
        let addresses = Addresses::new(&["a:1".to_owned(), "b:1".to_owned()]);
        let first = addresses.favourite();
        addresses.turn_from(&first);
        addresses.turn_from(&first);
        assert_eq!(&*addresses.favourite(), "b:1");
        addresses.turn_from(&addresses.favourite());
        assert_eq!(&*addresses.favourite(), "a:1");
        addresses.favour(&"gone:1".into());
        addresses.turn_from(&"gone:1".into());
        assert_eq!(&*addresses.favourite(), "a:1");
    }
}
