//! What the nodes do, and what a person may do with them next. No I/O.

use std::fmt::Write as _;
use std::net::SocketAddr;

use manager::admin::dev::{Action, DevAnswer, DevNode, NodeState, Role};
use raft_core::NodeId;

/// All nodes, and what a person has done with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Roster(Vec<DevNode>);

impl Roster {
    /// These nodes, each with the address of its pages, all stopped.
    pub(super) fn new(nodes: impl Iterator<Item = (NodeId, Role, SocketAddr)>) -> Self {
        let stopped = |(id, role, http)| DevNode { id, role, state: NodeState::Stopped, cut: false, http };
        Self(nodes.map(stopped).collect())
    }

    pub(super) fn nodes(&self) -> &[DevNode] {
        &self.0
    }

    pub(super) fn node(&self, id: NodeId) -> Option<DevNode> {
        self.0.iter().find(|node| node.id == id).copied()
    }

    /// Notes that the process of a node has started or ended. A new process is not cut off.
    pub(super) fn set(&mut self, id: NodeId, state: NodeState) {
        if let Some(node) = self.0.iter_mut().find(|node| node.id == id) {
            (node.state, node.cut) = (state, false);
        }
    }

    /// Whether a manager runs. Without one, no command reaches the supervisor.
    pub(super) fn has_manager(&self) -> bool {
        self.0.iter().any(|node| node.role == Role::Manager && node.state == NodeState::Running)
    }

    /// Whether a majority of the managers is reachable. Without one, a broker that starts cannot serve clients.
    pub(super) fn has_quorum(&self) -> bool {
        let managers = || self.0.iter().filter(|node| node.role == Role::Manager);
        let reachable = managers().filter(|node| node.state == NodeState::Running && !node.cut);
        2 * reachable.count() > managers().count()
    }

    /// Notes an action, and says what happens. If the action makes no sense now, says why, and notes nothing.
    pub(super) fn act(&mut self, id: NodeId, action: Action) -> DevAnswer {
        let Some(node) = self.node(id) else {
            let ids = self.0.iter().fold(String::new(), |mut list, node| {
                let _ = write!(list, " {}", node.id);
                list
            });
            return DevAnswer::Unknown(format!("there is no node {id}: use one of{ids}"));
        };
        let (state, cut, what) = match (node.state, action) {
            (NodeState::Stopped, Action::Start) => (NodeState::Running, false, "is starting"),
            (NodeState::Stopped, Action::Kill) => return refuse(node, "is already stopped"),
            (NodeState::Stopped, _) => return refuse(node, "is stopped: start it first"),
            (NodeState::Running | NodeState::Paused, Action::Kill) => {
                (NodeState::Stopped, false, "is killed")
            }
            (NodeState::Paused, Action::Resume) => (NodeState::Running, node.cut, "continues"),
            (NodeState::Paused, Action::Pause) => return refuse(node, "is already paused"),
            (NodeState::Paused, _) => return refuse(node, "is paused: resume it first"),
            (NodeState::Running, Action::Start) => return refuse(node, "is already running"),
            (NodeState::Running, Action::Resume) => return refuse(node, "is not paused"),
            (NodeState::Running, Action::Pause) => (NodeState::Paused, node.cut, "is paused"),
            (NodeState::Running, Action::Cut) if node.cut => return refuse(node, "is already cut off"),
            (NodeState::Running, Action::Cut) => {
                (NodeState::Running, true, "is cut off from all other nodes")
            }
            (NodeState::Running, Action::Heal) if node.cut => {
                (NodeState::Running, false, "is reconnected to the other nodes")
            }
            (NodeState::Running, Action::Heal) => return refuse(node, "is not cut off"),
        };
        let mut next = self.clone();
        next.0.iter_mut().filter(|node| node.id == id).for_each(|node| (node.state, node.cut) = (state, cut));
        if self.has_manager() && !next.has_manager() {
            return refuse(
                node,
                "is the only running manager, and a manager is needed to restart the other nodes",
            );
        }
        *self = next;
        DevAnswer::Done(format!("{node} {what}"))
    }
}

fn refuse(node: DevNode, why: &str) -> DevAnswer {
    DevAnswer::Refused(format!("{node} {why}"))
}

#[cfg(test)]
mod tests {
    use manager::admin::dev::DevStatus;

    use super::*;

