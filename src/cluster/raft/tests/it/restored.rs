//! Groups of which a majority is restored from older copies.

use crate::harness::Cluster;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_raft::{RaftConfig, RaftFailure};

const ALL: [u64; 3] = [1, 2, 3];

/// As with the time, each process gets a higher first term than those before.
fn started_later(config: &mut RaftConfig) {
    static FIRST_TERM: AtomicU64 = AtomicU64::new(0);
    config.first_term = FIRST_TERM.fetch_add(100, Ordering::Relaxed);
}

async fn crash_all(cluster: &mut Cluster) {
    for id in ALL {
        cluster.crash(id).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_committed_entries_that_the_group_has_lost_ends_with_the_reason() {
    let mut cluster = Cluster::start_tuned(&ALL, started_later);
    let last = cluster.propose_anywhere("old").await;
    cluster.converge(&ALL, last).await;
    crash_all(&mut cluster).await;
    let copies = [1, 2].map(|id| (id, cluster.disks[&id].copy()));
    ALL.iter().for_each(|id| cluster.boot(*id));
    let mut last = 0;
    for n in 0..5 {
        last = cluster.propose_anywhere(&format!("lost {n}")).await;
    }
    cluster.converge(&ALL, last).await;
    let lost_term = cluster.status(3).term;
    crash_all(&mut cluster).await;

    // As many elections as before, but in other terms.
    cluster.disks.extend(copies);
    [1, 2].iter().for_each(|id| cluster.boot(*id));
    for n in 0..10 {
        cluster.propose_anywhere(&format!("new {n}")).await;
    }
    assert!(cluster.status(1).term > lost_term);
    cluster.boot(3);
    match cluster.end_of(3).await {
        Err(failure @ RaftFailure::OtherHistory { .. }) => {
            assert!(failure.to_string().contains("remove-voter 3"), "{failure}")
        }
        other => panic!("unexpected end: {other:?}"),
    }
    let last = cluster.propose_anywhere("more").await;
    let found = cluster.converge(&[1, 2], last).await;
    assert!(found.iter().all(|(_, command)| !command.starts_with(b"lost")));
}
