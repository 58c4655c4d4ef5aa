//! A job that is sent again reaches only its own queue.

use super::{json_of, start};
use crate::harness::{Api, Commands, Dev, eventually, fetch_request};
use crate::kafka::connect;
use thalweg_proto::v1;
use thalweg_tests::kafka;
use thalweg_types::batch::BatchIter;

#[tokio::test(flavor = "multi_thread")]
async fn no_other_reader_gets_a_retried_redriven_or_repaired_job() {
    let dev = start("retried\nredriven\nbroken\n");
    let run =
        |line: &str, input: &str| dev.cli(&Vec::from_iter(line.split(' '))).input(input).run().ok().text();
    run("topic create failed --partitions 1", "");
    run("queue configure q --dead-letter-topic failed", "");
    dev.cli(&["queue", "work", "q", "t", "--until-end", "--reject-status", "1"])
        .args(["--", "false"])
        .run()
        .ok();
    run("queue retry q --topic t:0 --offset 0", "");
    run("queue discard q --topic t:0 --offset 2", "");
    run("produce failed -H thalweg-dead-letter-topic=t -H thalweg-dead-letter-group=q", "repaired\n");
    run("queue retry q --from-dead-letter-topic", "");

    // The copies are at the end of the log. Each reader must still get there.
    let originals = "retried\nredriven\nbroken\n";
    for reader in [
        "consume t --from-beginning --until-end",
        "consume t --group billing --until-end",
        "queue work other t --until-end -j 1",
    ] {
        assert_eq!(run(reader, ""), originals, "{reader}");
    }
    let api = Api::connect(&dev).await;
    let mut kafka = connect(&api).await;
    let mut batches_at = async |offset: i64| {
        let mut fetched = kafka.call(12, &kafka::fetch_request("t", 0, offset)).await.unwrap();
        let batches = fetched.responses.remove(0).partitions.remove(0).records.unwrap_or_default();
        let headers = Vec::from_iter(BatchIter::new(&batches).map(|batch| batch.unwrap().header));
        let of_data = headers.iter().filter(|header| !header.attributes.is_control());
        let records: i32 = of_data.map(|header| header.record_count).sum();
        (records, headers.last().unwrap().next_offset().get())
    };
    assert_eq!(batches_at(0).await, (3, 3));
    assert_eq!(batches_at(3).await, (0, 5), "a batch without data takes Kafka's clients to the end");

    run("produce t --expect-offset 3", "new\n");
    assert_eq!(run("consume t --group billing --until-end", ""), "new\n");
    assert_eq!(run("queue work q t --until-end -j 1", ""), "retried\nredriven\nrepaired\nnew\n");

    let request = v1::FetchRequest { with_redriven_jobs: true, ..fetch_request("t", 0, 3) };
    let mut fetched = api.consumer.clone().fetch(request).await.unwrap().into_inner();
    let Some(v1::partition_data::Data::Records(set)) = fetched.partitions.remove(0).data else {
        panic!("there are no plain records")
    };
    let names = Vec::from_iter(set.records[0].headers.iter().map(|header| header.key.as_str()));
    assert!(names.contains(&"thalweg-redrive-group"), "{names:?}");
    assert!(!names.iter().any(|name| name.contains("dead-letter") || name.contains("__dlq")), "{names:?}");

    run("queue reset q --to-earliest --execute", "");
    let replayed = run("queue work q t --until-end -j 1", "");
    assert_eq!(replayed, format!("{originals}repaired\nnew\n"), "a repaired job is a record of its own");
}

#[test]
fn a_replay_runs_a_redriven_job_once() {
    let mut dev = start("job\n");
    let run = |dev: &Dev, line: &str| dev.cli(&Vec::from_iter(line.split(' '))).run().ok().text();
    let work = |dev: &Dev| run(dev, "queue work q t --until-end -j 1");
    run(&dev, "topic create failed --partitions 1");
    run(&dev, "queue configure q --dead-letter-topic failed");
    // The second redrive is within the deduplication window of the first.
    for deaths in [1, 2] {
        let rejecting = dev.cli(&["queue", "work", "q", "t", "--until-end", "--reject-status", "1"]);
        rejecting.args(["--", "false"]).run().ok();
        eventually("the dead letter is written", || {
            let letters = run(&dev, "consume failed --from-beginning --until-end");
            (letters.lines().count() == deaths).then_some(())
        });
        run(&dev, "queue retry q --from-dead-letter-topic");
        assert_eq!(work(&dev), "job\n", "redrive {deaths}");
        run(&dev, "queue reset q --to-earliest --execute");
    }
    dev.kill();
    dev.restart();
    assert_eq!(work(&dev), "job\n");

    run(&dev, "group delete q");
    assert_eq!(work(&dev), "job\n", "a new queue with the same name");

    run(&dev, "topic trim t --partition 0 --offset 2");
    run(&dev, "queue reset q --to-earliest --execute");
    assert_eq!(work(&dev), "job\n", "without its original, the copy is the job");
}

