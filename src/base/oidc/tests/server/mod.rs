//! A small OpenID Connect provider on loopback. The tests in `tests/cluster` use it too.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

/// A key that signs tokens.
pub struct Key {
    id: String,
    pub pair: EcdsaKeyPair,
}

impl Key {
    pub fn new(id: &str) -> Key {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8.as_ref(), &random).unwrap();
        Key { id: id.to_owned(), pair }
    }

    pub fn public(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let text = |bytes| URL_SAFE_NO_PAD.encode(bytes);
        json!({"kty": "EC", "crv": "P-256", "alg": "ES256", "use": "sig", "kid": self.id, "x": text(x), "y": text(y)})
    }

    pub fn sign(&self, header: Value, claims: Value) -> String {
        let message = message(&header, &claims);
        let signature = self.pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    pub fn token(&self, claims: Value) -> String {
        self.sign(json!({"alg": "ES256", "typ": "JWT", "kid": self.id}), claims)
    }
}

pub fn message(header: &Value, claims: &Value) -> String {
    format!("{}.{}", URL_SAFE_NO_PAD.encode(header.to_string()), URL_SAFE_NO_PAD.encode(claims.to_string()))
}

pub fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

/// The provider's server.
pub struct Server {
    address: std::net::SocketAddr,
    pub keys: Arc<Mutex<Vec<Value>>>,
    pub answered: Arc<AtomicUsize>,
    tls: TlsAcceptor,
    pub ca: tempfile::NamedTempFile,
    is_away: Arc<AtomicBool>,
}

impl Server {
    pub async fn start() -> Server {
        let certificate = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
        let ca = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(ca.path(), certificate.cert.pem()).unwrap();
        let key = certificate.signing_key.serialize_der().try_into().unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(thalweg_tls::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.cert.der().clone()], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (keys, answered) = (Arc::default(), Arc::default());
        let tls = TlsAcceptor::from(Arc::new(config));
        let server = Server { address, keys, answered, tls, ca, is_away: Arc::default() };
        server.serve(listener);
        server
    }

    pub fn issuer(&self) -> String {
        format!("https://127.0.0.1:{}", self.address.port())
    }

    fn serve(&self, listener: TcpListener) {
        let (issuer, keys, answered, tls) =
            (self.issuer(), Arc::clone(&self.keys), Arc::clone(&self.answered), self.tls.clone());
        let is_away = Arc::clone(&self.is_away);
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                if is_away.load(Ordering::SeqCst) {
                    continue;
                }
                let Ok(stream) = tls.accept(stream).await else { continue };
                let (issuer, keys, answered) = (issuer.clone(), Arc::clone(&keys), Arc::clone(&answered));
                let answer = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
                    answered.fetch_add(1, Ordering::Relaxed);
                    let (media_type, body) = match request.uri().path() {
                        "/.well-known/openid-configuration" => (
                            "application/json",
                            json!({
                                "issuer": issuer,
                                "jwks_uri": format!("{issuer}/keys"),
                                "access_token_issuer": "http://adfs.example.com/adfs/services/trust",
                            }),
                        ),
                        _ => ("application/jwk-set+json", json!({"keys": *keys.lock().unwrap()})),
                    };
                    // Like the API server of Kubernetes, it answers only with a type that the client accepts.
                    let is_accepted = request.headers()["accept"].to_str().unwrap().contains(media_type);
                    let answer = match request.uri().path() {
                        // Some firewalls refuse clients without a name.
                        _ if !request.headers().contains_key("user-agent") => Response::builder().status(403),
                        "/moved" => Response::builder()
                            .status(302)
                            .header("location", "/.well-known/openid-configuration"),
                        _ => Response::builder().status(if is_accepted { 200 } else { 406 }),
                    };
                    let answer = answer.body(Full::new(Bytes::from(body.to_string())));
                    async move { answer }
                });
                let _ = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), answer)
                    .await;
            }
        });
    }

    /// While the provider is away, it closes each connection at once. It keeps its port, so that nobody else
    /// takes it.
    pub fn set_away(&self, is_away: bool) {
        self.is_away.store(is_away, Ordering::SeqCst);
    }

    pub fn claims(&self) -> Value {
        json!({"iss": self.issuer(), "aud": ["thalweg"], "sub": "system:serviceaccount:a:b", "exp": now() + 3_600})
    }
}
