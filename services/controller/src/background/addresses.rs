//! Keeps the controllers' addresses in the metadata up to date, so that a client that knows one controller
//! finds the others.

use crate::peers::Peers;
use crate::quorum::Quorum;
use crate::service::Voters;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_metadata::command::PutController;
use thalweg_metadata::{Command, MetadataImage};
use thalweg_raft::RaftStatus;
use thalweg_types::{Endpoint, NodeId};
use tokio::sync::watch::{self, error::RecvError};
use tokio::time::sleep;

/// Minimum pause between two checks. It limits the load from a peer whose address changes all the time.
const PAUSE: Duration = Duration::from_secs(1);

/// Updates the addresses while this controller leads.
pub async fn run(quorum: &Quorum, peers: &Peers, voters: &Voters) {
    let mut status = quorum.status();
    let mut heard = peers.changes();
    loop {
        heard.borrow_and_update();
        let members = members(&status.borrow_and_update());
        let right = note(quorum, peers, voters, &members).await;
        sleep(PAUSE).await;
        if !right {
            continue;
        }
        let gone = tokio::select! {
            changed = heard.changed() => changed.is_err(),
            changed = change(&mut status, &members) => changed.is_err(),
        };
        if gone {
            // The Raft node has ended. This task ends with the leadership.
            return std::future::pending().await;
        }
    }
}

/// Waits until the members of the Raft group differ from `known`.
async fn change(status: &mut watch::Receiver<RaftStatus>, known: &BTreeSet<NodeId>) -> Result<(), RecvError> {
    status.wait_for(|status| members(status) != *known).await.map(|_| ())
}

fn members(status: &RaftStatus) -> BTreeSet<NodeId> {
    status.voters.iter().chain(&status.learners).copied().collect()
}

/// Writes changed addresses to the metadata. Returns `false` if that must be tried again.
async fn note(quorum: &Quorum, peers: &Peers, voters: &Voters, members: &BTreeSet<NodeId>) -> bool {
    // A running change of the voters updates the addresses itself.
    let Ok(_changing) = voters.try_lock_changes() else { return false };
    let advertised = members.iter().filter_map(|id| Some((*id, peers.advertised(*id)?))).collect();
    let mut right = true;
    for command in plan(&quorum.published().image(), members, &advertised) {
        if let Err(error) = quorum.propose(&command).await {
            tracing::warn!(%error, "could not update a controller's address");
            right = false;
        }
    }
    right
}

/// The commands after which the image names exactly the members, at the addresses that they advertise.
fn plan(
    image: &MetadataImage,
    members: &BTreeSet<NodeId>,
    advertised: &BTreeMap<NodeId, Endpoint>,
) -> Vec<Command> {
    let noted: BTreeMap<NodeId, &Endpoint> = image.controllers().collect();
    let put = advertised
        .iter()
        .filter(|(id, endpoint)| noted.get(id) != Some(endpoint))
        .map(|(id, endpoint)| Command::PutController(PutController { id: *id, endpoint: endpoint.clone() }));
    let gone = noted.keys().filter(|id| !members.contains(id)).map(|id| Command::RemoveController(*id));
    put.chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::apply;
    use thalweg_metadata::command::InitCluster;
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, MetadataVersion};

    #[test]
    fn the_image_contains_the_advertised_addresses() {
        let mut image = MetadataImage::new();
        let mut version = 0;
        let mut run = |image: &mut MetadataImage, commands: Vec<Command>| {
            for command in commands {
                version += 1;
                apply(image, MetadataVersion(version), &command).unwrap();
            }
        };
        let init = InitCluster { cluster_id: ClusterId("x".into()), feature_level: FEATURE_LEVEL };
        run(&mut image, vec![Command::InitCluster(init)]);
        let at = |text: &str| text.parse::<Endpoint>().unwrap();
        let mut members: BTreeSet<NodeId> = [1, 2, 3].map(NodeId).into();
        let mut advertised = BTreeMap::from([(NodeId(1), at("a:1")), (NodeId(2), at("b:1"))]);
        let commands = plan(&image, &members, &advertised);
        assert_eq!(commands.len(), 2, "nothing is known of the third");
        run(&mut image, commands);
        assert!(plan(&image, &members, &advertised).is_empty());
        advertised.insert(NodeId(2), at("b:2"));
        members.remove(&NodeId(1));
        advertised.remove(&NodeId(1));
        let commands = plan(&image, &members, &advertised);
        run(&mut image, commands);
        let noted: Vec<_> = image.controllers().map(|(id, at)| (id.get(), at.to_string())).collect();
        assert_eq!(noted, [(2, "b:2".to_owned())]);
    }
}
