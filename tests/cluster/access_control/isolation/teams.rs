//! The cluster that the two teams share, with their rights and their data.

use super::script::Variables;
use super::session::Session;
use crate::access_control::ADMIN_TOKEN;
use crate::harness::{Cluster, Dev, Setup, copy_folder, free_ports, partition_dir};
use std::collections::BTreeMap;
use std::path::Path;
use tempfile::TempDir;
use thalweg_proto::v1;
use tonic_prost::prost::Message;

pub const SUPER_USER: &str = "admin";
pub const SHOP_CALLERS: [&str; 3] = ["shop-app", "shop-admin", "shop-reader"];

/// The broker that leads the pay team's topics.
pub const LEADER: i32 = 1;
/// The broker with their second replica.
pub const FOLLOWER: i32 = 2;
/// The broker that has none of their records.
pub const WITHOUT_REPLICA: i32 = 3;

/// The arguments of `thalweg acl add`.
const RULES: [&str; 8] = [
    "pay-app all pay-* group:pay-* subject:pay-* transactional-id:pay-*",
    "role:pay-staff read pay-*",
    "shop-app all shop-* group:shop-* subject:shop-* transactional-id:shop-*",
    "shop-admin alter cluster",
    "shop-admin all shop-* group:shop-* subject:shop-* transactional-id:shop-*",
    "shop-admin all pay-* group:pay-* subject:pay-* transactional-id:pay-* --deny",
    "shop-reader read,describe-configs * group:* subject:* transactional-id:*",
    "shop-reader all pay-* group:pay-* subject:pay-* transactional-id:pay-* --deny",
];

/// Whether a caller of the shop team may get a kind of marker. A schema that one of its own schemas references is
/// readable unless a rule denies it, and the application has no such rule.
pub fn may_see(caller: &str, kind: &str) -> bool {
    caller == "shop-app" && kind == "referenced"
}

/// The addresses of a broker.
#[derive(Debug, Clone, Default)]
pub struct Broker {
    pub id: i32,
    pub grpc: String,
    pub http: String,
    pub kafka: String,
}

/// A cluster that requires access control.
pub struct Teams {
    _cluster: Cluster,
    /// Has the object store and the super user's token.
    _folder: TempDir,
    brokers: BTreeMap<i32, Broker>,
    tokens: BTreeMap<&'static str, String>,
    session_count: usize,
}

impl Teams {
    /// Starts a cluster with rules and tokens. Its only data is what an earlier cluster has left.
    pub async fn start() -> Teams {
        let folder = tempfile::tempdir().unwrap();
        let (store, token_file) = (folder.path().join("store"), folder.path().join("token"));
        std::fs::create_dir(&store).unwrap();
        std::fs::write(&token_file, ADMIN_TOKEN).unwrap();
        let variables = vec![
            ("THALWEG_ACCESS_CONTROL", "required".to_owned()),
            ("THALWEG_ADMIN_TOKEN_FILE", token_file.display().to_string()),
            ("THALWEG_OBJECT_STORE", format!("file://{}", store.display())),
            ("THALWEG_BACKUP", format!("file://{}", store.display())),
            ("THALWEG_BACKUP_INTERVAL", "0s".to_owned()),
            ("THALWEG_OFFSETS_TOPIC_PARTITIONS", "1".to_owned()),
            ("THALWEG_TRANSACTIONS_TOPIC_PARTITIONS", "1".to_owned()),
        ];
        let earlier = run_earlier_cluster(variables.clone()).await;
        let mut cluster = Cluster::start_with(Setup {
            controllers: 1,
            brokers: 0,
            // The replicas and leaders must stay where they are, also on a slow machine.
            controller_flags: vec![
                "--auto-balance=false",
                "--broker-session=60s",
                "--coordinator-session=60s",
            ],
            broker_flags: vec![
                "--broker-session=60s",
                "--object-store-interval=1s",
                "--kafka-auto-create-topics=true",
            ],
            variables: variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            command_variables: vec![("THALWEG_TOKEN_FILE".to_owned(), token_file.display().to_string())],
            ..Setup::default()
        });
        let mut brokers = BTreeMap::from([(LEADER, join_broker(&mut cluster, LEADER))]);
        set_aside(&mut cluster, earlier.data_dir());
        brokers.extend([FOLLOWER, WITHOUT_REPLICA].map(|id| (id, join_broker(&mut cluster, id))));
        cluster.new_coordinator(1);
        cluster.coordinator(1).start();

        for rule in RULES {
            cluster.cli(&["acl", "add"]).args(rule.split(' ')).run().ok();
        }
        // The tokens come last, so a broker that accepts one has all rules.
        let mut tokens = BTreeMap::from([(SUPER_USER, ADMIN_TOKEN.to_owned())]);
        for caller in SHOP_CALLERS {
            tokens.insert(
                caller,
                cluster.cli(&["token", "create", caller]).run().ok().text().trim().to_owned(),
            );
        }
        Teams { _cluster: cluster, _folder: folder, brokers, tokens, session_count: 0 }
    }

