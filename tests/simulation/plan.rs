//! The parameters of a run. They determine everything else.

use crate::kinds::FaultKind;
use crate::run_state::{PASSING, Topic, UNCLEAN};
use serde_json::{Value, json};
use std::time::Duration;

/// Selects which faults are frequent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// All faults.
    Mixed,
    /// Mostly power cuts of all brokers at the same time.
    Blackouts,
    /// Mostly brokers that return with an empty disk.
    Volumes,
    /// Mostly coordinators that are killed, disconnected or slow.
    Coordinators,
    /// Mostly the kinds of kinds.rs, such as damaged files.
    Files,
    /// All faults, and controllers that are lost or restored. Deleted topics and rights may come back then, so
    /// only a side topic of transactions is deleted.
    Restores,
    /// The only fault is that a new cluster replaces the whole old one, while producers run.
    Replaced,
    /// The only faults are that a follower of a compacted log is away for long, and restarts while it catches up.
    CatchUp,
    /// All faults, while the balancer moves replicas: its waiting times are short, a broker joins, and others are drained.
    Balancing,
}

impl Profile {
    const ALL: [Profile; 9] = [
        Profile::Mixed,
        Profile::Blackouts,
        Profile::Volumes,
        Profile::Coordinators,
        Profile::Files,
        Profile::Restores,
        Profile::Replaced,
        Profile::CatchUp,
        Profile::Balancing,
    ];

    /// Returns the profile with this name.
    pub fn named(name: &str) -> Option<Profile> {
        Profile::ALL.into_iter().find(|profile| profile.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Profile::Mixed => "mixed",
            Profile::Blackouts => "blackouts",
            Profile::Volumes => "volumes",
            Profile::Coordinators => "coordinators",
            Profile::Files => "files",
            Profile::Restores => "restores",
            Profile::Replaced => "replaced",
            Profile::CatchUp => "catch-up",
            Profile::Balancing => "balancing",
        }
    }
}

/// How a standby cluster takes over from the cluster that it mirrors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takeover {
    /// A planned promotion.
    Planned,
    /// A forced failover while the clusters are disconnected, and then a failback.
    Forced,
    /// A planned promotion after the faults. Until then, the operator repairs the mirror: the source loses records
    /// and replaces a topic, and both clusters may lose their metadata.
    AfterRepairs,
}

impl Takeover {
    const ALL: [Takeover; 3] = [Takeover::Planned, Takeover::Forced, Takeover::AfterRepairs];

    fn named(name: &str) -> Option<Takeover> {
        Takeover::ALL.into_iter().find(|takeover| takeover.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Takeover::Planned => "planned",
            Takeover::Forced => "forced",
            Takeover::AfterRepairs => "after-repairs",
        }
    }
}

/// The plan of one run. Equal plans give identical runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Seed of all random numbers.
    pub seed: u64,
    /// Duration of the phase with faults.
    pub faults_for: Duration,
    /// Number of controllers.
    pub controllers: usize,
    /// Number of brokers.
    pub brokers: usize,
    /// Which faults are frequent.
    pub profile: Profile,
    /// Additional kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// Whether there are coordinators and consumer groups.
    pub groups: bool,
    /// Whether there are coordinators and transactions.
    pub transactions: bool,
    /// Whether there are coordinators and queues.
    pub queues: bool,
    /// Whether there are coordinators and schemas.
    pub schemas: bool,
    /// Whether there are delayed records and conditional writes.
    pub delays: bool,
    /// Whether there are clients with Kafka's protocol.
    pub kafka: bool,
    /// Whether the topics keep their old records in an object store.
    pub tier: bool,
    /// Whether there are coordinators and restore points. Some points are restored after the run.
    pub backups: bool,
    /// Set if the run has two clusters and a mirror. See [`Plan::with_mirror`].
    pub mirror: Option<Takeover>,
    /// Name of the planted bug, if any.
    pub planted: Option<String>,
    /// Whether the safeguards that hide some planted bugs are disabled.
    pub safeguards_disabled: bool,
    /// Whether the digest includes every network message. This is slower.
    pub trace_network: bool,
}

/// Default duration of the phase with faults.
const USUAL: Duration = Duration::from_secs(300);

impl Plan {
    /// The default cluster: three controllers, three brokers and two coordinators.
    pub fn new(seed: u64) -> Plan {
        Plan {
            seed,
            faults_for: USUAL,
            controllers: 3,
            brokers: 3,
            profile: Profile::Mixed,
            kinds: FaultKind::ALL.to_vec(),
            groups: true,
            transactions: true,
            queues: false,
            schemas: false,
            delays: false,
            kafka: false,
            tier: false,
            backups: false,
            mirror: None,
            planted: None,
            safeguards_disabled: false,
            trace_network: false,
        }
    }

