//! Data folders of released versions must open completely: records, topics, settings, the groups' offsets,
//! transactions, access control, tiered records, schemas, queues, delayed records, mirrors and backups.

use crate::access_control::kafka_logins::scram;
use crate::delays::{now_ms, texts};
use crate::harness::{Cli, RunningCommand, eventually, from_workspace};
use crate::kafka::Kafka;
use kafka_wire::OffsetFetchRequest;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use thalweg_tests::kafka_message as message;
use tokio::net::TcpStream;

/// The committed offsets and the transactional ids in the stored folders are old, and must not expire.
const RETENTION: &str = "36500d";
/// The start of 1 January 2028 in UTC, in milliseconds. The stored delayed record is due in the week from then on.
const DUE_DAY_MS: i64 = 1_830_297_600_000;
/// The start of 6 January 2027 in UTC, in milliseconds. On that day, the stored deleted topic is purged.
const PURGE_DAY_MS: i64 = 1_799_193_600_000;
/// The length of a week, in milliseconds.
const WEEK_MS: i64 = 604_800_000;

/// Unpacks an archive of `tests/stored`.
pub fn unpack(archive: &Path, into: &Path) {
    let file = File::open(archive).unwrap_or_else(|error| panic!("{}: {error}", archive.display()));
    tar::Archive::new(zstd::Decoder::new(file).unwrap()).unpack(into).unwrap();
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(json).collect()
}

/// Returns the last value of each key.
fn last_values(records: &[Value]) -> BTreeMap<String, Value> {
    records.iter().map(|record| (record["key"].to_string(), record["value"].clone())).collect()
}

/// Returns a group's committed offsets, by topic and partition.
fn offsets(group: &Value) -> BTreeMap<String, Value> {
    let partitions = group["partitions"].as_array().unwrap();
    let place = |at: &Value| format!("{} {}", at["topic"], at["partition"]);
    partitions.iter().map(|at| (place(at), at["current_offset"].clone())).collect()
}

/// Returns the topics with their settings, but without the leaders, which may change.
fn settings(described: &str) -> Vec<&str> {
    described.lines().filter(|line| line.starts_with("Topic: ")).collect()
}

/// A version that has stored data in `tests/stored`.
#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    /// Whether the data has transactions and access control.
    is_secured: bool,
    /// Whether the data has groups, transactions and a user of Kafka's protocol.
    has_kafka: bool,
    /// Whether the data has a queue, and also a tiered topic, schemas and delayed records.
    has_queue: bool,
    /// Whether the data has a mirror, and also a message id, a deleted topic and a restore point.
    has_mirror: bool,
}

/// The releases, from the first to the latest.
const RELEASES: [Release; 5] = [
    Release { commit: "6632d19", is_secured: false, has_kafka: false, has_queue: false, has_mirror: false },
    Release { commit: "d6024d5", is_secured: true, has_kafka: false, has_queue: false, has_mirror: false },
    Release { commit: "d9270c01", is_secured: true, has_kafka: true, has_queue: false, has_mirror: false },
    Release { commit: "7d67388f", is_secured: true, has_kafka: true, has_queue: true, has_mirror: false },
    Release { commit: "a20ef8d2", is_secured: true, has_kafka: true, has_queue: true, has_mirror: true },
];

/// A running `dev` on one stored data folder.
struct Opened<'a> {
    /// The folder with the unpacked archives.
    home: &'a Path,
    /// The name of the data folder, which is also the beginning of the names of its expected files.
    name: &'a str,
    endpoint: String,
    admin_token: Option<PathBuf>,
}

