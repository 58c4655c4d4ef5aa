//! The settings of a queue. They have Kafka's names where Kafka has such a setting.

use super::{FairBy, JOB_TIMEOUTS, LOCK_DURATIONS, MAX_PAUSE, Priority, TIME_TO_CANCEL};
use crate::backoff::doubled;
use crate::config::{Kind, Overrides, Unit, Value, echo, number_with_unit};
use crate::units::parse_duration;
use crate::{ErrorCode, Refusal, TopicName};
use std::time::Duration;

/// The name of the setting for the duration of a lock.
pub const LOCK_DURATION: &str = "share.record.lock.duration.ms";
/// The name of the setting for the number of deliveries.
pub const MAX_DELIVERIES: &str = "share.delivery.count.limit";
/// The name of the setting for the number of locks in a partition.
pub const MAX_LOCKS: &str = "share.partition.max.record.locks";
/// The name of the setting for the first pause.
pub const FIRST_PAUSE: &str = "share.retry.backoff.ms";
/// The name of the setting for the longest pause.
pub const LONGEST_PAUSE: &str = "share.retry.backoff.max.ms";
/// The name of the setting for the start position.
pub const START: &str = "share.auto.offset.reset";
/// The name of the setting for the isolation level.
pub const ISOLATION: &str = "share.isolation.level";
/// The name of the setting for the order by key.
pub const ORDER_BY_KEY: &str = "share.order.by.key";
/// The name of the setting for the job timeout.
pub const JOB_TIMEOUT: &str = "share.job.timeout.ms";
/// The name of the setting that pauses a queue.
pub const PAUSED: &str = "share.paused";
/// The name of the setting for the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The name of the setting for the filter.
pub const FILTER: &str = "share.filter";
/// The name of the setting for the priorities of topics.
pub const PRIORITY: &str = "share.priority";
/// The name of the setting that names the tenants of a fair queue.
pub const FAIR_BY: &str = "share.fair.by";

/// The longest value of a setting, in bytes.
const MAX_VALUE_BYTES: usize = 4_096;

/// The defaults that differ in a queue that a client with Kafka's protocol has created.
const DEFAULTS_OF_KAFKA: [(&str, &str); 2] = [(START, "latest"), (ISOLATION, "read_uncommitted")];

/// Where a queue starts in a topic that it has not read before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Start {
    /// At the first record.
    #[default]
    Earliest,
    /// At the end.
    Latest,
    /// At the first record that is not older than this.
    Within(Duration),
}

/// The settings of a queue. [`KEYS`] describes them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    /// The duration of a lock.
    pub lock: Duration,
    /// How often a record is delivered at most.
    pub max_deliveries: u16,
    /// The most locked records in one partition.
    pub max_locks: i64,
    /// The pause after the first failed delivery.
    pub first_pause: Duration,
    /// The longest pause.
    pub longest_pause: Duration,
    /// The start position.
    pub start: Start,
    /// Whether records of open and aborted transactions are left out.
    pub is_read_committed: bool,
    /// Whether the records of one key are delivered one after the other.
    pub is_ordered: bool,
    /// The topic that gets copies of dead records.
    pub dead_letter_topic: Option<TopicName>,
    /// Whether workers may renew locks.
    pub may_renew: bool,
    /// The time after which a delivery fails, even if its lock is renewed.
    pub job_timeout: Option<Duration>,
    /// Whether the queue delivers nothing.
    pub is_paused: bool,
    /// After this time without a heartbeat, a worker is no longer listed.
    pub session_timeout: Duration,
    /// The time between two heartbeats of Kafka's clients.
    pub heartbeat_interval: Duration,
    /// Whether a dead record is kept until it has a copy, is retried or is discarded. Such records count like
    /// unsettled ones. Only a share group without a dead-letter topic is done with them, as in Kafka.
    pub keeps_uncopied: bool,
    /// The text of the filter that selects the queue's records. Brokers check and apply it.
    pub filter: Option<String>,
    /// The order of the queue's topics.
    pub priority: Priority,
    /// The part of a record that names its tenant, if the queue shares its workers among tenants.
    pub fair_by: Option<FairBy>,
}

/// One setting.
#[derive(Debug)]
pub struct Key {
    /// Its name.
    pub name: &'static str,
    /// Its default, as text.
    pub default: &'static str,
    /// What it does.
    pub doc: &'static str,
    form: Form,
}