#[test]
fn a_replay_ends_the_dead_letter_of_a_copy_only_if_it_runs_the_original() {
    for (filter, replayed, redriven) in [("value=job", "job\n", ""), ("value=other", "", "job\n")] {
        let dev = start("job\n");
        let run = |line: &str| dev.cli(&Vec::from_iter(line.split(' '))).run().ok().text();
        let reject = || {
            let rejecting = dev.cli(&["queue", "work", "q", "t", "--until-end", "--reject-status", "1"]);
            rejecting.args(["--", "false"]).run().ok();
            eventually("the dead letter is written", || {
                let partition = &json_of(dev.cli(&["queue", "describe", "q"]))["partitions"][0];
                (partition["uncopied"] == 0).then_some(())
            });
        };
        run("topic create failed --partitions 1");
        run("queue configure q --dead-letter-topic failed");
        reject();
        run("queue retry q --from-dead-letter-topic");
        reject();
        run(&format!("queue configure q --filter {filter}"));
        run("queue reset q --to-earliest --execute");
        assert_eq!(run("queue work q t --until-end"), replayed, "{filter}");
        run("queue retry q --from-dead-letter-topic");
        assert_eq!(run("queue work q t --until-end"), redriven, "{filter}");
    }
}

#[test]
#[ignore = "slow"]
fn a_reset_past_the_original_runs_one_copy_of_the_job_and_leaves_it_no_dead_record() {
    for steps in [
        "reject redrive 0 reject redrive 1",
        "reject redrive 0 reject 1",
        "reject redrive reject 0 scan 2 redrive",
        "reject redrive reject redrive 1 reject redrive 2",
        "reject redrive reject redrive 0 reject redrive 2",
        "reject redrive reject redrive reject redrive 1 reject 3",
    ] {
        let mut dev = start("job\n");
        dev.ok("topic create failed --partitions 1");
        dev.ok("queue configure q --dead-letter-topic failed");
        for step in steps.split(' ') {
            match step {
                "reject" => {
                    dev.command("queue work q t --until-end --reject-status 1")
                        .args(["--", "false"])
                        .run()
                        .ok();
                    eventually("the dead letter is written", || {
                        (dev.json("queue describe q")["partitions"][0]["uncopied"] == 0).then_some(())
                    });
                }
                "scan" => eventually("the queue has left out the copy", || {
                    (dev.json("queue describe q")["partitions"][0]["waiting"] == 1).then_some(())
                }),
                "redrive" => _ = dev.ok("queue retry q --from-dead-letter-topic"),
                offset => _ = dev.ok(&format!("queue reset q --topic t --to-offset {offset} --execute")),
            }
        }
        assert_eq!(dev.ok("queue work q t --until-end"), "job\n", "{steps}");
        dev.kill();
        dev.restart();
        dev.ok("queue retry q --from-dead-letter-topic");
        dev.ok("queue retry q");
        assert_eq!(dev.ok("queue work q t --until-end"), "", "{steps}");
    }
}

#[test]
fn two_queues_redrive_the_same_job_of_a_compacted_topic() {
    let dev = start("unused\n");
    let run =
        |line: &str, input: &str| dev.cli(&Vec::from_iter(line.split(' '))).input(input).run().ok().text();
    run("topic create table --partitions 1 --config cleanup.policy=compact", "");
    run("produce table --key k", "job\n");
    for queue in ["a", "b"] {
        run(&format!("topic create failed-{queue} --partitions 1"), "");
        run(&format!("queue configure {queue} --dead-letter-topic failed-{queue}"), "");
        let work = dev.cli(&["queue", "work", queue, "table", "--until-end", "--reject-status", "1"]);
        work.args(["--", "false"]).run().ok();
        eventually("the dead letter is written", || {
            let letters = run(&format!("consume failed-{queue} --from-beginning --until-end"), "");
            letters.contains("job").then_some(())
        });
    }
    for queue in ["a", "b"] {
        run(&format!("queue retry {queue} --from-dead-letter-topic"), "");
        assert_eq!(run(&format!("queue work {queue} table --until-end"), ""), "job\n", "{queue}");
    }
}
