//! The simulated network, with the links that faults have cut or slowed down. Two clusters can share it.

use super::TICK;
use crate::dice::Dice;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Maximum latency of a message without a fault.
const MAX_LATENCY: Duration = Duration::from_millis(25);
/// Maximum number of segments in a connection before the sender must wait.
const TCP_SEGMENTS: usize = 4096;
/// Longer than any run.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);

/// Counts the faults of each link, so that the end of one fault does not repair a link that another fault
/// still cuts.
pub struct Network {
    /// The hosts and their links.
    pub sim: turmoil::Sim<'static>,
    cuts: BTreeMap<(String, String), u32>,
    slow: BTreeMap<(String, String), u32>,
    /// Links that lose packets, with the percentage of packets that arrive in each step.
    lossy: BTreeMap<(String, String), u64>,
}

impl Network {
    /// Creates a network without hosts.
    pub fn new(seed: u64) -> Network {
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .epoch(std::time::SystemTime::now())
            .simulation_duration(FOR_EVER)
            .tick_duration(TICK)
            .min_message_latency(Duration::ZERO)
            .max_message_latency(MAX_LATENCY)
            .tcp_capacity(TCP_SEGMENTS)
            .enable_random_order()
            .build();
        Network { sim, cuts: BTreeMap::new(), slow: BTreeMap::new(), lossy: BTreeMap::new() }
    }

    /// Cuts links. Pending messages are lost.
    pub fn cut(&mut self, ways: &[(String, String)]) {
        for way in ways {
            let count = self.cuts.entry(way.clone()).or_default();
            *count += 1;
            if *count == 1 {
                self.sim.partition_oneway(way.0.as_str(), way.1.as_str());
            }
        }
    }

    /// Ends one cut of each link.
    pub fn mend(&mut self, ways: &[(String, String)]) {
        for way in ways {
            let count = self.cuts.entry(way.clone()).or_default();
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.sim.repair_oneway(way.0.as_str(), way.1.as_str());
                self.hold_if_lossy(way);
            }
        }
    }

    /// Starts packet loss on a link. Lost packets are sent again.
    pub fn lose_packets(&mut self, from: &str, to: &str, arrive: u64) {
        let way = (from.to_owned(), to.to_owned());
        self.lossy.insert(way.clone(), arrive);
        self.hold_if_lossy(&way);
    }

    /// Ends packet loss on a link.
    pub fn lose_no_packets(&mut self, from: &str, to: &str) {
        let way = (from.to_owned(), to.to_owned());
        if self.lossy.remove(&way).is_some() && !self.is_lossy(&way) {
            self.sim.release(from, to);
            self.cut_again(&way);
        }
    }

    /// Delivers a random part of the packets on lossy links. Must be called in each step.
    pub fn deliver(&self, dice: &mut Dice) {
        if self.lossy.is_empty() {
            return;
        }
        let address = |node: &String| self.sim.lookup(node.as_str());
        let lossy: BTreeMap<(IpAddr, IpAddr), u64> =
            self.lossy.iter().map(|((from, to), arrive)| ((address(from), address(to)), *arrive)).collect();
        self.sim.links(|links| {
            for link in links {
                let (a, b) = link.pair();
                if !lossy.contains_key(&(a, b)) && !lossy.contains_key(&(b, a)) {
                    continue;
                }
                for packet in link {
                    let (from, to) = packet.pair();
                    if lossy.get(&(from.ip(), to.ip())).is_none_or(|arrive| dice.chance(*arrive)) {
                        packet.deliver();
                    }
                }
            }
        });
    }

    fn is_lossy(&self, way: &(String, String)) -> bool {
        let (from, to) = way;
        self.lossy.contains_key(way) || self.lossy.contains_key(&(to.clone(), from.clone()))
    }

    /// Makes the network hold the packets of a lossy link in both directions, for
    /// [`deliver`](Network::deliver). The network stores only one state per link, so a link that is also cut
    /// must be cut again.
    fn hold_if_lossy(&self, way: &(String, String)) {
        if self.is_lossy(way) {
            self.sim.hold(way.0.as_str(), way.1.as_str());
            self.cut_again(way);
        }
    }

    fn cut_again(&self, way: &(String, String)) {
        for (from, to) in [(&way.0, &way.1), (&way.1, &way.0)] {
            if self.cuts.get(&(from.clone(), to.clone())).is_some_and(|count| *count > 0) {
                self.sim.partition_oneway(from.as_str(), to.as_str());
            }
        }
    }

    /// Increases the latency between two nodes to up to `at_most`.
    pub fn slow(&mut self, a: &str, b: &str, at_most: Duration) {
        *self.slow.entry(pair(a, b)).or_default() += 1;
        self.sim.set_link_max_message_latency(a, b, at_most);
    }

    /// Ends one slowdown between two nodes.
    pub fn end_slow(&mut self, a: &str, b: &str) {
        let count = self.slow.entry(pair(a, b)).or_default();
        *count = count.saturating_sub(1);
        if *count == 0 {
            self.sim.set_link_max_message_latency(a, b, MAX_LATENCY);
        }
    }
}

/// Returns the two ends of a link in a fixed order.
fn pair(a: &str, b: &str) -> (String, String) {
    let (first, second) = if a < b { (a, b) } else { (b, a) };
    (first.to_owned(), second.to_owned())
}