impl Opened<'_> {
    fn file(&self, suffix: &str) -> PathBuf {
        self.home.join(format!("{}.{suffix}", self.name))
    }

    fn expected(&self, suffix: &str) -> String {
        fs::read_to_string(self.file(suffix)).unwrap()
    }

    fn cli(&self, token: Option<&Path>, args: &[&str]) -> Cli {
        let cli = Cli::new(args).args(["--bootstrap", &self.endpoint]);
        let cli = cli.env("XDG_CONFIG_HOME", self.home.join("settings").to_str().unwrap());
        match token {
            Some(token) => cli.args(["--token-file", token.to_str().unwrap()]),
            None => cli,
        }
    }

    fn admin(&self, args: &[&str]) -> String {
        self.cli(self.admin_token.as_deref(), args).run().ok().text()
    }

    /// Waits until the cluster has no problem but that the source of the stored mirror is gone.
    fn await_health(&self) {
        let is_expected = |line: &str| line.contains("mirror old-site") && line.contains("cannot connect");
        eventually("the cluster is healthy", || {
            let health = self.cli(self.admin_token.as_deref(), &["cluster", "health"]).run();
            let report = health.text();
            println!("{}: {report}", self.name);
            (health.code == 0 || (!report.is_empty() && report.lines().all(is_expected))).then_some(())
        });
    }

    /// Returns all records of a topic, sorted by partition and offset.
    fn records(&self, topic: &str, flags: &[&str]) -> Vec<Value> {
        let consume = ["consume", topic, "--from-beginning", "--until-end", "-o", "json"];
        let mut found = lines(&self.admin(&[&consume[..], flags].concat()));
        found.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
        found
    }

    fn check_records(&self, topic: &str, flags: &[&str], file: &str) {
        let (found, wanted) = (self.records(topic, flags), lines(&self.expected(file)));
        assert!(found == wanted, "{}.{file}: {} records of {}", self.name, found.len(), wanted.len());
    }

    fn check_group(&self, group: &str) {
        let found = json(&self.admin(&["group", "describe", group, "-o", "json"]));
        let wanted = json(&self.expected(&format!("{group}.json")));
        assert_eq!(offsets(&found), offsets(&wanted), "{}: {group}", self.name);
    }

    fn check_topics_and_groups(&self) {
        let name = self.name;
        self.check_records("plain", &[], "plain.jsonl");
        self.check_records("codecs", &[], "codecs.jsonl");
        let wanted = last_values(&lines(&self.expected("compacted.jsonl")));
        assert!(last_values(&self.records("compacted", &[])) == wanted, "{name}: compacted");
        self.check_group("billing");
        self.check_group("audit");
        let (found, wanted) = (self.admin(&["topic", "describe"]), self.expected("topics.txt"));
        assert_eq!(settings(&found), settings(&wanted), "{name}");
    }

    fn check_transactions(&self) {
        self.check_records("txn", &["--isolation", "read_uncommitted"], "txn.jsonl");
        self.check_records("txn", &["--isolation", "read_committed"], "txn-committed.jsonl");
    }

    fn check_access_control(&self) {
        for list in ["acl", "role", "quota", "user"] {
            let found = json(&self.admin(&[list, "list", "-o", "json"]));
            assert_eq!(found, json(&self.expected(&format!("{list}-list.json"))), "{}: {list}", self.name);
        }
        let token = self.file("billing.token");
        let read = |topic| self.cli(Some(&token), &["consume", topic, "--from-beginning", "-n", "1"]).run();
        read("plain").ok();
        let refused = read("codecs");
        assert!(refused.code == 1 && refused.stderr.contains("PERMISSION_DENIED"), "{}", refused.stderr);
        let password = self.home.join("alice.password");
        let login = ["login", "--user", "alice", "--password-file", password.to_str().unwrap()];
        self.cli(None, &login).run().ok();
        self.cli(None, &["logout"]).run().ok();
    }

    /// Compares the sorted values of a topic with the expected ones.
    fn check_values(&self, topic: &str, flags: &[&str]) {
        let consume = ["consume", topic, "--from-beginning", "--until-end"];
        let printed = self.admin(&[&consume[..], flags].concat());
        let mut found = Vec::from_iter(printed.lines());
        found.sort_unstable();
        let expected = self.expected(&format!("{topic}.txt"));
        let wanted = Vec::from_iter(expected.lines());
        assert!(found == wanted, "{}: {topic}: {} values of {}", self.name, found.len(), wanted.len());
    }

    fn check_schemas(&self) {
        for (version, fields) in [("1", &["id"][..]), ("2", &["id", "note"])] {
            let schema = json(&self.admin(&["schema", "show", "typed-value", version]));
            assert_eq!(texts(schema["fields"].as_array().unwrap(), "name"), fields, "{}", self.name);
        }
        self.check_values("typed", &["--decode"]);
    }

    fn check_queue(&self) {
        let queue = json(&self.admin(&["queue", "describe", "workers", "-o", "json"]));
        for (state, count) in [("waiting", 1), ("locked", 0), ("retrying", 0), ("dead", 1)] {
            assert_eq!(queue[state], count, "{}: {queue}", self.name);
        }
    }

    /// Receives the waiting record of the queue, and then the dead one. This changes the stored data.
    fn drain_queue(&self) {
        let work = ["queue", "work", "workers", "jobs", "--until-end"];
        assert_eq!(self.admin(&work), "waiting\n", "{}", self.name);
        self.admin(&["queue", "retry", "workers"]);
        assert_eq!(self.admin(&work), "bad\n", "{}", self.name);
    }

    /// The record `kept` waits until it is due, and is in its topic afterwards. The cancelled one is nowhere.
    fn check_delayed_records(&self) {
        eventually("only the record `kept` waits or is delivered", || {
            let waiting = lines(&self.admin(&["delayed", "list", "later", "-o", "json"]));
            let delivered = self.records("later", &[]);
            assert!(delivered.is_empty() || now_ms() >= DUE_DAY_MS, "{}: {delivered:?}", self.name);
            for record in &waiting {
                let due_ms = record["due_ms"].as_i64().unwrap();
                assert!((DUE_DAY_MS..DUE_DAY_MS + WEEK_MS).contains(&due_ms), "{}: {record}", self.name);
            }
            // During its delivery, the record can be in both lists.
            (texts(&[waiting, delivered].concat(), "value") == ["kept"]).then_some(())
        });
    }

    fn check_mirror_and_backup(&self) {
        self.check_values("mirrored", &[]);
        assert!(self.admin(&["mirror", "list"]).contains("old-site"), "{}", self.name);
        assert!(self.admin(&["backup", "list"]).contains("complete"), "{}", self.name);
        let headers = &self.records("ids", &[])[0]["headers"];
        assert_eq!(headers[0], serde_json::json!({"key": "thalweg-stored-id", "value": "first"}));
    }

    /// Undeletes the deleted topic. It may be missing only after its grace period. This changes the stored data.
    fn undelete_topic(&self) {
        let undeleted = self.cli(self.admin_token.as_deref(), &["topic", "undelete", "deleted"]).run();
        if undeleted.code == 0 {
            assert_eq!(texts(&self.records("deleted", &[]), "value"), ["back"], "{}", self.name);
        } else {
            assert!(now_ms() >= PURGE_DAY_MS, "{}: {}", self.name, undeleted.stderr);
        }
    }

    /// Logs in with the stored SCRAM credential, and reads the groups' offsets through both protocols.
    async fn check_kafka(&self, address: &str) {
        let connect = async || Kafka::new(TcpStream::connect(address).await.unwrap());
        let secret = |file| fs::read_to_string(self.home.join(file)).unwrap().trim().to_owned();
        assert_eq!(scram(&mut connect().await, "carol", &secret("alice.password")).await, 0);
        let mut kafka = connect().await;
        assert_eq!(kafka.log_in("admin", &secret("admin.token")).await.unwrap(), 0);
        for group in ["kafka-classic", "kafka-consumer"] {
            self.check_group(group);
            let request = message!(OffsetFetchRequest { group_id: group.into(), topics: None });
            let mut found = BTreeMap::new();
            for topic in kafka.call(7, &request).await.unwrap().topics {
                for at in topic.partitions {
                    let place = format!("{:?} {}", &*topic.name, at.partition_index);
                    found.insert(place, Value::from(at.committed_offset));
                }
            }
            assert_eq!(found, offsets(&json(&self.expected(&format!("{group}.json")))), "{}", self.name);
        }
    }
}

