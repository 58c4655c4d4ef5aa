//! Kills the server during writes, several times. Acknowledged records must stay.

use crate::harness::{Acknowledged, ContinuousProducer, Dev, Pace, dump_verify_all, log_files, read_all};

const TOPIC: &str = "kills";
const PARTITIONS: u32 = 3;
/// Minimum number of acknowledgements before a kill. Each round adds some, so that the kills hit different
/// moments. Three rounds fill a segment.
const ACKS_BEFORE: usize = 2_600;
/// Number of acknowledgements that must follow the restart if the producer was not killed.
const ACKS_AFTER: usize = 300;
/// Default of `THALWEG_KILL_ROUNDS`.
const ROUNDS: u64 = 3;

/// Returns the number of kills.
pub fn rounds(default: u64) -> u64 {
    match std::env::var("THALWEG_KILL_ROUNDS") {
        Ok(rounds) => rounds.parse().expect("THALWEG_KILL_ROUNDS is a number"),
        Err(_) => default,
    }
}

#[test]
#[ignore = "slow"]
fn kill_rounds() {
    let rounds = rounds(ROUNDS);
    let mut dev = Dev::start();
    let partitions = PARTITIONS.to_string();
    let config = ["--config", "segment.bytes=1048576"];
    dev.cli(&["topic", "create", TOPIC, "--partitions", &partitions]).args(config).run().ok();
    let mut acknowledged = Acknowledged::default();
    for round in 0..rounds {
        // In every other round the producer is not killed, and continues by itself.
        let killed = round % 2 == 1;
        let mut producer = ContinuousProducer::start(
            &dev.addr().to_string(),
            None,
            TOPIC,
            PARTITIONS,
            &round.to_string(),
            Pace::FAST,
        );
        producer.await_acks(ACKS_BEFORE + (round as usize * 137) % 500);
        dev.kill();
        if killed {
            producer.kill();
        }
        dev.restart_on_same_port();
        if !killed {
            producer.await_acks(producer.acknowledged() + ACKS_AFTER);
        }
        let sent = producer.finish(killed);
        let stored = read_all(dev.cli(&["consume", TOPIC]));
        println!(
            "round {round}: {} lines sent, {} acknowledged, {} records stored in all, producer {}",
            sent.lines(),
            sent.acks(),
            stored.values().map(Vec::len).sum::<usize>(),
            if killed { "killed too" } else { "lived on" },
        );
        acknowledged.add(&sent);
        acknowledged.check(&stored);
        sent.check(&stored, killed);
        assert!(dump_verify_all(dev.data_dir()) >= 3 * PARTITIONS as usize);
    }
    dev.stop();
    dump_verify_all(dev.data_dir());
    assert!(log_files(dev.data_dir(), &["log"]).len() > PARTITIONS as usize || rounds < 3, "segments rolled");
    dev.restart();
    acknowledged.check(&read_all(dev.cli(&["consume", TOPIC])));
}
