//! Ports for test servers.

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

/// Below the kernel's ephemeral range, so no outgoing connection takes the port of a server that is restarting.
const PORTS: Range<u16> = 15_000..32_000;
const BLOCK_LEN: u16 = 50;

/// Consecutive ports that belong to this process. A UDP socket on the first one keeps other test processes out.
struct Block {
    unused: Range<u16>,
    _reservation: UdpSocket,
}

/// Returns a port that nothing listens on and that no other test gets.
///
/// # Panics
/// When there is none.
#[must_use]
pub fn free_port() -> u16 {
    static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = blocks.last_mut().and_then(|block| block.unused.find(|port| can_bind(*port))) {
            return port;
        }
        blocks.push(PORTS.step_by(BLOCK_LEN.into()).find_map(reserve).expect("a free block of ports"));
    }
}

fn reserve(first: u16) -> Option<Block> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
    Some(Block { unused: first..first + BLOCK_LEN, _reservation: socket })
}

/// Binds without listening. A child that another thread is spawning holds our sockets until it execs, and a listener would block the port.
fn can_bind(port: u16) -> bool {
    let socket = rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).expect("a socket");
    sockopt::set_socket_reuseaddr(&socket, true).expect("SO_REUSEADDR");
    rustix::net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)).is_ok()
}
