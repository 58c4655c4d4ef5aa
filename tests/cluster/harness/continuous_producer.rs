//! A producer that writes continuously, and the acknowledgements that it received.

use super::IS_OPTIMISED;
use super::cli::Cli;
use super::running_command::RunningCommand;
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use thalweg_types::partitioner::partition_for_key;

/// Number of different keys.
const KEYS: u64 = 17;
/// Padding of each line in bytes, so that segments roll after some rounds.
const PADDING: usize = 400;

/// Speed of the input: a number of lines at once, then a pause.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    burst: u64,
    pause: Duration,
}

// An unoptimised build gets a lower rate. Overloaded servers make a test longer, and a longer test has more
// records to check.
impl Pace {
    /// About as fast as one server acknowledges.
    pub const FAST: Pace = Pace::of(64, if IS_OPTIMISED { 2 } else { 16 });
    /// A few hundred lines per second at an even rate: every partition gets records continuously.
    pub const EVEN: Pace = if IS_OPTIMISED { Pace::of(6, 6) } else { Pace::of(12, 30) };

    const fn of(burst: u64, pause_ms: u64) -> Pace {
        Pace { burst, pause: Duration::from_millis(pause_ms) }
    }
}

/// An idempotent producer with acks=all. A thread writes its input lines.
pub struct ContinuousProducer {
    producer: RunningCommand,
    prefix: String,
    partitions: u32,
    stop: Arc<AtomicBool>,
    feeder: JoinHandle<Vec<Line>>,
    acks: Vec<(i32, i64)>,
}

/// A line of the producer's input, and its expected partition.
struct Line {
    partition: i32,
    value: String,
}

/// The lines and acknowledgements of a producer that has ended.
pub struct Sent {
    prefix: String,
    partitions: u32,
    lines: Vec<Line>,
    acks: Vec<(i32, i64)>,
}

/// The values of each partition, in the order of their offsets.
pub type Reading = BTreeMap<i32, Vec<String>>;

impl ContinuousProducer {
    /// Starts a producer. All its lines start with `prefix`.
    pub fn start(
        bootstrap: &str,
        namespace: Option<&str>,
        topic: &str,
        partitions: u32,
        prefix: &str,
        pace: Pace,
    ) -> ContinuousProducer {
        // Use small batches, so that many appends and flushes are in flight when a fault happens.
        let mut producer = RunningCommand::start_in(
            namespace,
            &[
                "produce",
                topic,
                "-o",
                "json",
                "--acks",
                "all",
                "--key-separator",
                ":",
                "--linger-ms",
                "1",
                "--batch-size",
                "8KiB",
                "--bootstrap",
                bootstrap,
            ],
        );
        let mut stdin = producer.take_stdin();
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, prefixed) = (Arc::clone(&stop), prefix.to_owned());
        let feeder = thread::spawn(move || {
            let padding = "x".repeat(PADDING);
            let mut lines = Vec::new();
            for n in 0u64.. {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let (key, value) = (format!("key{}", n % KEYS), format!("{prefixed}-{n}-{padding}"));
                if stdin.write_all(format!("{key}:{value}\n").as_bytes()).is_err() {
                    break;
                }
                lines.push(Line { partition: partition_for_key(key.as_bytes(), partitions).get(), value });
                if n % pace.burst == pace.burst - 1 {
                    thread::sleep(pace.pause);
                }
            }
            lines
        });
        ContinuousProducer { producer, prefix: prefix.to_owned(), partitions, stop, feeder, acks: Vec::new() }
    }

    /// Returns the number of acknowledgements so far.
    pub fn acknowledged(&self) -> usize {
        self.acks.len()
    }

    /// Waits until this number of acknowledgements has been received in total.
    #[track_caller]
    pub fn await_acks(&mut self, count: usize) {
        while self.acks.len() < count {
            let line = self.producer.line();
            self.acks.push(position(&line));
        }
    }

    /// Returns the partitions of the producer's keys.
    pub fn partitions(&self) -> Vec<i32> {
        let of_key = |n| partition_for_key(format!("key{n}").as_bytes(), self.partitions).get();
        let all: BTreeSet<i32> = (0..KEYS).map(of_key).collect();
        all.into_iter().collect()
    }

    /// Reads the acknowledgements that have arrived.
    #[track_caller]
    pub fn catch_up(&mut self) {
        while let Some(line) = self.producer.line_within(Duration::ZERO) {
            self.acks.push(position(&line));
        }
        assert!(self.producer.is_running(), "the producer ended: {}", self.producer.stderr_text());
    }

    /// Waits until each of these partitions has received a new acknowledgement. Returns when the first one
    /// arrived.
    #[track_caller]
    pub fn next_acks(&mut self, partitions: &[i32]) -> BTreeMap<i32, Instant> {
        self.catch_up();
        let mut first = BTreeMap::new();
        while !partitions.iter().all(|partition| first.contains_key(partition)) {
            let line = self.producer.line();
            let ack = position(&line);
            first.entry(ack.0).or_insert_with(Instant::now);
            self.acks.push(ack);
        }
        first
    }

    /// Reads acknowledgements for some time. Returns the longest time without one for each partition.
    #[track_caller]
    pub fn longest_gaps(&mut self, time: Duration) -> BTreeMap<i32, Duration> {
        self.catch_up();
        let begun = Instant::now();
        let mut last: BTreeMap<i32, Instant> =
            self.partitions().into_iter().map(|partition| (partition, begun)).collect();
        let mut gaps: BTreeMap<i32, Duration> = BTreeMap::new();
        let mut note = |partition: i32, at: Instant| {
            let before = last.insert(partition, at).unwrap_or(begun);
            let gap = gaps.entry(partition).or_default();
            *gap = (*gap).max(at - before);
        };
        while let Some(left) = time.checked_sub(begun.elapsed()) {
            let Some(line) = self.producer.line_within(left) else { continue };
            let ack = position(&line);
            note(ack.0, Instant::now());
            self.acks.push(ack);
        }
        self.partitions().into_iter().for_each(|partition| note(partition, Instant::now()));
        gaps
    }

    /// Kills the producer.
    pub fn kill(&self) {
        self.producer.signal(Signal::KILL);
    }

    /// Ends the input and reads the remaining acknowledgements. A producer that was not killed must end
    /// successfully and have an acknowledgement for every line.
    #[track_caller]
    pub fn finish(mut self, killed: bool) -> Sent {
        self.stop.store(true, Ordering::Relaxed);
        let lines = self.feeder.join().unwrap();
        for line in self.producer.rest_of_lines() {
            // A killed producer may leave an incomplete line.
            if !killed || line.ends_with(b"}") {
                self.acks.push(position(&line));
            }
        }
        let status = self.producer.wait();
        if !killed {
            assert!(status.success(), "{status}: {}", self.producer.stderr_text());
            assert_eq!(
                self.acks.len(),
                lines.len(),
                "a producer that ends well has an acknowledgement for every line"
            );
        }
        Sent { prefix: self.prefix, partitions: self.partitions, lines, acks: self.acks }
    }
}

