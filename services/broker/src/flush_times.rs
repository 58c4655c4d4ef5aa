//! Measures how long the syncs of each log directory take, for the metrics and the broker's stalls.

use crate::stalls::Stalls;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_partition::LogManager;
use thalweg_runtime::observe::Histogram;

/// A histogram of sync times for each log directory.
#[derive(Debug)]
pub struct FlushTimes(BTreeMap<PathBuf, Arc<Histogram>>);

impl FlushTimes {
    /// Starts to measure the syncs of `logs`.
    pub fn of(logs: &LogManager, stalls: &Arc<Stalls>) -> FlushTimes {
        let dirs = logs.dir_states().into_iter().map(|dir| (dir.path, Arc::default()));
        let times: BTreeMap<PathBuf, Arc<Histogram>> = dirs.collect();
        logs.on_flush(|dir| {
            let histogram = times.get(dir).map(Arc::clone).unwrap_or_default();
            let stalls = Arc::clone(stalls);
            Arc::new(move |took| {
                histogram.record(took);
                stalls.note_sync(took);
            })
        });
        FlushTimes(times)
    }

    /// The log directories with their histograms.
    pub fn iter(&self) -> impl Iterator<Item = (&PathBuf, &Histogram)> {
        self.0.iter().map(|(dir, histogram)| (dir, &**histogram))
    }
}
