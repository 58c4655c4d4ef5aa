//! Redrives, inspections and discards of dead jobs. The cases share a server.

use super::json_of;
use crate::harness::{Cli, Dev};
use crate::http::Web;
use serde_json::Value;

const REDRIVE: &str = "queue retry @ --from-dead-letter-topic";

/// A queue, and a topic with the same name and two partitions. All cases share the dead-letter topic.
struct Case<'a> {
    dev: &'a Dev,
    name: &'static str,
}

impl<'a> Case<'a> {
    /// Lets these jobs die in partition 1.
    fn new(dev: &'a Dev, name: &'static str, jobs: &str) -> Case<'a> {
        let case = Case { dev, name };
        case.run("topic create @ --partitions 2");
        case.run("queue configure @ --dead-letter-topic failed");
        case.cli("produce @ --partition 1 -H own=kept").input(jobs).run().ok();
        case.reject_all();
        case
    }

    /// A command, in which `@` stands for the name.
    fn cli(&self, line: &str) -> Cli {
        let line = line.replace('@', self.name);
        let (own, command) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
        self.dev.cli(&Vec::from_iter(own.split(' '))).args(command.split_whitespace())
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.cli(line).run().ok().text()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        json_of(self.cli(line))
    }

    fn reject_all(&self) {
        self.run("queue work @ @ --until-end --reject-status 1 -- false");
    }

    /// Accepts the waiting jobs, and returns their values.
    fn work(&self) -> String {
        self.run("queue work @ @ --until-end -j 1")
    }
}

#[test]
#[ignore = "slow"]
fn a_redrive_sends_each_dead_job_once() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "failed", "--partitions", "3"]).run().ok();
    std::thread::scope(|scope| {
        scope.spawn(|| ended_jobs_stay_ended_when_only_their_letters_are_left(&dev));
        scope.spawn(|| simultaneous_redrives_need_no_deduplication(&dev));
        scope.spawn(|| letters_of_users_are_sent_once(&dev));
        scope.spawn(|| the_position_of_an_older_version_counts(&dev));
        scope.spawn(|| letters_of_a_former_queue_need_consent(&dev));
        scope.spawn(|| queues_that_never_had_a_job_do_not_get_its_copies(&dev));
        scope.spawn(|| other_queues_do_not_run_a_job_again(&dev));
        scope.spawn(|| a_key_keeps_its_order_when_the_dead_letter_topic_grows(&dev));
        scope.spawn(|| a_retry_does_not_count_deleted_jobs(&dev));
    });
}

#[test]
#[ignore = "slow"]
fn a_redrive_reports_the_letters_that_it_does_not_send() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "failed", "--partitions", "3"]).run().ok();
    std::thread::scope(|scope| {
        scope.spawn(|| a_refused_letter_blocks_nothing_and_is_tried_again(&dev));
        scope.spawn(|| a_letter_without_a_topic_id_ends_only_its_own_job(&dev));
        scope.spawn(|| a_copy_replaces_no_newer_value(&dev));
    });
}

fn ended_jobs_stay_ended_when_only_their_letters_are_left(dev: &Dev) {
    let case = Case::new(dev, "ended", "twice\ndone\ndiscarded\nonce\n");
    case.run("queue retry @ --topic @:1 --offset 0");
    case.reject_all();
    case.run("queue retry @ --topic @:1 --offset 1");
    assert_eq!(case.work(), "done\n");
    assert!(case.run("queue dead @ --topic @:1 --offset 2").contains("own=kept\nvalue:  discarded\n"));
    case.cli("queue dead @ --topic @:1 --offset 1").run().refused(&["no dead record"]);
    assert_eq!(case.json("queue discard @ --topic @:1 --offset 2")["records"], 1);
    case.run("topic trim @ --all --force");

    let result = case.json(REDRIVE);
    assert_eq!([&result["records"], &result["skipped"], &result["unverified"]], [2, 3, 0]);
    case.reject_all();
    assert!(case.run("queue dead @ --topic @:1 --offset 4").contains("own=kept"));
    assert_eq!(case.json(REDRIVE)["records"], 2, "a copy can die too");
    assert_eq!(case.json("queue retry @")["records"], 0);
    assert_eq!(case.work(), "twice\nonce\n");
    case.cli("queue describe @.retry").run().refused(&["no queue"]);
}

