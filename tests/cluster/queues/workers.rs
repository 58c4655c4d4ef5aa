//! The commands that `thalweg queue work` runs, and the handlers of the Rust worker.

use super::{await_counts, json_of, start};
use crate::harness::{Cli, Dev, RunningCommand, eventually, within};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::future::pending;
use std::time::Duration;
use thalweg_client::{Client, Job, WorkerConfig};

/// Prints the ids of its supervisor, itself, a child, and an orphan in another session. Then it waits.
const FAMILY: &str = "sleep 100 & echo $PPID $$ $! $(setsid sleep 100 > /dev/null & echo $!); wait";

/// A worker of the queue `q` that runs a script until all jobs are done.
fn work(dev: &Dev, flags: &[&str], script: &str) -> Cli {
    dev.cli(&["queue", "work", "q", "t", "--until-end"]).args(flags).args(["--", "sh", "-c", script])
}

fn start_worker(dev: &Dev, queue: &str, script: &str) -> RunningCommand {
    let address = dev.addr().to_string();
    RunningCommand::start(&["queue", "work", queue, "t", "--bootstrap", &address, "--", "sh", "-c", script])
}

fn process_ids(line: &[u8]) -> Vec<Pid> {
    let words = str::from_utf8(line).unwrap().split_whitespace();
    words.map(|id| Pid::from_raw(id.parse().unwrap()).unwrap()).collect()
}

#[track_caller]
fn await_end(processes: &[Pid]) {
    eventually("the processes have ended", || {
        processes.iter().all(|id| test_kill_process(*id).is_err()).then_some(())
    });
}

#[track_caller]
fn await_message(worker: &RunningCommand, words: &str) {
    eventually(&format!("the worker prints {words:?}"), || {
        worker.stderr_text().contains(words).then_some(())
    });
}

