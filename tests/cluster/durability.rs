//! Warnings about topics with a single replica, or with fewer replicas than `min.insync.replicas`.

use crate::harness::{Api, Dev, eventually};
use crate::http::Web;
use thalweg_proto::v1;

/// Whether a text has the warning about a single replica, and the one about `min.insync.replicas`.
fn risks(text: &str) -> [bool; 2] {
    ["a single replica", "min.insync.replicas"].map(|words| text.contains(words))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn changes_and_health_warn_and_still_succeed() {
    let web = Web::free();
    let variables = vec![("THALWEG_DEV_BROKERS", "3".to_owned()), ("THALWEG_HTTP_LISTEN", web.0.clone())];
    let dev = Dev::start_with_variables(variables);
    let warnings_of = |line: &str| dev.cli(&Vec::from_iter(line.split(' '))).run().ok().stderr;
    for (line, expected) in [
        ("topic create safe --config min.insync.replicas=2", [false, false]),
        ("topic create lone --replication-factor 1 --partitions 2", [true, false]),
        ("topic alter lone --config min.insync.replicas=2", [true, true]),
        ("topic reassign lone --partition 0 --replicas 0,1,2 --wait", [true, true]),
        ("topic describe lone", [true, true]),
        ("topic reassign lone --replicas 0,1,2 --wait", [false, false]),
        ("topic alter safe --config min.insync.replicas=4 -o json", [false, true]),
    ] {
        assert_eq!(risks(&warnings_of(line)), expected, "{line}");
        assert_eq!(risks(&warnings_of("cluster health --timeout-ms 60000")), expected, "after {line}");
    }

    let created = web.call("PUT /topics/web?replication_factor=1", &[], "").await;
    assert_eq!((created.status, risks(&created.json()["warning"].to_string())), (201, [true, false]));
    eventually("the warning is logged", || {
        String::from_utf8_lossy(&dev.log()).find("topic web has a single replica")
    });

    let mut admin = Api::connect(&dev).await.admin;
    let topic = v1::NewTopic {
        name: "planned".to_owned(),
        replication_factor: Some(1),
        configs: [("min.insync.replicas".to_owned(), "2".to_owned())].into(),
        ..Default::default()
    };
    let planned =
        admin.create_topics(v1::CreateTopicsRequest { topics: vec![topic], validate_only: true }).await;
    assert_eq!(risks(&planned.unwrap().get_ref().results[0].warnings.concat()), [true, true]);
    for (key, count) in [("min.insync.replicas", 0), ("retention.ms", 1)] {
        let reset = v1::AlterConfigsRequest {
            topic: "safe".to_owned(),
            unset: vec![key.to_owned()],
            validate_only: true,
            ..Default::default()
        };
        assert_eq!(admin.alter_configs(reset).await.unwrap().get_ref().warnings.len(), count, "{key}");
    }
}
