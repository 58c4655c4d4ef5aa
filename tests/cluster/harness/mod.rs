//! Shared parts of the tests: processes, gRPC clients, input data and checks.

mod all_tiered;
mod api;
mod batches;
mod certificates;
mod cli;
mod cluster;
mod commands;
mod continuous_producer;
mod dev;
mod failure;
mod folders;
mod groups;
mod item_results;
mod lines;
mod logs;
mod member;
mod memory;
mod namespaces;
mod object_store;
mod ports;
mod random;
mod running_command;
mod server;
mod signals;
mod small_disk;
mod store_proxy;
mod transactional;

pub use all_tiered::empty_disks;
pub use api::{Api, fetch_request, records, refused, within};
pub use batches::{batch, batch_of, reseal, stamped};
pub use certificates::Certificates;
pub use cli::{Cli, Output, from_workspace, program, program_under_test, released_program};
pub use cluster::{Cluster, PartitionState, Setup, eventually};
pub use commands::Commands;
pub use continuous_producer::{Acknowledged, ContinuousProducer, Pace, Reading, read_all};
pub use dev::Dev;
pub use folders::copy_folder;
pub use groups::{OffsetWatch, assigned, await_group, await_sizes, group_json, owners};
pub use item_results::with_item_results;
pub use lines::{Consumed, Sent, consumed, count_each, dump_format, log_like_files, split_lines};
pub use logs::{dump_verify_all, log_files, partition_dir, segments};
pub use member::Member;
pub use memory::resident_bytes;
pub use namespaces::Namespaces;
pub use object_store::Store;
pub use ports::free_ports;
pub use random::Random;
pub use running_command::RunningCommand;
pub use server::Server;
pub use small_disk::SmallDisk;
pub use store_proxy::{StoreFault, StoreProxy, StoreRequest};
pub use transactional::{Transactional, committed_values, repeated};

/// Whether the tests are a release build. Their servers can then take a much higher load.
pub const IS_OPTIMISED: bool = !cfg!(debug_assertions);
