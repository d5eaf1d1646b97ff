//! Listening sockets for many clients.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket};

/// After a restart, thousands of clients connect at once, and one that finds the backlog full waits for a second or more. The
/// system may lower this number, as Linux does to `net.core.somaxconn`.
const BACKLOG: u32 = 4096;

/// Like [`TcpListener::bind`], with a longer backlog.
///
/// # Errors
/// If it cannot listen on the address.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Whether other machines may be able to reach a socket that is bound to this address.
pub fn is_on_network(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}
