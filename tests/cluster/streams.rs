//! Tests of the streaming calls, long polling, health checks and reflection.

mod backpressure;
mod busy_sender;
mod discovery;
mod fetch_stream;
mod idempotence;
mod long_poll;
mod produce_stream;
mod standard_clients;
mod stopping;
mod tail;
