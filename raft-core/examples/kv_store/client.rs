//! A client that finds the leader by trying the nodes in turn.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::NodeId;

use super::Result;
use super::protocol::{self, Command, Peer, Reply, Request, Status};

/// How long the client repeats a request that the nodes refuse.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(20);

pub(crate) struct Client(pub(crate) Vec<SocketAddr>);

impl Client {
    /// A put is never sent twice after it may have been applied, because a late copy could undo another client's put.
    pub(crate) fn put(&self, key: &str, value: &[u8]) -> Result<()> {
        self.call(&Request::Propose(Command::Put(key.into(), value.to_vec().into()))).map(drop)
    }

    pub(crate) fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        match self.call(&Request::Get(key.into()))? {
            Reply::Value(value) => Ok(value.map(Vec::from)),
            other => Err(format!("unexpected reply: {other:?}").into()),
        }
    }

    pub(crate) fn status(&self) -> Result<Status> {
        match self.call(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            other => Err(format!("unexpected reply: {other:?}").into()),
        }
    }

    /// Returns once the node is registered as an observer, or has caught up and votes.
    pub(crate) fn add(&self, peer: Peer) -> Result<()> {
        // A wrong disk id would cut off the voter that runs on this node.
        let me = Self(vec![peer.address]).status()?.me;
        if me != peer.replica {
            return Err(format!("the node at {} is {}:{}", peer.address, me.node, me.disk).into());
        }

        self.call(&Request::Propose(Command::Register(me.node, Some(peer))))?;
        if peer.is_observer {
            return Ok(());
        }

        self.call(&Request::Add(peer.replica))?;
        self.wait_for(Duration::MAX, |status| status.voters.contains(&peer.replica))
    }

    pub(crate) fn remove(&self, node: NodeId) -> Result<()> {
        // A removed leader may stop before it replies.
        match self.try_call(&Request::Remove(node))? {
            Some(_) => Ok(()),
            None => self.wait_for(RETRY_TIMEOUT, |status| status.voters.iter().all(|it| it.node != node)),
        }
    }

    /// Returns once another node leads.
    pub(crate) fn hand_over(&self) -> Result<()> {
        self.wait_for(RETRY_TIMEOUT, |status| status.leader.is_some())?;
        let before = self.status()?;

        self.call(&Request::HandOver)?;
        self.wait_for(RETRY_TIMEOUT, |status| status.leader.is_some() && status.leader != before.leader)
    }

    fn wait_for(&self, timeout: Duration, holds: impl Fn(&Status) -> bool) -> Result<()> {
        let began = Instant::now();
        while !holds(&self.status()?) {
            if began.elapsed() > timeout {
                return Err("the group did not finish the change in time".into());
            }
            thread::sleep(BACKOFF);
        }
        Ok(())
    }

    fn call(&self, request: &Request) -> Result<Reply> {
        Ok(self.try_call(request)?.ok_or("the request may or may not take effect, now or later")?)
    }

    /// `None` if the outcome is unknown.
    fn try_call(&self, request: &Request) -> Result<Option<Reply>> {
        let began = Instant::now();
        let mut reason = String::from("no address is given");

        for address in self.0.iter().cycle().take_while(|_| began.elapsed() < RETRY_TIMEOUT) {
            let reply = match TcpStream::connect_timeout(address, Duration::from_secs(1)) {
                Ok(stream) => exchange(&stream, request).unwrap_or(Reply::Unknown),
                Err(why) => Reply::Refused(why.to_string()),
            };

            match reply {
                Reply::Refused(why) => reason = format!("{address}: {why}"),
                Reply::Unknown if matches!(request, Request::Get(_) | Request::Status) => {}
                Reply::Unknown => return Ok(None),
                Reply::Invalid(why) => return Err(why.into()),
                reply => return Ok(Some(reply)),
            }
            thread::sleep(BACKOFF);
        }
        Err(reason.into())
    }
}

fn exchange(stream: &TcpStream, request: &Request) -> Result<Reply> {
    stream.set_read_timeout(Some(RETRY_TIMEOUT))?;
    protocol::send(stream, request)?;
    protocol::receive(stream)
}
