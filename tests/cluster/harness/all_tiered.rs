//! Runs any test against tiered topics whose local segments are gone, if `THALWEG_TEST_TIERED` is set.
//!
//! Before each command and call of the test, [`empty_disks`] makes new topics tiered, and waits until their
//! records are only in the object store. Each test needs a process of its own, as with nextest.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::{self, IsolationLevel, OffsetSpec};
use tonic::transport::{Channel, Endpoint};

const SETTINGS: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("remote.max.lag.ms", "20"), ("local.retention.ms", "1")];
/// The time limit of one wait. The test may have stopped a server that uploads need.
const WAIT: Duration = Duration::from_secs(3);
/// The time limit of all waits. After it, records still leave the disks, but the test does not wait for that.
const ALL_WAITS: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(20);

static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("THALWEG_TEST_TIERED").is_some());
static STATE: LazyLock<Mutex<State>> = LazyLock::new(Mutex::default);

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Default)]
struct State {
    /// The brokers of the cluster that was started last.
    endpoints: Vec<String>,
    /// The ids of the topics that have got the settings.
    tiered: BTreeSet<String>,
    waited: Duration,
}

/// The environment variables that give servers an object store in `home`.
pub fn variables(home: &Path) -> Vec<(String, String)> {
    if !*IS_ON {
        return Vec::new();
    }
    let store = home.join("store");
    std::fs::create_dir_all(&store).unwrap();
    vec![
        ("THALWEG_OBJECT_STORE".to_owned(), format!("file://{}", store.display())),
        ("THALWEG_OBJECT_STORE_INTERVAL".to_owned(), "50ms".to_owned()),
    ]
}

/// Names the brokers of a cluster that has started.
pub fn set_brokers(endpoints: Vec<String>) {
    *STATE.lock().unwrap() = State { endpoints, ..State::default() };
}

/// Waits until only the object store has the records of all topics, as far as the cluster can upload them.
pub fn empty_disks() {
    if !*IS_ON {
        return;
    }
    // Another thread of the test may be waiting already.
    let Ok(mut guard) = STATE.try_lock() else { return };
    let state = &mut *guard;
    if state.endpoints.is_empty() || state.waited >= ALL_WAITS {
        return;
    }
    let begun = Instant::now();
    let wait = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        match runtime.block_on(async { tokio::time::timeout(WAIT, state.empty_topics()).await }) {
            Ok(Ok(())) => {}
            failure => eprintln!("records may still be on the disks: {failure:?}"),
        }
    };
    // On its own thread, because the caller may have a runtime.
    std::thread::scope(|scope| scope.spawn(wait).join().unwrap());
    state.waited += begun.elapsed();
}

impl State {
    async fn empty_topics(&mut self) -> Outcome<()> {
        let channel = self.connect().await?;
        let metadata =
            ClusterServiceClient::new(channel.clone()).metadata(v1::MetadataRequest::default()).await?;
        for topic in metadata.into_inner().topics.into_iter().filter_map(|result| result.topic) {
            let is_compacted =
                topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
            if topic.internal || is_compacted {
                continue;
            }
            if !self.tiered.contains(&topic.topic_id) {
                let set = SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
                let request =
                    v1::AlterConfigsRequest { topic: topic.name.clone(), set, ..Default::default() };
                AdminServiceClient::new(channel.clone()).alter_configs(request).await?;
                self.tiered.insert(topic.topic_id.clone());
            }
            empty_topic(&channel, &topic).await?;
        }
        Ok(())
    }

    async fn connect(&self) -> Outcome<Channel> {
        for endpoint in &self.endpoints {
            if let Ok(channel) = Endpoint::from_shared(format!("http://{endpoint}"))?.connect().await {
                return Ok(channel);
            }
        }
        Err("no broker runs".into())
    }
}

/// Leaves out the partitions with an open transaction, which holds back its segment.
async fn empty_topic(channel: &Channel, topic: &v1::Topic) -> Outcome<()> {
    let ends = offsets(channel, topic, OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?;
    let stable = offsets(channel, topic, OffsetSpec::Latest, IsolationLevel::ReadCommitted).await?;
    loop {
        let local =
            offsets(channel, topic, OffsetSpec::EarliestLocal, IsolationLevel::ReadUncommitted).await?;
        if ends.iter().enumerate().all(|(index, end)| stable[index] < *end || local[index] >= *end) {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

/// An offset of each partition.
async fn offsets(
    channel: &Channel,
    topic: &v1::Topic,
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Outcome<Vec<i64>> {
    let wanted = |partition| v1::ListOffsetsPartition {
        topic: topic.name.clone(),
        partition,
        spec: spec.into(),
        ..Default::default()
    };
    let partitions = (0..i32::try_from(topic.partitions.len())?).map(wanted).collect();
    let request =
        v1::ListOffsetsRequest { partitions, isolation_level: isolation.into(), ..Default::default() };
    let response = ConsumerServiceClient::new(channel.clone()).list_offsets(request).await?;
    Ok(response.into_inner().results.iter().map(|result| result.offset).collect())
}

#[test]
fn records_leave_the_disks_only_on_request() {
    let dev = super::Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t"]).input("a\nb\n").run().ok();
    super::eventually("the disk has the expected records", || {
        assert_eq!(dev.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok().text(), "a\nb\n");
        let local = crate::tiered::offset(&dev.addr().to_string(), "t", 0, OffsetSpec::EarliestLocal)?;
        (local == if *IS_ON { 2 } else { 0 }).then_some(())
    });
}
