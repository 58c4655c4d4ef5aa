//! Filters, priorities and fairness in the command line and the HTTP API.

use super::json_of;
use crate::harness::{Api, Dev, eventually};
use crate::http::Web;
use kafka_wire::AlterConfigsRequest;
use kafka_wire::alter_configs_request::AlterConfigsResource;
use serde_json::{Value, json};
use thalweg_tests::kafka_message as message;

#[tokio::test(flavor = "multi_thread")]
async fn filters_priorities_and_fairness_are_set_and_shown() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    dev.cli(&["topic", "create", "urgent", "bulk", "--partitions", "1"]).run().ok();
    a_queue_is_configured_and_described(&dev, &web).await;
    a_change_of_the_filter_names_its_offsets(&dev, &web).await;
    a_change_of_the_filter_mentions_overtaken_jobs(&dev);
    a_change_of_the_filter_names_no_deleted_offset(&dev);
    a_group_is_configured_and_described(&dev, &web).await;
    kafkas_alter_configs_keeps_the_choice_of_jobs(&dev, &web).await;
}

async fn a_queue_is_configured_and_described(dev: &Dev, web: &Web) {
    let produce = |topic: &str, header: &str, lines: &str| {
        dev.cli(&["produce", topic, "--header", header]).input(lines).run().ok();
    };
    produce("bulk", "tenant=big", "b1\nb2\nb3\n");
    produce("bulk", "tenant=other", "skipped\n");
    produce("urgent", "tenant=small", "u1\n");
    let configure = |flags: &[&str]| dev.cli(&["queue", "configure", "q"]).args(flags).run();
    configure(&["--filter", "key=a or key=b"]).refused(&["share.filter"]);
    configure(&["--priority", "urgent:9,bulk"]).refused(&["share.priority"]);
    configure(&["--priority", "urgnet,bulk"]).refused(&["urgnet"]);
    configure(&["--fair-by", "tenant"]).refused(&["share.fair.by"]);
    configure(&["--filter", "key=a", "--unset", "share.filter"]).usage_error(&["twice"]);
    let printed = configure(&["--filter", "header.tenant=small OR header.tenant=big"]).ok().text();
    assert!(printed.contains("applies to all records"), "{printed}");
    // The priority adds the topic urgent.
    configure(&["--topic", "bulk", "--priority", "urgent,bulk"]).ok();
    configure(&["--fair-by", "header.tenant"]).ok();

    let tenants = |queue: &Value| {
        let all = queue["tenants"].as_array().unwrap();
        Value::from_iter(all.iter().map(|one| json!([one["name"], one["waiting"]])))
    };
    let largest = json!([["big", 3], ["small", 1]]);
    let described = eventually("the tenants are known", || {
        Some(json_of(dev.cli(&["queue", "describe", "q"]))).filter(|queue| tenants(queue) == largest)
    });
    let priorities = json!([
        {"priority": 1, "topics": ["urgent"], "backlog": 1},
        {"priority": 2, "topics": ["bulk"], "backlog": 3},
    ]);
    for queue in [described, web.call("GET /queues/q", &[], "").await.json()] {
        assert_eq!(queue["priorities"], priorities);
        assert_eq!(queue["skipped_total"], 1);
        assert_eq!(queue["lookahead_full"], false);
        assert_eq!(queue["tenants"][0]["waiting"], 3);
    }
    let text = dev.cli(&["queue", "describe", "q"]).run().ok().text();
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    for part in ["skipped 1", "PRIORITY TOPICS BACKLOG 1 urgent 1 2 bulk 3", "TENANT WAITING LOCKED RETRYING"]
    {
        assert!(words.contains(part), "no {part:?} in:\n{text}");
    }
    let worked =
        dev.cli(&["queue", "work", "q", "bulk", "urgent", "-j", "1", "--until-end"]).run().ok().text();
    assert_eq!(worked, "u1\nb1\nb2\nb3\n");
}

