//! The security warnings of `cluster health`: unsafe settings, certificates that end soon, identity providers
//! that do not answer, and deny rules without effect.

use crate::config::BrokerConfig;
use arc_swap::ArcSwap;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use thalweg_partition::Engine;
use thalweg_runtime::tls::Expiry;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// How often the certificates of controllers and coordinators are looked at.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time limit for one look.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The source of one broker's security warnings.
pub struct SecurityWarnings {
    config: Arc<BrokerConfig>,
    engine: Arc<Engine>,
    /// The expiry times of the certificates of controllers and coordinators. Other brokers report their own.
    other_certificates: ArcSwap<Vec<Expiry>>,
}

impl SecurityWarnings {
    /// Starts no task.
    pub fn new(config: Arc<BrokerConfig>, engine: Arc<Engine>) -> SecurityWarnings {
        SecurityWarnings { config, engine, other_certificates: ArcSwap::default() }
    }

    /// The warnings of this broker, one sentence each.
    pub fn of_broker(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.config.security_warnings().into_iter().map(str::to_owned).collect();
        let now = SystemTime::now();
        let me = self.config.node_id;
        let own =
            self.config.tls.iter().flat_map(|tls| tls.client().expiries()).filter_map(|own| own.warning(now));
        let providers = self.config.access.oidc.iter().flat_map(|providers| providers.problems());
        let providers =
            providers.map(|problem| format!("the keys of an identity provider cannot be fetched: {problem}"));
        warnings.extend(own.chain(providers).map(|warning| format!("broker {me}: {warning}")));
        warnings
    }

    /// The warnings about the certificates of controllers and coordinators.
    pub fn of_other_servers(&self) -> Vec<String> {
        self.other_certificates.load().iter().filter_map(|other| other.warning(SystemTime::now())).collect()
    }

    /// The warning about stored deny rules that protect nothing. It names the first one.
    pub fn of_rules(&self) -> Option<String> {
        let image = self.engine.metadata.snapshot();
        let denials = image.access().rules().iter().filter(|rule| rule.deny);
        let mut ineffective = denials.filter_map(|rule| Some((rule.why_ineffective()?, rule)));
        let (why, first) = ineffective.next()?;
        let count = 1 + ineffective.count();
        Some(format!("deny rules without effect: {count}. Replace `{first}`: {why}"))
    }

    /// Connects to each controller and coordinator from time to time, to see its present certificate.
    pub async fn watch_certificates(self: Arc<Self>) {
        let watching = async {
            let Some(tls) = self.config.tls.as_ref().map(|tls| tls.client()) else {
                return std::future::pending().await;
            };
            loop {
                let image = self.engine.metadata.snapshot();
                let controllers = image
                    .controllers()
                    .map(|(id, endpoint)| (format!("controller {id}"), endpoint.to_string()));
                let coordinators = image.coordinators().filter(|one| !one.fenced);
                let coordinators =
                    coordinators.map(|one| (format!("coordinator {}", one.id), one.endpoint.to_string()));
                let servers: Vec<_> = controllers.chain(coordinators).collect();
                drop(image);
                let look = async |(name, address): (String, String)| {
                    let what = format!("the certificate of {name}");
                    let seen = timeout(
                        CHECK_TIMEOUT,
                        tls.expiry_of(&address, &what, || TcpStream::connect(&address)),
                    )
                    .await;
                    // Other checks report a server that cannot be reached.
                    seen.ok()?.ok()?
                };
                let seen = join_all(servers.into_iter().map(look)).await.into_iter().flatten().collect();
                self.other_certificates.store(Arc::new(seen));
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = watching => {}
            () = self.engine.shutdown.triggered() => {}
        }
    }
}
