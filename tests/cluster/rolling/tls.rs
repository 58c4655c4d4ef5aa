//! A cluster changes from plaintext to TLS and access control, and to another CA, while clients use it.

use super::load::{Load, Record};
use super::{CALM, PARTITIONS, Process, TOPIC, WHOLE_AGAIN_MS, order, restart, server_of, setup, start};
use crate::harness::{Certificates, Cli, Cluster, Reading, Setup, program_under_test, released_program};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use thalweg_client::{Client, ClientConfig, ConsumerConfig, OffsetReset, Tls, Token};

/// Time limit for the next record of the consumer.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// How often servers and clients look for replaced files in the test that replaces the CA.
const RELOAD_INTERVAL: Duration = Duration::from_millis(200);

/// A member of a consumer group that reads the topic until it has a number of records.
struct Reader {
    wanted: Arc<AtomicUsize>,
    thread: JoinHandle<Reading>,
}

impl Reader {
    fn start(config: ClientConfig) -> Reader {
        let wanted = Arc::new(AtomicUsize::new(usize::MAX));
        let known = Arc::clone(&wanted);
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(read(config, &known))
        });
        Reader { wanted, thread }
    }

    /// Checks that the topic has the written records, and that the member has read them.
    #[track_caller]
    fn check(self, cluster: &Cluster, written: &Record) {
        // This comes first: until then, the member waits for more records, and its time limit runs.
        self.wanted.store(written.count(), Ordering::Relaxed);
        let given = self.thread.join().unwrap_or_else(|why| std::panic::resume_unwind(why));
        let stored = cluster.read_all(TOPIC);
        written.check(&stored);
        assert!(given == stored, "the consumer got every record once and in order");
    }
}

async fn read(config: ClientConfig, wanted: &AtomicUsize) -> Reading {
    let client = Client::connect(config).await.expect("the cluster is reachable");
    let config = ConsumerConfig::new("migrants").offset_reset(OffsetReset::Earliest);
    let mut consumer = client.consumer(config).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    let (mut given, mut count, mut last) = (Reading::new(), 0, Instant::now());
    while count < wanted.load(Ordering::Relaxed) {
        for record in consumer.poll(Duration::from_millis(200)).await.expect("the consumer gets no error") {
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            given.entry(record.partition.get()).or_default().push(value);
            (count, last) = (count + 1, Instant::now());
        }
        assert!(last.elapsed() < READ_TIMEOUT, "the consumer has {count} records");
    }
    consumer.close().await.unwrap();
    given
}

#[test]
#[ignore = "slow"]
fn a_cluster_changes_to_tls_and_access_control_without_an_error_for_clients() {
    let (certificates, tokens) = (Certificates::new(), tempfile::tempdir().unwrap());
    let path = |name: &str| tokens.path().join(name).to_str().unwrap().to_owned();
    std::fs::write(path("admin"), "the-administrators-token").unwrap();
    let mut cluster = start(None);
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let token = cluster.cli(&["token", "create", "migrants"]).run().ok().text();
    for resources in [["read,write", TOPIC], ["read", "group:migrants"]] {
        cluster.cli(&["acl", "add", "migrants"]).args(resources).run().ok();
    }
    let tls = Tls::new(certificates.path("ca.crt")).unwrap().or_plaintext();
    let config = ClientConfig::from(cluster.bootstrap().as_str()).tls(tls);
    let config = config.token(Token::new(token.trim()).unwrap());
    let reader = Reader::start(config.clone());
    let mut load = Load::start_with(config);
    std::thread::sleep(CALM);
    for mode in ["permissive", "required"] {
        load.begin(mode);
        for process in order(&cluster) {
            let mut variables = certificates.of_server(mode);
            variables.push(("THALWEG_ACCESS_CONTROL".to_owned(), mode.to_owned()));
            variables.push(("THALWEG_ADMIN_TOKEN_FILE".to_owned(), path("admin")));
            server_of(&mut cluster, process).set_variables(variables);
            restart(&mut cluster, process, None);
        }
        // From now on, every broker accepts TLS.
        let mut variables = certificates.of_client();
        variables.push(("THALWEG_TOKEN_FILE".to_owned(), path("admin")));
        cluster.set_command_variables(variables);
        cluster.cli(&["cluster", "health", "--timeout-ms", WHOLE_AGAIN_MS]).run().ok();
    }
    load.begin("after it");
    std::thread::sleep(CALM);
    let written = load.finish();
    reader.check(&cluster, &written);
    println!("{}", written.times());
}

