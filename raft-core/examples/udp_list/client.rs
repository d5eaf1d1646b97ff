//! The client: tries the nodes in turn until one accepts the request.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

use raft_core::ReplicaId;

use super::wire::{self, Datagram, Reply, Request};

const TIMEOUT: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(20);
const ATTEMPTS: usize = 500;

pub(crate) struct Client {
    socket: UdpSocket,
    /// The first node is the one to ask next.
    nodes: Vec<SocketAddr>,
    last_request: u64,
}

impl Client {
    pub(crate) fn new(nodes: Vec<SocketAddr>) -> io::Result<Self> {
        let local: IpAddr = match nodes.first().map(SocketAddr::ip) {
            None => {
                return Err(io::Error::new(ErrorKind::InvalidInput, "give the address of at least one node"));
            }
            Some(IpAddr::V4(ip)) if ip.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            Some(IpAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        };

        let socket = UdpSocket::bind((local, 0))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { socket, nodes, last_request: 0 })
    }

    /// Returns the number's position, or `None` if the outcome is unknown.
    pub(crate) fn append(&mut self, number: u64) -> io::Result<Option<usize>> {
        match self.propose(Request::Append(number))? {
            Reply::Appended(position) => Ok(Some(position)),
            Reply::Refused => Err(io::Error::other("no node accepts the number")),
            _ => Ok(None),
        }
    }

    /// Adds a replica, which becomes a voter once it has caught up. Returns `false` if the outcome is unknown.
    pub(crate) fn add(&mut self, replica: ReplicaId) -> io::Result<bool> {
        match self.propose(Request::Add(replica))? {
            Reply::Added => Ok(true),
            Reply::Refused => {
                Err(io::Error::other("no node accepts the replica, which may be a member already"))
            }
            _ => Ok(false),
        }
    }

    /// Returns a list that contains every number that was acknowledged before this call.
    pub(crate) fn list(&mut self) -> io::Result<Vec<u64>> {
        let mut list = Vec::new();
        loop {
            match self.page(list.len())? {
                page if page.is_empty() => return Ok(list),
                page => list.extend(page),
            }
        }
    }

    /// Only a refused request is sent again, because a second attempt after a timeout could append a number twice.
    fn propose(&mut self, request: Request) -> io::Result<Reply> {
        for _ in 0..ATTEMPTS {
            // A read finds a node that is up, so that a node that is down does not leave the outcome unknown.
            self.page(usize::MAX)?;
            match self.ask(request)? {
                Reply::Refused => {}
                reply => return Ok(reply),
            }
        }
        Ok(Reply::Refused)
    }

    fn page(&mut self, position: usize) -> io::Result<Vec<u64>> {
        for _ in 0..ATTEMPTS {
            if let Reply::Page(page) = self.ask(Request::Page(position))? {
                return Ok(page);
            }
        }
        Err(io::Error::other("no node serves reads; check that a majority of the nodes is running"))
    }

    /// Sends a request to one node. If that node fails, the next request goes to another node.
    fn ask(&mut self, request: Request) -> io::Result<Reply> {
        self.last_request += 1;
        wire::send(&self.socket, self.nodes[0], &Datagram::Request(self.last_request, request));

        let reply = loop {
            match wire::receive(&self.socket) {
                Ok((_, Datagram::Reply(id, reply))) if id == self.last_request => break reply,
                Ok(_) => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    break Reply::Unknown;
                }
                Err(error) => return Err(error),
            }
        };

        if matches!(reply, Reply::Refused | Reply::Unknown) {
            self.nodes.rotate_left(1);
            thread::sleep(PAUSE);
        }
        Ok(reply)
    }
}
