//! Tests of clusters with several controllers and brokers, each in a separate process.

mod bad_input;
mod commands;
mod cut_network;
mod damage;
mod failover;
mod frozen;
mod joining;
mod kills;
mod many;
mod moving;
mod no_copy;
mod racks;
mod settings;
mod voters;
