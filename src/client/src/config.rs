//! Settings of the client, and where and what to read.

use crate::Token;
use std::time::Duration;
use thalweg_tls::Tls;

/// Settings of a [`Client`](crate::Client). The name of Kafka's setting stands in parentheses.
///
/// ```
/// use std::time::Duration;
/// use thalweg_client::ClientConfig;
///
/// let config =
///     ClientConfig::new(["broker-1:9292"]).client_id("billing").request_timeout(Duration::from_secs(10));
/// ```
///
/// With encrypted connections, and a token for clusters that check access:
///
/// ```no_run
/// use thalweg_client::{ClientConfig, Tls, Token};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let config = ClientConfig::new(["broker-1:9292"])
///     .tls(Tls::new("/etc/thalweg/ca.crt")?)
///     .token(Token::from_file("/etc/thalweg/token")?);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ClientConfig {
    /// The first brokers to contact, each as `host:port`. They name the other brokers (`bootstrap.servers`).
    pub bootstrap: Vec<String>,
    /// Whether the client connects only to the [`bootstrap`](Self::bootstrap) addresses, and never to those that
    /// the brokers advertise. The broker there forwards the records of other leaders, which is slower. Use this
    /// behind a load balancer or a forwarded port. Default `false`.
    pub bootstrap_only: bool,
    /// The name of this program in the brokers' logs (`client.id`). Default `thalweg-client`.
    pub client_id: String,
    /// Time limit for [`Client::connect`](crate::Client::connect). It also limits each TCP connection to a
    /// broker, for which at most 3 s apply (`socket.connection.setup.timeout.ms`). Default 5 s.
    pub connect_timeout: Duration,
    /// Time limit for one call, retries included (`request.timeout.ms`). Default 30 s.
    pub request_timeout: Duration,
    /// The age at which cached metadata is fetched again (`metadata.max.age.ms`). Default 300 s.
    pub metadata_max_age: Duration,
    /// The pause before the first retry. Each further retry doubles the pause (`retry.backoff.ms`). Default
    /// 100 ms.
    pub retry_backoff: Duration,
    /// The longest pause before a retry (`retry.backoff.max.ms`). Default 1 s.
    pub retry_backoff_max: Duration,
    /// Certificates for encrypted connections (`security.protocol=SSL`). The addresses must contain the names
    /// that the brokers' certificates are for. Default `None`: connections are not encrypted.
    pub tls: Option<Tls>,
    /// Tells the brokers who the client is, if the cluster checks access (`sasl.jaas.config`). Default
    /// `None`.
    pub token: Option<Token>,
    /// Whether a token or password may be sent without [`tls`](Self::tls) to an address other than loopback.
    /// Default `false`: the client refuses such an address, also that of a broker that it discovers.
    pub allow_plaintext_credentials: bool,
    /// The rack or zone of this program (`client.rack`). Readers and consumers then use an in-sync replica in it, also
    /// if that is a follower. Default `None`: they read from the leaders.
    pub rack: Option<String>,
}

impl ClientConfig {
    /// The defaults, with the first brokers to contact as `host:port`.
    pub fn new(bootstrap: impl IntoIterator<Item = impl Into<String>>) -> ClientConfig {
        ClientConfig {
            bootstrap: bootstrap.into_iter().map(Into::into).collect(),
            bootstrap_only: false,
            client_id: "thalweg-client".to_owned(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            metadata_max_age: Duration::from_secs(300),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            tls: None,
            token: None,
            allow_plaintext_credentials: false,
            rack: None,
        }
    }

    /// Whether this is one of the bootstrap addresses.
    pub(crate) fn is_bootstrap(&self, endpoint: &str) -> bool {
        self.bootstrap.iter().any(|named| named == endpoint)
    }

    /// Whether the client may connect to this address.
    pub(crate) fn may_connect_to(&self, endpoint: &str) -> bool {
        !self.bootstrap_only || self.is_bootstrap(endpoint)
    }
}

/// The defaults, with the addresses `host:port`, separated by commas.
impl From<&str> for ClientConfig {
    fn from(bootstrap: &str) -> ClientConfig {
        ClientConfig::new(bootstrap.split(','))
    }
}

/// A position in a partition: where to start reading, or which offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The first offset that still exists.
    Earliest,
    /// The end: the last stable offset for a reader of committed records, and otherwise the high watermark.
    Latest,
    /// This offset.
    Offset(thalweg_types::Offset),
    /// The first record whose timestamp is this time or later. The end if there is no such record. A time that can
    /// only be meant as seconds is refused.
    Timestamp(thalweg_types::Timestamp),
}

/// Which records a reader or consumer gets (`isolation.level`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All records below the high watermark, also those of open and aborted transactions.
    ReadUncommitted,
    /// No records of open or aborted transactions. An open transaction also holds back the later records of
    /// its partition.
    #[default]
    ReadCommitted,
}

impl From<Isolation> for crate::proto::IsolationLevel {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadUncommitted => Self::ReadUncommitted,
            Isolation::ReadCommitted => Self::ReadCommitted,
        }
    }
}

crate::setters::setters!(ClientConfig {
    bootstrap_only: bool,
    text client_id,
    connect_timeout: Duration,
    request_timeout: Duration,
    metadata_max_age: Duration,
    retry_backoff: Duration,
    retry_backoff_max: Duration,
    some tls: Tls,
    some token: Token,
    allow_plaintext_credentials: bool,
    some text rack,
});
