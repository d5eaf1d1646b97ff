//! Three ATMs as processes of their own, and how the demo talks to them.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command as Process, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use atm_cli::command::Command;
use atm_cli::control::{Identity, hand_over};
use atm_cli::log_sync::SYNCED;
use atm_cli::reply::{LogLine, Reply, Report};
use atm_cli::session::MAX_PAGE;
use atm_cli::timeout::Timeout;
use raft_core::NodeId;
use tempfile::TempDir;

/// How long a command at an ATM that is cut off waits for the others.
const SHORT: Duration = Duration::from_secs(2);

/// Three ATMs, numbered 1 to 3. They end with this value, and their data goes with them.
pub(super) struct Atms {
    home: TempDir,
    addresses: [SocketAddr; 3],
    running: [Option<Child>; 3],
}

impl Atms {
    pub(super) fn start() -> Result<Self> {
        // Hold all three ports at once, so that they differ, and release them before the ATMs listen there.
        let port = || TcpListener::bind("127.0.0.1:0");
        let ports = [port()?, port()?, port()?];
        let addresses = [ports[0].local_addr()?, ports[1].local_addr()?, ports[2].local_addr()?];
        drop(ports);
        let home = tempfile::tempdir().context("cannot make a directory for the ATMs")?;
        let mut atms = Self { home, addresses, running: [None, None, None] };
        for id in 1..=3 {
            atms.spawn(id)?;
        }
        Ok(atms)
    }

    pub(super) fn spawn(&mut self, id: usize) -> Result<()> {
        let peers = self.addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}"));
        let log = File::options().create(true).append(true).open(self.log_file(id))?;
        let mut atm = Process::new(std::env::current_exe()?);
        atm.arg(id.to_string()).arg("--peers").arg(peers.collect::<Vec<_>>().join(","));
        atm.arg("--data").arg(self.data(id)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.running[id - 1] = Some(atm.spawn().context("cannot start an ATM")?);
        Ok(())
    }

    /// Ends an ATM with SIGKILL.
    pub(super) fn kill(&mut self, id: usize) -> Result<()> {
        if let Some(mut atm) = self.running[id - 1].take() {
            atm.kill()?;
            atm.wait()?;
        }
        Ok(())
    }

    fn is_running(&self, id: usize) -> bool {
        self.running[id - 1].is_some()
    }

    /// Types a command at an ATM, and returns its reply.
    pub(super) async fn exec(&self, id: usize, line: &str) -> Result<Reply> {
        let identity = Identity { id: NodeId::new(id as u64), listen: self.addresses[id - 1] };
        let command: Command = line.parse()?;
        Ok(hand_over(identity, &self.data(id), &command, Timeout::nearest(SHORT)).await)
    }

    /// The ATM that leads, as soon as there is one.
    pub(super) async fn leader(&self) -> Result<usize> {
        let mut deadline = Deadline::new("an ATM leads");
        loop {
            for id in self.running() {
                if let Reply::Done(Report::Status { view, .. }) = self.exec(id, "status").await?
                    && view.replica.is_some_and(|own| own.serving)
                {
                    return Ok(id);
                }
            }
            deadline.wait().await?;
        }
    }

    /// The whole log of an ATM. Logs of different lengths must begin at the same entry in the picture.
    pub(super) async fn log(&self, id: usize) -> Result<Vec<LogLine>> {
        match self.exec(id, &format!("log {MAX_PAGE}")).await? {
            Reply::Done(Report::Log { entries }) => Ok(entries),
            other => bail!("ATM {id} does not show its log: {other}"),
        }
    }

    /// The lines that an ATM has printed about syncs of its log.
    pub(super) fn syncs(&self, id: usize) -> Result<Vec<String>> {
        let printed = fs::read_to_string(self.log_file(id))?;
        let whole_lines = printed.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        Ok(whole_lines.filter(|line| line.starts_with(SYNCED)).map(str::to_owned).collect())
    }

    /// Waits until all running ATMs have the same log, and know it to be committed.
    pub(super) async fn settle(&self) -> Result<()> {
        let mut deadline = Deadline::new("all logs are the same");
        loop {
            let mut logs = Vec::new();
            for id in self.running() {
                logs.push(self.log(id).await?);
            }
            let is_committed = logs.iter().flatten().all(|line| line.committed);
            if is_committed && logs.iter().all(|log| *log == logs[0]) {
                return Ok(());
            }
            deadline.wait().await?;
        }
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (1..=3).filter(|id| self.is_running(*id))
    }

    /// What the ATMs have written to standard error.
    pub(super) fn logs(&self) -> String {
        let logs = (1..=3)
            .map(|id| format!("--- ATM {id}\n{}", fs::read_to_string(self.log_file(id)).unwrap_or_default()));
        logs.collect()
    }

    fn data(&self, id: usize) -> PathBuf {
        self.home.path().join(id.to_string())
    }

    fn log_file(&self, id: usize) -> PathBuf {
        self.home.path().join(format!("{id}.log"))
    }
}

/// Waits for something that usually takes less than a second, but not without end.
pub(super) struct Deadline {
    what: &'static str,
    began: Instant,
}

impl Deadline {
    const LIMIT: Duration = Duration::from_secs(60);

    pub(super) fn new(what: &'static str) -> Self {
        Self { what, began: Instant::now() }
    }

    /// Waits a moment before the next attempt.
    pub(super) async fn wait(&mut self) -> Result<()> {
        ensure!(
            self.began.elapsed() < Self::LIMIT,
            "timed out after {:?} while waiting until {}",
            Self::LIMIT,
            self.what
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
        Ok(())
    }
}

impl Drop for Atms {
    fn drop(&mut self) {
        for id in 1..=3 {
            let _ = self.kill(id);
        }
    }
}
