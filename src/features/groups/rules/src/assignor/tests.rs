//! Tests of the assignors against simple properties: all partitions are assigned, evenly, and without
//! needless moves.

use super::*;
use proptest::prelude::*;

fn id(n: u8) -> TopicId {
    TopicId([n; 16])
}

fn topics(counts: &[usize]) -> Topics {
    let spec = |(n, count): (usize, &usize)| {
        let name = format!("t{n}").as_str().into();
        (id(n as u8 + 1), TopicSpec { name, racks: vec![BTreeSet::new(); *count] })
    };
    counts.iter().enumerate().map(spec).collect()
}

fn members(wants: &[(&str, &[u8])]) -> Subscribers {
    let member = |(name, topics): &(&str, &[u8])| {
        let topics = Arc::new(topics.iter().map(|n| id(*n)).collect());
        ((*name).into(), Subscriber { topics, ..Subscriber::default() })
    };
    wants.iter().map(member).collect()
}

/// The partitions of each member as "topic:partition". Topics are numbered from 1.
fn shown(assignment: &Assignment) -> Vec<String> {
    let one = |(member, got): (&Arc<str>, &BTreeSet<TopicIdPartition>)| {
        let got: Vec<String> = got.iter().map(|p| format!("{}:{}", p.topic.0[0], p.partition)).collect();
        format!("{member} {}", got.join(" "))
    };
    assignment.iter().map(one).collect()
}

fn check_complete(members: &Subscribers, topics: &Topics, assignment: &Assignment) {
    assert!(assignment.keys().eq(members.keys()));
    let mut seen = BTreeSet::new();
    for (member, got) in assignment {
        for partition in got {
            assert!(members[member].topics.contains(&partition.topic), "{member} did not want {partition:?}");
            assert!(seen.insert(*partition), "{partition:?} twice");
        }
    }
    let all: BTreeSet<_> = subscribed_topics(members, topics)
        .into_iter()
        .flat_map(|(topic, spec, _)| partitions(topic, spec))
        .collect();
    assert_eq!(seen, all);
}

#[test]
fn range_assigns_consecutive_partitions() {
    let members = members(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[2])]);
    let got = assign(Assignor::Range, &members, &topics(&[3, 4]));
    assert_eq!(shown(&got), ["a 1:0 1:1 2:0 2:1", "b 1:2 2:2", "c 2:3"]);
}

#[test]
fn round_robin_skips_members_without_a_subscription() {
    let members = members(&[("a", &[1, 2]), ("b", &[1]), ("c", &[1, 2])]);
    let got = assign(Assignor::RoundRobin, &members, &topics(&[4, 3]));
    assert_eq!(shown(&got), ["a 1:0 1:3 2:1", "b 1:1", "c 1:2 2:0 2:2"]);
}

#[test]
fn joining_and_leaving_move_few_partitions() {
    let topics = topics(&[6]);
    let held = |members: &mut Subscribers, assignment: &Assignment| {
        for (id, got) in assignment {
            if let Some(member) = members.get_mut(id) {
                member.held = got.clone();
            }
        }
    };
    let mut group = members(&[("a", &[1]), ("b", &[1])]);
    let two = assign(Assignor::Uniform, &group, &topics);
    assert!(two.values().all(|got| got.len() == 3));
    held(&mut group, &two);
    group.insert(
        "c".into(),
        Subscriber { topics: Arc::new(BTreeSet::from([id(1)])), ..Subscriber::default() },
    );
    let three = assign(Assignor::Uniform, &group, &topics);
    assert!(three.values().all(|got| got.len() == 2));
    assert!(["a", "b"].iter().all(|m| three[*m].is_subset(&two[*m])), "{three:?}");
    held(&mut group, &three);
    group.remove("b");
    let after = assign(Assignor::Uniform, &group, &topics);
    assert!(["a", "c"].iter().all(|m| after[*m].is_superset(&three[*m])), "{after:?}");
}