/// Opens a data folder of a release, and compares its content with what the release said of it.
fn check(release: Release, name: &str, flags: &[&str]) {
    let home = tempfile::tempdir().unwrap();
    let (home, stored) = (home.path(), from_workspace(Path::new("tests/stored")).join(release.commit));
    unpack(&stored.join("data.tar.zst"), home);
    unpack(&stored.join("expected.tar.zst"), home);
    let (folder, admin_token) = (home.join(name), release.is_secured.then(|| home.join("admin.token")));
    let mut args = vec!["dev", "--listen", "127.0.0.1:0", "--offsets-retention", RETENTION];
    args.extend(["--transactional-id-expiration", RETENTION]);
    args.extend(["--data-dir", folder.to_str().unwrap()]);
    if let Some(token) = &admin_token {
        args.extend(["--access-control", "required", "--admin-token-file", token.to_str().unwrap()]);
    }
    args.extend(flags);
    // Open it twice: the second time with the files that this version has written.
    for is_last_start in [false, true] {
        let mut dev = RunningCommand::start(&args);
        let ready = String::from_utf8(dev.line()).unwrap();
        let endpoint =
            ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}: {}", dev.stderr_text()));
        let opened = Opened { home, name, endpoint: endpoint.to_owned(), admin_token: admin_token.clone() };
        opened.await_health();
        opened.check_topics_and_groups();
        if release.is_secured {
            opened.check_transactions();
            opened.check_access_control();
        }
        if release.has_kafka {
            let brokers = json(&opened.admin(&["broker", "list", "-o", "json"]));
            let address = brokers[0]["kafka_endpoints"][0].as_str().unwrap();
            tokio::runtime::Runtime::new().unwrap().block_on(opened.check_kafka(address));
        }
        if release.has_queue {
            opened.check_values("tiered", &[]);
            opened.check_schemas();
            opened.check_delayed_records();
            opened.check_queue();
            if is_last_start {
                opened.drain_queue();
            }
        }
        if release.has_mirror {
            opened.check_mirror_and_backup();
            if is_last_start {
                opened.undelete_topic();
            }
        }
        dev.signal(Signal::TERM);
        assert!(dev.wait().success(), "{name}: {}", dev.stderr_text());
    }
}

