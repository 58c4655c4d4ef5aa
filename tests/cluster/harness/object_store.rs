//! [`Store`]: an object store for brokers. It is a folder, or a real server on loopback.

use super::{eventually, free_ports, from_workspace};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;
use rustix::process::Signal;
use serde_json::json;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A store. Dropping it ends its server and deletes its objects.
pub struct Store {
    server: Option<Child>,
    home: TempDir,
    /// The value of `--object-store`.
    pub url: String,
    /// The credentials. Without them, a client would ask the cloud's metadata service.
    keys: Vec<(&'static str, String)>,
}

impl Store {
    /// The secret of the S3 server's user, and the key of Azurite's account.
    pub const SECRET: &str = "secret-of-the-test-store";

    /// A new folder.
    pub fn folder() -> Store {
        let home = tempfile::tempdir().unwrap();
        Store { server: None, url: format!("file://{}", home.path().display()), home, keys: Vec::new() }
    }

    /// SeaweedFS with the bucket `records`. The user `reader` has the same secret, and may not write.
    pub fn s3() -> Store {
        let (mut store, ports) = (Store::folder(), free_ports(8));
        let user = |name: &str, actions: &[&str]| json!({"name": name, "credentials": [{"accessKey": name, "secretKey": Store::SECRET}], "actions": actions});
        let users = [
            user("admin", &["Admin"]),
            user("broker", &["Read", "Write", "List"]),
            user("reader", &["Read", "List"]),
        ];
        fs::write(store.home.path().join("users.json"), json!({"identities": users}).to_string()).unwrap();
        let kinds = ["s3", "master", "volume", "filer"]
            .into_iter()
            .flat_map(|part| [format!("-{part}.port"), format!("-{part}.port.grpc")]);
        let mut weed = tool("weed");
        weed.args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-master.telemetry=false",
        ])
        .args([
            "-master.peers=none",
            "-master.volumeSizeLimitMB=256",
            "-volume.max=50",
            "-volume.preStopSeconds=0",
        ])
        .args(["-s3", "-s3.config=users.json", "-s3.iam=false", "-s3.port.iceberg=0"])
        .args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"])
        .args(kinds.zip(&ports).map(|(flag, port)| format!("{flag}={port}")));
        store.spawn(weed);
        let endpoint = format!("http://127.0.0.1:{}", ports[0]);
        // The port opens before the server can store an object. A small one would not show that.
        eventually("the S3 server works", || {
            put_as_admin(&format!("{endpoint}/records"), "");
            put_as_admin(&format!("{endpoint}/records/ready"), &"x".repeat(65_536)).then_some(())
        });
        store.url = format!("s3://records/prefix?region=us-east-1&endpoint={endpoint}");
        store.keys = vec![
            ("AWS_ACCESS_KEY_ID", "broker".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", Store::SECRET.to_owned()),
        ];
        store
    }

    /// Azurite with the container `records`.
    pub fn azure() -> Store {
        let (mut store, port, key) =
            (Store::folder(), free_ports(1)[0].to_string(), BASE64_STANDARD.encode(Store::SECRET));
        let mut azurite = tool("azurite-blob");
        azurite.args([
            "--blobHost",
            "127.0.0.1",
            "--blobPort",
            &port,
            "--disableTelemetry",
            "--inMemoryPersistence",
        ]);
        azurite.arg("--skipApiVersionCheck").env("AZURITE_ACCOUNTS", format!("test:{key}"));
        store.spawn(azurite);
        let (endpoint, version) = (format!("http://127.0.0.1:{port}/test"), "x-ms-version:2021-08-06");
        let signed = format!("PUT{}{version}\n/test/test/records\nrestype:container", "\n".repeat(12));
        let signature =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, Store::SECRET.as_bytes()), signed.as_bytes());
        let login = format!("authorization: SharedKey test:{}", BASE64_STANDARD.encode(signature));
        eventually("the container is created", || {
            put(&format!("{endpoint}/records?restype=container"), &["-H", version, "-H", &login])
                .then_some(())
        });
        store.url = format!("az://records/prefix?account_name=test&endpoint={endpoint}");
        store.keys = vec![("AZURE_STORAGE_ACCOUNT_KEY", key)];
        store
    }

    fn spawn(&mut self, mut server: Command) {
        let log = File::create(self.home.path().join("log")).unwrap();
        server.current_dir(self.home.path()).env("HOME", self.home.path()).stdout(Stdio::null()).stderr(log);
        self.server = Some(server.spawn().unwrap());
    }

    /// The environment of a broker that uses this store, and looks for work ten times a second.
    pub fn variables(&self) -> Vec<(String, String)> {
        let own = [
            ("THALWEG_OBJECT_STORE", self.url.clone()),
            ("THALWEG_OBJECT_STORE_INTERVAL", "100ms".to_owned()),
        ];
        own.iter().chain(&self.keys).map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
    }

    /// The credentials, as environment variables.
    pub fn credentials(&self) -> Vec<(&'static str, String)> {
        self.keys.clone()
    }

    /// The folder of [`Store::folder`].
    pub fn path(&self) -> &Path {
        self.home.path()
    }

    /// Adds a variable to [`variables`](Store::variables), or replaces a credential.
    pub fn set_variable(&mut self, name: &'static str, value: &str) {
        self.keys.retain(|(own, _)| *own != name);
        self.keys.push((name, value.to_owned()));
    }

    /// Lets the S3 server's bucket keep the old versions of objects.
    pub fn enable_versioning(&self) {
        let (_, endpoint) = self.url.split_once("endpoint=").unwrap();
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        assert!(put_as_admin(&format!("{endpoint}/records?versioning="), enabled));
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) {
        super::signals::send(self.server.as_ref().expect("the store has a server"), signal);
    }

    /// The files of a folder's objects with this extension, in order.
    pub fn objects(&self, extension: &str) -> Vec<PathBuf> {
        self.files(|path| path.extension().is_some_and(|own| own == extension))
    }

    /// The files of a folder's objects that meet a condition, in order.
    pub fn files(&self, is_wanted: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
        let (mut found, mut folders) = (Vec::new(), vec![self.home.path().to_owned()]);
        while let Some(folder) = folders.pop() {
            // Brokers delete empty folders.
            for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
                if path.is_dir() {
                    folders.push(path);
                } else if is_wanted(&path) {
                    found.push(path);
                }
            }
        }
        found.sort();
        found
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(server) = &mut self.server {
            drop(server.kill());
            drop(server.wait());
        }
    }
}

/// A command for a tool, which is installed if it is missing.
fn tool(name: &str) -> Command {
    let found = Command::new(from_workspace(Path::new("tools/tool")))
        .arg(name)
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    assert!(found.status.success(), "{name} cannot be installed");
    Command::new(String::from_utf8(found.stdout).unwrap().trim())
}

/// Sends a signed PUT to the S3 server, and returns whether it has succeeded.
fn put_as_admin(url: &str, body: &str) -> bool {
    let admin = format!("admin:{}", Store::SECRET);
    let unsigned = "x-amz-content-sha256: UNSIGNED-PAYLOAD";
    put(
        url,
        &["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &admin, "-H", unsigned, "--data-binary", body],
    )
}

/// Sends a PUT, and returns whether it has succeeded.
fn put(url: &str, options: &[&str]) -> bool {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--max-time", "20", "-X", "PUT", url]).args(options);
    curl.output().unwrap().status.success()
}
