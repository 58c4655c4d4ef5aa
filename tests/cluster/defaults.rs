//! With default settings, a user gets the right result, or a refusal that says what to do.

mod command_line;
mod copies;
mod delayed_records;
mod groups;
mod sdk;
mod topics_and_readers;
mod transactions;
mod trims;
mod units;