fn position(line: &[u8]) -> (i32, i64) {
    let ack: serde_json::Value =
        serde_json::from_slice(line).unwrap_or_else(|error| panic!("{error}: {line:?}"));
    (ack["partition"].as_i64().unwrap().try_into().unwrap(), ack["offset"].as_i64().unwrap())
}

impl Sent {
    /// Returns the number of lines.
    pub fn lines(&self) -> usize {
        self.lines.len()
    }

    /// Returns the number of acknowledged lines.
    pub fn acks(&self) -> usize {
        self.acks.len()
    }

    /// Checks that each line is stored at most once, in order and without gaps. If the producer was not
    /// killed, all lines must be stored.
    #[track_caller]
    pub fn check(&self, stored: &Reading, killed: bool) {
        let prefix = format!("{}-", self.prefix);
        for partition in 0..self.partitions.cast_signed() {
            let of_partition = self.lines.iter().filter(|line| line.partition == partition);
            let sent: Vec<&String> = of_partition.map(|line| &line.value).collect();
            let found: Vec<&String> = stored
                .get(&partition)
                .map(|values| values.iter().filter(|value| value.starts_with(&prefix)).collect())
                .unwrap_or_default();
            for (nth, (found, sent)) in found.iter().zip(&sent).enumerate() {
                assert_eq!(
                    shown(found),
                    shown(sent),
                    "partition {partition}: record {nth} of this run differs from the line that was sent"
                );
            }
            assert!(found.len() <= sent.len(), "partition {partition}: more records than lines");
            if !killed {
                assert_eq!(
                    found.len(),
                    sent.len(),
                    "partition {partition}: a line of a surviving producer is missing"
                );
            }
        }
    }
}

/// Returns a value without its padding.
fn shown(value: &str) -> &str {
    value.trim_end_matches('x')
}

/// Reads a whole topic with a `consume` command that names it. Offsets must start at 0 and have no gaps or
/// duplicates, and each value must be one line.
#[track_caller]
pub fn read_all(consume: Cli) -> Reading {
    let output = consume.args(["--from-beginning", "--until-end", "-f", "%p %o %s\\n"]).run().ok();
    let mut stored = Reading::new();
    for line in output.text().lines() {
        let (partition, rest) = line.split_once(' ').unwrap();
        let (offset, value) = rest.split_once(' ').unwrap();
        let values = stored.entry(partition.parse().unwrap()).or_default();
        assert_eq!(offset.parse(), Ok(values.len()), "partition {partition}: a gap or a duplicate");
        values.push(value.to_owned());
    }
    stored
}

/// All acknowledged lines of all producers.
#[derive(Default)]
pub struct Acknowledged(HashMap<(i32, i64), String>);

impl Acknowledged {
    /// Adds the acknowledgements of a producer. The lines of a partition are acknowledged in the order in
    /// which they were sent.
    #[track_caller]
    pub fn add(&mut self, run: &Sent) {
        let mut lines: BTreeMap<i32, Vec<&Line>> = BTreeMap::new();
        for line in &run.lines {
            lines.entry(line.partition).or_default().push(line);
        }
        let mut taken: BTreeMap<i32, usize> = BTreeMap::new();
        for (partition, offset) in &run.acks {
            let nth = taken.entry(*partition).or_default();
            let line = lines[partition][*nth];
            *nth += 1;
            // An earlier attempt has written the line, but its offset is not known any more.
            if *offset < 0 {
                continue;
            }
            let before = self.0.insert((*partition, *offset), line.value.clone());
            assert_eq!(before, None, "partition {partition}, offset {offset} was acknowledged twice");
        }
    }

    /// Checks that every acknowledged line is stored at its acknowledged offset.
    #[track_caller]
    pub fn check(&self, stored: &Reading) {
        assert!(!self.0.is_empty());
        for ((partition, offset), value) in &self.0 {
            let found =
                stored.get(partition).and_then(|values| values.get(usize::try_from(*offset).unwrap()));
            assert_eq!(
                found.map(|found| shown(found)),
                Some(shown(value)),
                "partition {partition}, offset {offset} was acknowledged"
            );
        }
    }
}