fn reasons(dev: &Dev) -> Vec<String> {
    let dead = json_of(dev.cli(&["queue", "dead", "q"]));
    dead.as_array().unwrap().iter().map(|one| one["reason"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_command_and_its_children_end_with_the_worker() {
    let dev = start("a\n");
    for (queue, signal) in [("killed", Signal::KILL), ("terminated-twice", Signal::TERM)] {
        let mut worker = start_worker(&dev, queue, FAMILY);
        let family = process_ids(&worker.line());
        eventually("the worker has ended", || {
            worker.signal(signal);
            (!worker.is_running()).then_some(())
        });
        await_end(&family[1..]);
    }

    let failed = work(&dev, &[], "sleep 100 2> /dev/null & echo $!; exit 65").run().ok();
    await_end(&process_ids(&failed.stdout));
}

#[test]
fn a_command_that_outlives_its_supervisor_still_has_the_whole_value() {
    let dev = start(&"x".repeat(500_000));
    let mut worker = start_worker(
        &dev,
        "q",
        "trap 'wc -c; exit' USR1; echo $PPID $$; for _ in $(seq 900); do sleep 0.1; done",
    );
    let family = process_ids(&worker.line());
    worker.signal(Signal::STOP);
    kill_process(family[0], Signal::KILL).unwrap();
    kill_process(family[1], Signal::USR1).unwrap();
    assert_eq!(worker.line().trim_ascii(), b"500000");
    worker.signal(Signal::CONT);
    await_message(&worker, "supervisor has died");
}

#[test]
#[ignore = "slow"]
fn timeouts_lost_locks_and_outages_are_reported() {
    let mut dev = start("a\n");
    dev.cli(&["queue", "configure", "q", "--job-timeout", "2s", "--deliveries", "1"]).run().ok();
    let mut worker = start_worker(&dev, "q", FAMILY);
    await_end(&process_ids(&worker.line())[1..]);
    await_message(&worker, "stopping this job");
    await_counts(&dev, [0, 0, 0, 1]);
    assert!(reasons(&dev)[0].contains("timed out"));

    dev.cli(&["queue", "configure", "lost", "--lock", "2s", "--pause", "0s"]).run().ok();
    let mut worker = start_worker(&dev, "lost", FAMILY);
    let family = process_ids(&worker.line());
    worker.signal(Signal::STOP);
    assert_eq!(dev.cli(&["queue", "work", "lost", "t", "-n", "1"]).run().ok().text(), "a\n");
    worker.signal(Signal::CONT);
    await_message(&worker, "t-0 at offset 0 has lost its lock");
    await_end(&family[1..]);

    dev.kill();
    await_message(&worker, "cannot reach its queue");
    dev.restart_on_same_port();
    await_message(&worker, "reached its queue again");
}

#[test]
fn a_command_gets_headers_and_can_snooze_or_give_a_reason() {
    let dev = start("");
    dev.cli(&["queue", "configure", "q", "--deliveries", "1"]).run().ok();
    let produce = |header: &str| dev.cli(&["produce", "t", "-H", header]).input("a\n").run().ok();

    produce("content-type=text/plain");
    let script = r#"echo "$QUEUE_HEADER_CONTENT_TYPE $QUEUE_HEADERS$QUEUE_HEADER_OLD""#;
    let printed = work(&dev, &[], script).env("QUEUE_HEADER_OLD", "inherited").run().ok().text();
    assert_eq!(printed.trim(), r#"text/plain [{"key":"content-type","value":"text/plain"}]"#);

    let parent = format!("00-{:032x}-{:016x}-00", 1, 2);
    produce(&format!("traceparent={parent}"));
    assert_eq!(work(&dev, &[], "echo $TRACEPARENT").run().ok().text().trim(), parent);

    produce("baggage=tenant=small");
    assert_eq!(work(&dev, &[], "echo $BAGGAGE").run().ok().text().trim(), "tenant=small");

    produce(&format!("large={}", "x".repeat(100_000)));
    let snoozed = work(&dev, &["--snooze", "0.01s", "-n", "3"], "echo $QUEUE_DELIVERY; exit 75").run().ok();
    assert_eq!(snoozed.text(), "1\n1\n1\n");
    assert!(snoozed.stderr.contains("KiB of headers"), "{}", snoozed.stderr);
    work(&dev, &["--snooze", "2d"], "").run().usage_error(&["24h"]);

    let failed = work(&dev, &[], "seq 30000 >&2; echo no such user >&2; exit 75").run().ok();
    assert!(failed.stderr.contains("\n1\n2\n"));
    let reason = &reasons(&dev)[0];
    assert!(reason.contains("exit status: 75") && reason.ends_with("30000 no such user"), "{reason}");
}

#[test]
fn a_command_gets_only_values_that_decode() {
    let dev = start("plain\n");
    dev.cli(&["schema", "register", "t-value", "-", "--format", "avro"]).input(r#""long""#).run().ok();
    dev.cli(&["produce", "t", "--encode"]).input("7\n8\n").run().ok();
    dev.cli(&["queue", "configure", "q", "--deliveries", "1"]).run().ok();
    assert_eq!(work(&dev, &["--decode"], "cat").run().ok().text(), "78");
    assert!(reasons(&dev)[0].contains("does not decode"));
    let printed = dev.cli(&["queue", "work", "printers", "t", "--until-end", "--decode"]).run().ok();
    assert_eq!(printed.text(), "plain\n7\n8\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_rust_handler_may_panic_or_block() {
    let dev = start("a\nb\nc\n");
    dev.cli(&["queue", "configure", "q", "--deliveries", "1"]).run().ok();
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let panicking = |job: Job| {
        assert!(job.record.offset != 0, "before the future");
        async move {
            assert!(job.record.offset != 1, "in the future");
            Ok(())
        }
    };
    let worker = client.worker(WorkerConfig::new("q", ["t"]).max_jobs(3));
    within("the panicking worker", worker.run(panicking)).await.unwrap();
    await_counts(&dev, [0, 0, 0, 2]);
    let reasons = reasons(&dev);
    assert!(reasons[0].contains("before the future") && reasons[1].contains("in the future"), "{reasons:?}");

    // The handler blocks for longer than its lock, while another worker waits for the record.
    let config = WorkerConfig::new("blocking", ["t"]).lock(Duration::from_secs(2)).max_jobs(1);
    let address = dev.addr().to_string();
    let (sender, printed) = std::sync::mpsc::channel();
    let blocking = move |_| {
        let other =
            Cli::new(&["queue", "work", "blocking", "t", "--timeout-ms", "4s", "--bootstrap", &address]);
        Ok(sender.send(other.run().ok().text())?)
    };
    within("the blocking worker", client.worker(config).run_blocking_until(pending(), blocking))
        .await
        .unwrap();
    assert_eq!(printed.recv().unwrap(), "b\nc\n");
}
