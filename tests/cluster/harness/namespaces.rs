//! Network namespaces. Each broker has its own virtual cable, which a test can disconnect.
//!
//! ```text
//!   hub: bridge 10.x.y.1, controllers, clients ──┬── veth ── broker 1: 10.x.y.11
//!                                                ├── veth ── broker 2: 10.x.y.12
//!                                                └── veth ── broker 3: 10.x.y.13
//! ```
//! The hub is a network namespace too. The network of the machine itself is not changed.

use super::cluster::HostLayout;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

static MADE: AtomicU32 = AtomicU32::new(0);

/// A hub namespace, and a namespace for each broker. Dropping this removes them.
#[derive(Debug)]
pub struct Namespaces {
    name: String,
    subnet: String,
    brokers: Vec<i32>,
}

impl Namespaces {
    /// Creates the namespaces. This needs root and the command `ip`.
    pub fn make(brokers: &[i32]) -> Namespaces {
        Namespaces::try_make(brokers).expect("this test needs root and ip, for network namespaces")
    }

    fn try_make(brokers: &[i32]) -> Result<Namespaces, String> {
        let pid = std::process::id();
        let name = format!("tw{pid}-{}", MADE.fetch_add(1, Ordering::Relaxed));
        let subnet = format!("10.{}.{}", 64 + (pid >> 8) % 128, pid % 256);
        // Create this value before the first command, so that a failure later removes everything again.
        let made = Namespaces { name, subnet, brokers: brokers.to_vec() };
        let hub = made.hub();
        ip(&["netns", "add", &hub])?;
        ip(&["-n", &hub, "link", "set", "lo", "up"])?;
        ip(&["-n", &hub, "link", "add", "br0", "type", "bridge"])?;
        ip(&["-n", &hub, "address", "add", &format!("{}.1/24", made.subnet), "dev", "br0"])?;
        ip(&["-n", &hub, "link", "set", "br0", "up"])?;
        for broker in brokers {
            let (own, port) = (made.own(*broker), port(*broker));
            ip(&["netns", "add", &own])?;
            ip(&["-n", &own, "link", "set", "lo", "up"])?;
            let pair = ["link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &own];
            ip(&[&["-n", &hub][..], &pair[..]].concat())?;
            ip(&["-n", &hub, "link", "set", &port, "master", "br0", "up"])?;
            ip(&["-n", &own, "address", "add", &format!("{}/24", made.address(*broker)), "dev", "eth0"])?;
            ip(&["-n", &own, "link", "set", "eth0", "up"])?;
        }
        Ok(made)
    }

    /// Returns the addresses and namespaces for [`Cluster::start_in`](super::Cluster::start_in).
    pub fn places(&self) -> Box<dyn HostLayout> {
        let handle = Handle { name: self.name.clone(), subnet: self.subnet.clone() };
        Box::new(handle)
    }

    /// Disconnects a broker. Packets in both directions are dropped silently.
    pub fn cut(&self, broker: i32) {
        ip(&["-n", &self.hub(), "link", "set", &port(broker), "down"]).unwrap();
    }

    /// Connects the broker again.
    pub fn mend(&self, broker: i32) {
        ip(&["-n", &self.hub(), "link", "set", &port(broker), "up"]).unwrap();
    }

    /// Returns the namespace of a broker. Processes in it reach this broker even if the broker is
    /// disconnected.
    pub fn own(&self, broker: i32) -> String {
        format!("{}-b{broker}", self.name)
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.name)
    }

    fn address(&self, broker: i32) -> String {
        format!("{}.{}", self.subnet, 10 + broker)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        // Removing a namespace also removes both ends of its cable.
        for broker in &self.brokers {
            drop(ip(&["netns", "delete", &self.own(*broker)]));
        }
        drop(ip(&["netns", "delete", &self.hub()]));
    }
}

/// Returns the name of a broker's cable end in the hub.
fn port(broker: i32) -> String {
    format!("port{broker}")
}

struct Handle {
    name: String,
    subnet: String,
}

impl HostLayout for Handle {
    fn broker(&self, id: i32) -> (Option<String>, String) {
        (Some(format!("{}-b{id}", self.name)), format!("{}.{}", self.subnet, 10 + id))
    }

    fn rest(&self) -> (Option<String>, String) {
        (Some(format!("{}-hub", self.name)), format!("{}.1", self.subnet))
    }
}

fn ip(args: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(args).output().map_err(|error| format!("ip: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("ip {}: {said}", args.join(" ")))
}
