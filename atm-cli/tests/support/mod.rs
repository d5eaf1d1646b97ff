//! Runs three real `atm` processes on free loopback ports, and kills, freezes and restarts them.
//!
//! All processes end with the test. If the test fails, it prints their logs.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use atm_cli::control::Identity;
use parking_lot::{Mutex, MutexGuard};
use raft_core::NodeId;
use serde_json::Value;
use tempfile::TempDir;

/// How long to wait for an event before the test fails. It usually takes less than a second.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// Tests run one at a time: with nine processes on a small machine, elections would time out.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Three ATMs, numbered 1 to 3.
pub(crate) struct Atms {
    dir: TempDir,
    ports: [u16; 3],
    running: [Option<Child>; 3],
    _alone: MutexGuard<'static, ()>,
}

/// How an `atm` process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    /// The exit code; -1 after a signal.
    pub(crate) code: i32,
    /// Standard output without the last line end.
    pub(crate) out: String,
    /// Standard error.
    pub(crate) err: String,
}

/// Returns a free port, a different one on each call. Outgoing connections use higher ports, so none takes this one
/// while an ATM restarts.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = (std::process::id() % 10_000) as u16;
    let mut candidates =
        std::iter::repeat_with(|| 20_000 + (own + NEXT.fetch_add(1, Ordering::Relaxed) % 10_000) % 10_000);
    candidates.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
}

impl Atms {
    /// Chooses ports and directories, but starts no ATM.
    pub(crate) fn prepare() -> Self {
        let alone = ONE_AT_A_TIME.lock();
        let ports = [(); 3].map(|()| free_port());
        let dir = tempfile::tempdir().unwrap();
        println!("ATMs 1, 2, 3 on ports {ports:?} of 127.0.0.1, data in {}", dir.path().display());
        Self { dir, ports, running: [None, None, None], _alone: alone }
    }

    /// Starts three ATMs and waits until one of them leads.
    pub(crate) fn start() -> Self {
        let mut atms = Self::prepare();
        for id in 1..=3 {
            atms.spawn(id);
        }
        let started = Instant::now();
        let leader = atms.leader();
        println!("ATM {leader} leads {:?} after the start", started.elapsed());
        atms
    }

    /// Starts an ATM whose standard input is empty.
    pub(crate) fn spawn(&mut self, id: usize) {
        let log = File::options().create(true).append(true).open(self.log(id)).unwrap();
        let mut command = self.atm(id);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.running[id - 1] = Some(command.spawn().unwrap());
    }

