//! Properties of the planner in generated clusters. A failure names its seed.

use super::*;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// Brokers 0 and up, alternating over `zones` zones.
fn start_brokers(world: &mut World, ids: std::ops::Range<i32>, zones: usize) {
    for id in ids {
        world.start(id, (zones > 0).then(|| ZONES[id as usize % zones]));
    }
}

/// Twelve topics whose sizes follow a power law. `heats` are the possible ratios of traffic to size.
fn create_skewed_topics(world: &mut World, factor: i32, heats: &[f64]) {
    for number in 0..12 {
        let name = format!("topic-{number}");
        let sizes: &[i32] = if number < 2 { &[12, 24] } else { &[1, 3, 6, 12] };
        let partitions = world.random.choose(sizes);
        let created = topic(&name, counts(partitions, factor), &[]);
        let seed = world.random.between(0.0, 1e6) as u64;
        world.cluster.run(Command::CreateTopic(CreateTopic { seed, ..created })).unwrap();
        let typical = 10.0 * GB as f64 / f64::from(number + 1).powf(1.5);
        let heat = world.random.choose(heats);
        for partition in 0..partitions {
            let bytes = typical * world.random.between(0.5, 1.5);
            let rate = bytes / 10_000.0 * heat * world.random.between(0.7, 1.3);
            let usage = Usage { bytes: bytes as u64, write_rate: rate as u64, read_rate: 2 * rate as u64 };
            world.usage.insert(key(&name, partition), usage);
        }
    }
}

/// Three brokers with skewed topics, which three more brokers have just joined.
fn doubled(seed: u64, factor: i32, zones: usize, heats: &[f64]) -> World {
    let mut world = World::with_brokers(&[]);
    world.random = Random(seed);
    start_brokers(&mut world, 0..3, zones);
    create_skewed_topics(&mut world, factor, heats);
    world.plan();
    start_brokers(&mut world, 3..6, zones);
    world
}

/// A cluster with random brokers, zones and disks, perhaps a giant partition, a drain or a dead broker.
fn arbitrary(seed: u64) -> World {
    let mut world = World::with_brokers(&[]);
    world.random = Random(seed);
    let zones = world.random.choose(&[0, 2, 3]);
    let old = world.random.choose(&[3, 4, 5]);
    let all = old + world.random.choose(&[0, 1, 3]);
    start_brokers(&mut world, 0..old, zones);
    let factor = world.random.choose(&[1, 2, 3]);
    create_skewed_topics(&mut world, factor, &[0.0, 0.3, 1.0, 3.0]);
    if world.random.choose(&[true, false, false]) {
        world.create("giant", counts(1, factor), 300 * GB);
        world.set_write_rate("giant", 0, 100 * MB);
    }
    start_brokers(&mut world, old..all, zones);
    for id in 0..all {
        let stored = world.bytes(id).max(20 * GB) as f64;
        let capacity = stored * world.random.choose(&[1.02, 1.2, 1.5, 3.0, 20.0]);
        world.capacities.insert(id, capacity as u64);
    }
    match world.random.choose(&[0, 1, 2, 3]) {
        0 => world.drain(0),
        1 => {
            world.cluster.fence(0);
            world.report();
            world.pass(15 * 60);
        }
        _ => {}
    }
    world
}

fn assert_even(world: &World, context: &str) {
    let bytes = unevenness((0..6).map(|id| world.bytes(id)));
    let traffic = unevenness((0..6).map(|id| world.traffic(id)));
    assert!(bytes <= 1.15 && traffic <= 1.15, "{context}: bytes {bytes:.2}, traffic {traffic:.2}");
}

#[test]
fn doubling_a_cluster_evens_out_skewed_topics_with_few_copies() {
    let mixed = [0.3, 1.0, 3.0];
    for (factor, zones, heats) in
        [(3, 0, &mixed[..]), (3, 3, &mixed[..]), (2, 0, &mixed[..]), (1, 0, &[1.0][..])]
    {
        for seed in 0..6 {
            let context = format!("seed {seed}, {factor} replicas, {zones} zones");
            let mut world = doubled(seed, factor, zones, heats);
            let before = [0, 1, 2].map(|id| world.bytes(id));
            while world.step() {}
            assert_even(&world, &context);
            let busiest = (0..6).map(|id| world.bytes(id)).max().unwrap();
            let least: u64 = before.iter().map(|bytes| bytes.saturating_sub(busiest)).sum();
            let ratio = world.copied_bytes as f64 / least as f64;
            assert!(ratio <= 1.3, "{context}: {ratio:.2} times the least bytes were copied");
            assert!(zones == 0 || world.partitions().all(|(_, now)| world.racks(now) == 3), "{context}");
        }
    }
}

