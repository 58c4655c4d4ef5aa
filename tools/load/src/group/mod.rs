//! `thalweg-load group`: benchmarks of consumer groups.

mod commits;
mod consumer;
mod heartbeats;
mod member;
mod members;
mod queue;
mod servers;
mod subscribe;
mod subscribed_member;
mod tail;

use crate::args::GroupBench;
use crate::credential::{Authenticated, authenticated};
use thalweg_cli_args::bench::{Common, FetchBench};
use thalweg_cli_args::records::IsolationArg;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::require_temporary;
use thalweg_client::proto::group_service_client::GroupServiceClient;
use thalweg_client::{Acks, Admin, Client};
use thalweg_runtime::Dialer;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::compression::Compression;
use tonic::transport::Channel;

/// Maximum size of a response, in bytes.
const MAX_RESPONSE: usize = 64 << 20;
/// Maximum number of members per connection. A server allows 256 concurrent calls per connection, and each
/// waiting member holds one.
const MEMBERS_OF_A_CONNECTION: usize = 200;

/// The generated gRPC client.
pub type Stub = GroupServiceClient<Authenticated>;

/// Runs a subcommand.
pub async fn run(global: &Global, args: &GroupBench) -> Result<(), CliError> {
    let client = connect(global).await?;
    let report = match args {
        GroupBench::Members(args) => members::run(global, &client, args).await?,
        GroupBench::Heartbeats(args) => heartbeats::run(global, &client, args).await?,
        GroupBench::Commits(args) => commits::run(global, &client, args).await?,
        GroupBench::Subscribe(args) => subscribe::run(global, &client, args).await?,
        GroupBench::Consumer(args) => consumer::run(&client, args).await?,
        GroupBench::Queue(args) => queue::run(&client, args).await?,
        GroupBench::Tail(args) => tail::run(global, &client, args).await?,
    };
    report.print(global)
}

/// Opens enough connections for `members`, spread over the brokers of `--bootstrap`.
fn stubs(global: &Global, client: &Client, members: usize) -> Result<Vec<Stub>, CliError> {
    let connections = members.div_ceil(MEMBERS_OF_A_CONNECTION).max(1);
    let endpoints = global.bootstrap.iter().cycle().take(connections);
    let stub = |channel| {
        GroupServiceClient::new(authenticated(channel, client)).max_decoding_message_size(MAX_RESPONSE)
    };
    endpoints.map(|endpoint| connection(global, endpoint).map(stub)).collect()
}

fn connection(global: &Global, endpoint: &str) -> Result<Channel, CliError> {
    let dialer = Dialer::tcp().with_tls(global.tls.client()?);
    dialer.channel(endpoint).map_err(|error| CliError::usage(format_args!("--bootstrap {error}")))
}

/// Returns a unique name.
fn unique_name(what: &str) -> String {
    let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("bench-{what}-{}-{}", std::process::id(), since_epoch.as_micros())
}

/// Returns a unique name for a group. Fails unless the caller may join and delete that group.
async fn group_name(client: &Client, what: &str) -> Result<String, CliError> {
    let name = unique_name(what);
    require_temporary(client, Operation::Read, Resource::group(&name)).await?;
    Ok(name)
}

/// Deletes the groups of a benchmark.
async fn delete_groups(admin: &Admin, groups: &[String]) -> Result<(), CliError> {
    for group in groups {
        admin.delete_group(group).await.map_err(|error| refused(error, None))?;
    }
    Ok(())
}

/// Creates a topic, and returns its name.
async fn create_topic(client: &Client, partitions: i32, replication_factor: i32) -> Result<String, CliError> {
    let name = unique_name("group");
    require_temporary(client, Operation::Read, Resource::topic(&name)).await?;
    let topic = thalweg_client::NewTopic {
        partitions: Some(partitions),
        replication_factor: Some(replication_factor),
        ..thalweg_client::NewTopic::new(&name)
    };
    client.admin().create_topic(topic).await.map_err(|error| refused(error, Some(&name)))?;
    Ok(name)
}

/// The arguments of `thalweg bench fetch` with its default flags.
fn default_fetch(common: &Common) -> FetchBench {
    FetchBench {
        common: common.clone(),
        acks: Acks::Leader,
        rate: None,
        compression: Compression::None,
        decode: false,
        skip_crc: false,
        isolation: IsolationArg::ReadUncommitted,
    }
}