#[test]
fn a_killed_server_of_the_latest_release_opens_completely() {
    check(RELEASES[RELEASES.len() - 1], "killed", &[]);
}

#[test]
#[ignore = "slow"]
fn a_stopped_server_of_each_release_opens_completely() {
    RELEASES.into_iter().for_each(|release| check(release, "clean", &[]));
}

#[test]
#[ignore = "slow"]
fn a_killed_server_of_each_earlier_release_opens_completely() {
    RELEASES[..RELEASES.len() - 1].iter().for_each(|release| check(*release, "killed", &[]));
}

#[test]
#[ignore = "slow"]
fn a_cluster_of_each_release_opens_completely() {
    RELEASES
        .into_iter()
        .for_each(|release| check(release, "cluster", &["--brokers", "3", "--controllers", "3"]));
}

#[test]
fn every_stored_release_has_a_test() {
    let entries = fs::read_dir(from_workspace(Path::new("tests/stored"))).unwrap().map(Result::unwrap);
    let mut stored: Vec<_> =
        entries.filter(|entry| entry.path().is_dir()).map(|entry| entry.file_name()).collect();
    stored.retain(|name| RELEASES.iter().all(|release| name != release.commit));
    assert_eq!(stored, [""; 0], "add these folders to RELEASES");
}
