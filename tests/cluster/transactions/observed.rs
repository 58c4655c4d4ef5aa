//! What operators see of transactions: spans, metrics, lag and the files of a log.

use crate::harness::{
    Api, Dev, RunningCommand, Transactional, await_group, eventually, free_ports, repeated,
};
use std::io::{Read, Write};
use std::time::Duration;
use thalweg_otlp_receiver::OtlpReceiver;
use thalweg_proto::v1::{EndTransactionRequest, Record, RecordSet, TransactionOutcome};
use tokio::runtime::Runtime;

/// Time limit for spans, even on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Writes one record to partition 0 of `t` in each transaction, and ends them in this way.
fn run_transactions(runtime: &Runtime, dev: &Dev, outcomes: &[TransactionOutcome]) -> Transactional {
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    runtime.block_on(async {
        let mut producer = Transactional::open(&Api::connect(dev).await, "billing").await;
        for outcome in outcomes {
            producer.write("t", 0, &[outcome.as_str_name()]).await.unwrap();
            match outcome {
                TransactionOutcome::Commit => producer.commit().await.unwrap(),
                _ => producer.abort().await.unwrap(),
            }
        }
        producer
    })
}

/// The sum of the series of a metric whose labels contain this text.
pub(super) fn metric(address: &str, name: &str, label: &str) -> f64 {
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let series = text.lines().filter(|line| line.starts_with(&format!("{name}{{")) && line.contains(label));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

#[test]
fn metrics_count_open_committed_and_aborted_transactions() {
    use TransactionOutcome::{Abort, Commit};
    let (runtime, address) = (Runtime::new().unwrap(), format!("127.0.0.1:{}", free_ports(1)[0]));
    let dev = Dev::start_with_variables(vec![("THALWEG_METRICS_LISTEN", address.clone())]);
    let mut producer = run_transactions(&runtime, &dev, &[Commit, Abort, Commit]);
    runtime.block_on(producer.write("t", 0, &["open", "too"])).unwrap();
    for (name, label, expected) in [
        ("thalweg_transactions_open", "", 1.0),
        ("thalweg_transactions_ended_total", "commit", 2.0),
        ("thalweg_transactions_ended_total", "abort", 1.0),
        ("thalweg_transaction_markers_total", "commit", 2.0),
        ("thalweg_transaction_markers_total", "abort", 1.0),
        ("thalweg_transactions_completion_seconds_count", "", 3.0),
        ("thalweg_transactions_pending_markers", "", 0.0),
        ("thalweg_topic_undecided_records", "topic=\"t\"", 2.0),
    ] {
        eventually(&format!("{name} {label} is {expected}"), || {
            (metric(&address, name, label) == expected).then_some(())
        });
    }
    let age = || metric(&address, "thalweg_transactions_oldest_open_seconds", "");
    eventually("the open transaction has an age", || (age() > 0.0).then_some(()));
}

#[test]
fn the_idle_time_of_a_transaction_ignores_the_timestamps_of_its_records() {
    const YEAR_SECONDS: f64 = 365.0 * 86_400.0;
    let (runtime, address) = (Runtime::new().unwrap(), format!("127.0.0.1:{}", free_ports(1)[0]));
    let dev = Dev::start_with_variables(vec![("THALWEG_METRICS_LISTEN", address.clone())]);
    let mut producer = run_transactions(&runtime, &dev, &[]);
    let from_1970 = Record { timestamp_ms: Some(0), ..Default::default() };
    runtime.block_on(producer.write_records("t", 0, RecordSet { records: vec![from_1970] })).unwrap();
    let idle = eventually("the transaction is idle", || {
        let idle = metric(&address, "thalweg_topic_transaction_idle_seconds", "topic=\"t\"");
        (idle > 0.0).then_some(idle)
    });
    assert!(idle < YEAR_SECONDS, "{idle} s is the age of the record's timestamp");
}

#[test]
#[ignore = "slow"]
fn a_metric_counts_transactions_that_time_out() {
    let (runtime, address) = (Runtime::new().unwrap(), format!("127.0.0.1:{}", free_ports(1)[0]));
    let dev = Dev::start_with_variables(vec![("THALWEG_METRICS_LISTEN", address.clone())]);
    run_transactions(&runtime, &dev, &[TransactionOutcome::Abort]);
    let timed_out = || metric(&address, "thalweg_transactions_timed_out_total", "");
    assert_eq!(timed_out(), 0.0, "an abort by the producer does not count");
    // On a slow machine, the transaction can time out during the write. Then the write fails.
    let written = runtime.block_on(async {
        let api = Api::connect(&dev).await;
        let mut producer = Transactional::open_for(&api, "slow", Duration::from_secs(1)).await.unwrap();
        producer.write("t", 0, &["open"]).await
    });
    eventually(&format!("the timeout is counted after {written:?}"), || (timed_out() == 1.0).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_traced_commit_has_spans_for_its_decision_and_its_markers() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let runtime = Runtime::new().unwrap();
    let collector = runtime.block_on(async { OtlpReceiver::start() }).unwrap();
    let dev = Dev::start_with_variables(collector.variables());
    let mut producer = run_transactions(&runtime, &dev, &[]);
    runtime.block_on(async {
        producer.write("t", 0, &["one"]).await.unwrap();
        let api = Api::connect(&dev).await;
        let commit = async || {
            let mut request = tonic::Request::new(EndTransactionRequest {
                transactional_id: producer.transactional_id.clone(),
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch,
                outcome: TransactionOutcome::Commit.into(),
            });
            request
                .metadata_mut()
                .insert("traceparent", format!("00-{TRACE}-00f067aa0ba902b7-01").parse().unwrap());
            api.transactions.clone().end_transaction(request).await
        };
        repeated(commit).await.unwrap();
        for name in ["commit transaction", "write markers"] {
            let spans = collector.spans(name, 1, TIMEOUT).await;
            let span = spans.iter().find(|span| span.name == name).unwrap();
            assert_eq!(span.trace_id, TRACE, "{span:#?}");
            assert_eq!(span.attributes["thalweg.transactional_id"], "billing");
        }
    });
}

#[test]
#[ignore = "slow"]
fn markers_and_aborted_records_at_the_end_are_no_lag() {
    let (runtime, dev) = (Runtime::new().unwrap(), Dev::start());
    run_transactions(&runtime, &dev, &[TransactionOutcome::Commit, TransactionOutcome::Abort]);
    let bootstrap = dev.addr().to_string();
    let args = ["consume", "t", "--group", "readers", "--from-beginning", "--isolation", "read_committed"];
    let mut member = RunningCommand::start(&[&args[..], &["--bootstrap", &bootstrap]].concat());
    assert!(member.line().starts_with(b"TRANSACTION_OUTCOME_COMMIT"));
    await_group(&bootstrap, "readers", "the group is past both markers", |group| {
        let partition = &group["partitions"][0];
        partition["lag"] == 0 && partition["log_end_offset"] == 4
    });
}

#[test]
fn a_member_that_stops_at_the_last_record_commits_past_the_marker() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t", "--transactional-id", "a"]).input("1\n2\n3\n").run().ok();
    let consume = ["consume", "t", "--from-beginning", "--isolation", "read_committed"];
    for (count, printed, offset) in [("2", "1\n2\n", 2), ("1", "3\n", 4)] {
        let output = dev.cli(&consume).args(["--group", "g", "--max-records", count]).run().ok();
        assert_eq!(output.text(), printed);
        let group = await_group(&dev.addr().to_string(), "g", "described", |_| true);
        assert_eq!(group["partitions"][0]["current_offset"], offset, "{group}");
    }
}
