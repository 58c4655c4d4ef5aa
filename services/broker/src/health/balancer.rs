//! Adds the balancer's obstacles to the cluster's description.

use thalweg_proto::v1::{self, ObstacleKind};

/// Adds the obstacles, and counts the replicas that cannot leave each draining broker.
pub fn add_obstacles(cluster: &mut v1::DescribeClusterResponse, obstacles: Vec<v1::BalancerObstacle>) {
    for broker in cluster.brokers.iter_mut().filter(|broker| broker.draining) {
        let id = Some(broker.id);
        let count = |kind: ObstacleKind| -> u32 {
            let matching = obstacles.iter().filter(|one| one.broker_id == id && one.kind() == kind);
            matching.map(|one| one.replica_count).sum()
        };
        broker.drain_nowhere_to_go = count(ObstacleKind::NoBroker);
        broker.drain_no_room = count(ObstacleKind::NoRoom);
        broker.drain_offline = count(ObstacleKind::Offline);
        broker.drain_waiting = count(ObstacleKind::ReplicaDown);
    }
    cluster.balancer_obstacles = obstacles;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_draining_broker_counts_its_own_obstacles() {
        let broker = |id, draining| v1::Broker { id, draining, ..Default::default() };
        let obstacle = |kind: ObstacleKind, id, replica_count| v1::BalancerObstacle {
            kind: kind.into(),
            broker_id: Some(id),
            replica_count,
            ..Default::default()
        };
        let brokers = vec![broker(1, true), broker(2, false)];
        let mut cluster = v1::DescribeClusterResponse { brokers, ..Default::default() };
        let obstacles = vec![
            obstacle(ObstacleKind::NoRoom, 1, 3),
            obstacle(ObstacleKind::NoBroker, 1, 4),
            obstacle(ObstacleKind::NoRoom, 2, 5),
        ];
        add_obstacles(&mut cluster, obstacles.clone());
        let stuck = v1::Broker { drain_no_room: 3, drain_nowhere_to_go: 4, ..broker(1, true) };
        assert_eq!(cluster.brokers, [stuck, broker(2, false)]);
        assert_eq!(cluster.balancer_obstacles, obstacles);
    }
}
