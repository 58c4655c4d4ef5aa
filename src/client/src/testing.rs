//! Helps to test applications: a temporary server, and records for code that handles them.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let server = thalweg_client::testing::DevServer::start()?;
//! let client = thalweg_client::Client::connect(server.address()).await?;
//! # Ok(())
//! # }
//! ```

use crate::ConsumerRecord;
use crate::ids::random_number;
use bytes::Bytes;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use thalweg_types::{LeaderEpoch, Offset, PartitionId, Timestamp, TopicName};

/// A `thalweg dev` with free ports and without data. Dropping it ends the server and deletes its data.
#[derive(Debug)]
pub struct DevServer {
    child: Child,
    folder: PathBuf,
    address: String,
}

impl DevServer {
    /// Starts the program of `THALWEG_BINARY`, or else `thalweg` of the `PATH`. Blocks until it is ready.
    pub fn start() -> io::Result<DevServer> {
        let program = std::env::var_os("THALWEG_BINARY").unwrap_or_else(|| "thalweg".into());
        let folder = std::env::temp_dir().join(format!("thalweg-{:016x}", random_number()));
        let child = Command::new(&program)
            .args(["dev", "--listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0", "--http-listen=127.0.0.1:0"])
            .arg("--data-dir")
            .arg(&folder)
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("THALWEG_")))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| {
                let advice = "put it on the PATH, or set THALWEG_BINARY";
                io::Error::new(error.kind(), format!("cannot start {}: {error}; {advice}", program.display()))
            })?;
        let mut server = DevServer { child, folder, address: String::new() };
        let output = BufReader::new(server.child.stdout.as_mut().expect("the output is piped"));
        let address = |line: String| Some(line.strip_prefix("ready on ")?.trim().to_owned());
        let found = output.lines().map_while(Result::ok).find_map(address);
        server.address = found.ok_or_else(|| io::Error::other("thalweg dev has ended; its log says why"))?;
        Ok(server)
    }

    /// The address for [`Client::connect`](crate::Client::connect).
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for DevServer {
    fn drop(&mut self) {
        // The server may have ended already, also before it made its folder.
        let _ = (self.child.kill(), self.child.wait(), std::fs::remove_dir_all(&self.folder));
    }
}

/// A record with this value, at offset 0 of the topic `test`. Change its fields as needed.
pub fn make_record(value: impl Into<Bytes>) -> ConsumerRecord {
    ConsumerRecord {
        topic: TopicName::new("test").expect("the name is valid"),
        partition: PartitionId(0),
        offset: Offset::ZERO,
        leader_epoch: LeaderEpoch(0),
        timestamp: Timestamp(0),
        key: None,
        value: Some(value.into()),
        headers: Vec::new(),
    }
}
