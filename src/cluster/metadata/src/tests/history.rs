//! Tests that metadata which has gone back in time is detected at any version.

use super::*;
use crate::codec::{decode_image, encode_image};
use Continuity::*;
use thalweg_types::limits::MAX_LEADERSHIPS;

impl Cluster {
    /// A controller becomes the leader.
    pub(super) fn lead(&mut self, id: u32) {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&id.to_be_bytes());
        self.run(Command::BeginLeadership(BeginLeadership { id: LeadershipId(bytes) })).unwrap();
    }

    /// Applies commands without a relevant effect.
    fn go_on(&mut self, commands: usize) {
        (0..commands).for_each(|_| drop(self.run(init("c1")).unwrap()));
    }

    pub(super) fn copy(&self) -> Cluster {
        Cluster { image: self.image.clone() }
    }
}

#[test]
fn an_image_continues_what_is_in_its_past_and_nothing_else() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.lead(1);
    cluster.go_on(3);
    let copy = cluster.copy();
    cluster.go_on(3);
    let lost = cluster.image.position();
    cluster.lead(2);
    let lost_later = cluster.image.position();
    assert_eq!(cluster.image.continues(lost), Continues);
    assert_eq!(cluster.image.continues(copy.image.position()), Continues);
    assert_eq!(cluster.image.continues(Position::default()), Continues, "nothing is known yet");
    assert_eq!(copy.image.continues(lost), OtherHistory, "it went back");

    // The controllers start from the copy, and reach higher versions than the lost history.
    let mut restored = copy.copy();
    restored.lead(3);
    restored.go_on(50);
    assert!(restored.image.version() > lost_later.version);
    assert_eq!(restored.image.continues(copy.image.position()), Continues);
    assert_eq!(restored.image.continues(lost), OtherHistory);
    assert_eq!(restored.image.continues(lost_later), OtherHistory);
    assert_eq!(restored.image.last_common_version(&cluster.image), copy.image.version());
    assert_eq!(cluster.image.last_common_version(&restored.image), copy.image.version());

    // A controller that has applied both: its last position alone shows nothing.
    let mut mixed = cluster.copy();
    mixed.lead(5);
    restored.lead(5);
    let of = |image: &MetadataImage| {
        image.positions().map(|one| restored.image.continues(one)).collect::<Vec<_>>()
    };
    assert!(of(&mixed.image).contains(&OtherHistory));
    assert!(of(&copy.image).iter().all(|continuity| *continuity == Continues));
    assert_eq!(mixed.image.positions().last(), Some(mixed.image.position()));

    // Controllers that were set up again.
    let mut founded = Cluster::with_brokers(&[1]);
    founded.lead(4);
    founded.go_on(100);
    assert_eq!(founded.image.continues(lost), OtherHistory);
    assert_eq!(founded.image.last_common_version(&cluster.image), MetadataVersion(0));
    assert_eq!(decode_image(&encode_image(&restored.image)), Ok(restored.image));
}

#[test]
fn the_first_version_after_a_copy_belongs_to_another_history() {
    // The copy was taken from a running controller, so the same leadership continued after the copy.
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.lead(1);
    let mut restored = cluster.copy();
    cluster.go_on(1);
    restored.lead(2);
    restored.go_on(5);
    assert_eq!(restored.image.continues(cluster.image.position()), OtherHistory);
}

#[test]
fn without_leaderships_only_a_smaller_version_shows_another_history() {
    let mut cluster = Cluster::with_brokers(&[1]);
    let copy = cluster.copy();
    cluster.go_on(3);
    let known = cluster.image.position();
    assert_eq!(known.leadership, None);
    assert_eq!(copy.image.continues(known), OtherHistory);
    cluster.go_on(3);
    assert_eq!(cluster.image.continues(known), Unknown);
}

#[test]
fn positions_older_than_the_remembered_leaderships_are_unknown() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.lead(0);
    let early = cluster.image.position();
    for id in 1..=MAX_LEADERSHIPS as u32 {
        cluster.lead(id);
    }
    assert_eq!(cluster.image.continues(early), Unknown);
    let other = Position { leadership: Some(LeadershipId([0xff; 16])), ..cluster.image.position() };
    assert_eq!(cluster.image.continues(other), OtherHistory);
}
