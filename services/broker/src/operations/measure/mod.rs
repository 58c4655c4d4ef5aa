//! The rate, the errors and the duration of requests, for all front ends.
//!
//! A front end begins a [`Measurement`] when a request arrives, and ends it with the error that the client gets.
//! So a request counts once, whether it becomes several operations or is refused before the first. Calls of other
//! servers do not count.

mod log;
mod outcome;
mod series;

pub use outcome::{worst, worst_item};
pub(crate) use series::{DURATION, ERRORS, OUTCOMES, REQUESTS};

use crate::access::{Access, Protocol};
use outcome::Outcome;
use series::Series;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use thalweg_proto::ApiError;
use thalweg_runtime::methods::MethodTable;
use thalweg_runtime::observe::{MetricSource, Samples};
use thalweg_types::access::Principal;
use tokio::time::Instant;

/// Stands for all unknown operations, so that a client cannot add series.
const OTHER: &str = "other";

/// The names of the public gRPC methods.
static METHODS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut table = MethodTable::default();
    table.add_descriptors(thalweg_proto::FILE_DESCRIPTOR_SET).expect("the descriptors are generated");
    let public = table.iter().filter_map(|(path, _)| path.strip_prefix("/thalweg.v1.")?.split_once('/'));
    public.map(|(_, method)| method.to_owned()).collect()
});

/// The series of one protocol, by operation.
type ByOperation = BTreeMap<&'static str, Arc<Series>>;

/// The counters of all requests to one broker. A request that succeeds takes no lock.
#[derive(Debug)]
pub struct Requests {
    grpc: ByOperation,
    http: ByOperation,
    kafka: ByOperation,
}

impl Default for Requests {
    fn default() -> Requests {
        let methods = || METHODS.iter().map(String::as_str);
        Requests {
            grpc: by_operation("grpc", methods()),
            http: by_operation("http", methods()),
            kafka: by_operation("kafka", thalweg_kafka::APIS.iter().map(|api| api.name())),
        }
    }
}

fn by_operation(protocol: &'static str, operations: impl Iterator<Item = &'static str>) -> ByOperation {
    operations.chain([OTHER]).map(|name| (name, Arc::new(Series::new(protocol, name)))).collect()
}

impl Requests {
    /// Begins to measure a request from this address. `operation` may be any text.
    pub fn begin(&self, protocol: Protocol, operation: Option<&str>, remote: Option<IpAddr>) -> Measurement {
        Measurement {
            meter: self.meter(protocol, operation, remote),
            begun: Instant::now(),
            has_ended: AtomicBool::new(false),
        }
    }

    /// A meter for the messages of a stream.
    pub(super) fn meter(&self, protocol: Protocol, operation: Option<&str>, remote: Option<IpAddr>) -> Meter {
        let all = match protocol {
            Protocol::Grpc => &self.grpc,
            Protocol::Http => &self.http,
            Protocol::Kafka => &self.kafka,
        };
        let series = operation.and_then(|name| all.get(name)).unwrap_or_else(|| &all[OTHER]);
        Meter { series: Arc::clone(series), remote, principal: OnceLock::new() }
    }
}

impl MetricSource for Requests {
    fn collect(&self, samples: &mut Samples<'_>) {
        let all = [&self.grpc, &self.http, &self.kafka].into_iter().flat_map(BTreeMap::values);
        series::report(all.map(Arc::as_ref), samples);
    }
}

/// Counts the requests of one client for one operation.
#[derive(Debug, Clone)]
pub(super) struct Meter {
    series: Arc<Series>,
    remote: Option<IpAddr>,
    principal: OnceLock<Principal>,
}

impl Meter {
    /// Notes who the client is, for the log.
    pub(super) fn identify(&self, access: &Access) {
        if let Some(principal) = access.principal() {
            self.principal.get_or_init(|| principal.clone());
        }
    }

    /// Counts a request that has ended, and its duration if its beginning is known.
    pub(super) fn count(&self, begun: Option<Instant>, error: Option<&ApiError>) {
        self.series.count_request(begun.map(|begun| begun.elapsed()));
        match error {
            Some(error) => self.count_failure(error, Outcome::of(error.code)),
            None => self.series.count_outcome(Outcome::Ok),
        }
    }