async fn a_change_of_the_filter_names_its_offsets(dev: &Dev, web: &Web) {
    let start_in_bulk = |changed: &Value| {
        let starts = changed["filter_starts"].as_array().unwrap();
        starts.iter().find(|start| start["topic"] == "bulk").unwrap()["offset"].as_i64()
    };
    let changed = json_of(dev.cli(&["queue", "configure", "q", "--filter", "key=none"]));
    assert_eq!(start_in_bulk(&changed), Some(3));
    let changed = web.call("PATCH /queues/q", &[], r#"{"share.filter": null}"#).await.json();
    assert_eq!(start_in_bulk(&changed), Some(3));
    let settings = ["share.filter", "share.priority", "share.fair.by"].map(|name| &changed["settings"][name]);
    assert_eq!(settings, ["", "urgent,bulk", "header.tenant"]);
    assert_eq!(json_of(dev.cli(&["queue", "configure", "q", "--pause", "2s"])).get("filter_starts"), None);
}

fn a_change_of_the_filter_mentions_overtaken_jobs(dev: &Dev) {
    dev.cli(&["topic", "create", "shared", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "shared", "--key", "big"]).input("big\n".repeat(20)).run().ok();
    dev.cli(&["produce", "shared", "--key", "small"]).input("small\n").run().ok();
    dev.cli(&["queue", "configure", "fair", "--topic", "shared", "--fair-by", "key"]).run().ok();
    eventually("both tenants are known", || {
        json_of(dev.cli(&["queue", "describe", "fair"]))["tenants"].get(1).cloned()
    });
    dev.cli(&["queue", "work", "fair", "shared", "-j", "1", "--max-records", "3"]).run().ok();

    let notes = |filter: &str| dev.cli(&["queue", "configure", "fair", "--filter", filter]).run().ok().stderr;
    let printed = notes("key=small");
    assert!(printed.contains("still delivered") && printed.contains("thalweg queue reset fair"), "{printed}");
    dev.cli(&["queue", "work", "fair", "shared", "--until-end"]).run().ok();
    let printed = notes("key=other");
    assert!(!printed.contains("still delivered"), "{printed}");
}

fn a_change_of_the_filter_names_no_deleted_offset(dev: &Dev) {
    dev.cli(&["topic", "create", "trimmed", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "trimmed"]).input("a\nb\nc\n").run().ok();
    dev.cli(&["queue", "configure", "late", "--topic", "trimmed"]).run().ok();
    dev.cli(&["queue", "reset", "late", "--topic", "trimmed", "--to-earliest", "--execute"]).run().ok();
    dev.cli(&["topic", "trim", "trimmed", "--partition", "0", "--offset", "2"]).run().ok();
    let changed = json_of(dev.cli(&["queue", "configure", "late", "--filter", "key=a"]));
    assert_eq!(changed["filter_starts"][0]["offset"], 2);
}

async fn a_group_is_configured_and_described(dev: &Dev, web: &Web) {
    let configure = |flags: &[&str]| dev.cli(&["group", "configure", "g"]).args(flags);
    configure(&["--no-filter"]).run().refused(&["thalweg group list"]);
    configure(&["--filter", ""]).run().usage_error(&["--filter"]);
    configure(&["--filter", "key=a", "--no-filter"]).run().usage_error(&["--no-filter"]);
    dev.cli(&["group", "configure", "q", "--filter", "key=a"]).run().refused(&["thalweg queue configure q"]);
    let created = dev.cli(&["group", "configure", "new", "--filter", "key=a"]).run().ok();
    assert!(created.stderr.contains("created the consumer group new"), "{}", created.stderr);
    dev.cli(&["group", "reset-offsets", "g", "--topic", "bulk", "--to-offset", "2", "--execute"]).run().ok();

    let starts = json!([{"topic": "bulk", "partition": 0, "offset": 2}]);
    let changed = json_of(configure(&["--filter", "key=a"]));
    assert_eq!(changed, json!({"group": "g", "filter": "key=a", "filter_starts": starts}));
    assert_eq!(configure(&[]).run().ok().text(), "Filter: key=a\n");
    assert!(dev.cli(&["group", "describe", "g"]).run().ok().text().contains("\nFilter: key=a\n"));

    for body in ["{}", r#"{"filtre": "key=b"}"#, r#"{"filter": "(key=b"}"#] {
        assert_eq!(web.call("PATCH /groups/g", &[], body).await.status, 400, "{body}");
    }
    assert_eq!(web.call("GET /groups/g", &[], "").await.json()["filter"], "key=a");
    let changed = web.call("PATCH /groups/g", &[], r#"{"filter": "key=b"}"#).await.json();
    assert_eq!(changed, json!({"group": "g", "filter": "key=b", "filter_starts": starts}));
    let notes = configure(&["--filter", "key=c"]).run().ok().stderr;
    assert!(notes.contains("not read again") && notes.contains("thalweg group reset-offsets g"), "{notes}");
    assert_eq!(web.call("PATCH /groups/g", &[], r#"{"filter": null}"#).await.status, 200);
    assert_eq!(json_of(configure(&[])), json!({"group": "g", "filter": null}));
}

async fn kafkas_alter_configs_keeps_the_choice_of_jobs(dev: &Dev, web: &Web) {
    const GROUP: i8 = 32;
    dev.cli(&["queue", "configure", "q", "--filter", "key=a", "--deliveries", "77"]).run().ok();
    let mut kafka = crate::kafka::connect(&Api::connect(dev).await).await;
    let queue = message!(AlterConfigsResource { resource_type: GROUP, resource_name: "q".into() });
    let altered = kafka.call(2, &message!(AlterConfigsRequest { resources: vec![queue] })).await.unwrap();
    assert_eq!(altered.responses[0].error_code, 0);
    let described = web.call("GET /queues/q", &[], "").await.json();
    let settings = &described["settings"];
    let kept = ["share.filter", "share.priority", "share.fair.by"].map(|name| &settings[name]);
    assert_eq!(kept, ["key=a", "urgent,bulk", "header.tenant"]);
    assert_ne!(settings["share.delivery.count.limit"], "77");
}
