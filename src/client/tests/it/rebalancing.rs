//! Tests of how a member gets and gives back partitions, and of the calls to its listener.

use super::cluster::{Cluster, TOPIC};
use super::consuming::{LONG, Seen, at, config, consumer, next};
use super::reading::fill;
use futures_util::FutureExt;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::{ConsumerError, Rebalance, RebalanceListener};
use thalweg_types::{ErrorCode, Offset, TopicPartition};

/// The calls to a listener, and what the listener should do.
#[derive(Default)]
pub struct ListenerLog {
    log: Mutex<Vec<(&'static str, Vec<i32>)>>,
    seek: Mutex<Option<i64>>,
    commit: Mutex<Option<i64>>,
}

fn numbers(partitions: &[TopicPartition]) -> Vec<i32> {
    partitions.iter().map(|at| at.partition.get()).collect()
}

impl ListenerLog {
    pub fn all(&self, what: &str) -> Vec<i32> {
        let log = self.log.lock();
        log.iter().filter(|(said, _)| *said == what).flat_map(|(_, which)| which.clone()).collect()
    }
}

impl RebalanceListener for ListenerLog {
    fn on_assigned(&self, rebalance: &mut Rebalance<'_>) {
        self.log.lock().push(("assigned", numbers(rebalance.partitions())));
        if let Some(offset) = *self.seek.lock() {
            for at in rebalance.partitions().to_vec() {
                rebalance.seek(&at, Offset(offset));
            }
        }
    }

    fn on_revoked(&self, rebalance: &mut Rebalance<'_>) {
        self.log.lock().push(("revoked", numbers(rebalance.partitions())));
        if let Some(offset) = *self.commit.lock() {
            for at in rebalance.partitions().to_vec() {
                rebalance.commit(&at, Offset(offset).into());
            }
        }
    }

    fn on_lost(&self, partitions: &[TopicPartition]) {
        self.log.lock().push(("lost", numbers(partitions)));
    }
}

#[tokio::test]
async fn partitions_are_committed_before_they_move_to_another_member() {
    let cluster = Cluster::start(4).await;
    fill(&cluster, 4, 400).await;
    let seen = Seen::default();
    let listener = Arc::new(ListenerLog::default());
    let mut with_listener = config();
    with_listener.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    let mut first = consumer(&cluster, with_listener).await;
    for _ in 0..50 {
        seen.note(&next(&mut first).await);
    }
    assert_eq!(listener.all("assigned"), [0, 1, 2, 3]);
    let mut second = consumer(&cluster, config()).await;
    let both = async {
        while seen.count() < 1_600 || second.assignment().len() < 2 {
            tokio::select! {
                record = first.next() => seen.note(&record.unwrap()),
                record = second.next() => seen.note(&record.unwrap()),
                () = tokio::time::sleep(Duration::from_millis(5)) => {}
            }
        }
    };
    tokio::time::timeout(LONG, both).await.expect("everything is read, and two partitions move");
    assert_eq!(seen.repeated(), 0, "what moved was committed first");
    let moved: BTreeSet<i32> = listener.all("revoked").into_iter().collect();
    let kept: BTreeSet<i32> = numbers(&first.assignment()).into_iter().collect();
    assert_eq!((moved.len(), kept.len()), (2, 2));
    assert!(moved.is_disjoint(&kept) && listener.all("lost").is_empty());
    assert_eq!(numbers(&second.assignment()).into_iter().collect::<BTreeSet<_>>(), moved);
    // After the second member has left, the first has all partitions again.
    second.close().await.unwrap();
    let waits = async {
        while first.assignment().len() < 4 {
            let _ = first.poll(Duration::from_millis(20)).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, waits).await.expect("what was given up comes back");
    first.close().await.unwrap();
}

#[tokio::test]
async fn a_cancelled_unsubscribe_leaves_no_partitions() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let listener = Arc::new(ListenerLog::default());
    let mut with_listener = config();
    with_listener.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    let mut consumer = consumer(&cluster, with_listener).await;
    next(&mut consumer).await;
    assert!(consumer.unsubscribe().now_or_never().is_none());
    consumer.subscribe([TOPIC]).unwrap();
    assert_eq!(consumer.assignment(), []);
    assert_eq!((listener.all("revoked"), listener.all("lost")), (vec![], vec![0]));
    next(&mut consumer).await;
    consumer.commit().await.unwrap();
}

#[tokio::test]
async fn a_revoked_partition_is_gone_while_the_commit_of_the_listener_still_runs() {
    let cluster = Cluster::start(2).await;
    let listener = Arc::new(ListenerLog { commit: Mutex::new(Some(0)), ..ListenerLog::default() });
    let mut with_listener = config().enable_auto_commit(false);
    with_listener.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    let mut first = consumer(&cluster, with_listener).await;
    let starts = async {
        while first.position(&at(0)).is_none() || first.position(&at(1)).is_none() {
            first.poll(Duration::from_millis(5)).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, starts).await.expect("the first member gets both partitions");
    cluster.groups.lock().commit_faults = vec![Some(ErrorCode::CoordinatorNotAvailable); 10_000].into();
    let mut second = consumer(&cluster, config()).await;
    let revokes = async {
        while listener.all("revoked").is_empty() {
            first.poll(Duration::from_millis(5)).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, revokes).await.expect("one partition is revoked");
    let revoked = listener.all("revoked")[0];
    assert_eq!(first.assignment(), [at(1 - revoked)]);
    assert_eq!(first.given(&at(revoked)), None);

    cluster.groups.lock().commit_faults.clear();
    let moves = async {
        while second.assignment().is_empty() {
            first.poll(Duration::from_millis(5)).await.unwrap();
            second.poll(Duration::from_millis(5)).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, moves).await.expect("the partition moves");
    assert_eq!(cluster.groups.lock().commits.first(), Some(&(revoked, 0)));
    first.close().await.unwrap();
    assert_eq!((listener.all("revoked"), listener.all("lost")), (vec![revoked, 1 - revoked], vec![]));
}

#[tokio::test]
async fn a_listener_can_seek_and_commit() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 50).await;
    let listener = Arc::new(ListenerLog::default());
    *listener.seek.lock() = Some(33);
    *listener.commit.lock() = Some(17);
    let mut config = config();
    config.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    let mut consumer = consumer(&cluster, config).await;
    assert_eq!(next(&mut consumer).await.offset, Offset(33));
    consumer.unsubscribe().await.unwrap();
    assert_eq!(listener.all("revoked"), [0]);
    assert_eq!(cluster.groups.lock().commits, [(0, 34), (0, 17)]);
    assert!(matches!(consumer.next().await, Err(ConsumerError::NotSubscribed)));
    *listener.seek.lock() = None;
    consumer.subscribe([TOPIC]).unwrap();
    assert_eq!(next(&mut consumer).await.offset, Offset(17));
    consumer.close().await.unwrap();
}