    /// Returns the plan of a seed with these kinds of faults. Some seeds have many faults of one kind, and
    /// most have consumer groups.
    pub fn of_set(seed: u64, kinds: Vec<FaultKind>) -> Plan {
        let profile = match seed % 6 {
            1 if !kinds.is_empty() => Profile::Files,
            _ if matches!(seed % 24, 4 | 14 | 16) => Profile::Restores,
            _ if matches!(seed % 24, 8 | 10 | 20) => Profile::Balancing,
            0 => Profile::Volumes,
            3 => Profile::Coordinators,
            5 => Profile::Blackouts,
            _ => Profile::Mixed,
        };
        // Some runs have no groups, which takes half the time. Every profile has runs with transactions.
        let (groups, transactions) = (seed % 3 != 1, (seed + seed / 6).is_multiple_of(2));
        // The periods have no common factor with the others, so these meet every profile.
        let kafka = matches!(seed % 5, 2 | 4);
        let tier = matches!(seed % 7, 1 | 2 | 4);
        let queues = seed % 11 < 6;
        let schemas = !matches!(seed % 13, 0 | 5 | 6 | 9 | 10);
        let delays = !matches!(seed % 17, 0 | 5 | 6 | 9 | 10 | 13);
        let backups = !matches!(seed % 19, 0 | 3 | 5 | 9 | 10 | 13 | 15 | 17);
        Plan { kinds, groups, transactions, queues, schemas, delays, kafka, tier, backups, ..Plan::new(seed) }
            .with_profile(profile)
    }

    /// Returns this plan with another profile, and with the number of brokers that the profile needs.
    pub fn with_profile(self, profile: Profile) -> Plan {
        let brokers = if profile == Profile::Balancing { 5 } else { 3 };
        Plan { profile, brokers, ..self }
    }

    /// Returns this plan with two clusters and a mirror, and with the workload for these. The seed selects the
    /// takeover.
    pub fn with_mirror(self) -> Plan {
        let takeover = match self.seed {
            seed if self.profile == Profile::Restores || seed.is_multiple_of(5) => Takeover::AfterRepairs,
            seed if (seed + seed / 6).is_multiple_of(2) => Takeover::Planned,
            _ => Takeover::Forced,
        };
        let profile = if self.profile == Profile::Balancing { Profile::Mixed } else { self.profile };
        Plan {
            mirror: Some(takeover),
            transactions: true,
            kafka: true,
            groups: false,
            queues: false,
            schemas: false,
            delays: false,
            backups: false,
            ..self.with_profile(profile)
        }
    }

    /// Returns whether a topic with plain records is deleted and created again. Its checker needs to know which
    /// topic has the name at each time, and a restore can bring a deleted topic back.
    pub fn recreates_topics(&self) -> bool {
        self.deletes_topics() && self.profile != Profile::Restores
    }

    /// Returns whether the records with message ids are deleted. Their segments are not damaged then, because a
    /// replica cannot save the ids of a damaged segment.
    pub fn trims_message_ids(&self) -> bool {
        self.profile != Profile::Files
    }

    fn deletes_topics(&self) -> bool {
        self.kinds.iter().any(|kind| matches!(kind, FaultKind::RecreatedTopic | FaultKind::ReadingOn))
    }

    /// Returns the topics besides the usual ones to which transactions write.
    pub fn side_topics(&self) -> Vec<Topic> {
        let unclean = self.kinds.contains(&FaultKind::UncleanElection).then_some(UNCLEAN);
        let passing = self.deletes_topics().then_some(PASSING);
        let are_used = self.transactions && matches!(self.mirror, None | Some(Takeover::AfterRepairs));
        unclean.into_iter().chain(passing).filter(|_| are_used).collect()
    }

    /// Encodes the plan as one line, for a child process.
    pub fn encode(&self) -> String {
        let Plan {
            seed,
            faults_for,
            controllers,
            brokers,
            profile,
            kinds,
            groups,
            transactions,
            queues,
            schemas,
            delays,
            kafka,
            tier,
            backups,
            mirror,
            planted,
            safeguards_disabled,
            trace_network,
        } = self;
        let kinds: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
        json!({
            "seed": seed, "faults_for": faults_for.as_secs(), "controllers": controllers, "brokers": brokers,
            "profile": profile.name(), "kinds": kinds, "groups": groups, "transactions": transactions,
            "queues": queues, "schemas": schemas, "delays": delays, "kafka": kafka, "tier": tier,
            "backups": backups, "mirror": mirror.map(Takeover::name),
            "planted": planted, "safeguards_disabled": safeguards_disabled, "trace_network": trace_network,
        })
        .to_string()
    }

