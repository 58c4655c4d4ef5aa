//! The quantities that should be even among the brokers, and the meaning of "even".

use super::Reason;
use thalweg_types::BrokerId;

const KIB: f64 = 1024.0;
pub(super) const MIB: f64 = 1024.0 * KIB;
/// A source must stay this far above the destination, as a part of its load. Otherwise the next measurement
/// could reverse the move.
const FINE_MARGIN: f64 = 0.03;
/// The part by which a constant load may seem to vary.
pub(super) const NOISE: f64 = 0.10;
/// The margin that noise on both brokers cannot bridge.
const COARSE_MARGIN: f64 = 2.0 * NOISE;

/// A quantity that should be even among the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// The bytes per second that clients write and read. They count for the preferred leader.
    Traffic,
    /// The bytes on the local disks.
    Bytes,
    /// The number of replicas.
    Replicas,
    /// The number of preferred leaderships.
    Leaders,
}

impl Measure {
    /// All measures. `measure as usize` is the index.
    pub(super) const ALL: [Measure; 4] =
        [Measure::Traffic, Measure::Bytes, Measure::Replicas, Measure::Leaders];

    /// Whether a partition counts only for its preferred leader.
    pub(super) fn follows_leader(self) -> bool {
        matches!(self, Measure::Traffic | Measure::Leaders)
    }

    /// Counts are exact, so they need no margin for noise.
    fn is_count(self) -> bool {
        matches!(self, Measure::Replicas | Measure::Leaders)
    }

    /// The least difference between two brokers that matters.
    fn floor(self, tolerance: Tolerance) -> f64 {
        match (self, tolerance) {
            (Measure::Traffic, Tolerance::Start) => 256.0 * KIB,
            (Measure::Traffic, Tolerance::Stop) => 16.0 * KIB,
            (Measure::Bytes, Tolerance::Start) => 64.0 * MIB,
            (Measure::Bytes, Tolerance::Stop) => MIB,
            (Measure::Replicas | Measure::Leaders, _) => 1.0,
        }
    }

    /// The lowest and the highest total within the tolerance.
    fn range(self, mean: f64, tolerance: Tolerance) -> (f64, f64) {
        let slack = match tolerance {
            Tolerance::Start => mean / 5.0,
            Tolerance::Stop => mean / 10.0,
        };
        if self.is_count() {
            return ((mean - slack).floor(), (mean + slack).ceil());
        }
        let slack = slack.max(self.floor(tolerance));
        (mean - slack, mean + slack)
    }

    pub(super) fn reason(self, source: BrokerId) -> Reason {
        match self {
            Measure::Traffic => Reason::Traffic(source),
            Measure::Bytes => Reason::Bytes(source),
            Measure::Replicas => Reason::ReplicaCount(source),
            Measure::Leaders => Reason::LeaderCount(source),
        }
    }
}

/// How uneven the brokers may be. The gap between the two is the hysteresis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tolerance {
    /// Balancing starts beyond 20% from the mean.
    Start,
    /// Balancing stops within 10% of the mean.
    Stop,
}

/// The range in which each broker's total should be.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Band {
    pub(super) mean: f64,
    pub(super) low: f64,
    pub(super) high: f64,
    /// Only a total outside these two causes a move.
    trigger: (f64, f64),
    /// The least difference that matters.
    floor: f64,
    /// See [`FINE_MARGIN`].
    margin: f64,
}

impl Band {
    pub(super) fn new(measure: Measure, mean: f64, tolerance: Tolerance) -> Band {
        let (low, high) = measure.range(mean, Tolerance::Stop);
        let margin = match tolerance {
            _ if measure.is_count() => 0.0,
            Tolerance::Start => COARSE_MARGIN,
            Tolerance::Stop => FINE_MARGIN,
        };
        Band {
            mean,
            low,
            high,
            trigger: measure.range(mean, tolerance),
            floor: measure.floor(tolerance),
            margin,
        }
    }

    /// The band for a replica that has just moved. It only moves again for a large gain.
    pub(super) fn coarse(self) -> Band {
        if self.margin == 0.0 { self } else { Band { margin: COARSE_MARGIN, ..self } }
    }

    /// Whether it is worthwhile to move `weight` from a broker with the total `from` to one with the total
    /// `to`.
    pub(super) fn helps(&self, from: f64, to: f64, weight: f64) -> bool {
        let is_uneven = to < self.trigger.0 || from > self.trigger.1;
        is_uneven && weight > 0.0 && to + weight + self.floor.max(from * self.margin) <= from
    }

    /// The change of the imbalance by such a move. Negative is better, and 0 means that both stay in the band.
    pub(super) fn harm(&self, from: f64, to: f64, weight: f64) -> f64 {
        let before = self.imbalance(from) + self.imbalance(to);
        let after = self.imbalance(from - weight) + self.imbalance(to + weight);
        after - before
    }

    /// Half the width of the band: the unit in which different measures are compared.
    pub(super) fn unit(&self) -> f64 {
        (self.high - self.mean).max(1.0)
    }

    /// The square of the distance from the band.
    fn imbalance(&self, total: f64) -> f64 {
        let distance = (total - self.high).max(self.low - total).max(0.0) / self.unit();
        distance * distance
    }
}
