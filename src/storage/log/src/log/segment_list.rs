//! The segments of a log.

use crate::segment::Segment;
use std::ops::Deref;
use std::sync::Arc;

/// The segments, oldest first. Never empty. The last one is the active segment.
pub(crate) type Segments = Arc<SegmentList>;

/// A list of segments that does not change.
#[derive(Debug)]
pub(crate) struct SegmentList {
    all: Vec<Arc<Segment>>,
    /// The indexes of the segments that may have markers of aborted transactions. Readers of committed records look
    /// only at these, because a log may have thousands of segments and few aborted transactions.
    with_aborts: Vec<usize>,
}

impl SegmentList {
    pub fn new(all: Vec<Arc<Segment>>) -> SegmentList {
        let with_aborts = (0..all.len()).filter(|at| all[*at].may_have_aborts()).collect();
        SegmentList { all, with_aborts }
    }

    /// The indexes of the segments from `first` on that may have markers of aborted transactions.
    pub fn with_aborts_from(&self, first: usize) -> &[usize] {
        &self.with_aborts[self.with_aborts.partition_point(|at| *at < first)..]
    }
}

impl Deref for SegmentList {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &[Arc<Segment>] {
        &self.all
    }
}