fn simultaneous_redrives_need_no_deduplication(dev: &Dev) {
    let case = Case::new(dev, "simultaneous", "a\nb\nc\n");
    case.run("topic alter @ --config dedup.window.ms=0");
    let counts = std::thread::scope(|scope| {
        let redrives = [(); 4].map(|()| scope.spawn(|| case.json(REDRIVE)["records"].as_i64().unwrap()));
        redrives.map(|redrive| redrive.join().unwrap())
    });
    assert_eq!(counts.iter().sum::<i64>(), 3);
    assert_eq!(case.work(), "a\nb\nc\n");
}

fn a_refused_letter_blocks_nothing_and_is_tried_again(dev: &Dev) {
    let case = Case::new(dev, "refused", "first\nsecond\n");
    case.cli("produce @ --partition 1 --key k").input("keyed\n").run().ok();
    case.reject_all();
    case.run("topic alter @ --config cleanup.policy=compact");
    case.cli(REDRIVE).run().refused(&["sent back: 1", "refused letters: 2"]);
    assert_eq!(case.work(), "keyed\n");
    case.run("topic alter @ --config cleanup.policy=delete");
    assert_eq!(case.json("queue retry @ --topic @:1 --offset 0")["records"], 1);
    assert_eq!(case.json(REDRIVE)["records"], 1);
    assert_eq!(case.work(), "first\nsecond\n");
}

fn letters_of_users_are_sent_once(dev: &Dev) {
    let case = Case::new(dev, "users", "broken\n");
    case.run("queue discard @ --all");
    let produce = "produce failed --partition 1 -H thalweg-dead-letter-group=@ -H thalweg-dead-letter-topic=@ \
                   -H thalweg-dead-letter-partition=1";
    let changed = format!("{produce} -H thalweg-dead-letter-offset=0 -H thalweg-dead-letter-checksum=0");
    case.cli(&changed).input("repaired\n").run().ok();
    case.cli(produce).input("new\nnew\n").run().ok();
    assert_eq!(case.json(REDRIVE)["unverified"], 3);
    assert_eq!(case.json(REDRIVE)["records"], 0);
    assert_eq!(case.work(), "repaired\nnew\nnew\n");
}

fn the_position_of_an_older_version_counts(dev: &Dev) {
    let case = Case::new(dev, "older", "sent\n");
    case.run("queue work @.retry failed --until-end");
    case.cli("produce @ --partition 1").input("a\nb\n").run().ok();
    case.reject_all();
    assert_eq!(case.json(&format!("{REDRIVE} --topic @:1 --offset 2"))["records"], 1);
    assert_eq!(case.json(REDRIVE)["records"], 1);
    case.run("queue delete @.retry");
    assert_eq!(case.json(REDRIVE)["records"], 0);
    assert_eq!(case.json("queue retry @")["records"], 0);
    assert_eq!(case.work(), "b\na\n");
}

fn letters_of_a_former_queue_need_consent(dev: &Dev) {
    let case = Case::new(dev, "former", "job\n");
    case.run("queue delete @");
    case.run("queue configure @ --dead-letter-topic failed --start latest");
    assert_eq!(case.work(), "");
    assert!(case.cli(REDRIVE).run().ok().stderr.contains("--include-unknown"));
    for records in [1, 0] {
        assert_eq!(case.json(&format!("{REDRIVE} --include-unknown"))["records"], records);
    }
    assert_eq!(case.work(), "job\n");
}

fn a_letter_without_a_topic_id_ends_only_its_own_job(dev: &Dev) {
    let case = Case { dev, name: "recreated" };
    for (offset, value) in [(0, "former\n"), (1, "same\n")] {
        let produce = format!(
            "produce failed --partition 1 -H own=kept -H thalweg-dead-letter-topic=@ -H thalweg-dead-letter-group=@ \
             -H thalweg-dead-letter-partition=1 -H thalweg-dead-letter-offset={offset}"
        );
        case.cli(&produce).input(value).run().ok();
    }
    Case::new(dev, case.name, "present\nsame\n");
    assert_eq!(case.json(REDRIVE)["refused"].as_array().unwrap().len(), 1);
    assert_eq!(case.work(), "present\nsame\n");
}

