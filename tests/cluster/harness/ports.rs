//! Free ports for servers that are stopped and started again.
//!
//! Several test processes run at the same time, and none may take the port of another's stopped server. So
//! a process reserves a block of ports: it binds the block's first number as a UDP port until it exits.
//! `tools/servers.py` uses the same blocks.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// These ports are below those that the system uses for outgoing connections.
const PORTS: Range<u16> = 12_000..30_000;
/// The number of ports that one reservation covers.
const BLOCK: u16 = 50;

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { sockets: Vec::new(), unused: 0..0 });

/// The blocks of this process.
struct Reserved {
    sockets: Vec<UdpSocket>,
    /// The ports of the newest block that no server has got yet.
    unused: Range<u16>,
}

impl Reserved {
    fn next_port(&mut self) -> u16 {
        if self.unused.is_empty() {
            // Each process begins at another block, so that the ports of a test that has just ended are not reused at once.
            let firsts = PORTS.step_by(BLOCK.into());
            let count = firsts.len();
            let mut firsts = firsts.cycle().skip(std::process::id() as usize % count).take(count);
            let reserve = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
            let (first, socket) = firsts.find_map(reserve).expect("a block of ports is free");
            self.sockets.push(socket);
            self.unused = first..first + BLOCK;
        }
        self.unused.next().expect("a block has ports")
    }
}

/// Returns `count` loopback ports that nobody listens on, and that no other test gets.
pub fn free_ports(count: usize) -> Vec<u16> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let ports = std::iter::repeat_with(|| reserved.next_port());
    ports.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).take(count).collect()
}
