//! A thread for each connection.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use super::Result;
use super::host::Event;
use super::protocol::{self, Request};

pub(super) fn listen(listener: &TcpListener, events: &SyncSender<Event>) {
    for stream in listener.incoming().flatten() {
        let events = events.clone();
        thread::spawn(move || serve(&stream, &events));
    }
}

fn serve(stream: &TcpStream, events: &SyncSender<Event>) -> Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let (caller, reply) = mpsc::channel();
        events
            .send(Event::Request(protocol::receive(stream)?, caller))
            .map_err(|_| "the node has stopped")?;
        reply.into_iter().try_for_each(|reply| protocol::send(stream, &reply))?;
    }
}

/// Sends the packets of `queue`. A packet that cannot be sent is lost.
pub(super) fn carry(address: SocketAddr, queue: &Receiver<Request>) {
    let send_all = |first: Request| -> Result<()> {
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(Duration::from_secs(30)))?;
        [first].into_iter().chain(queue).try_for_each(|packet| protocol::send(&stream, &packet))
    };
    while let Ok(first) = queue.recv() {
        let _ = send_all(first);
        queue.try_iter().for_each(drop);
    }
}