#[test]
#[ignore = "slow"]
fn a_ca_is_replaced_without_an_error_for_clients() {
    let (certificates, next) = (Certificates::new(), Certificates::new());
    let mut variables = certificates.of_server("required");
    variables.push(("THALWEG_TLS_RELOAD_INTERVAL".to_owned(), format!("{}ms", RELOAD_INTERVAL.as_millis())));
    let mut cluster =
        Cluster::start_with(Setup { variables, command_variables: certificates.of_client(), ..setup() });
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let ca = certificates.path("ca.crt");
    let config = ClientConfig::from(cluster.bootstrap().as_str())
        .tls(Tls::new(&ca).unwrap().reload_interval(RELOAD_INTERVAL));
    let reader = Reader::start(config.clone());
    let mut load = Load::start_with(config);
    let (old_ca, new_ca) =
        (std::fs::read_to_string(&ca).unwrap(), std::fs::read_to_string(next.path("ca.crt")).unwrap());
    for step in 1..=3 {
        match step {
            1 => std::fs::write(&ca, format!("{old_ca}{new_ca}")).unwrap(),
            2 => ["localhost.crt", "localhost.key"].iter().for_each(|name| {
                std::fs::copy(next.path(name), certificates.path(name)).unwrap();
            }),
            _ => std::fs::write(&ca, &new_ca).unwrap(),
        }
        std::thread::sleep(2 * RELOAD_INTERVAL);
        load.begin(&format!("step {step}"));
        // The other processes, which keep running, open new connections.
        restart(&mut cluster, Process::Controller(step), None);
        restart(&mut cluster, Process::Broker(i32::try_from(step).unwrap()), None);
    }
    let written = load.finish();
    reader.check(&cluster, &written);
    std::fs::write(next.path("old.crt"), old_ca).unwrap();
    let refused = Cli::new(&["topic", "list", "--bootstrap", cluster.endpoint(1)])
        .args(["--tls-ca-file", &next.path("old.crt")])
        .run();
    assert!(refused.stderr.contains("is not signed by a CA in"), "{}", refused.stderr);
}

#[test]
#[ignore = "needs a released version in THALWEG_OLD_BINARY"]
fn a_secured_cluster_is_upgraded_without_an_error_for_clients() {
    let program = Some(released_program());
    let certificates = Certificates::new();
    let admin = certificates.path("admin.token");
    std::fs::write(&admin, "the-administrators-token").unwrap();
    let (mut variables, mut command_variables) =
        (certificates.of_server("required"), certificates.of_client());
    variables.push(("THALWEG_ACCESS_CONTROL".to_owned(), "required".to_owned()));
    variables.push(("THALWEG_ADMIN_TOKEN_FILE".to_owned(), admin.clone()));
    command_variables.push(("THALWEG_TOKEN_FILE".to_owned(), admin));
    let mut cluster = Cluster::start_with(Setup { program, variables, command_variables, ..setup() });
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let token = cluster.cli(&["token", "create", "migrants"]).run().ok().text();
    cluster
        .cli(&[
            "acl",
            "add",
            "migrants",
            "read,write",
            TOPIC,
            "other",
            "group:migrants",
            "transactional-id:job",
        ])
        .run()
        .ok();
    cluster.create_topic("other", 1, &[]);
    let file = certificates.path("migrants.token");
    std::fs::write(&file, &token).unwrap();
    let transaction = |cluster: &Cluster| {
        cluster
            .cli(&["produce", "other", "--transactional-id", "job", "--token-file", &file])
            .input("one\n")
            .run()
            .ok();
    };
    let config = ClientConfig::from(cluster.bootstrap().as_str()).tls(certificates.tls(None));
    let config = config.token(Token::new(token.trim()).unwrap());
    let reader = Reader::start(config.clone());
    let mut load = Load::start_with(config);
    load.begin("the upgrade");
    for process in order(&cluster) {
        transaction(&cluster);
        restart(&mut cluster, process, Some(&program_under_test()));
    }
    super::level(&cluster);
    cluster.cli(&["cluster", "features", "upgrade"]).run().ok();
    load.begin("after it");
    transaction(&cluster);
    restart(&mut cluster, Process::Broker(1), None);
    transaction(&cluster);
    let written = load.finish();
    reader.check(&cluster, &written);
    let committed =
        ["consume", "other", "--from-beginning", "--isolation", "read-committed", "--max-records", "10"];
    assert_eq!(cluster.cli(&committed).run().ok().text(), "one\n".repeat(10));
}