#[test]
fn more_members_than_partitions_leave_the_others_idle() {
    let names: Vec<String> = (0..20).map(|n| format!("m{n:02}")).collect();
    let wants: Vec<(&str, &[u8])> = names.iter().map(|name| (name.as_str(), &[1u8][..])).collect();
    for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::Uniform] {
        let got = assign(assignor, &members(&wants), &topics(&[6]));
        assert_eq!(got.values().filter(|got| got.is_empty()).count(), 14, "{assignor}");
    }
}

#[test]
fn partitions_go_to_members_in_the_same_rack() {
    let rack = |name: &str| BTreeSet::from([Arc::<str>::from(name)]);
    let spec = TopicSpec { name: "t0".into(), racks: vec![rack("z1"), rack("z0"), rack("z1"), rack("z0")] };
    let mut group = members(&[("a", &[1]), ("b", &[1])]);
    for (name, rack) in [("a", "z0"), ("b", "z1")] {
        group.get_mut(name).unwrap().rack = Some(rack.into());
    }
    let got = assign(Assignor::Uniform, &group, &Topics::from([(id(1), spec)]));
    assert_eq!(shown(&got), ["a 1:1 1:3", "b 1:0 1:2"]);
}

#[test]
fn an_unknown_assignor_name_is_refused_with_the_valid_names() {
    for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::Uniform] {
        assert_eq!(assignor.name().parse(), Ok(assignor));
    }
    assert_eq!("sticky".parse(), Ok(Assignor::Uniform));
    assert!("best".parse::<Assignor>().unwrap_err().to_string().contains("roundrobin"));
}

fn group() -> impl Strategy<Value = (Subscribers, Topics)> {
    let counts = prop::collection::vec(0usize..7, 1..4);
    let wants = prop::collection::vec(prop::collection::btree_set(1u8..4, 0..4), 1..7);
    (counts, wants).prop_map(|(counts, wants)| {
        let member = |(n, topics): (usize, BTreeSet<u8>)| {
            let topics = Arc::new(topics.into_iter().map(id).collect());
            (format!("m{n}").as_str().into(), Subscriber { topics, ..Subscriber::default() })
        };
        (wants.into_iter().enumerate().map(member).collect(), topics(&counts))
    })
}

fn spread(assignment: &Assignment) -> usize {
    assignment.values().map(|got| got.len() * got.len()).sum()
}

proptest! {
    #[test]
    fn every_partition_has_one_owner_that_subscribes_to_it((members, topics) in group()) {
        for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::Uniform] {
            let assignment = assign(assignor, &members, &topics);
            check_complete(&members, &topics, &assignment);
            prop_assert_eq!(&assignment, &assign(assignor, &members, &topics), "not deterministic");
        }
    }

    #[test]
    fn uniform_is_even_and_sticky((members, topics) in group(), gone in 0usize..7) {
        let first = assign(Assignor::Uniform, &members, &topics);
        // No single move makes the distribution more even.
        for (giver, got) in &first {
            for partition in got {
                for (taker, has) in &first {
                    let better = has.len() + 2 <= got.len() && members[taker].topics.contains(&partition.topic);
                    prop_assert!(!better, "{} should give {:?} to {}", giver, partition, taker);
                }
            }
        }
        // With its own result as the current assignment, nothing moves.
        let mut next = members.clone();
        for (id, member) in &mut next {
            member.held = first[id].clone();
        }
        prop_assert_eq!(&assign(Assignor::Uniform, &next, &topics), &first);
        // A member leaves. The result is as even as a new assignment, and the remaining members only lose
        // partitions if this is necessary.
        let leaver = next.keys().nth(gone % next.len()).cloned().unwrap();
        next.remove(&leaver);
        let after = assign(Assignor::Uniform, &next, &topics);
        check_complete(&next, &topics, &after);
        let mut fresh = next.clone();
        fresh.values_mut().for_each(|member| member.held.clear());
        prop_assert!(spread(&after) <= spread(&assign(Assignor::Uniform, &fresh, &topics)));
    }
}
