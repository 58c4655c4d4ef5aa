//! `thalweg bench` and `thalweg-load` print the documented statistics. Their values are not checked.

use crate::harness::Dev;
use serde_json::Value;

#[test]
#[ignore = "slow"]
fn every_benchmark_prints_json() {
    let dev = Dev::start();
    let bench = |args: &[&str]| -> Value {
        let output = dev.cli(&["bench"]).args(args).args(["-o", "json"]).run().ok();
        let text = output.text();
        let last = text.lines().last().expect("a line of figures");
        serde_json::from_str(last).unwrap_or_else(|error| panic!("{args:?}: {error}: {text}"))
    };
    let throughput =
        ["records_per_second", "mb_per_second", "client_cpu_seconds_per_gb", "server_cpu_seconds_per_gb"];
    let latency = ["p50_us", "p99_us", "p99_9_us"];
    let check = |figures: &Value, records: u64, keys: &[&str]| {
        assert_eq!(figures["records"], records, "{figures}");
        for key in keys {
            assert!(figures[*key].as_f64().is_some_and(|figure| figure >= 0.0), "{key}: {figures}");
        }
    };
    let produce =
        ["produce", "--topic", "b", "--partitions", "2", "--record-size", "100", "--records", "5000"];
    dev.cli(&["topic", "create", "b", "--partitions", "2"]).run().ok();
    let produced = bench(&[&produce[..], &["--acks", "1", "--compression", "lz4"]].concat());
    check(&produced, 5000, &[&throughput[..], &latency].concat());
    assert_eq!(produced["bytes"], 500_000);
    // With acks=1, the last records may not be readable yet.
    dev.cli(&["consume", "b", "--from-beginning", "--max-records", "5000"]).run().ok();
    let fetched = bench(&["fetch", "--topic", "b", "--records", "5000"]);
    check(&fetched, 5000, &throughput);
    let timed = bench(&["latency", "--records", "50", "--rate", "500"]);
    check(&timed, 50, &latency);
    dev.cli(&["bench", "produce", "--records", "1", "--seconds", "1"])
        .run()
        .usage_error(&["--records", "--seconds"]);
}

#[test]
#[ignore = "slow"]
fn the_transaction_benchmark_compares_each_case() {
    let dev = Dev::start();
    let args = ["transactions", "--seconds", "0.2", "--rounds", "1", "--producers", "3", "-o", "json"];
    let figures: Value = serde_json::from_str(&dev.load(&args).run().ok().text()).unwrap();
    let cases = figures["cases"].as_array().expect("a list of cases");
    assert_eq!(cases.len(), 4, "{figures}");
    for case in cases {
        assert!(case["records"].as_u64().is_some_and(|records| records > 0), "{case}");
    }
    let compared =
        cases.iter().filter(|case| case["ratios"].as_array().is_some_and(|ratios| ratios.len() == 1));
    assert_eq!(compared.count(), 3, "{figures}");

    // A turn of 0.3 s has several transactions.
    let args = ["transactions", "--seconds", "0.3", "--rounds", "1", "--producers", "1", "-o", "json"];
    let output = dev.load(&args).args(["--commit-in-background"]).run().ok();
    let figures: Value = serde_json::from_str(&output.text()).unwrap();
    let rate = figures["cases"][0]["transactional_records_per_second"].as_f64();
    assert!(rate.is_some_and(|rate| rate > 0.0), "{figures}");
}

#[test]
#[ignore = "slow"]
fn every_group_benchmark_prints_json() {
    let dev = Dev::start();
    let bench = |args: &[&str]| -> Value {
        let output = dev.load(&["group"]).args(args).args(["-o", "json"]).run().ok();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{args:?}: {error}"))
    };
    let figure = |figures: &Value, key: &str| {
        figures[key].as_f64().unwrap_or_else(|| panic!("{key} is missing: {figures}"))
    };
    let members = bench(&["members", "--members", "12", "--partitions", "12", "--leaves", "2"]);
    assert!(figure(&members, "stable_after_last_join_ms") >= 0.0);
    assert_eq!(figure(&members, "partitions_of_others_that_paused"), 0.0, "{members}");
    assert_eq!(figure(&members, "samples"), 2.0);
    let args =
        ["heartbeats", "--members", "20", "--groups", "4", "--partitions", "4", "--interval-ms", "200"];
    let pid = dev.pid().to_string();
    let beats = bench(&[&args[..], &["--seconds", "1", "--pid", &pid]].concat());
    assert!(figure(&beats, "heartbeats_per_second") > 0.0, "{beats}");
    assert!(figure(&beats, "coordinator_resident_mb") > 1.0, "{beats}");
    let commits = bench(&["commits", "--callers", "4", "--seconds", "0.5"]);
    assert!(figure(&commits, "commits_per_second") > 0.0 && figure(&commits, "p99_us") > 0.0, "{commits}");
    let subscribed = bench(&["subscribe", "--records", "3000", "--record-size", "100"]);
    assert_eq!(figure(&subscribed, "records"), 3000.0, "{subscribed}");
    let worked = bench(&["queue", "--records", "400", "--record-size", "100"]);
    assert_eq!((&worked["records"], &worked["end_to_end_samples"]), (&400.into(), &2.into()));
    let consumed = bench(&["consumer", "--records", "3000", "--record-size", "100"]);
    assert!(
        figure(&consumed, "records") >= 3000.0 && figure(&consumed, "ratio_to_fetch") > 0.0,
        "{consumed}"
    );
    let groups = dev.cli(&["group", "list"]).run().ok().text();
    assert_eq!(groups.lines().count(), 1, "the benchmarks delete their groups: {groups}");
    assert_eq!(dev.cli(&["topic", "list"]).run().ok().text(), "", "the benchmarks delete their topics");
}

#[test]
#[ignore = "slow"]
fn the_scale_benchmark_measures_each_size_and_leaves_no_topic() {
    let dev = Dev::start_with_variables(vec![("THALWEG_CLEANER_BACKOFF", "100ms".to_owned())]);
    let args = ["scale", "--topics", "2", "--steps", "2", "--seconds", "0.1", "--data", "1MB", "-o", "json"];
    let steps: Value = serde_json::from_str(&dev.load(&args).run().ok().text()).unwrap();
    assert_eq!((&steps[0]["topics"], &steps[1]["topics"]), (&2.into(), &20.into()), "{steps}");
    let beside = [
        "",
        "_while_topics_are_created",
        "_beside_a_reader",
        "_while_segments_are_deleted",
        "_beside_compaction",
    ];
    for key in beside.map(|beside| format!("produce_p99_us{beside}")) {
        assert!(steps[1][&key].as_f64().is_some_and(|p99| p99 > 0.0), "{key}: {steps}");
    }
    let left = dev.cli(&["topic", "list"]).run().ok().text();
    assert!(!left.contains("bench-"), "{left}");
}
