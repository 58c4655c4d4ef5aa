//! Replication: followers copy their partitions from the leaders. A follower has one stream to each leader,
//! and a second one for partitions that catch up.

pub mod follower;
pub mod leader;
