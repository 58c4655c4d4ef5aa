//! The session timeout of members that do not request one.

use crate::coordinator::DEFAULT_SESSION;
use crate::group::{Poller, options, setup};
use crate::subscribe::{Member, start};
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_types::group::GroupId;

#[tokio::test]
async fn the_coordinator_decides_the_session_timeout_that_a_member_does_not_name() {
    let setup = setup(1).await;
    let cluster = &setup.cluster;
    cluster.topic("t", 1, &[]).await;
    let _subscriber = Member::joined(cluster, "subscribes", 1).await;
    Poller::join(cluster, options("polls")).await;
    let named = v1::MemberOptions { session_timeout_ms: Some(7_000), ..options("names") };
    let _names = Member::start(cluster, start(named)).await;
    setup.groups.until("three members", |groups| groups.members("g").len() == 3).await;
    let groups = setup.groups.groups.lock().unwrap();
    let members = &groups[&GroupId::new("g").unwrap()].members;
    let timeouts: Vec<_> = members.iter().map(|(id, member)| (id.as_str(), member.session_timeout)).collect();
    let expected =
        [("names", Duration::from_secs(7)), ("polls", DEFAULT_SESSION), ("subscribes", DEFAULT_SESSION)];
    assert_eq!(timeouts, expected);
}
