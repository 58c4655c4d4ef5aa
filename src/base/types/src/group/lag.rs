//! The lag of several partitions together.

/// The sum of the `lags` of partitions with committed offsets. `None` if one of them is not known.
///
/// `has_uncommitted`: other partitions have records and no committed offset. Nobody knows how far the group has read
/// those. The sum is then a lower bound, and one of 0 says nothing.
pub fn total_lag(lags: impl Iterator<Item = Option<i64>>, has_uncommitted: bool) -> Option<i64> {
    lags.sum::<Option<i64>>().filter(|sum| *sum > 0 || !has_uncommitted)
}
