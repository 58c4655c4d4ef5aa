//! No request lets one team read or change the data of another team.
//!
//! The data of the pay team contains [`markers`]. Three callers of the shop team send every RPC, HTTP request and
//! Kafka request to each of three brokers. No answer may contain a marker, and the pay team's [`state`] must stay the
//! same. The super user sends the scripts and Kafka's reads too, which shows that they can find or change the data.
//!
//! A new operation needs an entry in `isolation/scripts` (see [`script`]) or in [`kafka_requests`]. A new kind of data
//! needs a marker in `data.txt`, and a request in `state.txt`.

mod answer;
mod coverage;
mod grpc;
mod kafka;
mod kafka_requests;
mod markers;
mod script;
mod session;
mod state;
mod teams;
mod web;

use futures_util::future::join_all;
use session::Session;
use state::State;
use std::collections::{BTreeMap, BTreeSet};
use teams::{FOLLOWER, LEADER, SHOP_CALLERS, SUPER_USER, Teams, WITHOUT_REPLICA};

/// The scripts that the shop team runs when the data exists.
const SHOP_SCRIPTS: [&str; 4] = ["reads", "copies", "access", "changes"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_request_reads_or_changes_the_data_of_another_team() {
    let mut teams = Teams::start().await;
    let mut shop = Vec::new();
    for caller in SHOP_CALLERS {
        shop.push(teams.session(caller, WITHOUT_REPLICA));
        shop.push(teams.session(caller, FOLLOWER).with_grpc_web());
        shop.push(teams.session(caller, LEADER));
    }
    let mut entitled =
        [teams.session(SUPER_USER, WITHOUT_REPLICA), teams.session(SUPER_USER, FOLLOWER).with_grpc_web()];
    let mut at_leader = teams.session(SUPER_USER, LEADER);

    teams.assert_internal_topics_are_missing().await;
    join_all(shop.iter_mut().chain(&mut entitled).map(|session| session.run("early"))).await;
    let variables = teams.write_data().await;
    for session in shop.iter_mut().chain(&mut entitled).chain([&mut at_leader]) {
        session.variables.extend(&variables);
    }
    let versions = kafka::served_versions(&at_leader.broker).await;
    coverage::assert_kafka_is_covered(&versions, &kafka_requests::all(&at_leader.variables));

    join_all(entitled.iter_mut().map(|session| session.run("reads"))).await;
    join_all(entitled.iter_mut().map(Session::await_late_markers)).await;
    at_leader.run_kafka(&versions).await;

    let mut violations = Vec::new();
    let mut state = State::read(&at_leader).await;
    join_all(shop.iter_mut().map(|session| session.run_kafka(&versions))).await;
    violations.extend(state.changes(&at_leader, "Kafka's requests").await);
    for script in SHOP_SCRIPTS {
        join_all(shop.iter_mut().map(|session| session.run(script))).await;
        violations.extend(state.changes(&at_leader, &format!("{script}.txt")).await);
    }
    violations.extend(violations_of(shop));
    violations.extend(violations_of(entitled));

    // After a violation, the data that these requests need may be gone.
    if violations.is_empty() {
        for script in &SHOP_SCRIPTS[1..] {
            at_leader.run(script).await;
        }
        violations.extend(state.unchanged_parts(&at_leader).await);
    }
    violations.extend(violations_of([at_leader]));
    // The logs of the servers would hide the report.
    drop(teams);
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

/// Ends the sessions. Returns each violation once, with the sessions that had it.
fn violations_of(sessions: impl IntoIterator<Item = Session>) -> Vec<String> {
    let mut found = BTreeMap::<String, BTreeSet<String>>::new();
    for session in sessions {
        let name = session.name();
        for violation in session.finish() {
            found.entry(violation).or_default().insert(name.clone());
        }
    }
    found.iter().map(|(violation, sessions)| format!("{violation}\n    {sessions:?}")).collect()
}
