//! Controllers whose metadata went back in time, and data directories that the metadata does not list.

use crate::harness::*;
use std::path::{Path, PathBuf};
use thalweg_metadata::Command;
use thalweg_metadata::command::{BrokerRef, DeleteTopic, Recovery, RestoreTopic, TopicRef};
use thalweg_partition::storage::{OpenMode, Storage};
use thalweg_proto::v1::{self, ProblemKind};
use thalweg_types::{BrokerId, TopicId, TopicName};

/// A cluster with a topic `old` that has one record.
async fn cluster() -> Cluster {
    let cluster = Cluster::start().await;
    cluster.controller.begin_leadership(1);
    cluster.topic("old", 1, &[]).await;
    cluster.produce(produce_batch("old", 0, batch(&["a"]), v1::Acks::All)).await.unwrap();
    cluster
}

/// The partition directories in the data directory, without those that are being deleted.
fn folders(cluster: &Cluster) -> Vec<String> {
    let entries = cluster.storage.sim.list(Path::new("/data")).unwrap();
    let mut names: Vec<_> =
        entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect();
    names.retain(|name| !name.ends_with("-delete"));
    names.sort();
    names
}

fn copy_folder(cluster: &Cluster, from: &str, to: &str) {
    let (sim, from, to) = (&cluster.storage.sim, PathBuf::from(from), PathBuf::from(to));
    sim.create_dir_all(&to).unwrap();
    for entry in sim.list(&from).unwrap() {
        let file = sim.open(&from.join(&entry.name), OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        let read = file.read_at(&mut bytes, 0).unwrap();
        let copy = sim.open(&to.join(&entry.name), OpenMode::Create).unwrap();
        copy.write_all_at(&mut [std::io::IoSlice::new(&bytes[..read])], 0).unwrap();
        copy.sync_data().unwrap();
    }
    sim.sync_dir(&to).unwrap();
    sim.sync_dir(Path::new("/data")).unwrap();
}

async fn problems(cluster: &Cluster, kind: ProblemKind) -> Vec<v1::Problem> {
    let described = cluster.cluster().describe_cluster(v1::DescribeClusterRequest {}).await.unwrap();
    described.into_inner().problems.into_iter().filter(|problem| problem.kind() == kind).collect()
}

#[tokio::test]
async fn a_topic_unknown_to_restored_controllers_is_set_aside_and_can_be_restored() {
    let mut cluster = cluster().await;
    let copy = cluster.controller.image();
    cluster.topic("new", 1, &[("retention.ms", "77000")]).await;
    cluster.produce(produce_batch("new", 0, batch(&["b"]), v1::Acks::All)).await.unwrap();
    // Raise the leader epoch in the log above that of the copy.
    let epoch = copy.broker(BrokerId(0)).unwrap().epoch;
    let me = BrokerRef { id: BrokerId(0), epoch };
    for _ in 0..3 {
        cluster.controller.propose(Command::FenceBroker(me)).unwrap();
        let (version, _) = cluster.controller.propose(Command::UnfenceBroker(me)).unwrap();
        let mut applied = cluster.broker.as_ref().unwrap().replicas().watch();
        applied.wait_for(|applied| applied.get() >= version).await.unwrap();
        cluster.produce(produce_batch("old", 0, batch(&["a"]), v1::Acks::All)).await.unwrap();
    }
    let id = cluster.controller.image().topic("new").unwrap().id;
    cluster.stop().await.unwrap();
    cluster.controller.restore(copy, 2);
    cluster.restart().await;

    let found = folders(&cluster);
    assert!(found[0].starts_with("new-0.") && found[0].ends_with("-set-aside"), "{found:?}");
    assert_eq!(found[1..], ["old-0"]);
    let told = problems(&cluster, ProblemKind::DataSetAside).await;
    assert_eq!((told.len(), told[0].subject.as_str()), (1, "new-0"));
    assert!(told[0].remedy.contains("thalweg cluster set-aside restore new"), "{told:?}");
    let reports = cluster.controller.reports.lock().unwrap().clone();
    let topic = reports.iter().flat_map(|report| &report.set_aside).next().unwrap().clone();
    assert_eq!((topic.name.as_str(), topic.partition_count), ("new", 1));
    assert_eq!((topic.overrides["retention.ms"].as_str(), topic.partitions[0].replicas[0]), ("77000", 0));

    // The partition of the old topic gets a leader again, with an epoch above those in its log.
    let produced = async {
        while cluster.produce(produce_batch("old", 0, batch(&["c"]), v1::Acks::All)).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, produced).await.unwrap();
    assert_eq!(cluster.values("old", 0).await.len(), 5);

    let restore = RestoreTopic {
        id,
        name: TopicName::new("new").unwrap(),
        internal: false,
        overrides: Default::default(),
        replicas: vec![vec![BrokerId(0)]],
        skip_producer_ids: 0,
    };
    cluster.controller.propose(Command::Recovery(Recovery::Restore(restore))).unwrap();
    let back = async {
        while cluster.end_offset("new", 0).await != 1 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, back).await.unwrap();
    assert_eq!(cluster.values("new", 0).await, [(0, "b".into())]);
    assert_eq!(folders(&cluster), ["new-0", "old-0"]);
}

#[tokio::test]
async fn the_controllers_learn_that_the_last_set_aside_folder_is_gone() {
    let mut cluster = cluster().await;
    let copy = cluster.controller.image();
    cluster.topic("new", 1, &[]).await;
    let id = cluster.controller.image().topic("new").unwrap().id;
    cluster.stop().await.unwrap();
    cluster.controller.restore(copy, 2);
    cluster.restart().await;
    let pause = || tokio::time::sleep(std::time::Duration::from_millis(20));
    // After the recovery, the folder is the only reason for a report.
    let recovered = async {
        while cluster.produce(produce_batch("old", 0, batch(&["c"]), v1::Acks::All)).await.is_err() {
            pause().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, recovered).await.unwrap();
    let listed = || cluster.controller.reports.lock().unwrap().last().unwrap().set_aside.len();
    assert_eq!(listed(), 1);

    assert_eq!(cluster.broker.as_ref().unwrap().replicas().logs().delete_set_aside(id).unwrap(), 1);
    let ended = async {
        while !problems(&cluster, ProblemKind::DataSetAside).await.is_empty() {
            pause().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, ended).await.unwrap();
    assert_eq!(listed(), 0);
}

#[tokio::test]
async fn data_of_a_provably_deleted_topic_is_removed_without_a_command() {
    let mut cluster = cluster().await;
    cluster.topic("again", 1, &[]).await;
    cluster.produce(produce_batch("again", 0, batch(&["b"]), v1::Acks::All)).await.unwrap();
    cluster.stop().await.unwrap();
    for name in ["old", "again"] {
        let topic = TopicRef::Name(TopicName::new(name).unwrap());
        cluster.controller.propose(Command::DeleteTopic(DeleteTopic { topic })).unwrap();
    }
    let restore = RestoreTopic {
        id: TopicId([9; 16]),
        name: TopicName::new("again").unwrap(),
        internal: false,
        overrides: Default::default(),
        replicas: vec![vec![BrokerId(0)]],
        skip_producer_ids: 0,
    };
    // The restored topic has the same name but another id.
    cluster.controller.propose(Command::Recovery(Recovery::Restore(restore))).unwrap();
    cluster.restart().await;
    assert_eq!(folders(&cluster), [""; 0]);
    assert_eq!(problems(&cluster, ProblemKind::DataSetAside).await, []);
}

#[tokio::test]
async fn user_folders_in_the_data_directory_are_not_changed() {
    let mut cluster = cluster().await;
    cluster.stop().await.unwrap();
    copy_folder(&cluster, "/data/old-0", "/data/backup-20261222");
    cluster.storage.sim.create_dir_all(Path::new("/data/notes-1")).unwrap();
    let before = cluster.storage.sim.list(Path::new("/data/backup-20261222")).unwrap().len();
    for _ in 0..2 {
        cluster.restart().await;
        assert_eq!(folders(&cluster), ["backup-20261222", "notes-1", "old-0"]);
        assert_eq!(cluster.values("old", 0).await, [(0, "a".into())]);
        assert_eq!(problems(&cluster, ProblemKind::DataSetAside).await, []);
        cluster.stop().await.unwrap();
    }
    assert_eq!(cluster.storage.sim.list(Path::new("/data/backup-20261222")).unwrap().len(), before);
}
