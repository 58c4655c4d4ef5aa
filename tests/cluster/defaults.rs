//! With default settings, a user gets the right result, or a refusal that says what to do.

mod cli;
mod groups;
mod http;
mod lead;
mod queues;
mod sdk;
mod txn;