/// How a value is checked and stored.
#[derive(Debug)]
enum Form {
    Number(i64, i64, fn(&mut Settings, i64)),
    Time(Duration, Duration, fn(&mut Settings, Duration)),
    Flag(fn(&mut Settings, bool)),
    /// The allowed values in words, and a function that returns `None` for others.
    Text(&'static str, fn(&mut Settings, &str) -> Option<()>),
}

/// All settings, ordered by name.
pub static KEYS: [Key; 18] = [
    Key {
        name: "errors.deadletterqueue.copy.record.enable",
        default: "true",
        doc: "A dead letter always has the key, value and headers of its record.",
        form: Form::Text("true", |_, text| text.eq_ignore_ascii_case("true").then_some(())),
    },
    Key {
        name: DEAD_LETTER_TOPIC,
        default: "",
        doc: "The topic that gets a copy of each dead record. Without one, dead records are logged and listed.",
        form: Form::Text("the name of a topic", |to, text| {
            to.dead_letter_topic = (!text.is_empty()).then(|| TopicName::new(text)).transpose().ok()?;
            Some(())
        }),
    },
    Key {
        name: START,
        default: "earliest",
        doc: "Where the queue starts in a topic that it has not read before. Topics and partitions that are created later \
              are read from their beginning. If one of Kafka's clients creates the queue, the default is latest.",
        form: Form::Text("earliest, latest, or by_duration: with a time such as PT1H or 1h", |to, text| {
            to.start = match text {
                "earliest" => Start::Earliest,
                "latest" => Start::Latest,
                _ => Start::Within(parse_duration(text.strip_prefix("by_duration:")?).ok()?),
            };
            Some(())
        }),
    },
    Key {
        name: MAX_DELIVERIES,
        default: "5",
        doc: "How often a record is delivered. If the last delivery fails too, the record is dead.",
        form: Form::Number(1, 100, |to, count| to.max_deliveries = count as u16),
    },
    Key {
        name: FAIR_BY,
        default: "",
        doc: "The key or header that names a record's tenant. The queue shares its workers evenly among the tenants.",
        form: Form::Text("key, or a header as in header.tenant", |to, text| {
            to.fair_by = if text.is_empty() { None } else { Some(FairBy::parse(text)?) };
            Some(())
        }),
    },
    Key {
        name: FILTER,
        default: "",
        doc: "The queue skips the records that fail this filter. A change applies to the records after the last \
              delivered one.",
        form: Form::Text("a filter", |to, text| {
            to.filter = (!text.is_empty()).then(|| text.to_owned());
            Some(())
        }),
    },
    Key {
        name: "share.heartbeat.interval.ms",
        default: "5000",
        doc: "The time between two heartbeats of Kafka's clients.",
        form: Form::Time(Duration::from_millis(500), Duration::from_secs(15), |to, time| {
            to.heartbeat_interval = time
        }),
    },
    Key {
        name: ISOLATION,
        default: "read_committed",
        doc: "With read_committed, records of open and aborted transactions are not delivered. If one of Kafka's clients \
              creates the queue, the default is read_uncommitted.",
        form: Form::Text("read_committed or read_uncommitted", |to, text| {
            to.is_read_committed = text == "read_committed";
            (to.is_read_committed || text == "read_uncommitted").then_some(())
        }),
    },
    Key {
        name: JOB_TIMEOUT,
        default: "0",
        doc: "A delivery fails after this time, even if its lock is renewed. At least 1 s, or 0 for no limit.",
        form: Form::Time(Duration::ZERO, *JOB_TIMEOUTS.end(), |to, time| {
            to.job_timeout = (!time.is_zero()).then_some(time)
        }),
    },
    Key {
        name: ORDER_BY_KEY,
        default: "false",
        doc: "Whether a record waits until the earlier records with its key in its partition are accepted or dead.",
        form: Form::Flag(|to, flag| to.is_ordered = flag),
    },
    Key {
        name: MAX_LOCKS,
        default: "2000",
        doc: "The most locked records in one partition. Records that wait for a retry do not count.",
        form: Form::Number(1, 100_000, |to, count| to.max_locks = count),
    },
    Key {
        name: PAUSED,
        default: "false",
        doc: "Whether the queue delivers nothing. Workers stay connected, and can finish their jobs.",
        form: Form::Flag(|to, flag| to.is_paused = flag),
    },
    Key {
        name: PRIORITY,
        default: "",
        doc: "The queue's topics, the most urgent first. With weights, the topics share the deliveries in that ratio. \
              Other topics come last, and together have the weight 1.",
        form: Form::Text(
            "up to 16 different topics as in urgent,bulk, or each with a weight from 1 to 1000 as in urgent:9,bulk:1",
            |to, text| {
                to.priority = Priority::parse(text)?;
                Some(())
            },
        ),
    },
    Key {
        name: LOCK_DURATION,
        default: "30000",
        doc: "How long a delivered record is locked for its worker, unless the worker renews the lock.",
        form: Form::Time(*LOCK_DURATIONS.start(), *LOCK_DURATIONS.end(), |to, time| to.lock = time),
    },
    Key {
        name: "share.renew.acknowledge.enable",
        default: "true",
        doc: "Whether workers may renew their locks.",
        form: Form::Flag(|to, flag| to.may_renew = flag),
    },
    Key {
        name: LONGEST_PAUSE,
        default: "600000",
        doc: "The longest pause between two deliveries of a record, unless the first pause is longer.",
        form: Form::Time(Duration::ZERO, MAX_PAUSE, |to, time| to.longest_pause = time),
    },
    Key {
        name: FIRST_PAUSE,
        default: "1000",
        doc: "The pause after the first failed delivery of a record. Each further pause is twice as long. \
              Jitter shortens a pause by up to a quarter.",
        form: Form::Time(Duration::ZERO, MAX_PAUSE, |to, time| to.first_pause = time),
    },
    Key {
        name: "share.session.timeout.ms",
        default: "45000",
        doc: "After this time without a heartbeat, a worker no longer counts as a member. Its locks are not affected.",
        form: Form::Time(Duration::from_secs(20), Duration::from_secs(300), |to, time| {
            to.session_timeout = time
        }),
    },
];

impl Key {
    /// The setting with this name.
    ///
    /// Errors: `INVALID_CONFIG`.
    pub fn find(name: &str) -> Result<&'static Key, Refusal> {
        KEYS.iter().find(|key| key.name == name).ok_or_else(|| {
            let all = Vec::from_iter(KEYS.iter().map(|key| key.name)).join(", ");
            let message = format!("a queue has no setting \"{}\"; it has {all}", echo(name));
            Refusal::field(ErrorCode::InvalidConfig, echo(name), message)
        })
    }