    /// Two brokers and two managers, all running.
    fn running() -> Roster {
        let nodes = [(1, Role::Broker), (2, Role::Broker), (101, Role::Manager), (102, Role::Manager)];
        let http = |id| SocketAddr::from(([127, 0, 0, 1], 8000 + id as u16));
        let mut roster = Roster::new(nodes.into_iter().map(|(id, role)| (NodeId::new(id), role, http(id))));
        nodes.iter().for_each(|(id, _)| roster.set(NodeId::new(*id), NodeState::Running));
        roster
    }

    /// Plays a script of lines `ID ACTION: done SENTENCE` or `ID ACTION: refused SENTENCE`.
    fn play(roster: &mut Roster, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (id, rest) = line.split_once(' ').expect("an id");
            let (action, expected) = rest.split_once(": ").expect("an action");
            let action = serde_json::from_value(action.into()).expect("an action");
            let before = roster.clone();
            let answer = match roster.act(NodeId::new(id.parse().expect("an id")), action) {
                DevAnswer::Done(text) => format!("done {text}"),
                DevAnswer::Refused(text) | DevAnswer::Unknown(text) => {
                    assert_eq!(*roster, before, "a refused action changes nothing: {line}");
                    format!("refused {text}")
                }
                DevAnswer::Status(_) => "a status".to_owned(),
            };
            assert_eq!(answer, expected, "{line}");
        }
    }

    #[test]
    fn each_action_is_done_only_when_it_makes_sense() {
        play(
            &mut running(),
            "1 start: refused broker 1 is already running
             1 resume: refused broker 1 is not paused
             1 heal: refused broker 1 is not cut off
             1 cut: done broker 1 is cut off from all other nodes
             1 cut: refused broker 1 is already cut off
             1 pause: done broker 1 is paused
             1 pause: refused broker 1 is already paused
             1 heal: refused broker 1 is paused: resume it first
             1 start: refused broker 1 is paused: resume it first
             1 resume: done broker 1 continues
             1 heal: done broker 1 is reconnected to the other nodes
             1 kill: done broker 1 is killed
             1 kill: refused broker 1 is already stopped
             1 pause: refused broker 1 is stopped: start it first
             1 start: done broker 1 is starting
             2 pause: done broker 2 is paused
             2 kill: done broker 2 is killed
             7 kill: refused there is no node 7: use one of 1 2 101 102",
        );
    }

    /// Managers take the commands. Without one, a person could not start anything again.
    #[test]
    fn the_last_manager_that_runs_keeps_running() {
        let only = "is the only running manager, and a manager is needed to restart the other nodes";
        let mut roster = running();
        play(
            &mut roster,
            &format!(
                "101 pause: done manager 101 is paused
                 102 kill: refused manager 102 {only}
                 102 pause: refused manager 102 {only}
                 102 cut: done manager 102 is cut off from all other nodes
                 101 resume: done manager 101 continues
                 102 kill: done manager 102 is killed"
            ),
        );
        assert!(roster.has_manager());
        roster.set(NodeId::new(101), NodeState::Stopped);
        assert!(!roster.has_manager());
    }

    #[test]
    fn a_new_process_is_not_cut_off() {
        let mut roster = running();
        play(
            &mut roster,
            "1 cut: done broker 1 is cut off from all other nodes
             1 kill: done broker 1 is killed
             1 start: done broker 1 is starting
             1 heal: refused broker 1 is not cut off",
        );
    }

    #[test]
    fn the_status_is_the_json_that_programs_read() {
        let mut roster = running();
        play(
            &mut roster,
            "1 cut: done broker 1 is cut off from all other nodes\n102 kill: done manager 102 is killed",
        );
        let status = DevStatus { nodes: roster.nodes().to_vec(), verify: None };
        let shown = serde_json::to_value(status).expect("a status is JSON");
        assert_eq!(
            shown,
            serde_json::json!({"nodes": [
                {"id": 1, "role": "broker", "state": "running", "cut": true, "http": "127.0.0.1:8001"},
                {"id": 2, "role": "broker", "state": "running", "cut": false, "http": "127.0.0.1:8002"},
                {"id": 101, "role": "manager", "state": "running", "cut": false, "http": "127.0.0.1:8101"},
                {"id": 102, "role": "manager", "state": "stopped", "cut": false, "http": "127.0.0.1:8102"},
            ]})
        );
    }
}
