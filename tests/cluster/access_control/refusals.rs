//! Crosses each front end with each kind of refusal, and checks the caller's error, the metrics and the log.

mod clients;

use super::Secured;
use crate::harness::{free_ports, within};
use crate::http::Web;
use crate::metrics::{get, sum_of};
use serde_json::Value;

/// A way to write a record.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Front {
    Grpc,
    GrpcWithoutAcks,
    Stream,
    StreamWithoutAcks,
    Kafka,
    KafkaWithoutAcks,
    Http,
    GrpcWeb,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Refusal {
    NoCredential,
    NoRight,
    UnknownTopic,
    InvalidRecord,
    LargeRecord,
    LargeRequest,
    Undecodable,
    UnknownMethod,
}

/// The columns of [`REFUSALS`], with the labels `protocol` and `operation`.
const FRONTS: [(Front, &str, &str); 8] = [
    (Front::Grpc, "grpc", "Produce"),
    (Front::GrpcWithoutAcks, "grpc", "Produce"),
    (Front::Stream, "grpc", "ProduceStream"),
    (Front::StreamWithoutAcks, "grpc", "ProduceStream"),
    (Front::Kafka, "kafka", "Produce"),
    (Front::KafkaWithoutAcks, "kafka", "Produce"),
    (Front::Http, "http", "Produce"),
    (Front::GrpcWeb, "http", "Produce"),
];

/// Each refusal, its label `code`, and what the caller of each front end sees: a gRPC status, an ack with that
/// code, one of Kafka's codes, the end of the connection, or an HTTP status.
#[rustfmt::skip]
const REFUSALS: [(Refusal, &str, [&str; 8]); 8] = [
    (Refusal::NoCredential,  "UNAUTHENTICATED",   ["16", "16", "16",  "16", "closed", "closed", "401", "16"]),
    (Refusal::NoRight,       "PERMISSION_DENIED", ["7",  "7",  "ack", "0",  "29",     "closed", "403", "7"]),
    (Refusal::UnknownTopic,  "UNKNOWN_TOPIC",     ["5",  "0",  "ack", "0",  "3",      "closed", "404", "5"]),
    (Refusal::InvalidRecord, "INVALID_RECORD",    ["3",  "0",  "ack", "0",  "87",     "closed", "400", "3"]),
    (Refusal::LargeRecord,   "MESSAGE_TOO_LARGE", ["3",  "0",  "ack", "0",  "10",     "closed", "413", "3"]),
    (Refusal::LargeRequest,  "MESSAGE_TOO_LARGE", ["3",  "3",  "3",   "3",  "closed", "closed", "413", "3"]),
    (Refusal::Undecodable,   "INVALID_REQUEST",   ["13", "13", "13",  "13", "closed", "closed", "400", "13"]),
    (Refusal::UnknownMethod, "UNSUPPORTED",       ["12", "12", "12",  "12", "closed", "closed", "405", "12"]),
];

/// A request that is not a write of records.
#[derive(Debug, Clone, Copy)]
enum Other {
    /// A call that ends with OK, and has an item with an error.
    GrpcItem,
    FetchStream,
    KafkaFetch,
    KafkaCommit,
    KafkaLogin,
    /// The request's line and a header.
    Http(&'static str, &'static str),
}

/// Each request, what its caller sees, and the labels `protocol`, `operation` and `code`.
#[rustfmt::skip]
const OTHERS: [(Other, &str, [&str; 3]); 9] = [
    (Other::GrpcItem, "0", ["grpc", "Fetch", "UNKNOWN_TOPIC"]),
    (Other::FetchStream, "PERMISSION_DENIED", ["grpc", "FetchStream", "PERMISSION_DENIED"]),
    (Other::KafkaFetch, "1", ["kafka", "Fetch", "OFFSET_OUT_OF_RANGE"]),
    (Other::KafkaCommit, "30", ["kafka", "OffsetCommit", "PERMISSION_DENIED"]),
    (Other::KafkaLogin, "58", ["kafka", "SaslAuthenticate", "UNAUTHENTICATED"]),
    (Other::Http("GET /topics/missing/records", "a: b"), "404", ["http", "Tail", "UNKNOWN_TOPIC"]),
    (Other::Http("GET /topics", "origin: https://a.example"), "403", ["http", "ListTopics", "PERMISSION_DENIED"]),
    (Other::Http("POST /subjects/s/versions", "a: b"), "400", ["http", "RegisterSchema", "INVALID_REQUEST"]),
    (Other::Http("DELETE /subjects/s", "a: b"), "403", ["http", "DeleteSchemaVersions", "PERMISSION_DENIED"]),
];

