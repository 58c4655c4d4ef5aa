//! Adding, losing and removing brokers, and overload.

mod balancer;
mod grow_and_shrink;
mod overload;
mod repair;
mod replaced_brokers;
mod throttle;
