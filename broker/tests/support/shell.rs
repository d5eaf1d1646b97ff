//! Runs the commands of `broker` against a cluster with one broker.

use std::io::{Seek, Write};
use std::process::{Command, Output};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde_json::Value;

use super::{Cluster, until};

/// A cluster of one broker.
pub struct Shell(pub Arc<Cluster>);

impl Shell {
    pub fn start() -> Self {
        Self::ready(Cluster::start_with_one_broker())
    }

    /// The cluster of other running tests, which stops with the last of them. Use names that no other test uses, inject
    /// no fault, and do not depend on the cluster's lists, users or configs.
    pub fn shared() -> Self {
        static SHARED: Mutex<Weak<Cluster>> = Mutex::new(Weak::new());

        let mut shared = SHARED.lock();
        let shell = shared.upgrade().map_or_else(Self::start, Self);
        *shared = Arc::downgrade(&shell.0);
        shell
    }

    /// The cluster, for a fault.
    pub fn own(&mut self) -> &mut Cluster {
        Arc::get_mut(&mut self.0).expect("no other test uses the cluster")
    }

    /// Waits until the cluster has raised its feature level.
    pub fn ready(cluster: Cluster) -> Self {
        let shell = Self(cluster.into());
        until("the cluster can have users and quotas", || {
            shell.run("quota set --client-id ready --read 1G").status.success().then_some(())
        });
        shell.ok("quota remove --client-id ready");
        shell
    }

    /// `~` stands for a space within an argument.
    pub fn command(&self, line: &str, input: &[u8]) -> Command {
        let mut stdin = tempfile::tempfile().expect("a temporary file");
        stdin.write_all(input).and_then(|()| stdin.rewind()).expect("written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_broker"));
        command.args(line.split(' ').map(|word| word.replace('~', " ")));
        command.args(["--bootstrap", &self.0.kafka(1)]).stdin(stdin);
        command
    }

    pub fn run(&self, line: &str) -> Output {
        super::output(&mut self.command(line, b""))
    }

    /// Returns standard output and standard error of a command that must succeed.
    pub fn ok_with(&self, line: &str, input: &[u8]) -> (String, String) {
        let output = super::output(&mut self.command(line, input));
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
        (text(&output.stdout), text(&output.stderr))
    }

    pub fn ok(&self, line: &str) -> String {
        self.ok_with(line, b"").0
    }

    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).expect("JSON")
    }

    #[track_caller]
    pub fn warns(&self, line: &str, expected: &str) {
        let (_, stderr) = self.ok_with(line, b"");
        assert!(stderr.contains(expected), "{line}: {stderr}");
    }

    #[track_caller]
    pub fn fails_with(&self, line: &str, input: &[u8], expected: &str) {
        let output = super::output(&mut self.command(line, input));
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        assert!(text(&output.stderr).contains(expected), "{line}: {}", text(&output.stderr));
    }

    #[track_caller]
    pub fn fails(&self, line: &str, expected: &str) {
        self.fails_with(line, b"", expected);
    }
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