    /// The value in a queue with these settings. `is_from_kafka`: one of Kafka's clients has created the queue.
    pub fn value<'a>(&self, overrides: &'a Overrides, is_from_kafka: bool) -> &'a str {
        let of_kafka = DEFAULTS_OF_KAFKA.iter().find(|(name, _)| is_from_kafka && *name == self.name);
        overrides.get(self.name).map_or(of_kafka.map_or(self.default, |(_, value)| value), String::as_str)
    }

    /// Whether the value is a whole number.
    pub fn is_number(&self) -> bool {
        matches!(self.form, Form::Number(..) | Form::Time(..))
    }

    /// Whether the value is true or false.
    pub fn is_flag(&self) -> bool {
        matches!(self.form, Form::Flag(_))
    }

    /// The allowed values, in words.
    pub fn allowed(&self) -> String {
        match self.form {
            Form::Number(min, max, _) => format!("{min} to {max}"),
            Form::Time(min, max, _) => {
                format!("{} to {} ms, or with a unit", min.as_millis(), max.as_millis())
            }
            Form::Flag(_) => "true or false".to_owned(),
            Form::Text(allowed, _) => allowed.to_owned(),
        }
    }

    /// Checks a value, and returns the text to store.
    ///
    /// Errors: `INVALID_CONFIG`.
    pub fn normalize(&self, given: &str) -> Result<String, Refusal> {
        self.set(&mut Settings::default(), given)
    }

    fn set(&self, to: &mut Settings, given: &str) -> Result<String, Refusal> {
        let invalid = |message| Refusal::field(ErrorCode::InvalidConfig, self.name, message);
        let int = |min, max| Kind::Int { min, max, minus_one: None };
        let (kind, unit) = match self.form {
            Form::Number(min, max, _) => (int(min, max), Unit::None),
            Form::Time(min, max, _) => {
                (int(min.as_millis() as i64, max.as_millis() as i64), Unit::Milliseconds)
            }
            Form::Flag(_) => (Kind::Bool, Unit::None),
            Form::Text(allowed, set) => {
                let wrong = || invalid(format!("{} must be {allowed}, not \"{}\"", self.name, echo(given)));
                let text = Some(given.trim()).filter(|text| text.len() <= MAX_VALUE_BYTES);
                return text.filter(|text| set(to, text).is_some()).map(str::to_owned).ok_or_else(wrong);
            }
        };
        let plain = number_with_unit(unit, given).map(|number| number.to_string());
        let value = kind.parse(self.name, unit, plain.as_deref().unwrap_or(given));
        let value = value.map_err(|error| invalid(error.to_string()))?;
        match (&self.form, &value) {
            (Form::Number(.., set), Value::Int(number)) => set(to, *number),
            (Form::Time(.., set), Value::Int(ms)) => set(to, Duration::from_millis(ms.unsigned_abs())),
            (Form::Flag(set), Value::Bool(flag)) => set(to, *flag),
            _ => {}
        }
        Ok(value.to_string())
    }
}