#[test]
fn a_change_of_controller_does_not_stop_the_balancing() {
    for seed in 0..6 {
        let mut world = doubled(seed, 3, 0, &[0.3, 1.0, 3.0]);
        for _ in 0..100 {
            let planned = world.plan();
            world.begin(&planned);
            if world.cluster.image.reassignments().count() == 0 {
                break;
            }
            world.change_controller();
            assert_eq!(world.plan_without_new_reports().moves, [], "seed {seed}: nothing is known yet");
            let planned = world.plan();
            world.begin(&planned);
            world.catch_up();
        }
        while world.step() {}
        assert_even(&world, &format!("seed {seed}"));
    }
}

/// [`World::begin`] checks the disks.
#[test]
fn constant_load_converges_without_filling_a_disk() {
    for seed in 0..30 {
        println!("seed {seed}");
        let mut world = arbitrary(seed);
        world.settle();
        let last = world.plan();
        let is_reported = last.stuck_drains.contains_key(&BrokerId(0))
            || last.obstacles.iter().any(|one| matches!(one, Obstacle::RepairStuck { .. }));
        let must_be_empty = !world.cluster.image.broker(BrokerId(0)).unwrap().takes_replicas();
        assert_eq!(must_be_empty && world.replicas(0) > 0, is_reported, "{last:?}");
        for broker in world.cluster.image.brokers().filter(|broker| broker.takes_replicas()) {
            let id = broker.id.get();
            let is_crowded = world.bytes(id) as f64 > world.capacities[&id] as f64 * 0.8;
            assert_eq!(is_crowded, last.obstacles.contains(&Obstacle::NoRoom(broker.id)), "broker {id}");
        }
    }
}

#[test]
fn noise_moves_nothing() {
    for seed in 0..24 {
        let mut world = doubled(seed, [1, 2, 3][seed as usize % 3], 0, &[0.3, 1.0, 3.0]);
        if seed % 2 == 0 {
            world.create("giant", counts(1, 2), 300 * GB);
            world.set_write_rate("giant", 0, 100 * MB);
        }
        world.settle();
        world.noise = 0.1;
        for minute in 0..30 {
            if minute == 15 {
                world.change_controller();
            }
            assert!(!world.step(), "seed {seed}, minute {minute}: {:?}", world.begun.last());
            world.pass(55);
        }
    }
}

#[test]
fn balancing_ends_despite_noise() {
    for seed in 0..6 {
        let mut world = doubled(seed, 3, 0, &[0.3, 1.0, 3.0]);
        world.noise = 0.1;
        world.settle();
        let moved = world.copied_bytes as f64 / (0..6).map(|id| world.bytes(id)).sum::<u64>() as f64;
        assert!(moved <= 0.65, "seed {seed}: {moved:.2} of all bytes were copied, and half were needed");
    }
}

#[test]
fn idle_topics_are_evened_out_by_count() {
    for seed in 0..30 {
        let mut world = World::with_brokers(&[]);
        world.random = Random(seed);
        let old = world.random.choose(&[3, 4, 6]);
        let all = old + world.random.choose(&[1, 2]);
        start_brokers(&mut world, 0..old, 0);
        for name in ["a", "b", "c"] {
            let placement = counts(world.random.choose(&[1, 5, 11]), world.random.choose(&[1, 2, 3]));
            world.create(name, placement, 0);
        }
        start_brokers(&mut world, old..all, 0);
        world.drain(0);
        world.settle();
        assert_eq!(world.replicas(0), 0, "seed {seed}");
        let counted: Vec<usize> = (1..all).map(|id| world.replicas(id)).collect();
        let share = counted.iter().sum::<usize>() as f64 / counted.len() as f64;
        let is_near = |count: &usize| (*count as f64 - share).abs() <= share / 10.0 + 1.0;
        assert!(counted.iter().all(is_near), "seed {seed}: {counted:?}");
    }
}
