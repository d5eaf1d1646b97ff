//! Carries frames and news of connections between the network and the processes.

use raft_core::ReplicaId;
use raft_net::sans_io::Frame;
use raft_net::simulation::network::{self, Room};

use super::{Cluster, members};
use crate::full::mutant::Mutant;
use crate::full::trace;
use crate::invariant::Checked;

impl Cluster {
    pub(super) fn on_network(&mut self, event: network::Event) -> Checked {
        use network::Event as E;
        let now = self.now;
        match event {
            E::Dial { pair } => {
                let hosts = &self.hosts;
                let answers = |at: usize| hosts[at].process.is_some() && hosts[at].paused_until <= now;
                self.network.on_dial(now, pair, answers);
                Ok(())
            }
            E::Up { pair, epoch, end } => {
                let Some((host, peer, room)) = self.network.on_up(pair, epoch, end) else { return Ok(()) };
                let replica = self.known_as(peer);
                self.note(host, "conn+", None, 0, || format!("to n{}", replica.node));
                let Some(process) = &mut self.hosts[host].process else { return Ok(()) };
                process.node.connected(process.clock(now), replica);
                self.make_room(room);
                self.settle(host)
            }
            E::Down { pair, epoch, end } => {
                let Some((host, peer)) = self.network.on_down(now, pair, epoch, end) else { return Ok(()) };
                let node = self.hosts[peer].id();
                self.note(host, "conn-", None, 0, || format!("to n{node}"));
                let Some(process) = &mut self.hosts[host].process else { return Ok(()) };
                process.node.disconnected(process.clock(now), node);
                self.settle(host)
            }
            E::Silence { pair, epoch, direction, cut } => {
                self.network.on_silence(now, pair, epoch, direction, cut);
                Ok(())
            }
            E::Deliver { pair, epoch, direction, life, frame } => {
                let (arrived, room) = self.network.on_deliver(now, pair, epoch, direction, life, frame);
                let has_room = room.filter(|room| room.is_news).map(|room| room.at);
                self.make_room(room);
                if let Some((host, frame)) = arrived {
                    self.deliver(host, *frame, "recv<")?;
                }
                has_room.map_or(Ok(()), |host| self.settle(host))
            }
            E::Late { to, life, frame } if self.network.on_late(to, life) => {
                self.deliver(to, *frame, "late<")
            }
            E::Late { .. } => Ok(()),
            E::Transmit { host } => {
                self.network.on_transmit(now, host);
                if self.hosts[host].paused_until > now { Ok(()) } else { self.settle(host) }
            }
            E::Receiving { .. } if self.mutant == Some(Mutant::PartialFrameIgnored) => Ok(()),
            E::Receiving { pair, epoch, direction, bytes } => {
                let Some((host, peer)) = self.network.on_receiving(pair, epoch, direction) else {
                    return Ok(());
                };
                let node = self.hosts[peer].id();
                let Some(process) = &mut self.hosts[host].process else { return Ok(()) };
                process.node.receiving(process.clock(now), node, bytes);
                self.settle(host)
            }
        }
    }

    pub(super) fn make_room(&mut self, room: Option<Room>) {
        let Some(room) = room else { return };
        let peer = self.hosts[room.to].id();
        if let Some(process) = &mut self.hosts[room.at].process {
            process.node.send_capacity(peer, room.frames, room.bytes);
        }
    }

    fn deliver(&mut self, host: usize, frame: Frame, name: &'static str) -> Checked {
        let now = self.now;
        let from = frame.from;
        let group = Some(frame.group);
        self.summary.delivered += 1;
        if let Some(links) = &mut self.slow_links {
            links.traffic.delivered(&frame);
        }
        let fingerprint = trace::fingerprint(&frame);
        let node = self.hosts[host].id().as_u64();
        self.trace
            .event(now, node, name, group, fingerprint, || format!("n{from}  {}", trace::describe(&frame)));
        let Some(process) = &mut self.hosts[host].process else { return Ok(()) };
        process.node.receive(process.clock(now), frame);
        self.settle(host)
    }

    pub(super) fn send(&mut self, at: usize, replica: ReplicaId, frame: Frame) -> Checked {
        let now = self.now;
        let to = frame.to;
        let fingerprint = trace::fingerprint(&frame);
        let node = replica.node.as_u64();
        self.trace.event(now, node, "send>", Some(frame.group), fingerprint, || {
            format!("n{to}  {}", trace::describe(&frame))
        });
        self.oracle.sent(replica.node, &frame)?;
        let Some(frame) = members::as_sent(frame, self.mutant) else { return Ok(()) };
        if let Some(to) = self.hosts.iter().position(|host| host.id() == to) {
            self.watch_slow_link(at, &frame);
            self.network.send(now, at, to, frame);
        }
        Ok(())
    }
}