    /// Counts and logs the refusal of a write without acks. The request is counted already.
    pub(super) fn count_dropped_write(&self, error: &ApiError) {
        self.count_failure(error, Outcome::without_acks(error.code));
    }

    fn count_failure(&self, error: &ApiError, outcome: Outcome) {
        self.series.count_outcome(outcome);
        log::failure(self, error, outcome, self.series.count_error(error.code));
    }
}

/// One request. If it is dropped before its end, the client has given up.
#[derive(Debug)]
pub struct Measurement {
    meter: Meter,
    begun: Instant,
    has_ended: AtomicBool,
}

impl Measurement {
    /// Notes who the client is, for the log.
    pub fn identify(&self, access: &Access) {
        self.meter.identify(access);
    }

    /// Counts the request with the error that its client gets, if any. Further calls have no effect.
    pub fn end(&self, error: Option<&ApiError>) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.meter.count(Some(self.begun), error);
        }
    }

    /// Like [`end`](Self::end), for a refused write without acks.
    pub fn end_dropped_write(&self, error: &ApiError) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.meter.series.count_request(Some(self.begun.elapsed()));
            self.meter.count_dropped_write(error);
        }
    }

    /// Counts the error that ends a stream. If the stream was counted as opened, the error is its last message.
    pub fn end_stream(&self, error: &ApiError) {
        self.has_ended.store(true, Ordering::Relaxed);
        self.meter.count(None, Some(error));
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        if !*self.has_ended.get_mut() {
            self.meter.series.count_request(Some(self.begun.elapsed()));
            self.meter.series.count_outcome(Outcome::Cancelled);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_runtime::observe::{Family, Registry, Value};
    use thalweg_types::ErrorCode;

    /// The labels and the value of each series of a counter.
    fn series(requests: &Arc<Requests>, family: &Family) -> Vec<String> {
        let registry = Registry::new();
        registry.add_process(requests.clone());
        let mut lines = Vec::new();
        for point in &registry.gather()[family.name].1 {
            let Value::Number(number) = point.value else { panic!("a counter") };
            let labels = Vec::from_iter(point.labels.iter().map(|(_, value)| value.as_str()));
            lines.push(format!("{} {number}", labels.join(" ")));
        }
        lines
    }

    #[test]
    fn a_request_counts_once_in_a_series_that_alerts_know_already() {
        let requests = Arc::new(Requests::default());
        let before = series(&requests, &OUTCOMES);
        let write = requests.begin(Protocol::Kafka, Some("Produce"), None);
        write.end(Some(&ApiError::new(ErrorCode::StorageError, "full")));
        write.end(None);
        drop(write);
        drop(requests.begin(Protocol::Grpc, Some("Poll"), None));
        let mut after = series(&requests, &OUTCOMES);
        assert_eq!(after.len(), before.len());
        after.retain(|line| !before.contains(line));
        assert_eq!(after, ["grpc read cancelled 1", "kafka write failed 1"]);
    }

    #[test]
    fn a_write_that_no_client_can_safely_repeat_has_failed() {
        let requests = Arc::new(Requests::default());
        let moved = ApiError::new(ErrorCode::NotLeader, "moved");
        requests.begin(Protocol::Kafka, Some("Produce"), None).end_dropped_write(&moved);
        requests.begin(Protocol::Http, Some("Produce"), None).end(Some(&moved));
        requests.begin(Protocol::Grpc, Some("Produce"), None).end(Some(&moved.with_others_written()));
        let mut counted = series(&requests, &OUTCOMES);
        counted.retain(|line| !line.ends_with(" 0"));
        assert_eq!(counted, ["grpc write failed 1", "http write retry 1", "kafka write failed 1"]);
    }

    #[test]
    fn invented_operations_share_a_series() {
        let requests = Arc::new(Requests::default());
        for name in [Some("Invented"), Some("InventedToo"), None] {
            requests.begin(Protocol::Http, name, None).end(None);
        }
        let mut counted = series(&requests, &REQUESTS);
        counted.retain(|line| !line.ends_with(" 0"));
        assert_eq!(counted, ["http other 3"]);
    }
}