fn other_queues_do_not_run_a_job_again(dev: &Dev) {
    let case = Case::new(dev, "shared", "retried\nredriven\n");
    let other = "queue work @-other @ --until-end";
    case.run(other);
    case.run("queue retry @ --topic @:1 --offset 0");
    case.run(REDRIVE);
    assert_eq!(case.run(other), "");
    assert_eq!(case.work(), "retried\nredriven\n");

    case.cli("produce @ -H thalweg-redrive-group=@").input("new\n").run().ok();
    assert_eq!(case.run(other), "new\n", "the headers of a copy do not hide a new job");
}

fn queues_that_never_had_a_job_do_not_get_its_copies(dev: &Dev) {
    let case = Case { dev, name: "unseen" };
    case.run("topic create @ --partitions 1");
    case.run("topic create @-failed --partitions 1");
    case.run("queue configure @ --dead-letter-topic @-failed");
    case.cli("produce @").input("job\n").run().ok();
    for _ in 0..2 {
        case.reject_all();
        case.run(REDRIVE);
    }
    // The second letter has the headers and the offset of the first copy.
    assert_eq!(case.run("queue work @-letters @-failed --until-end"), "job\njob\n");
    case.run("topic trim @ --offset 1 --force");
    assert_eq!(case.run("queue work @-new @ --until-end"), "");
}

fn a_key_keeps_its_order_when_the_dead_letter_topic_grows(dev: &Dev) {
    let case = Case { dev, name: "grown" };
    case.run("topic create @ --partitions 4");
    case.run("topic create @-failed --partitions 2");
    case.run("queue configure @ --dead-letter-topic @-failed --order-by-key");
    case.cli("produce @ --partition 3 --key k").input("first\n").run().ok();
    case.reject_all();
    case.run("topic alter @-failed --partitions 3 --force");
    case.cli("produce @ --partition 3 --key k").input("second\n").run().ok();
    case.reject_all();
    case.run(REDRIVE);
    assert_eq!(case.work(), "first\nsecond\n");
}

fn a_copy_replaces_no_newer_value(dev: &Dev) {
    let case = Case { dev, name: "compacted" };
    case.run("topic create @ --partitions 1 --config cleanup.policy=compact");
    case.run("queue configure @ --dead-letter-topic failed");
    case.cli("produce @ --key k").input("old\n").run().ok();
    case.reject_all();
    case.cli("produce @ --key k").input("new\n").run().ok();
    case.cli(REDRIVE).run().refused(&["newer value"]);
    assert_eq!(case.work(), "new\n");
    assert_eq!(case.json("queue retry @")["records"], 1);
}

fn a_retry_does_not_count_deleted_jobs(dev: &Dev) {
    let case = Case::new(dev, "trimmed", "a\nb\n");
    case.run("topic trim @ --all --force");
    let result = case.json("queue retry @");
    assert_eq!([&result["records"], &result["only_in_letters"]], [0, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn http_lists_shows_retries_redrives_and_discards() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    web.call("PUT /topics/failed?partitions=1", &[], "").await;
    let case = Case::new(&dev, "q", "a\nb\nc\n");
    let call = async |line: &str| web.call(line, &[], "").await.json();

    assert_eq!(call("GET /queues/q/dead?limit=1").await["next"], "q:1:0");
    assert_eq!(call("GET /queues/q/dead?after=q:1:0").await["dead"][0]["offset"], 1);
    assert_eq!(call("GET /queues/q/dead?topic=q&partition=1&offset=1").await["record"]["value"], "b");
    assert_eq!(web.call("POST /queues/q/discard?topic=q", &[], "").await.status, 400);
    assert_eq!(web.call("POST /queues/q/retry", &[], "offset=1").await.status, 400);
    assert_eq!(call("POST /queues/q/discard?topic=q&partition=1&offset=1").await["records"], 1);
    assert_eq!(call("POST /queues/q/retry?topic=q&partition=1&offset=2").await["records"], 1);
    assert_eq!(call("POST /queues/q/redrive").await["records"], 1);
    assert_eq!(case.work(), "c\na\n");
}
