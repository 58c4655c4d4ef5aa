//! Members are killed, leave and join while records arrive. Only the necessary partitions may move, and the
//! other members must continue. Times are printed, and checked only with margins for slow machines.

use crate::harness::{
    ContinuousProducer, Dev, Member, OffsetWatch, Pace, assigned, await_group, await_sizes, eventually,
    owners, within,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use thalweg_proto::v1;

const TOPIC: &str = "events";
const GROUP: &str = "shared";
const PARTITIONS: i32 = 6;
/// Session timeout of the members.
const SESSION: Duration = Duration::from_secs(10);

fn member(dev: &Dev, id: &str) -> Member {
    let session = SESSION.as_millis().to_string();
    let more = ["--member-id", id, "--session-timeout-ms", &session];
    Member::start(&dev.addr().to_string(), TOPIC, GROUP, &more)
}

/// Returns the partitions of one member.
fn partitions_of(group: &serde_json::Value, member: &str) -> Vec<i32> {
    let number = |name: &String| name.rsplit_once('-').unwrap().1.parse().unwrap();
    assigned(group).get(member).map(|partitions| partitions.iter().map(number).collect()).unwrap_or_default()
}

#[test]
#[ignore = "slow"]
fn rebalances_move_only_the_necessary_partitions() {
    let dev = Dev::start();
    let bootstrap = dev.addr().to_string();
    dev.cli(&["topic", "create", TOPIC, "--partitions", "6"]).run().ok();
    let mut producer =
        ContinuousProducer::start(&bootstrap, None, TOPIC, PARTITIONS.unsigned_abs(), "steady", Pace::EVEN);
    let written: BTreeSet<i32> = producer.partitions().into_iter().collect();
    let mut members: BTreeMap<&str, Member> = BTreeMap::new();
    for id in ["a", "b", "c"] {
        members.insert(id, member(&dev, id));
    }
    let watch = OffsetWatch::start(&bootstrap, GROUP);
    let three = await_sizes(&bootstrap, GROUP, &[2, 2, 2]);
    producer.await_acks(500);

    // Member c is killed. Its partitions move when its session expires. Members a and b keep printing
    // meanwhile.
    let begun = Instant::now();
    let lost = partitions_of(&three, "c");
    members.get_mut("c").unwrap().kill();
    let two = await_sizes(&bootstrap, GROUP, &[3, 3]);
    let moved = Instant::now();
    for id in ["a", "b"] {
        let (before, after) = (partitions_of(&three, id), partitions_of(&two, id));
        assert!(
            before.iter().all(|one| after.contains(one)),
            "{id} keeps what it had: {before:?}, {after:?}"
        );
    }
    for partition in lost.iter().filter(|partition| written.contains(partition)) {
        let first = eventually("another member prints the partitions of the killed member", || {
            // What the killed member had printed may be read late.
            let others = members.iter().filter(|(id, _)| **id != "c");
            others.filter_map(|(_, member)| member.first_after(*partition, begun)).min()
        });
        let gone = first - begun;
        println!("SIGKILL: partition {partition} is printed by another after {gone:?}");
        assert!(gone >= SESSION / 2, "no takeover before the session expires");
    }
    for id in ["a", "b"] {
        for partition in partitions_of(&three, id).into_iter().filter(|one| written.contains(one)) {
            let gap = members[id].longest_gap(partition, begun, moved);
            println!("SIGKILL: {id} paused partition {partition} for {gap:?} at most");
            assert!(gap < SESSION / 2, "{id} paused while the session of c expired: {gap:?}");
        }
    }

    // Member d joins and gets partitions, then member e. With three members of two partitions each, exactly
    // one partition moves to e.
    members.insert("d", member(&dev, "d"));
    let before = await_sizes(&bootstrap, GROUP, &[2, 2, 2]);
    members.insert("e", member(&dev, "e"));
    let four = await_sizes(&bootstrap, GROUP, &[2, 2, 1, 1]);
    let (before, after) = (owners(&before), owners(&four));
    let moves: Vec<_> = after.iter().filter(|(partition, owner)| before[*partition] != **owner).collect();
    assert_eq!(moves.len(), 1, "one partition moves: {before:?} to {after:?}");
    assert_eq!(moves[0].1, "e");

    // Member b leaves cleanly. Its partitions move at once.
    let had = partitions_of(&four, "b");
    let begun = Instant::now();
    members.get_mut("b").unwrap().leave();
    let left = members.remove("b").unwrap();
    for partition in had.iter().filter(|partition| written.contains(partition)) {
        let first = eventually("another member prints the partitions of the member that left", || {
            let others = members.iter().filter(|(id, _)| **id != "c");
            others.filter_map(|(_, member)| member.first_after(*partition, begun)).min()
        });
        println!("graceful leave: partition {partition} is printed by another after {:?}", first - begun);
        assert!(first - begun < SESSION, "a clean leave does not wait for the session");
    }

    // No record was missed, and the clean leave caused no duplicates.
    let sent = producer.finish(false);
    members.insert("b", left);
    let printed = || -> BTreeSet<(i32, i64)> {
        let seen = members.values().flat_map(Member::seen);
        seen.map(|record| (record.partition, record.offset)).collect()
    };
    eventually("every record is printed", || (printed().len() >= sent.acks()).then_some(()));
    watch.finish();
}

/// With more members than partitions, the additional members are idle and report it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn of_twenty_members_on_six_partitions_fourteen_idle() {
    let dev = Dev::start();
    let bootstrap = dev.addr().to_string();
    dev.cli(&["topic", "create", TOPIC, "--partitions", "6"]).run().ok();
    let api = crate::harness::Api::connect(&dev).await;
    let heartbeat = |id: usize, epoch: i32, has: Option<Vec<v1::TopicPartitions>>| {
        let mut groups = api.groups.clone();
        let request = v1::HeartbeatRequest {
            group_id: "twenty".to_owned(),
            member_id: format!("m{id:02}"),
            member_epoch: epoch,
            subscription: (epoch == 0)
                .then(|| v1::GroupSubscription { topics: vec![TOPIC.to_owned()], ..Default::default() }),
            has: has.map(|topics| v1::AssignedPartitions { topics }),
            ..Default::default()
        };
        async move { within("Heartbeat", groups.heartbeat(request)).await.unwrap().into_inner() }
    };
    let mut standing = Vec::new();
    for id in 0..19 {
        standing.push((heartbeat(id, 0, Some(Vec::new())).await.member_epoch, Vec::new()));
    }
    // One of the twenty members is a `thalweg consume` process.
    let extra = Member::start(&bootstrap, TOPIC, "twenty", &["--member-id", "m99"]);
    let begun = Instant::now();
    let described = loop {
        for (id, (epoch, has)) in standing.iter_mut().enumerate() {
            let answer = heartbeat(id, *epoch, Some(has.clone())).await;
            *epoch = answer.member_epoch;
            if let Some(assignment) = answer.assignment {
                *has = assignment.topics;
            }
        }
        let at = bootstrap.clone();
        let described = tokio::task::spawn_blocking(move || crate::harness::group_json(&at, "twenty"));
        let described = described
            .await
            .unwrap()
            .filter(|group| group["state"] == "stable" && group["members"].as_array().unwrap().len() == 20);
        if let Some(described) = described {
            break described;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "the group of twenty members does not become stable"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let members = described["members"].as_array().unwrap();
    assert_eq!(members.iter().filter(|member| member["idle"] == true).count(), 14, "{described}");
    assert!(assigned(&described).values().all(|partitions| partitions.len() <= 1), "{described}");
    assert_eq!(owners(&described).len(), 6);
    let text = dev.cli(&["group", "describe", "twenty"]).run().ok().text();
    assert_eq!(
        text.lines().filter(|line| line.ends_with("more members than partitions")).count(),
        14,
        "{text}"
    );
    eventually("a member without partitions reports it", || {
        (extra.has_printed_error("idle") || extra.has_printed_error("assigned")).then_some(())
    });
    let idle = members.iter().any(|member| member["id"] == "m99" && member["idle"] == true);
    assert_eq!(extra.has_printed_error("idle"), idle, "{:?}", extra.stderr_lines());
}

/// A static member that returns within its session gets its partitions back, and no other partition moves.
#[test]
#[ignore = "slow"]
fn a_static_member_gets_its_partitions_back() {
    let dev = Dev::start();
    let bootstrap = dev.addr().to_string();
    dev.cli(&["topic", "create", TOPIC, "--partitions", "6"]).run().ok();
    let worker = |name: &str| Member::start(&bootstrap, TOPIC, GROUP, &["--instance-id", name]);
    let (_first, mut second) = (worker("one"), worker("two"));
    let by_instance = |group: &serde_json::Value| -> BTreeMap<String, BTreeSet<String>> {
        let assigned = assigned(group);
        let members = group["members"].as_array().unwrap().iter();
        members
            .map(|member| {
                let partitions = assigned[member["id"].as_str().unwrap()].iter().cloned().collect();
                (member["instance"].as_str().unwrap().to_owned(), partitions)
            })
            .collect()
    };
    let before = await_sizes(&bootstrap, GROUP, &[3, 3]);
    second.leave();
    let mut again = worker("two");
    let old = |group: &serde_json::Value| -> Option<String> {
        let members = group["members"].as_array().unwrap().iter();
        let mut two = members.filter(|member| member["instance"] == "two");
        Some(two.next()?["id"].as_str()?.to_owned())
    };
    let was = old(&before);
    let back = |was: &Option<String>| {
        let after = await_group(&bootstrap, GROUP, "stable with its old members", |group| {
            group["state"] == "stable"
                && group["members"].as_array().unwrap().len() == 2
                && old(group) != *was
        });
        assert_eq!(by_instance(&before), by_instance(&after));
        old(&after)
    };
    let second = back(&was);
    // After a kill, the member can return as soon as the broken connection is noticed, not only after its
    // session.
    again.kill();
    let _third = worker("two");
    back(&second);
}

/// New topics that match the pattern are read from their first record.
#[test]
#[ignore = "slow"]
fn a_pattern_includes_topics_that_are_created_later() {
    let dev = Dev::start();
    let bootstrap = dev.addr().to_string();
    let create = |name: &str| drop(dev.cli(&["topic", "create", name]).run().ok());
    let write = |name: &str| drop(dev.cli(&["produce", name]).input(format!("of {name}\n")).run().ok());
    ["metrics-a", "other"].into_iter().for_each(create);
    let args = ["consume", "--pattern", "metrics-.*", "--group", "g", "--auto-offset-reset", "earliest"];
    let mut member = crate::harness::RunningCommand::start(
        &[&args[..], &["-f", "%t %s\\n", "--bootstrap", &bootstrap]].concat(),
    );
    write("metrics-a");
    write("other");
    assert_eq!(member.line(), b"metrics-a of metrics-a");
    create("metrics-b");
    write("metrics-b");
    assert_eq!(member.line(), b"metrics-b of metrics-b");
    let topics: BTreeSet<String> =
        owners(&crate::harness::group_json(&bootstrap, "g").unwrap()).into_keys().collect();
    assert_eq!(topics, ["metrics-a-0", "metrics-b-0"].map(str::to_owned).into());
}

#[test]
fn a_missing_topic_of_one_member_does_not_keep_others_from_getting_partitions() {
    let dev = Dev::start();
    let bootstrap = dev.addr().to_string();
    dev.cli(&["topic", "create", TOPIC, "--partitions", "2"]).run().ok();
    dev.cli(&["topic", "create", "gone"]).run().ok();
    let _first = Member::start(&bootstrap, "gone", GROUP, &[]);
    await_sizes(&bootstrap, GROUP, &[1]);
    dev.cli(&["topic", "delete", "gone"]).run().ok();
    let second = Member::start(&bootstrap, TOPIC, GROUP, &[]);
    await_sizes(&bootstrap, GROUP, &[2, 0]);
    for partition in ["0", "1"] {
        dev.cli(&["produce", TOPIC, "--partition", partition]).input("record\n").run().ok();
    }
    eventually("the other member reads both partitions", || {
        let read: BTreeSet<i32> = second.seen().iter().map(|record| record.partition).collect();
        (read.len() == 2).then_some(())
    });
}
