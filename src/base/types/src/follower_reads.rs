//! Which replica a reader in a rack uses (KIP-392).

use crate::{BrokerId, PartitionId};
use std::time::Duration;

/// How long a reader stays at the leader after a follower has not served it.
pub const STAY_AT_LEADER: Duration = Duration::from_secs(10);

/// The follower in a reader's rack. `None` if the leader is in that rack, or no member of the ISR is. Several
/// followers in the rack share the partitions of a topic.
pub fn follower_in_rack(
    partition: PartitionId,
    leader: BrokerId,
    isr: &[BrokerId],
    is_in_rack: impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    if leader == BrokerId::NONE || is_in_rack(leader) {
        return None;
    }
    let mut near = Vec::from_iter(isr.iter().copied().filter(|id| is_in_rack(*id)));
    // The order of the ISR changes when a member leaves and returns.
    near.sort_unstable();
    near.get((partition.get().unsigned_abs() as usize).checked_rem(near.len())?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_is_chosen_only_if_the_leader_is_in_another_rack() {
        let choose = |partition, leader, isr: &[i32]| {
            let isr = Vec::from_iter(isr.iter().copied().map(BrokerId));
            follower_in_rack(PartitionId(partition), BrokerId(leader), &isr, |id| id.get() > 10)
                .map(BrokerId::get)
        };
        assert_eq!(choose(0, 1, &[1, 2, 11]), Some(11));
        assert_eq!(choose(0, 12, &[12, 2, 11]), None);
        assert_eq!(choose(0, 1, &[1, 2]), None);
        assert_eq!(choose(0, -1, &[11]), None);
        assert_eq!([0, 1, 2].map(|partition| choose(partition, 1, &[12, 1, 11])), [11, 12, 11].map(Some));
    }
}
