//! Starts the nodes of `flotilla dev` as processes, and does with them what a person asks for.
//!
//! HTTP clients ask the supervisor's own server, or a manager that passes the request on: see [`manager::admin::dev`].

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::process::Command;
use std::task::Poll;
use std::time::Duration;

use flotilla_ops::{note, task};
use manager::admin::dev::{
    Action, Asked, DevAnswer, DevNode, DevRequest, DevStatus, DevVerify, NodeState, Role,
};
use raft_core::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::pipes::{Order, Report};
use super::process::{Ended, NodeProcess};
use super::roster::Roster;
use super::{DevConfig, DevError, READY_WITHIN};

/// How long the brokers may take to stop, and then the managers.
const STOP_WITHIN: Duration = Duration::from_secs(30);
/// How long a manager that is to be killed or paused has to tell its client so.
const LAST_ANSWER: Duration = Duration::from_millis(200);

/// The nodes of `flotilla dev`, each a process. Create and use it on the main thread: the nodes are killed when the thread
/// ends that started them.
pub(crate) struct Supervisor<F> {
    config: DevConfig,
    /// The command that runs a node.
    command: F,
    /// What a test beside the cluster has found, if there is one.
    verify: Box<dyn Fn() -> Option<DevVerify>>,
    roster: Roster,
    /// The processes of all nodes that are not stopped.
    processes: BTreeMap<NodeId, NodeProcess>,
    /// What managers want done to themselves, once they have answered their clients.
    due: mpsc::Receiver<(NodeId, Action)>,
    postponed: mpsc::Sender<(NodeId, Action)>,
    starts: Starts,
    /// The requests that reach the supervisor's own HTTP server.
    asked: mpsc::Receiver<Asked>,
    /// The clients whose actions have not taken effect yet, the oldest first.
    waiting: Vec<Waiting>,
}

/// When the client of the action `start` gets its response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Starts {
    /// When the process exists. A person watches the rest.
    AtOnce,
    /// When the node serves its clients, which a test needs.
    WhenServing,
}

/// Where an answer goes.
enum Client {
    /// To this manager, for its request with this number.
    OfManager(NodeId, u64),
    Own(oneshot::Sender<DevAnswer>),
}

struct Waiting {
    client: Client,
    node: DevNode,
    /// The node's report that ends the wait.
    until: Report,
    text: String,
}

/// What can happen next.
enum Event {
    Reported(NodeId, Report),
    Ended(NodeId),
    Due(NodeId, Action),
    Asked(Asked),
}

impl<F: Fn(NodeId) -> Command> Supervisor<F> {
    pub(crate) fn new(
        config: DevConfig,
        command: F,
        verify: Box<dyn Fn() -> Option<DevVerify>>,
        starts: Starts,
        asked: mpsc::Receiver<Asked>,
    ) -> Self {
        let roster =
            Roster::new(config.nodes().map(|(id, role, position)| (id, role, config.http(role, position))));
        let (postponed, due) = mpsc::channel(1);
        Self {
            config,
            command,
            verify,
            roster,
            processes: BTreeMap::new(),
            due,
            postponed,
            starts,
            asked,
            waiting: Vec::new(),
        }
    }

    /// Starts all nodes, and waits until the brokers serve their clients.
    ///
    /// # Errors
    /// See [`DevError`]. Call [`Supervisor::stop`] also then.
    pub(crate) async fn start(&mut self) -> Result<(), DevError> {
        self.config.check().await?;
        for node in self.roster.nodes().to_vec() {
            self.spawn(node).map_err(|why| DevError::Process { node: node.to_string(), why })?;
        }
        timeout(READY_WITHIN, self.ready()).await.unwrap_or(Err(DevError::NotReady(READY_WITHIN)))
    }

    async fn ready(&mut self) -> Result<(), DevError> {
        while !self.processes.values().all(|process| process.has_reached(Report::Ready)) {
            if let Some(ended) = self.step().await {
                return Err(DevError::Ended(ended));
            }
        }
        Ok(())
    }

