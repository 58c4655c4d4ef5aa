//! The names in certificates decide whom a client trusts, and which rights it has.

use super::Secured;
use super::authority::Authority;
use crate::harness::{Certificates, Cli, Output};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{Certificate, KeyPair, SanType};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

/// The first byte of a connection with TLS.
const TLS_HANDSHAKE: u8 = 0x16;

/// The `authorization` header of each call that a server has received.
type Received = Arc<Mutex<Vec<Option<http::HeaderValue>>>>;

/// Refuses the calls of one connection, and notes their credentials.
async fn note_calls(connection: impl AsyncRead + AsyncWrite + Unpin, received: Received) {
    let refuse = hyper::service::service_fn(move |request: http::Request<Incoming>| {
        received.lock().unwrap().push(request.headers().get("authorization").cloned());
        let answer = http::Response::builder().header("content-type", "application/grpc");
        let answer = answer.header("grpc-status", "7").body(Empty::<Bytes>::new()).unwrap();
        std::future::ready(Ok::<_, Infallible>(answer))
    });
    drop(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(connection), refuse).await);
}

/// Runs a command with a token against a server on 127.0.0.1 that shows this certificate, and also accepts
/// calls without TLS. Returns what the server has received.
fn call_server_with(
    files: &Certificates,
    (certificate, key): (Certificate, KeyPair),
) -> (Output, Vec<Option<http::HeaderValue>>) {
    let mut config = ServerConfig::builder_with_provider(Arc::new(thalweg_tls::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap())
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let (tls, received) = (TlsAcceptor::from(Arc::new(config)), Received::default());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (address, noted) = (listener.local_addr().unwrap().to_string(), Arc::clone(&received));
    runtime.spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let (tls, noted) = (tls.clone(), Arc::clone(&noted));
            tokio::spawn(async move {
                let mut first = [0];
                if connection.peek(&mut first).await.is_ok() && first != [TLS_HANDSHAKE] {
                    note_calls(connection, noted).await;
                } else if let Ok(connection) = tls.accept(connection).await {
                    note_calls(connection, noted).await;
                }
            });
        }
    });
    let (ca, token) = (files.path("ca.crt"), files.path("token"));
    std::fs::write(&token, "the-token").unwrap();
    let connect = ["--bootstrap", &address, "--tls-ca-file", &ca, "--token-file", &token];
    let output = Cli::new(&["topic", "list"]).args(connect).run();
    let received = received.lock().unwrap().clone();
    (output, received)
}

/// Bug s14: credentials were sent before the host name was checked.
#[test]
#[ignore = "slow"]
fn s14_no_token_is_sent_to_a_server_with_another_name() {
    let files = Certificates::new();
    let authority = Authority::trusted_by(&files);
    let call = |name: SanType| call_server_with(&files, authority.issue(vec![name], ServerAuth));

    let (output, received) = call(SanType::IpAddress([127, 0, 0, 1].into()));
    assert_eq!(received.first(), Some(&Some("Bearer the-token".parse().unwrap())), "{}", output.stderr);

    let longer = SanType::DnsName("127.0.0.1.example.com".try_into().unwrap());
    for other in [longer, SanType::IpAddress([127, 0, 0, 10].into())] {
        let (output, received) = call(other);
        assert!(received.is_empty(), "{received:?}");
        output.refused(&["is not accepted"]);
    }
}

/// Bug s14: odd names in certificates were mapped to another user.
#[test]
fn s14_a_spiffe_certificate_has_the_rights_of_its_whole_id() {
    const ID: &str = "spiffe://example.com/ns/shop/billing";
    let files = Certificates::new();
    let authority = Authority::trusted_by(&files);
    let secured = Secured::start_with_tls(&files);
    secured.admin(&["topic", "create", "events", "secrets", "--partitions", "1"]);
    secured.admin(&["acl", "add", ID, "write", "events"]);
    secured.admin(&["acl", "add", "cert:billing", "write", "secrets"]);
    let run = |ids: &[&str], args: &[&str]| {
        let mut names = vec![SanType::DnsName("billing".try_into().unwrap())];
        names.extend(ids.iter().map(|id| SanType::URI((*id).try_into().unwrap())));
        let (certificate, key) = authority.issue(names, ClientAuth);
        let (cert_file, key_file) = (files.path("client.crt"), files.path("client.key"));
        std::fs::write(&cert_file, certificate.pem()).unwrap();
        std::fs::write(&key_file, key.serialize_pem()).unwrap();
        secured
            .cli(args)
            .args(["--tls-cert-file", &cert_file, "--tls-key-file", &key_file])
            .input("one\n")
            .run()
    };

    assert_eq!(run(&[ID], &["token", "whoami"]).ok().text(), format!("{ID}\n"));
    run(&[ID], &["produce", "events"]).ok();
    // The DNS name counts only without an id.
    run(&[ID], &["produce", "secrets"]).refused(&[&format!("{ID} has no right to")]);
    run(&[], &["produce", "secrets"]).ok();
    for other in
        [&format!("{ID}/more"), "spiffe://example.com/ns/shop", "spiffe://example.org/ns/shop/billing"]
    {
        run(&[other], &["produce", "events"]).refused(&[&format!("{other} has no right to")]);
    }
    run(&[ID, "spiffe://example.com/other"], &["produce", "events"]).refused(&["several SPIFFE ids"]);
}
