//! The settings of a broker that its logs and features need.

use std::time::Duration;
use thalweg_types::BrokerId;
use thalweg_types::config::catalogue::MAX_MESSAGE_BYTES;
use tokio::time::Instant;

/// The part of a broker's configuration that concerns reads and writes.
#[derive(Debug, Clone)]
pub struct LogsConfig {
    /// The broker's id.
    pub node_id: BrokerId,
    /// The broker's rack or zone.
    pub rack: Option<String>,
    /// The limits on what callers may ask for.
    pub limits: BrokerLimits,
    /// Intervals and timeouts.
    pub intervals: Intervals,
}

impl LogsConfig {
    /// The deadline of a call, or the end of `metadata_wait` if that is earlier.
    pub(crate) fn until(&self, deadline: Option<Instant>) -> Instant {
        let latest = Instant::now() + self.intervals.metadata_wait;
        deadline.map_or(latest, |deadline| latest.min(deadline))
    }
}

/// The intervals and timeouts of reads and writes.
#[derive(Debug, Clone, Copy)]
pub struct Intervals {
    /// The timeout of a call to a controller.
    pub controller_call: Duration,
    /// How long a shutdown waits for the acks of appended requests.
    pub answer_grace: Duration,
    /// How long the markers of a transaction may wait for the records of the producer's next one.
    pub marker_delay: Duration,
    /// How long a call without a deadline waits for a metadata change to reach this broker.
    pub metadata_wait: Duration,
}

/// The default of [`BrokerLimits::fetch_sessions_bytes`].
pub const DEFAULT_FETCH_SESSIONS_BYTES: usize = 128 << 20;

/// The largest message that the broker reads, in bytes: the largest batch that a topic can allow, and the
/// fields around it.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = MAX_MESSAGE_BYTES as usize + 64 * 1024;
/// The largest message without records that the broker reads, in bytes.
const MAX_CONTROL_REQUEST_BYTES: usize = 8 * 1024 * 1024 + 64 * 1024;
/// The most bytes of produce requests that are appended and not yet acknowledged, over all connections.
pub const DEFAULT_IN_FLIGHT_BYTES: usize = 128 * 1024 * 1024;
/// The most bytes of incomplete requests, over all connections.
pub const DEFAULT_HALF_RECEIVED_BYTES: usize = 64 * 1024 * 1024;
/// The most bytes in flight on one produce stream.
pub const DEFAULT_STREAM_IN_FLIGHT_BYTES: usize = 16 * 1024 * 1024;
/// The most requests on one produce stream that are appended and not yet acknowledged.
pub const DEFAULT_STREAM_IN_FLIGHT_REQUESTS: usize = 4096;
/// The most bytes that one batch may have when it is decompressed.
pub const DEFAULT_MAX_INFLATED_BYTES: usize = 64 * 1024 * 1024;
/// The most bytes in the answer to one Fetch.
pub const DEFAULT_MAX_FETCH_BYTES: usize = 50 * 1024 * 1024;
/// The default of [`BrokerLimits::fetch_answers_bytes`].
pub const DEFAULT_FETCH_ANSWERS_BYTES: usize = 256 * 1024 * 1024;
/// How many bytes one Fetch reads from one partition if the request does not set a limit.
pub const DEFAULT_PARTITION_FETCH_BYTES: usize = 1024 * 1024;
/// The most bytes in one message of a FetchStream.
pub const DEFAULT_MAX_CHUNK_BYTES: usize = 8 * 1024 * 1024;