    /// Starts an ATM with these lines as its whole standard input. Returns its standard output.
    pub(crate) fn spawn_typing(&mut self, id: usize, lines: &str) -> ChildStdout {
        let log = File::options().create(true).append(true).open(self.log(id)).unwrap();
        let mut command = self.atm(id);
        command.args(["--timeout", "60s"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
        let replies = child.stdout.take().unwrap();
        self.running[id - 1] = Some(child);
        replies
    }

    /// Kills an ATM with SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) {
        let mut child = self.running[id - 1].take().expect("only a running ATM is killed");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Deletes the data of an ATM that does not run.
    pub(crate) fn wipe(&self, id: usize) {
        fs::remove_dir_all(self.data(id)).unwrap();
    }

    /// Sends an ATM SIGTERM and returns its exit code.
    pub(crate) fn terminate(&mut self, id: usize) -> Option<i32> {
        self.signal(id, "TERM");
        self.exit_code(id)
    }

    /// Waits until an ATM has ended, and returns its exit code.
    pub(crate) fn exit_code(&mut self, id: usize) -> Option<i32> {
        let mut child = self.running[id - 1].take().expect("only a running ATM is stopped");
        until("the ATM ends", || child.try_wait().unwrap()).code()
    }

    /// Freezes an ATM with SIGSTOP. On a busy machine, some of its threads may run on for a moment, so this waits until all
    /// have stopped. Only Linux shows that, in `/proc`.
    pub(crate) fn freeze(&self, id: usize) {
        self.signal(id, "STOP");
        if !cfg!(target_os = "linux") {
            return;
        }
        let process = self.running[id - 1].as_ref().map_or(0, Child::id);
        until("all threads have stopped", || {
            let mut threads = fs::read_dir(format!("/proc/{process}/task")).unwrap();
            let is_stopped = |path: PathBuf| {
                let stat = fs::read_to_string(path.join("stat")).unwrap_or_default();
                stat.rsplit(") ").next().is_none_or(|rest| rest.starts_with('T'))
            };
            threads.all(|thread| is_stopped(thread.unwrap().path())).then_some(())
        });
    }

    /// Resumes a frozen ATM with SIGCONT.
    pub(crate) fn thaw(&self, id: usize) {
        self.signal(id, "CONT");
    }

    /// Runs `atm ... exec LINE` for this ATM.
    pub(crate) fn exec(&self, id: usize, line: &str) -> Ended {
        self.exec_with(id, line, &[])
    }

    /// Runs `atm ... exec LINE FLAGS` for this ATM.
    pub(crate) fn exec_with(&self, id: usize, line: &str, flags: &[&str]) -> Ended {
        let started = Instant::now();
        let ended = Ended::from(self.atm(id).arg("exec").arg(line).args(flags).output().unwrap());
        println!("atm {id}: {line}: {} ({}, {:?})", ended.out, ended.code, started.elapsed());
        ended
    }

    /// Executes a command until its outcome is known, as a careful person does. Without a majority nothing was done, so
    /// the command is repeated; after an unknown outcome, `retry` repeats it. Returns the reply and the exit code, 0 or
    /// 1.
    pub(crate) fn settle(&self, id: usize, line: &str) -> (String, i32) {
        let mut words = line;
        until("the outcome is known", || {
            let ended = self.exec(id, words);
            match ended.code {
                3 => words = "retry",
                1 if is_leaderless(&ended.out) => {}
                0 | 1 => return Some((ended.out, ended.code)),
                _ => panic!("{words}: {ended:?}"),
            }
            None
        })
    }

    /// Repeats a command that only reads until a majority has confirmed the answer.
    pub(crate) fn read(&self, id: usize, line: &str) -> String {
        until("the bank answers", || {
            let ended = self.exec(id, line);
            (ended.code == 0).then_some(ended.out)
        })
    }

    /// Runs `atm audit` on the data directories of all ATMs.
    pub(crate) fn audit(&self) -> Ended {
        let audit = Command::new(env!("CARGO_BIN_EXE_atm"))
            .arg("audit")
            .args([1, 2, 3].map(|id| self.data(id)))
            .output();
        let ended = Ended::from(audit.unwrap());
        println!("{ended:?}");
        ended
    }

    /// Returns the history as JSON, with the ids of the operations.
    pub(crate) fn history(&self, id: usize) -> Value {
        until("the history is answered", || {
            let ended = self.exec_with(id, "history 1000", &["--json"]);
            (ended.code == 0).then(|| serde_json::from_str(&ended.out).unwrap())
        })
    }

    /// Returns the reply to `status` as JSON, or `None` if the ATM does not answer.
    pub(crate) fn status(&self, id: usize) -> Option<Value> {
        let ended = self.exec_with(id, "status", &["--json"]);
        (ended.code == 0).then(|| serde_json::from_str(&ended.out).unwrap())
    }

    /// Waits until an ATM leads and serves, and returns its number.
    pub(crate) fn leader(&self) -> usize {
        let running: Vec<usize> = (1..=3).filter(|id| self.running[id - 1].is_some()).collect();
        until("a leader serves", || {
            running.iter().copied().find(|&id| {
                self.status(id).is_some_and(|status| status["replica"]["serving"] == Value::Bool(true))
            })
        })
    }

    /// Returns the identity and the data directory of an ATM, which `exec` needs to reach it.
    pub(crate) fn control(&self, id: usize) -> (Identity, PathBuf) {
        let identity = Identity { id: NodeId::new(id as u64), listen: self.address(id).parse().unwrap() };
        (identity, self.data(id))
    }

    /// The command that runs an ATM.
    pub(crate) fn atm(&self, id: usize) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_atm"));
        let peers = [1, 2, 3].map(|id| format!("{id}={}", self.address(id))).join(",");
        command.args([id.to_string().as_str(), "--listen", &self.address(id), "--peers", &peers]);
        command.arg("--data").arg(self.data(id));
        command.env_remove("RUST_LOG");
        command
    }

    fn address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id - 1])
    }

    /// The data directory of an ATM.
    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.dir.path().join(format!("atm-{id}"))
    }

    /// The file with the standard error of an ATM.
    pub(crate) fn log(&self, id: usize) -> PathBuf {
        self.dir.path().join(format!("atm-{id}.log"))
    }

    fn signal(&self, id: usize, signal: &str) {
        let child = self.running[id - 1].as_ref().expect("only a running ATM gets a signal");
        let kill = format!("kill -{signal} {}", child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success(), "{kill}");
    }
}

impl Drop for Atms {
    fn drop(&mut self) {
        for child in self.running.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            for id in 1..=3 {
                println!("--- ATM {id} ---\n{}", fs::read_to_string(self.log(id)).unwrap_or_default());
            }
        }
    }
}

impl From<Output> for Ended {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8(output.stdout).unwrap().trim_end().to_owned(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

/// The two other ATMs.
pub(crate) fn others(id: usize) -> [usize; 2] {
    [id % 3 + 1, (id + 1) % 3 + 1]
}

/// Whether a reply says that nothing was done, for lack of a majority or of a leader.
pub(crate) fn is_leaderless(reply: &str) -> bool {
    reply.starts_with("no majority: nothing was done")
        || reply.starts_with("this ATM cannot reach") && reply.ends_with(": nothing was done")
}

/// Calls `look` until it returns something. Fails after [`LONG`].
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < LONG, "not within {LONG:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
