//! The features work in each phase of an upgrade.

use super::TOPIC;
use crate::harness::{Api, Cluster, Transactional, committed_values};
use crate::queues::json_of;
use crate::schemas::{numbered, try_register};
use serde_json::json;

/// Uses each feature once. `phase` becomes the name of a topic.
pub fn use_all(cluster: &Cluster, phase: &str) {
    use_transactions(cluster, phase);
    use_queues(cluster);
    use_schemas(cluster);
    use_delays_conditions_and_ids(cluster);
}

/// Commits one transaction in a new topic, and aborts another.
pub fn use_transactions(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1, &[]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let api: Api = cluster.api(1).await;
        let mut producer = Transactional::open(&api, "a").await;
        producer.write(topic, 0, &["committed"]).await.unwrap();
        producer.commit().await.unwrap();
        producer.write(topic, 0, &["aborted"]).await.unwrap();
        // A refusal waits for the coordinator, whatever its version is.
        producer.write(topic, 0, &[&"too large".repeat(200_000)]).await.unwrap_err();
        producer.abort().await.unwrap();
        assert_eq!(committed_values(&api, topic, 0).await, ["committed"]);
    });
}

/// Imports the subject `imported-ID`.
pub fn import_schema(cluster: &Cluster, id: i32) {
    let subject = format!("imported-{id}");
    let file = json!({"subject": subject, "version": 3, "id": id, "schema": r#""int""#}).to_string();
    let import = || cluster.cli(&["schema", "import"]).input(file.clone());
    import().args(["--dry-run"]).run().ok();
    let result = json_of(import());
    assert_eq!(result["copied"], 1, "the dry run has written nothing");
    assert!(result["warnings"].is_null(), "{result}");
    assert_eq!(json_of(import())["copied"], 0);
    assert_eq!(json_of(cluster.cli(&["schema", "show", &subject]))["id"], id);
}

/// Lets one job die, and checks that a redrive sends back only this one, whatever earlier calls have sent.
fn use_queues(cluster: &Cluster) {
    let worked = cluster.cli(&["queue", "work", "workers", TOPIC, "-n", "3"]).run().ok();
    assert_eq!(worked.text().lines().count(), 3);
    for topic in ["redriven", "letters"] {
        cluster.cli(&["topic", "create", topic, "--partitions", "1", "--if-not-exists"]).run().ok();
    }
    cluster.cli(&["queue", "configure", "redriving", "--dead-letter-topic", "letters"]).run().ok();
    cluster.cli(&["produce", "redriven"]).input("job\n").run().ok();
    let work = || cluster.cli(&["queue", "work", "redriving", "redriven", "--until-end"]);
    work().args(["--", "sh", "-c", "exit 65"]).run().ok();
    cluster.cli(&["queue", "retry", "redriving", "--from-dead-letter-topic"]).run().ok();
    assert_eq!(work().run().ok().text(), "job\n");
}

fn use_schemas(cluster: &Cluster) {
    try_register(cluster.cli(&[]), "s", &numbered(1)).ok();
    cluster.cli(&["topic", "create", "typed", "--config", "value.schema.validation=id"]).run().ok();
    cluster.cli(&["topic", "delete", "typed"]).run().ok();
}

fn use_delays_conditions_and_ids(cluster: &Cluster) {
    cluster.cli(&["topic", "create", "later", "--partitions", "1"]).run().ok();
    let produce = |flags: &[&str]| cluster.cli(&["produce", "later"]).args(flags).input("x\n").run().ok();
    produce(&["--expect-offset", "0"]);
    produce(&["--message-id", "a"]);
    produce(&["--delay", "1h", "--delay-id", "b"]);
    cluster.cli(&["delayed", "reschedule", "later", "b", "--delay", "2h"]).run().ok();
    cluster.cli(&["delayed", "cancel", "later", "--all"]).run().ok();
    cluster.cli(&["topic", "delete", "later"]).run().ok();
}
