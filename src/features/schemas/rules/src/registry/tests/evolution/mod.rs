//! A property of random histories: a value that is written with one version keeps its meaning when it is read with any
//! other version that the registry has accepted. The readers here share no code with the registry's checks.

mod avro;
mod protobuf;

use super::*;
use proptest::test_runner::{Config, RngSeed};

const LEVELS: [Compatibility; 4] =
    [Compatibility::Backward, Compatibility::Forward, Compatibility::Full, Compatibility::BackwardTransitive];

fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

/// A subject, and the models of the versions that it has accepted.
struct History<T> {
    registry: Logged,
    level: Compatibility,
    versions: Vec<T>,
}

impl<T> History<T> {
    fn new(level: Compatibility) -> History<T> {
        let mut registry = Logged::default();
        registry.configure("s", level, SubjectMode::Unspecified).unwrap();
        History { registry, level, versions: Vec::new() }
    }

    /// Keeps the model if its schema becomes a new version.
    fn offer(&mut self, model: T, schema: v1::Schema) {
        match self.registry.register("s", schema) {
            Ok((number, _)) if number as usize > self.versions.len() => self.versions.push(model),
            Ok(_) | Err(E::IncompatibleSchema) => {}
            Err(code) => panic!("{code:?}"),
        }
    }

    /// The indexes of each writer and each of its readers. Older versions read only if the level promises that.
    fn pairs(&self) -> Vec<(usize, usize)> {
        let reads_newer = matches!(self.level, Compatibility::Forward | Compatibility::Full);
        let all =
            (0..self.versions.len()).flat_map(|one| (0..self.versions.len()).map(move |other| (one, other)));
        all.filter(|(writer, reader)| writer < reader || (writer > reader && reads_newer)).collect()
    }
}
