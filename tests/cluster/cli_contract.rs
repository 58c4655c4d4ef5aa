//! Tests of the command line: flags, output, exit codes and errors.

mod balancing;
mod benching;
mod consuming;
mod describing;
mod environment;
mod habits;
mod looking_into_logs;
mod producing;
mod serving;
mod topics;
mod transactions;
mod usage;
mod without_controllers;
