//! [`StoreProxy`]: stands between the brokers and the S3 server, and injects the errors that AWS documents.

use super::{Certificates, Store};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

/// A request to the store, without its body.
#[derive(Debug, Clone)]
pub struct StoreRequest {
    pub method: String,
    pub path: String,
    pub query: String,
    /// The keys of a DeleteObjects request.
    pub deleted_keys: Vec<String>,
    /// The request line and the headers.
    head: String,
}

impl StoreRequest {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns the number of the part that this request uploads.
    pub fn part(&self) -> Option<u32> {
        self.query.split('&').find_map(|pair| pair.strip_prefix("partNumber="))?.parse().ok()
    }
}

/// A failure of a request. The server does not get the request.
#[derive(Debug, Clone, Copy)]
pub enum StoreFault {
    /// An error response.
    Error { status: u16, code: &'static str, message: &'static str },
    /// The status 200 for DeleteObjects, with `AccessDenied` for each key.
    KeysNotDeleted { message: &'static str },
    /// No response, until the client gives up.
    Stall,
    /// The connection closes without a response.
    Disconnect,
}

impl StoreFault {
    pub const ACCESS_DENIED: StoreFault = StoreFault::error(403, "AccessDenied", "Access Denied");
    pub const ARCHIVED: StoreFault = StoreFault::error(
        403,
        "InvalidObjectState",
        "The operation is not valid for the object's storage class",
    );
    pub const EXPIRED_TOKEN: StoreFault =
        StoreFault::error(400, "ExpiredToken", "The provided token has expired.");
    pub const SLOW_DOWN: StoreFault = StoreFault::error(503, "SlowDown", "Please reduce your request rate.");

    pub const fn error(status: u16, code: &'static str, message: &'static str) -> StoreFault {
        StoreFault::Error { status, code, message }
    }
}

type Rule = Box<dyn FnMut(&StoreRequest) -> Option<StoreFault> + Send>;

#[derive(Default)]
struct State {
    rule: Option<Rule>,
    /// The requests since the last injection.
    requests: Vec<StoreRequest>,
    is_stopped: bool,
}

/// A proxy on loopback. It serves one request on each connection.
pub struct StoreProxy {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl StoreProxy {
    /// Starts a proxy for [`Store::s3`], and puts its address into the store's URL.
    pub fn before(store: &mut Store) -> StoreProxy {
        StoreProxy::start(store, None)
    }

    /// Like [`before`](StoreProxy::before), with HTTPS and a certificate of a private CA.
    pub fn with_tls(store: &mut Store, certificates: &Certificates) -> StoreProxy {
        let certificate = CertificateDer::from_pem_file(certificates.path("localhost.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_file(certificates.path("localhost.key")).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(thalweg_tls::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
        StoreProxy::start(store, Some(Arc::new(config)))
    }

    fn start(store: &mut Store, tls: Option<Arc<ServerConfig>>) -> StoreProxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = StoreProxy { address: listener.local_addr().unwrap(), state: Arc::default() };
        let (before, server) = store.url.split_once("http://").unwrap();
        let server: SocketAddr = server.parse().unwrap();
        let origin = if tls.is_some() { "https://localhost" } else { "http://127.0.0.1" };
        store.url = format!("{before}{origin}:{}", proxy.address.port());
        let state = Arc::clone(&proxy.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !state.lock().unwrap().is_stopped) {
                let state = Arc::clone(&state);
                let tls = tls.clone().map(|config| ServerConnection::new(config).unwrap());
                thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(tls, client), server, &state),
                    None => serve(client, server, &state),
                });
            }
        });
        proxy
    }

    /// From now on, a request fails if `rule` returns a fault for it. Replaces the previous rule.
    pub fn inject(&self, rule: impl FnMut(&StoreRequest) -> Option<StoreFault> + Send + 'static) {
        let mut state = self.state.lock().unwrap();
        state.rule = Some(Box::new(rule));
        state.requests.clear();
    }

    /// Passes on all requests again.
    pub fn heal(&self) {
        self.state.lock().unwrap().rule = None;
    }

    /// Counts the matching requests since the last [`inject`](StoreProxy::inject).
    pub fn count(&self, matches: impl Fn(&StoreRequest) -> bool) -> usize {
        self.state.lock().unwrap().requests.iter().filter(|request| matches(request)).count()
    }
}

impl Drop for StoreProxy {
    fn drop(&mut self) {
        self.state.lock().unwrap().is_stopped = true;
        // Wakes the listening thread.
        drop(TcpStream::connect(self.address));
    }
}

fn serve(mut client: impl Read + Write, server: SocketAddr, state: &Mutex<State>) -> io::Result<()> {
    let (request, body) = read_request(BufReader::new(&mut client))?;
    let fault = {
        let mut state = state.lock().unwrap();
        state.requests.push(request.clone());
        state.rule.as_mut().and_then(|rule| rule(&request))
    };
    match fault {
        None => {
            let mut server = TcpStream::connect(server)?;
            server
                .write_all(format!("{}\r\nconnection: close\r\n\r\n", request.head.trim_end()).as_bytes())?;
            server.write_all(&body)?;
            io::copy(&mut server, &mut client).map(drop)
        }
        Some(StoreFault::Error { status, code, message }) => respond(
            client,
            status,
            &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"),
        ),
        Some(StoreFault::KeysNotDeleted { message }) => {
            let reason = format!("<Code>AccessDenied</Code><Message>{message}</Message>");
            let errors =
                request.deleted_keys.iter().map(|key| format!("<Error><Key>{key}</Key>{reason}</Error>"));
            respond(client, 200, &format!("<DeleteResult>{}</DeleteResult>", String::from_iter(errors)))
        }
        Some(StoreFault::Stall) => io::copy(&mut client, &mut io::sink()).map(drop),
        Some(StoreFault::Disconnect) => Ok(()),
    }
}

fn read_request(mut client: impl BufRead) -> io::Result<(StoreRequest, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if client.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let mut words = head.split(' ');
    let method = words.next().unwrap().to_owned();
    let target = words.next().unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut request = StoreRequest {
        method,
        path: path.to_owned(),
        query: query.to_owned(),
        deleted_keys: Vec::new(),
        head,
    };
    let mut body = vec![0; request.header("content-length").map_or(0, |length| length.parse().unwrap())];
    client.read_exact(&mut body)?;
    if request.query == "delete" {
        let keys = str::from_utf8(&body).unwrap().split("<Key>").filter_map(|rest| rest.split_once("</Key>"));
        request.deleted_keys = keys.map(|(key, _)| key.to_owned()).collect();
    }
    Ok((request, body))
}

fn respond(mut client: impl Write, status: u16, xml: &str) -> io::Result<()> {
    let body = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{xml}");
    let headers =
        format!("content-type: application/xml\r\ncontent-length: {}\r\nconnection: close", body.len());
    client.write_all(format!("HTTP/1.1 {status} Injected\r\n{headers}\r\n\r\n{body}").as_bytes())
}
