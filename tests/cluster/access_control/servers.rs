//! What keeps a server safe: its certificate, its files, and the settings of its peers.

use super::{ADMIN_TOKEN, Secured};
use crate::harness::{Certificates, Cluster, Setup, eventually};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

#[test]
#[ignore = "slow"]
fn health_and_the_log_name_the_certificates_that_end_soon() {
    let files = Certificates::new();
    for (name, days) in [("of-broker", "5"), ("of-controller", "9")] {
        files.create(&["create-node", name, "--days", days]);
    }
    let (variables, command_variables) = (files.of_server("required"), files.of_client());
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 2,
        variables,
        command_variables,
        ..Setup::default()
    });
    assert_eq!(cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok().stderr, "");
    let with = |name: &str| {
        let mut variables = files.of_server("required");
        variables.iter_mut().for_each(|(_, value)| *value = value.replace("localhost.", &format!("{name}.")));
        variables
    };
    cluster.controller(1).stop();
    cluster.controller(1).set_variables(with("of-controller"));
    cluster.controller(1).start();
    cluster.broker(2).stop();
    cluster.broker(2).set_variables(with("of-broker"));
    cluster.broker(2).start();
    assert!(cluster.broker(2).log().contains("of-broker.crt expires in 4 days"));
    for (broker, words) in [(1, "of-broker.crt expires in 4 days"), (2, "of controller 1 expires in 8 days")]
    {
        eventually(words, || {
            cluster.cli_at(broker, &["cluster", "health"]).run().stderr.contains(words).then_some(())
        });
    }
}

#[test]
fn only_the_owner_can_read_the_data() {
    fn check(path: &Path) -> usize {
        assert_eq!(path.metadata().unwrap().mode() & 0o077, 0, "{}", path.display());
        1 + std::fs::read_dir(path)
            .into_iter()
            .flatten()
            .map(|entry| check(&entry.unwrap().path()))
            .sum::<usize>()
    }
    let mut secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events"]);
    secured.dev.stop();
    assert!(["logs", "controller"].iter().all(|folder| check(&secured.dev.data_dir().join(folder)) > 2));
}

#[test]
#[ignore = "slow"]
fn a_broker_without_access_control_cannot_join_brokers_that_require_it() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), ADMIN_TOKEN).unwrap();
    let mode = |mode: &str| {
        let file = token.path().to_str().unwrap().to_owned();
        vec![
            ("THALWEG_ACCESS_CONTROL".to_owned(), mode.to_owned()),
            ("THALWEG_ADMIN_TOKEN_FILE".to_owned(), file),
        ]
    };
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 2,
        variables: mode("required"),
        ..Setup::default()
    });
    let broker = cluster.broker(2);
    broker.stop();
    broker.set_variables(mode("off"));
    broker.spawn();
    eventually("the broker is refused", || {
        broker.stderr_tail().contains("broker 1 requires access control").then_some(())
    });
    broker.kill();
    broker.set_variables(mode("permissive"));
    broker.start();
    for (id, next) in [(1, "permissive"), (2, "off"), (1, "off")] {
        cluster.broker(id).stop();
        cluster.broker(id).set_variables(mode(next));
        cluster.broker(id).start();
    }
}