/// The limits on what callers may ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerLimits {
    /// The largest message that the broker reads, in bytes. It must be larger than the `max.message.bytes` of
    /// every topic.
    pub max_request_bytes: usize,
    /// The most bytes of produce requests in flight, over all connections. Beyond it, the broker stops
    /// reading produce streams and refuses unary calls with `THROTTLED`.
    pub in_flight_bytes: usize,
    /// The most bytes of incomplete requests, over all connections. Beyond it, the broker reads only
    /// one incomplete request at a time, and refuses those that take longer than 5 s with `THROTTLED`. Beyond
    /// twice this limit, it refuses all but small requests at once.
    pub half_received_bytes: usize,
    /// The most bytes of requests in flight on one produce stream. Beyond it, the broker stops reading the
    /// stream.
    pub stream_in_flight_bytes: usize,
    /// The most requests in flight on one produce stream. Beyond it, the broker stops reading the stream.
    pub stream_in_flight_requests: usize,
    /// The most bytes that one batch may have when it is decompressed. Larger batches are refused.
    pub max_inflated_bytes: usize,
    /// The most bytes in the answer to one Fetch.
    pub max_fetch_bytes: usize,
    /// The most bytes of all responses to clients, from the read until they are sent. Streams wait from three
    /// quarters of it on. Beyond it, unary responses carry less data or are refused with `THROTTLED`. Small
    /// responses about groups are never refused. Reads for other servers have a second budget of this size.
    pub fetch_answers_bytes: usize,
    /// The most bytes of all fetch sessions of Kafka's clients. One caller gets a quarter. Beyond it, clients
    /// fetch without a session.
    pub fetch_sessions_bytes: usize,
    /// The most bytes of all reads from the disks, until their readers take them. Beyond it, these reads
    /// wait. Reads from the page cache do not.
    pub disk_reads_bytes: usize,
    /// From this number of partitions on, the broker watches those of a member between its polls.
    pub min_watched_partitions: usize,
    /// How many bytes one Fetch reads from one partition if the request does not set a limit.
    pub partition_fetch_bytes: usize,
    /// The most bytes in one message of a FetchStream.
    pub max_chunk_bytes: usize,
}

impl Default for BrokerLimits {
    fn default() -> BrokerLimits {
        BrokerLimits {
            max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
            in_flight_bytes: DEFAULT_IN_FLIGHT_BYTES,
            half_received_bytes: DEFAULT_HALF_RECEIVED_BYTES,
            stream_in_flight_bytes: DEFAULT_STREAM_IN_FLIGHT_BYTES,
            stream_in_flight_requests: DEFAULT_STREAM_IN_FLIGHT_REQUESTS,
            max_inflated_bytes: DEFAULT_MAX_INFLATED_BYTES,
            max_fetch_bytes: DEFAULT_MAX_FETCH_BYTES,
            fetch_answers_bytes: DEFAULT_FETCH_ANSWERS_BYTES,
            fetch_sessions_bytes: DEFAULT_FETCH_SESSIONS_BYTES,
            disk_reads_bytes: 256 << 20,
            min_watched_partitions: 32,
            partition_fetch_bytes: DEFAULT_PARTITION_FETCH_BYTES,
            max_chunk_bytes: DEFAULT_MAX_CHUNK_BYTES,
        }
    }
}

impl BrokerLimits {
    /// The largest message without records that the broker reads, in bytes.
    pub fn max_control_request_bytes(&self) -> usize {
        self.max_request_bytes.min(MAX_CONTROL_REQUEST_BYTES)
    }

    /// The name of the first limit that is 0, although it must be positive.
    pub fn first_zero(&self) -> Option<&'static str> {
        let all = [
            ("limits.max_request_bytes", self.max_request_bytes),
            ("limits.in_flight_bytes", self.in_flight_bytes),
            ("limits.half_received_bytes", self.half_received_bytes),
            ("limits.stream_in_flight_bytes", self.stream_in_flight_bytes),
            ("limits.stream_in_flight_requests", self.stream_in_flight_requests),
            ("limits.max_inflated_bytes", self.max_inflated_bytes),
            ("limits.max_fetch_bytes", self.max_fetch_bytes),
            ("limits.fetch_answers_bytes", self.fetch_answers_bytes),
            ("limits.disk_reads_bytes", self.disk_reads_bytes),
            ("limits.partition_fetch_bytes", self.partition_fetch_bytes),
            ("limits.max_chunk_bytes", self.max_chunk_bytes),
        ];
        all.into_iter().find(|(_, value)| *value == 0).map(|(setting, _)| setting)
    }
}