    /// Does what people ask for, until no manager runs any more. If a single node ends by itself, the others go on.
    pub(crate) async fn run(&mut self) -> DevError {
        loop {
            let Some(ended) = self.step().await else { continue };
            if !self.roster.has_manager() {
                return DevError::Ended(format!("{ended}. No other manager is running"));
            }
            say(&format!("{ended}. The other nodes keep running."));
        }
    }

    /// Waits for the next event, and reacts. If a node has ended by itself, says which and how.
    async fn step(&mut self) -> Option<String> {
        match self.next().await {
            Event::Reported(id, Report::Asks(number, request)) => {
                self.serve(request, Client::OfManager(id, number))
            }
            Event::Asked((request, client)) => self.serve(request, Client::Own(client)),
            Event::Reported(id, Report::Rewired) => {
                let is_done = |waiting: &Waiting| waiting.node.id == id && waiting.until == Report::Rewired;
                let done = self.waiting.remove(self.waiting.iter().position(is_done)?);
                self.answer(done.client, DevAnswer::Done(done.text));
            }
            Event::Reported(..) => {}
            Event::Due(id, action) => drop(self.act(id, action)),
            Event::Ended(id) => {
                let (node, ended) = (self.roster.node(id)?, self.processes.get_mut(&id)?.ended().await);
                self.processes.remove(&id);
                self.roster.set(id, NodeState::Stopped);

                let obituary = obituary(node, ended);
                self.refuse_waiting(id, &obituary);
                return Some(obituary);
            }
        }

        self.answer_started();
        None
    }

    fn serve(&mut self, request: DevRequest, client: Client) {
        let DevRequest::Act(id, action) = request else {
            let nodes = self.roster.nodes().to_vec();
            return self.answer(client, DevAnswer::Status(DevStatus { nodes, verify: (self.verify)() }));
        };

        // A client repeats `start` if its first request has timed out. For a running node, the request only waits.
        let awaits_start = action == Action::Start && self.starts == Starts::WhenServing;
        let is_running = self.roster.node(id).is_some_and(|node| node.state == NodeState::Running);
        let answer = match client {
            _ if awaits_start && is_running => DevAnswer::Done(String::new()),
            Client::OfManager(manager, _) if manager == id => self.act_later(id, action),
            _ => self.act(id, action),
        };

        match (answer, self.roster.node(id)) {
            (DevAnswer::Done(_), Some(node)) if awaits_start => {
                let text = format!("{node} is running");
                self.waiting.push(Waiting { client, node, until: Report::Serving, text });
            }
            (DevAnswer::Done(text), Some(node)) if matches!(action, Action::Cut | Action::Heal) => {
                self.waiting.push(Waiting { client, node, until: Report::Rewired, text });
            }
            (answer, _) => self.answer(client, answer),
        }
    }

    fn answer(&self, client: Client, answer: DevAnswer) {
        match client {
            Client::Own(client) => drop(client.send(answer)),
            Client::OfManager(manager, number) => {
                if let Some(process) = self.processes.get(&manager) {
                    process.tell(Order::Answer(number, answer));
                }
            }
        }
    }

    /// Answers the clients whose nodes have started as far as they can.
    fn answer_started(&mut self) {
        let step = if self.roster.has_quorum() { Report::Serving } else { Report::Listening };
        let has_started = |waiting: &mut Waiting| {
            let process = self.processes.get(&waiting.node.id);
            waiting.until == Report::Serving && process.is_some_and(|process| process.has_reached(step))
        };

        for done in self.waiting.extract_if(.., has_started).collect::<Vec<_>>() {
            self.answer(done.client, DevAnswer::Done(done.text));
        }
    }

    /// Answers the clients that wait for a node whose process has ended.
    fn refuse_waiting(&mut self, id: NodeId, why: &str) {
        for refused in self.waiting.extract_if(.., |waiting| waiting.node.id == id).collect::<Vec<_>>() {
            self.answer(refused.client, DevAnswer::Refused(why.to_owned()));
        }
    }

