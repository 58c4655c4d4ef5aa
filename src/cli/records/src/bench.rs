//! `thalweg bench`: measures a cluster from the client side.
//!
//! This module is public because the benchmarks in tools/load build on it.

pub mod fetch;
pub mod latency;
pub mod produce;
pub mod report;

use thalweg_cli_args::bench::{BenchArgs, BenchCommand, Common, Until};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_common::permissions;
use thalweg_client::{Client, NewTopic};
use thalweg_types::access::{Operation, Resource};

/// Runs `thalweg bench`.
pub(crate) async fn run(global: &Global, args: BenchArgs) -> Result<(), CliError> {
    warn_if_unoptimised();
    match args.command {
        BenchCommand::Produce(args) => produce::run(&connect(global).await?, &args).await?.print(global),
        BenchCommand::Fetch(args) => fetch::run(&connect(global).await?, &args).await?.print(global),
        BenchCommand::Latency(args) => latency::run(&connect(global).await?, &args).await?.print(global),
    }
}

/// Prints a warning in a build without `--release`.
pub fn warn_if_unoptimised() {
    if thalweg_cli_common::IS_UNOPTIMISED {
        eprintln!("warning: this build is not optimised, so its figures are too low; build with --release");
    }
}

/// Checks that a benchmark may use a topic or group that it is about to create, and may delete it at the end.
pub async fn require_temporary(
    client: &Client,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), CliError> {
    let admin = client.admin();
    permissions::require(&admin, operation, resource).await?;
    permissions::require(&admin, Operation::Delete, resource).await
}

/// The topic of a benchmark. A topic that the benchmark has created is deleted at the end.
pub struct BenchTopic {
    client: Client,
    /// Name of the topic.
    pub name: String,
    /// Number of partitions.
    pub partitions: u32,
    made: bool,
}

impl BenchTopic {
    /// Opens the topic of `--topic`, or creates a new one.
    pub async fn open(client: &Client, common: &Common) -> Result<BenchTopic, CliError> {
        if let Some(name) = &common.topic {
            let metadata = client.metadata(name).await.map_err(|error| refused(error, Some(name)))?;
            let partitions = metadata.partitions.len() as u32;
            return Ok(BenchTopic { client: client.clone(), name: name.clone(), partitions, made: false });
        }
        let mut configs = std::collections::BTreeMap::new();
        for config in &common.configs {
            let (key, value) =
                config.split_once('=').ok_or_else(|| CliError::usage("--config needs KEY=VALUE"))?;
            configs.insert(key.to_owned(), value.to_owned());
        }
        let since_epoch =
            std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let name = format!("bench-{}-{}", std::process::id(), since_epoch.as_micros());
        require_temporary(client, Operation::Write, Resource::topic(&name)).await?;
        let topic = NewTopic {
            name: name.clone(),
            partitions: Some(common.partitions),
            replication_factor: Some(common.replication_factor),
            configs,
        };
        let topic = client.admin().create_topic(topic).await.map_err(|error| refused(error, Some(&name)))?;
        Ok(BenchTopic { client: client.clone(), name, partitions: topic.partitions.len() as u32, made: true })
    }

    /// Deletes the topic if this benchmark has created it.
    pub async fn close(self) -> Result<(), CliError> {
        if self.made {
            self.client
                .admin()
                .delete_and_purge_topic(&self.name)
                .await
                .map_err(|error| refused(error, Some(&self.name)))?;
        }
        Ok(())
    }
}
