//! An id names one schema, whatever fails.

use super::{numbered, register, text_of, try_register};
use crate::harness::{Cluster, Dev, Setup, copy_folder, eventually, segments, within};
use crate::http::Web;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::Mutex;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// Registers a schema as soon as the registry is served again.
fn register_again(dev: &Dev, number: usize) -> i64 {
    eventually("the registry is served", || {
        (try_register(dev.cli(&[]), "s", &numbered(number)).code == 0).then_some(())
    });
    register(dev.cli(&[]), "s", &numbered(number))
}

#[test]
fn the_id_of_a_removed_schema_is_not_given_again_after_a_kill() {
    let mut dev = Dev::start();
    assert_eq!([1, 2].map(|number| register(dev.cli(&[]), "s", &numbered(number))), [1, 2]);
    dev.cli(&["schema", "delete", "s", "2"]).run().ok();
    dev.cli(&["schema", "delete", "s", "2", "--permanent"]).run().ok();
    dev.kill();
    dev.restart();
    assert_eq!((text_of(dev.cli(&[]), 1), register(dev.cli(&[]), "s", &numbered(3))), (numbered(1), 3));
    dev.cli(&["schema", "show", "--id", "2"]).run().refused(&["no schema with id 2"]);
}

#[test]
#[ignore = "slow"]
fn schemas_return_after_the_controller_is_lost_or_restored() {
    let mut dev = Dev::start();
    let (folder, copies) = (dev.data_dir().join("controller"), tempfile::tempdir().unwrap());
    // The first copy lacks the topic, the second one only lacks a schema, and the third one does not exist.
    for (number, has_copy) in [(1, true), (3, true), (5, false)] {
        let copy = copies.path().join(number.to_string());
        dev.stop();
        copy_folder(&folder, &copy);
        dev.restart_on_same_port();
        assert_eq!(register_again(&dev, number), number as i64);
        // The broker must know of metadata that the copy lacks.
        dev.cli(&["topic", "create", &format!("t{number}")]).run().ok();
        dev.stop();
        fs::remove_dir_all(&folder).unwrap();
        if has_copy {
            copy_folder(&copy, &folder);
        }
        dev.restart_on_same_port();
        assert_eq!(register_again(&dev, number + 1), number as i64 + 1);
    }
    (1..=6).for_each(|id| assert_eq!(text_of(dev.cli(&[]), id), numbered(id as usize)));
}