/// The server, and the token of the user `ann`.
struct Server {
    secured: Secured,
    web: Web,
    metrics: String,
    token: String,
}

impl Server {
    fn start() -> Server {
        let web = Web::free();
        let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
        let secured = Secured::start(&[
            ("THALWEG_HTTP_LISTEN", &web.0),
            ("THALWEG_METRICS_LISTEN", &metrics),
            ("THALWEG_LOG_FORMAT", "json"),
            ("THALWEG_LOG_LEVEL", "info,thalweg_broker::requests=debug"),
        ]);
        secured.admin(&["topic", "create", "small", "hidden", "--config", "max.message.bytes=1000"]);
        secured.admin(&["topic", "create", "strict", "--config", "value.schema.validation=id"]);
        let token = secured.user("ann");
        secured.admin(&["acl", "add", "ann", "read,write", "small", "strict", "missing"]);
        Server { secured, web, metrics, token }
    }

    /// The log's lines about failed requests.
    fn lines(&self) -> Vec<Value> {
        let log = String::from_utf8(self.secured.dev.log()).unwrap();
        assert!(!log.contains(clients::VALUE) && !log.contains(&self.token), "{log}");
        log.lines()
            .filter(|line| line.contains("a request has failed"))
            .flat_map(serde_json::from_str)
            .collect()
    }

    /// The numbers of all errors, of those with these labels, of their outcome, and of their log lines.
    fn counts(&self, [protocol, operation, code]: [&str; 3]) -> [u64; 4] {
        let labels = [("protocol", protocol), ("operation", operation), ("code", code)];
        let outcome =
            if matches!(code, "UNAUTHENTICATED" | "PERMISSION_DENIED") { "denied" } else { "refused" };
        let has_labels = |line: &Value| labels.iter().all(|(name, value)| line[name] == *value);
        let scraped = get(&self.metrics);
        [
            sum_of(&scraped, "thalweg_request_errors_total", &[]),
            sum_of(&scraped, "thalweg_request_errors_total", &labels),
            sum_of(&scraped, "thalweg_request_outcomes_total", &[labels[0], ("outcome", outcome)]),
            self.lines().into_iter().filter(has_labels).count() as u64,
        ]
    }

    /// Sends a request that must count once with these labels. Returns what is wrong.
    async fn check(
        &self,
        case: String,
        request: impl Future<Output = String>,
        expected: &str,
        labels: [&str; 3],
    ) -> Option<String> {
        let before = self.counts(labels);
        let seen = within(&case, request).await;
        let after = self.counts(labels);
        if seen == expected && after == before.map(|count| count + 1) {
            return None;
        }
        let last = self.lines().pop().unwrap_or_default();
        Some(format!("{case}: the caller sees {seen}, the counts go from {before:?} to {after:?}; {last}"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_refusal_reaches_the_caller_the_metrics_and_the_log() {
    let server = Server::start();
    let mut wrong = Vec::new();
    for (refusal, code, answers) in REFUSALS {
        for ((front, protocol, operation), answer) in FRONTS.into_iter().zip(answers) {
            let labels = match (front, refusal) {
                (Front::Http, Refusal::UnknownMethod) => [protocol, "other", "INVALID_REQUEST"],
                (_, Refusal::UnknownMethod) if protocol != "kafka" => [protocol, "other", code],
                (Front::StreamWithoutAcks, _) if answer == "0" => [protocol, "Produce", code],
                _ => [protocol, operation, code],
            };
            let expected = if answer == "ack" { code } else { answer };
            let case = format!("{front:?} {refusal:?}");
            wrong.extend(server.check(case, server.write(front, refusal), expected, labels).await);
        }
    }
    for (request, expected, labels) in OTHERS {
        wrong.extend(server.check(format!("{request:?}"), server.send(request), expected, labels).await);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    let lines = server.lines();
    for protocol in ["grpc", "kafka", "http"] {
        let is_meant = |line: &&Value| line["protocol"] == protocol && line["code"] == "UNKNOWN_TOPIC";
        let first = lines.iter().find(is_meant).unwrap();
        assert_eq!(first["level"], "WARN", "{first}");
        assert_eq!(first["principal"], "user:ann", "{first}");
        assert_eq!(first["remote"], "127.0.0.1", "{first}");
    }
    assert!(lines.iter().any(|line| line["level"] == "DEBUG"), "a repeated failure is no warning");
}