    async fn next(&mut self) -> Event {
        poll_fn(|context| {
            if let Poll::Ready(Some((id, action))) = self.due.poll_recv(context) {
                return Poll::Ready(Event::Due(id, action));
            }
            if let Poll::Ready(Some(asked)) = self.asked.poll_recv(context) {
                return Poll::Ready(Event::Asked(asked));
            }
            for (id, process) in &mut self.processes {
                if let Poll::Ready(report) = process.poll_report(context) {
                    return Poll::Ready(
                        report.map_or(Event::Ended(*id), |report| Event::Reported(*id, report)),
                    );
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Does what a client asks for, if that makes sense now.
    fn act(&mut self, id: NodeId, action: Action) -> DevAnswer {
        let before = self.roster.clone();
        let answer = self.roster.act(id, action);
        let (Some(node), DevAnswer::Done(text)) = (before.node(id), &answer) else { return answer };
        if let Err(why) = self.perform(node, action) {
            self.roster = before;
            return DevAnswer::Refused(format!("{node}: {why}"));
        }
        say(text);
        if action == Action::Kill {
            self.refuse_waiting(id, text);
        }
        answer
    }

    /// Does what a manager asks for itself. It can no longer answer its client when it is killed or paused.
    fn act_later(&mut self, id: NodeId, action: Action) -> DevAnswer {
        if !matches!(action, Action::Kill | Action::Pause) {
            return self.act(id, action);
        }
        let answer = self.roster.clone().act(id, action);
        if matches!(answer, DevAnswer::Done(_)) {
            let postponed = self.postponed.clone();
            task::spawn("postponed action", async move {
                sleep(LAST_ANSWER).await;
                let _ = postponed.send((id, action)).await;
            });
        }
        answer
    }

    fn perform(&mut self, node: DevNode, action: Action) -> io::Result<()> {
        match action {
            Action::Start => self.spawn(node)?,
            Action::Kill => self.processes.remove(&node.id).map_or(Ok(()), NodeProcess::kill)?,
            Action::Pause => self.process(node)?.pause()?,
            Action::Resume => self.process(node)?.resume()?,
            Action::Cut => self.process(node)?.tell(Order::Cut),
            Action::Heal => self.process(node)?.tell(Order::Heal),
        }
        Ok(())
    }

    fn process(&self, node: DevNode) -> io::Result<&NodeProcess> {
        self.processes.get(&node.id).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn spawn(&mut self, node: DevNode) -> io::Result<()> {
        let process = NodeProcess::start((self.command)(node.id), node.to_string())?;
        self.processes.insert(node.id, process);
        self.roster.set(node.id, NodeState::Running);
        Ok(())
    }

    /// Stops all nodes. Brokers first, so that they still reach the managers while they answer their last requests.
    ///
    /// # Errors
    /// If a node has failed to stop cleanly, for example because the backup is not complete. All nodes have ended.
    pub(crate) async fn stop(mut self) -> Result<(), DevError> {
        let mut failure = None;
        for role in [Role::Broker, Role::Manager] {
            let nodes = self.roster.nodes().iter().filter(|node| node.role == role);
            let stopping = nodes.filter_map(|node| Some((node, self.processes.remove(&node.id)?)));
            let mut stopping: Vec<(&DevNode, NodeProcess)> = stopping.collect();
            stopping.iter_mut().for_each(|(_, process)| process.begin_stop());
            let deadline = Instant::now() + STOP_WITHIN;
            for (node, mut process) in stopping {
                let ended = timeout_at(deadline, process.ended()).await;
                let why = match ended.map(|ended| ended.status.ok().and_then(|status| status.code())) {
                    Ok(None | Some(0)) => continue,
                    Ok(Some(_)) => format!("{node} did not stop cleanly: see its last lines above"),
                    Err(_) => {
                        let _ = process.kill();
                        format!("{node} did not stop within {STOP_WITHIN:?}, and was killed")
                    }
                };
                failure.get_or_insert(DevError::Ended(why));
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

/// How a node has ended, and what it said last.
fn obituary(node: DevNode, ended: Ended) -> String {
    let how = match ended.status {
        Ok(status) => status.to_string(),
        Err(why) => format!("its status is unknown: {why}"),
    };
    match ended.last_line {
        Some(line) => format!("{node} exited unexpectedly ({how}). Its last line was: {line}"),
        None => format!("{node} exited unexpectedly ({how})"),
    }
}

/// Tells the person at the terminal. They may have closed it, and the nodes must still be stopped.
pub(crate) fn say(text: &str) {
    note!("{text}");
}