#[test]
#[ignore = "slow"]
fn brokers_register_at_the_same_time_while_the_coordinator_and_the_leader_are_killed() {
    let mut cluster = Cluster::with_groups();
    let ids = Mutex::new(BTreeMap::from([(register(cluster.cli(&[]), "s", &numbered(0)), 0)]));
    let leader = cluster.await_in_sync("__schemas")[0].leader;
    let brokers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let coordinators = cluster.coordinator_ids();
    for round in 0..=coordinators.len() {
        let commands = brokers.map(|broker| Vec::from_iter((0..10).map(|_| cluster.cli_at(broker, &[]))));
        std::thread::scope(|scope| {
            let before = ids.lock().unwrap().len();
            for (index, commands) in commands.into_iter().enumerate() {
                let ids = &ids;
                scope.spawn(move || {
                    for (number, cli) in (1 + 100 * round + 10 * index..).zip(commands) {
                        let id = register(cli, "s", &numbered(number));
                        assert_eq!(
                            ids.lock().unwrap().insert(id, number),
                            None,
                            "the id {id} was given twice"
                        );
                    }
                });
            }
            eventually("registrations have begun", || (ids.lock().unwrap().len() > before + 2).then_some(()));
            match coordinators.get(round) {
                Some(id) => {
                    cluster.coordinator(*id).kill();
                    cluster.coordinator(*id).start();
                }
                None => cluster.broker(leader).kill(),
            }
        });
    }
    let ids = ids.into_inner().unwrap();
    assert_eq!(
        ids.last_key_value().unwrap().0,
        &(ids.len() as i64),
        "a repeated registration has taken a second id"
    );
    // A broker that knows a schema serves it without a coordinator.
    cluster.cli_at(brokers[0], &["schema", "list"]).run().ok();
    coordinators.iter().for_each(|id| cluster.coordinator(*id).kill());
    ids.iter().for_each(|(id, number)| {
        assert_eq!(text_of(cluster.cli_at(brokers[0], &[]), *id), numbered(*number))
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_empty_registry_begins_while_a_broker_that_new_controllers_do_not_know_has_the_old_one() {
    let controller_flags = vec!["--offsets-topic-replication-factor", "1", "--offsets-topic-partitions", "1"];
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 2,
        coordinators: 1,
        controller_flags,
        ..Setup::default()
    });
    register(cluster.cli(&[]), "s", &numbered(1));
    let holder = cluster.await_in_sync("__schemas")[0].leader;
    let (other, id) = (3 - holder, cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned());
    cluster.coordinator(1).kill();
    [other, holder].into_iter().for_each(|broker| cluster.broker(broker).stop());
    cluster.controller(1).kill();
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &id);
    cluster.controller(1).start();
    let web = Web::free();
    cluster.broker(other).set_variables(vec![("THALWEG_HTTP_LISTEN".to_owned(), web.0.clone())]);
    cluster.broker(other).start();
    cluster.coordinator(1).start();

    // Serializers take a 404 or an empty list as final.
    for line in ["GET /schemas/ids/1", "GET /subjects/s/versions/latest", "GET /subjects"] {
        let response = web.call(line, &[], "").await;
        assert_eq!(response.status, 500, "{line}");
        assert_eq!(response.json()["error_code"], 50004, "{line}: Confluent's code for an unknown leader");
    }
    let schema = Some(v1::Schema { text: numbered(2), ..Default::default() });
    let request = v1::RegisterSchemaRequest { subject: "s".into(), schema, ..Default::default() };
    let answer = SchemaServiceClient::new(cluster.api(other).await.channel).register_schema(request).await;
    let error = ApiError::from_status(&answer.unwrap_err()).unwrap();
    assert!(
        error.code == ErrorCode::CoordinatorNotAvailable && error.message.contains("--begin-empty"),
        "{error}"
    );
    cluster.broker(holder).start();
    eventually("the registry is served", || {
        (try_register(cluster.cli(&[]), "s", &numbered(2)).code == 0).then_some(())
    });
    assert_eq!([1, 2].map(|id| text_of(cluster.cli(&[]), id)), [1, 2].map(numbered));
    let served = async {
        while web.call("GET /schemas/ids/1", &[], "").await.status != 200 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    within("the registry is served over HTTP", served).await;
    assert_eq!(web.call("GET /schemas/ids/99", &[], "").await.status, 404);
}

#[test]
#[ignore = "slow"]
fn an_administrator_begins_the_first_registry_of_a_cluster_that_has_lost_its_controller() {
    let mut dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.stop();
    fs::remove_dir_all(dev.data_dir().join("controller")).unwrap();
    dev.restart();
    dev.cli(&["schema", "configure", "--begin-empty"]).run().ok();
    assert!(register(dev.cli(&[]), "s", &numbered(1)) > 100_000, "an earlier registry may have used low ids");
}

#[test]
#[ignore = "slow"]
fn a_damaged_file_of_the_registry_is_repaired_from_another_replica() {
    let mut cluster = Cluster::with_groups();
    (1..=3).for_each(|number| _ = register(cluster.cli(&[]), "s", &numbered(number)));
    let leader = cluster.await_in_sync("__schemas")[0].leader;
    let file = fs::File::options()
        .write(true)
        .open(&segments(&cluster.broker_dir(leader), "__schemas", 0)[0])
        .unwrap();
    file.write_all_at(b"damaged", file.metadata().unwrap().len() / 2).unwrap();
    // The next owner must read the file.
    cluster.coordinator_ids().iter().for_each(|id| cluster.coordinator(*id).kill());
    cluster.coordinator_ids().iter().for_each(|id| _ = cluster.coordinator(*id).start());
    eventually("the registry is served", || {
        (try_register(cluster.cli(&[]), "s", &numbered(4)).code == 0).then_some(())
    });
    assert_eq!([1, 2, 3, 4].map(|id| text_of(cluster.cli(&[]), id)), [1, 2, 3, 4].map(numbered));
}