    /// A new session of a caller at a broker.
    pub fn session(&mut self, caller: &'static str, broker: i32) -> Session {
        let mut session = Session::new(caller, &self.tokens[caller], self.brokers[&broker].clone());
        self.session_count += 1;
        session.variables.set("own", &session.name());
        session.variables.set("number", &(self.session_count * 10_000).to_string());
        session.variables.set("caller", caller);
        session.variables.set("token", &self.tokens[caller]);
        session
    }

    /// Checks that the only topic is the one that workers and members need.
    pub async fn assert_internal_topics_are_missing(&mut self) {
        let topics = list_topics(&self.session(SUPER_USER, LEADER)).await;
        assert!(topics.iter().all(|topic| topic.name == "__consumer_offsets"), "{topics:?}");
    }

    /// Writes the data of both teams. Returns its names and ids.
    pub async fn write_data(&mut self) -> Variables {
        let mut session = self.session(SUPER_USER, LEADER);
        session.run("data").await;
        let mut variables = session.variables.clone();
        for topic in list_topics(&session).await {
            let is_tested = !topic.internal || variables.get("internal").contains(&topic.name);
            assert!(is_tested, "add {} to $internal in data.txt", topic.name);
            variables.topic_ids.insert(topic.name, topic.topic_id.parse().unwrap());
        }
        for topic in ask::<v1::ListStoredTopicsResponse>(&session, "ListStoredTopics").await.topics {
            let fields = format!("cluster_id:'{}',topic_id:'{}'", topic.cluster_id, topic.topic_id);
            variables.set(&format!("stored_{}", topic.name.replace('-', "_")), &fields);
        }
        assert_succeeded(session);
        variables
    }
}

/// Runs a cluster until the object store has its topics, offsets and schemas.
async fn run_earlier_cluster(mut variables: Vec<(&'static str, String)>) -> Dev {
    variables.push(("THALWEG_OBJECT_STORE_INTERVAL", "200ms".to_owned()));
    let mut dev = Dev::start_with_variables(variables);
    let broker = Broker { grpc: dev.addr().to_string(), ..Broker::default() };
    let mut session = Session::new(SUPER_USER, ADMIN_TOKEN, broker);
    session.run("earlier-cluster").await;
    let saved = async {
        loop {
            let topics = ask::<v1::ListStoredTopicsResponse>(&session, "ListStoredTopics").await.topics;
            if topics.len() == 2 && topics.iter().all(|topic| topic.bytes > 0 && topic.group_count > 0) {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    crate::harness::within("the store has both topics", saved).await;
    assert_succeeded(session);
    dev.stop();
    dev
}

fn join_broker(cluster: &mut Cluster, id: i32) -> Broker {
    let ports = free_ports(2);
    let [http, kafka] = [ports[0], ports[1]].map(|port| format!("127.0.0.1:{port}"));
    cluster.join_broker(id, &["--http-listen", &http, "--kafka-listen", &kafka]);
    Broker { id, grpc: cluster.endpoint(id).to_owned(), http, kafka }
}

/// Gives a broker partitions of the earlier cluster. It sets them aside, because the metadata does not know them.
fn set_aside(cluster: &mut Cluster, earlier: &Path) {
    cluster.broker(LEADER).stop();
    for topic in ["pay-aside", "pay-aside-too"] {
        copy_folder(
            &partition_dir(earlier, topic, 0),
            &cluster.broker_dir(LEADER).join(format!("{topic}-0")),
        );
    }
    cluster.broker(LEADER).start();
}

async fn list_topics(session: &Session) -> Vec<v1::TopicListing> {
    ask::<v1::ListTopicsResponse>(session, "ListTopics include_internal: true").await.topics
}

async fn ask<A: Message + Default>(session: &Session, request: &str) -> A {
    let answer = session.ask(request).await;
    let message = answer.messages.first().unwrap_or_else(|| panic!("{request}: {}", answer.summary()));
    message.transcode_to().unwrap()
}

fn assert_succeeded(session: Session) {
    let failures = session.finish();
    assert!(failures.is_empty(), "the data was not written:\n{}", failures.join("\n"));
}