    /// Parses the output of [`encode`](Plan::encode).
    pub fn decode(text: &str) -> Option<Plan> {
        let value: Value = serde_json::from_str(text).ok()?;
        Some(Plan {
            seed: value["seed"].as_u64()?,
            faults_for: Duration::from_secs(value["faults_for"].as_u64()?),
            controllers: value["controllers"].as_u64()? as usize,
            brokers: value["brokers"].as_u64()? as usize,
            profile: Profile::named(value["profile"].as_str()?)?,
            kinds: value["kinds"]
                .as_array()?
                .iter()
                .map(|kind| FaultKind::named(kind.as_str()?))
                .collect::<Option<_>>()?,
            groups: value["groups"].as_bool()?,
            transactions: value["transactions"].as_bool()?,
            queues: value["queues"].as_bool()?,
            schemas: value["schemas"].as_bool()?,
            delays: value["delays"].as_bool()?,
            kafka: value["kafka"].as_bool()?,
            tier: value["tier"].as_bool()?,
            backups: value["backups"].as_bool()?,
            mirror: value["mirror"].as_str().and_then(Takeover::named),
            planted: value["planted"].as_str().map(str::to_owned),
            safeguards_disabled: value["safeguards_disabled"].as_bool()?,
            trace_network: value["trace_network"].as_bool()?,
        })
    }
}

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Outcome {
    /// Simulated time.
    pub simulated: Duration,
    /// Number of injected faults.
    pub faults: u64,
    /// Number of records that producers have sent.
    pub sent: u64,
    /// Number of acknowledged records.
    pub acknowledged: u64,
    /// Number of records that readers and group members have received, without the drain.
    pub read: u64,
    /// Number of acknowledged offset commits.
    pub commits: u64,
    /// Number of transactions whose commit was acknowledged.
    pub transactions: u64,
    /// Number of deliveries by queues.
    pub deliveries: u64,
    /// Number of ids that registrations of schemas have answered.
    pub schemas: u64,
    /// Number of delayed records that were delivered.
    pub delayed: u64,
    /// Number of conditional writes that have won.
    pub conditions: u64,
    /// Number of restore points that were restored.
    pub restores: u64,
    /// Anomalies, one sentence each.
    pub anomalies: Vec<String>,
    /// Hash of all events.
    pub digest: u64,
    /// Number of events.
    pub events: u64,
}

impl Outcome {
    /// Encodes the outcome as one line, for the parent process.
    pub fn encode(&self) -> String {
        let Outcome {
            simulated,
            faults,
            sent,
            acknowledged,
            read,
            commits,
            transactions,
            deliveries,
            schemas,
            delayed,
            conditions,
            restores,
            anomalies,
            digest,
            events,
        } = self;
        json!({
            "simulated": simulated.as_millis() as u64, "faults": faults, "sent": sent, "acknowledged": acknowledged,
            "read": read, "commits": commits, "transactions": transactions, "deliveries": deliveries, "schemas": schemas,
            "delayed": delayed, "conditions": conditions, "restores": restores, "anomalies": anomalies,
            "digest": digest, "events": events,
        })
        .to_string()
    }

    /// Parses the output of [`encode`](Outcome::encode).
    pub fn decode(text: &str) -> Option<Outcome> {
        let value: Value = serde_json::from_str(text).ok()?;
        let number = |name: &str| value[name].as_u64();
        Some(Outcome {
            simulated: Duration::from_millis(number("simulated")?),
            faults: number("faults")?,
            sent: number("sent")?,
            acknowledged: number("acknowledged")?,
            read: number("read")?,
            commits: number("commits")?,
            transactions: number("transactions")?,
            deliveries: number("deliveries")?,
            schemas: number("schemas")?,
            delayed: number("delayed")?,
            conditions: number("conditions")?,
            restores: number("restores")?,
            anomalies: value["anomalies"]
                .as_array()?
                .iter()
                .filter_map(|a| a.as_str().map(str::to_owned))
                .collect(),
            digest: number("digest")?,
            events: number("events")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_and_outcomes_can_be_encoded_and_decoded() {
        let plan = Plan {
            planted: Some("a bug".into()),
            safeguards_disabled: true,
            mirror: Some(Takeover::Forced),
            kinds: FaultKind::ALL.to_vec(),
            ..Plan::new(u64::MAX)
        };
        assert_eq!(Plan::decode(&plan.encode()), Some(plan));
        let outcome =
            Outcome { faults: 3, digest: u64::MAX, anomalies: vec!["one".into()], ..Outcome::default() };
        assert_eq!(Outcome::decode(&outcome.encode()), Some(outcome));
        assert_eq!(Outcome::decode("panicked"), None);
    }
}