impl Settings {
    /// The settings of a queue on which `overrides` are set. A value that this version cannot read has no effect.
    pub fn of(overrides: &Overrides, is_from_kafka: bool) -> Settings {
        let mut settings = Settings::default();
        for key in &KEYS {
            if key.set(&mut settings, key.value(overrides, is_from_kafka)).is_err() {
                let _ = key.set(&mut settings, key.default);
            }
        }
        settings.keeps_uncopied = !is_from_kafka || settings.dead_letter_topic.is_some();
        settings
    }

    /// Checks that the job timeout is not too short.
    pub fn check_job_timeout(&self) -> Result<(), Refusal> {
        if self.job_timeout.is_none_or(|timeout| JOB_TIMEOUTS.contains(&timeout)) {
            return Ok(());
        }
        let message = format!("{JOB_TIMEOUT} must be 0, or at least 1000 ms; add a unit, as in 30s");
        Err(Refusal::field(ErrorCode::InvalidConfig, JOB_TIMEOUT, message))
    }

    /// The name of a setting in use that selects or orders records, if there is one. Older servers ignore these.
    pub fn selection_in_use(&self) -> Option<&'static str> {
        let all = [
            (FILTER, self.filter.is_some()),
            (PRIORITY, !self.priority.topics().is_empty()),
            (FAIR_BY, self.fair_by.is_some()),
        ];
        all.into_iter().find_map(|(name, is_used)| is_used.then_some(name))
    }

    /// How long a new lock lasts without a renewal, if its worker has asked for the duration `wanted`.
    pub fn first_lock(&self, wanted: Option<Duration>) -> Duration {
        let duration = wanted.unwrap_or(self.lock);
        self.job_timeout.map_or(duration, |timeout| duration.min(timeout + TIME_TO_CANCEL))
    }

    /// The pause after a record's delivery with this number has failed, without jitter.
    pub fn pause_after(&self, deliveries: u16) -> Duration {
        doubled(
            self.first_pause,
            self.longest_pause.max(self.first_pause),
            deliveries.saturating_sub(1).into(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_follow_the_protocol_of_the_creator() {
        assert!(KEYS.is_sorted_by_key(|key| key.name));
        for key in &KEYS {
            assert_eq!(key.normalize(key.default).as_deref(), Ok(key.default));
        }
        let [own, kafka] = [false, true].map(|is_from_kafka| Settings::of(&Overrides::new(), is_from_kafka));
        assert_eq!((own.start, own.is_read_committed, own.max_deliveries), (Start::Earliest, true, 5));
        assert_eq!((kafka.start, kafka.is_read_committed), (Start::Latest, false));
        assert_eq!([1, 2, 3, 100].map(|count| own.pause_after(count).as_secs()), [1, 2, 4, 600]);
    }

    #[test]
    fn values_may_have_units_and_errors_name_what_is_allowed() {
        let normalized = |name, value| Key::find(name).and_then(|key| key.normalize(value));
        assert_eq!(normalized(LOCK_DURATION, "2m").unwrap(), "120000");
        assert_eq!(normalized(ORDER_BY_KEY, " TRUE").unwrap(), "true");
        assert!(normalized(LOCK_DURATION, "10").unwrap_err().message.contains("from 1000 to 43200000"));
        assert!(normalized(START, "none").unwrap_err().message.contains("earliest, latest"));
        assert!(normalized("lock", "1").unwrap_err().message.contains(LOCK_DURATION));
    }

    #[test]
    fn a_start_can_be_any_duration() {
        for (given, millis) in
            [("2m", 120_000), ("1h30m", 5_400_000), ("PT1.5S", 1_500), ("P1W", 604_800_000)]
        {
            let given = format!("by_duration:{given}");
            let mut settings = Settings::default();
            assert_eq!(Key::find(START).unwrap().set(&mut settings, &given).unwrap(), given);
            assert_eq!(settings.start, Start::Within(Duration::from_millis(millis)));
        }
    }
}
