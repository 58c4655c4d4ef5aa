//! Sends log files and reads them again, byte for byte: with every codec, from files and from standard input,
//! before and after a restart.

use crate::harness::{
    Consumed, Dev, Sent, consumed, count_each, dump_format, dump_verify_all, log_files, log_like_files,
    split_lines,
};
use std::collections::HashMap;
use std::path::PathBuf;

const PARTITIONS: usize = 3;
/// Key separator of the keyed topic: a space, because most log lines start with a timestamp or a host.
const SEPARATOR: &str = " ";

#[test]
#[ignore = "slow"]
fn real_logs_plain() {
    round_trip("none");
}

#[test]
#[ignore = "slow"]
fn real_logs_gzip() {
    round_trip("gzip");
}

#[test]
#[ignore = "slow"]
fn real_logs_snappy() {
    round_trip("snappy");
}

#[test]
#[ignore = "slow"]
fn real_logs_lz4() {
    round_trip("lz4");
}

#[test]
#[ignore = "slow"]
fn real_logs_zstd() {
    round_trip("zstd");
}

fn round_trip(codec: &str) {
    let folder = tempfile::tempdir().unwrap();
    let files = log_like_files(folder.path());
    let input = Input::read(&files);
    let mut dev = Dev::start();
    for topic in ["plain", "keyed"] {
        dev.cli(&["topic", "create", topic, "--partitions", "3", "--config", "segment.bytes=1048576"])
            .run()
            .ok();
    }

    // One topic gets the files by name, the other gets their content through standard input.
    let sent = dev.cli(&["produce", "plain", "--compression", codec]).args(&files).run().ok();
    assert!(sent.stdout.is_empty(), "text output is empty on success: {:?}", sent.text());
    let keyed = ["produce", "keyed", "--compression", codec, "--key-separator", SEPARATOR, "-"];
    dev.cli(&keyed).input(input.joined()).run().ok();

    check_both(&dev, &input, "as written");
    let segments = log_files(dev.data_dir(), &["log"]).len();
    let topics = 2 * PARTITIONS;
    if std::env::var_os("THALWEG_TEST_LOGS").is_none() {
        assert!(
            segments > topics,
            "the input is large enough to roll: {segments} segments of {topics} partitions"
        );
    }

    dev.stop();
    assert!(dump_verify_all(dev.data_dir()) >= 3 * topics, "each partition has a log and two indexes");
    dev.restart();
    check_both(&dev, &input, "after a clean restart");
    dev.kill();
    dev.restart();
    let keyed = check_both(&dev, &input, "after a kill");
    check_reads_from_the_middle(&dev, &keyed);
}

/// Checks the two topics, and returns the keyed records.
fn check_both(dev: &Dev, input: &Input, when: &str) -> Vec<Consumed> {
    input.check_plain(dev, when);
    input.check_keyed(dev, when)
}

/// Reads from several offsets of each partition, through the indexes, and compares the records.
fn check_reads_from_the_middle(dev: &Dev, all: &[Consumed]) {
    for partition in 0..PARTITIONS as i32 {
        let here: Vec<&Consumed> = all.iter().filter(|record| record.partition == partition).collect();
        let Some(last) = here.last() else { continue };
        for at in [0, last.offset / 2, last.offset] {
            let (partition, offset) = (partition.to_string(), at.to_string());
            let args =
                ["consume", "keyed", "--partition", &partition, "--offset", &offset, "--max-records", "1"];
            let output = dev.cli(&args).args(["-f", dump_format()]).run().ok();
            let found = consumed(&output.stdout);
            assert_eq!(found.len(), 1);
            assert_eq!(&found[0], here[usize::try_from(at).unwrap()]);
        }
    }
}

/// The input data.
struct Input {
    /// The lines of each file.
    files: Vec<Vec<Vec<u8>>>,
}

impl Input {
    fn read(files: &[PathBuf]) -> Input {
        let lines = |file: &PathBuf| split_lines(&std::fs::read(file).unwrap());
        let input = Input { files: files.iter().map(lines).collect() };
        assert!(input.lines().count() > 0, "there is something to send");
        input
    }

    fn lines(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.files.iter().flatten()
    }

    /// Returns all lines, each with its newline.
    fn joined(&self) -> Vec<u8> {
        self.lines().flat_map(|line| line.iter().copied().chain(*b"\n")).collect()
    }

    /// Splits the lines into keys and values like `--key-separator`.
    fn split_keys(&self) -> Vec<Sent> {
        let part = |line: &Vec<u8>| match line.iter().position(|b| *b == SEPARATOR.as_bytes()[0]) {
            Some(at) => Sent { key: Some(line[..at].to_vec()), value: line[at + 1..].to_vec() },
            None => Sent { key: None, value: line.clone() },
        };
        self.lines().map(part).collect()
    }

    fn check_plain(&self, dev: &Dev, when: &str) {
        let args = ["consume", "plain", "--from-beginning", "--until-end"];
        let output = dev.cli(&args).run().ok();
        let came = split_lines(&output.stdout);
        assert_eq!(came.len(), self.lines().count(), "{when}: lines came");
        // No assert_eq, because it would print megabytes.
        assert!(count_each(&came) == count_each(self.lines()), "{when}: another multiset of lines came back");
    }

    fn check_keyed(&self, dev: &Dev, when: &str) -> Vec<Consumed> {
        let args = ["consume", "keyed", "--from-beginning", "--until-end", "-f", dump_format()];
        let came = consumed(&dev.cli(&args).run().ok().stdout);
        let sent = self.split_keys();
        assert_eq!(came.len(), sent.len(), "{when}: records came");
        assert!(
            count_each(came.iter().map(|record| &record.sent)) == count_each(&sent),
            "{when}: other records came back"
        );

        let mut next = [0; PARTITIONS];
        for record in &came {
            let next = &mut next[usize::try_from(record.partition).unwrap()];
            assert_eq!(record.offset, *next, "{when}: offsets rise by one in partition {}", record.partition);
            *next += 1;
        }
        assert!(next.iter().all(|count| *count > 0), "{when}: every partition has records: {next:?}");

        let mut home: HashMap<&[u8], i32> = HashMap::new();
        for record in &came {
            let Some(key) = &record.sent.key else { continue };
            let home = *home.entry(key).or_insert(record.partition);
            assert_eq!(home, record.partition, "{when}: a key has one partition");
        }
        assert!(
            by_key(came.iter().map(|record| &record.sent)) == by_key(&sent),
            "{when}: a key's order changed"
        );
        came
    }
}

/// Returns the values of each key, in order.
fn by_key<'a>(records: impl IntoIterator<Item = &'a Sent>) -> HashMap<&'a [u8], Vec<&'a [u8]>> {
    let mut values: HashMap<&[u8], Vec<&[u8]>> = HashMap::new();
    for record in records {
        if let Some(key) = &record.key {
            values.entry(key).or_default().push(&record.value);
        }
    }
    values
}
