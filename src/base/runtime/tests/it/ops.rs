//! Tests of the operations port, as a scraper, a probe and an operator use it.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use thalweg_runtime::observe::{
    Family, LogFilterAccess, MetricSource, OpsPort, ProcessSource, Registry, Samples,
};
use thalweg_runtime::{Dialer, LogFormat, LogHandle, ServerTls, Shutdown, init_logging};
use thalweg_tls::Tls;
use thalweg_tls::tokio_rustls::TlsConnector;
use thalweg_tls::tokio_rustls::rustls::pki_types::CertificateDer;
use thalweg_tls::tokio_rustls::rustls::pki_types::pem::PemObject;
use thalweg_tls::tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::certificates::Certificate;

/// The log of the process, which can be installed only once.
static LOG: LazyLock<LogHandle> = LazyLock::new(|| init_logging(LogFormat::Text, "warn").unwrap());

static THINGS: Family = Family::gauge("thalweg_things", "Things.", &["name"]);

struct Things;

impl MetricSource for Things {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&THINGS, &["a"], 7);
    }
}

async fn say(to: SocketAddr, request: &str) -> String {
    say_on(TcpStream::connect(to).await.unwrap(), request).await
}

async fn say_on(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

async fn get(to: SocketAddr, path: &str) -> String {
    say(to, &format!("GET {path} HTTP/1.1\r\nhost: here\r\nconnection: close\r\n\r\n")).await
}

/// Gets `/metrics` over TLS and HTTP/1.1, with or without the protocol's name in the handshake.
async fn get_encrypted(to: SocketAddr, certificate: &Certificate, names_protocol: bool) -> String {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificate.cert()).unwrap()).unwrap();
    let mut config = ClientConfig::builder_with_provider(Arc::new(thalweg_tls::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    if names_protocol {
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
    }
    let socket = TcpStream::connect(to).await.unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let stream = connector.connect("localhost".try_into().unwrap(), socket).await.unwrap();
    say_on(stream, "GET /metrics HTTP/1.1\r\nhost: here\r\nconnection: close\r\n\r\n").await
}

async fn is_live(channel: Channel) -> Result<bool, tonic::Status> {
    let request = HealthCheckRequest { service: "thalweg.live".to_owned() };
    let answer = HealthClient::new(channel).check(request).await?;
    Ok(answer.into_inner().status() == ServingStatus::Serving)
}

async fn put(to: SocketAddr, path: &str, body: &str) -> String {
    let length = body.len();
    say(
        to,
        &format!(
            "PUT {path} HTTP/1.1\r\nhost: here\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        ),
    )
    .await
}

fn log() -> (LogHandle, LogFilterAccess) {
    (LOG.clone(), LogFilterAccess::ThisMachine)
}

#[tokio::test]
async fn metrics_health_and_the_log_filter_share_a_port() {
    let registry = Registry::new();
    registry.add_process(Arc::new(ProcessSource { version: "1.2.3" }));
    registry.add("broker", 3, Arc::new(Things));
    let shutdown = Shutdown::new();
    let port =
        OpsPort::open("127.0.0.1:0".parse().unwrap(), None, registry, log(), shutdown.clone()).unwrap();
    let at = port.address();

    let metrics = get(at, "/metrics").await;
    assert!(metrics.starts_with("HTTP/1.1 200 OK\r\n"), "{metrics}");
    assert!(metrics.contains("content-type: text/plain; version=0.0.4; charset=utf-8\r\n"), "{metrics}");
    assert!(metrics.contains("thalweg_things{service=\"broker\",node=\"3\",name=\"a\"} 7\n"), "{metrics}");
    assert!(metrics.contains("thalweg_build_info{version=\"1.2.3\"} 1\n"), "{metrics}");
    assert!(get(at, "/secrets").await.starts_with("HTTP/1.1 404 "));

    let channel = tonic::transport::Endpoint::new(format!("http://{at}")).unwrap().connect_lazy();
    let mut probe = HealthClient::new(channel);
    let mut health = async |name: &str| {
        let answer = probe.check(HealthCheckRequest { service: name.to_owned() }).await;
        answer.map(|answer| answer.into_inner().status()).map_err(|status| status.code())
    };
    assert_eq!(health("").await, Ok(ServingStatus::NotServing));
    assert_eq!(health("thalweg.live").await, Ok(ServingStatus::Serving));
    assert_eq!(health("thalweg.broker").await, Err(tonic::Code::NotFound));
    port.set_ready(true, &["thalweg.broker"]).await;
    assert_eq!(health("").await, Ok(ServingStatus::Serving));
    assert_eq!(health("thalweg.broker").await, Ok(ServingStatus::Serving));

    assert!(get(at, "/log-filter").await.ends_with("\r\n\r\nwarn\n"));
    assert!(put(at, "/log-filter", "=,=").await.starts_with("HTTP/1.1 400 "));
    assert!(put(at, "/log-filter", &"x".repeat(5_000)).await.starts_with("HTTP/1.1 400 "));
    assert!(put(at, "/log-filter", "error\n").await.ends_with("\r\n\r\nerror\n"));
    shutdown.trigger();
}

#[tokio::test]
async fn metrics_and_health_are_served_over_tls() {
    let certificate = Certificate::new();
    let client = Tls::new(certificate.cert()).unwrap();
    for (tls, accepts_plaintext) in [
        (ServerTls::required(certificate.server()), false),
        (ServerTls::permissive(certificate.server()), true),
    ] {
        let registry = Registry::new();
        registry.add("broker", 3, Arc::new(Things));
        let (listen, shutdown) = ("127.0.0.1:0".parse().unwrap(), Shutdown::new());
        let port =
            OpsPort::open(listen, Some(tls.metrics_port()), registry, log(), shutdown.clone()).unwrap();
        let at = port.address();
        for names_protocol in [true, false] {
            let metrics = get_encrypted(at, &certificate, names_protocol).await;
            assert!(
                metrics.starts_with("HTTP/1.1 200 OK\r\n") && metrics.contains("thalweg_things"),
                "{metrics}"
            );
        }
        let encrypted = Dialer::tcp().with_tls(Some(client.clone())).channel(&at.to_string()).unwrap();
        assert!(is_live(encrypted).await.unwrap());

        let plaintext = get(at, "/metrics").await;
        let health = is_live(Endpoint::new(format!("http://{at}")).unwrap().connect_lazy()).await;
        if accepts_plaintext {
            assert!(plaintext.contains("thalweg_things"), "{plaintext}");
            assert!(health.unwrap());
        } else {
            assert!(plaintext.starts_with("HTTP/1.1 400 "), "{plaintext}");
            assert!(
                plaintext.contains("requires TLS") && !plaintext.contains("thalweg_things"),
                "{plaintext}"
            );
            let refused = health.unwrap_err();
            assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
            assert!(refused.message().contains("requires TLS"), "{refused}");
        }
        shutdown.trigger();
    }
}
