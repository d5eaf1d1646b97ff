//! Finds and stops commands together with the processes that they have started.
//!
//! Each command leads a process group. Some children, such as `timeout`, leave that group. On Linux, they are
//! recognised by a variable that they have inherited.

use std::fs::{self, File};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};

/// The variable that identifies a worker, and one run of its command.
pub(super) const MARK: &str = "JOB_RUN";
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// How long to repeat SIGKILL. A process may belong to another user, or be stuck in the kernel.
const KILL_FOR: Duration = Duration::from_secs(2);

/// The processes of one command, or of all commands of a worker.
#[derive(Clone)]
pub(super) struct Family {
    pub(super) groups: Vec<Pid>,
    /// How the value of [`MARK`] begins.
    pub(super) mark: String,
}

struct Member {
    id: Pid,
    has_left_group: bool,
}

impl Family {
    /// The id of an empty group may be given to an unrelated process.
    pub(super) fn forget_empty_groups(&mut self) {
        self.groups.retain(|group| test_kill_process_group(*group).is_ok());
    }

    /// Opens the pipes that the processes use as standard error, on Linux.
    pub(super) fn open_error_pipes(&self) -> Vec<File> {
        let is_pipe =
            |path: &String| fs::read_link(path).is_ok_and(|to| to.to_string_lossy().starts_with("pipe:"));
        let members = self.members().unwrap_or_default();
        let paths = members.iter().map(|member| format!("/proc/{}/fd/2", member.id.as_raw_nonzero()));
        paths.filter(is_pipe).filter_map(|path| File::open(path).ok()).collect()
    }

    /// Sends SIGTERM, and SIGKILL after `grace`. Blocks until the processes have ended.
    pub(super) fn stop(mut self, grace: Duration) {
        // A suspended process handles SIGTERM only once it continues.
        let mut is_alive = self.signal(&[Signal::TERM, Signal::CONT]);
        let begun = Instant::now();

        while is_alive && begun.elapsed() < grace {
            sleep(CHECK_EVERY);
            is_alive = self.signal(&[]);
        }

        let begun = Instant::now();
        while self.signal(&[Signal::KILL]) && begun.elapsed() < KILL_FOR {
            sleep(CHECK_EVERY);
        }
    }

    /// Sends each process the signals once. Returns whether any process was alive.
    fn signal(&mut self, signals: &[Signal]) -> bool {
        let members = self.members();
        self.forget_empty_groups();

        for &signal in signals {
            for &group in &self.groups {
                let _ = kill_process_group(group, signal);
            }
            for member in members.iter().flatten().filter(|member| member.has_left_group) {
                let _ = kill_process(member.id, signal);
            }
        }
        members.map_or(!self.groups.is_empty(), |members| !members.is_empty())
    }

    /// The living processes. `None` if there is no /proc, or if /proc shows the ids of another namespace.
    fn members(&self) -> Option<Vec<Member>> {
        if fs::read_link("/proc/self").ok()?.to_str()? != std::process::id().to_string() {
            return None;
        }
        let entries = fs::read_dir("/proc").ok()?.flatten();
        Some(entries.filter_map(|entry| self.member(entry.file_name().to_str()?.parse().ok()?)).collect())
    }

    fn member(&self, number: i32) -> Option<Member> {
        // The format is "ID (NAME) STATE PARENT GROUP ...". State Z means that the process has ended.
        let status = fs::read(format!("/proc/{number}/stat")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let mut fields = status.rsplit_once(')')?.1.split_whitespace();
        fields.next().filter(|state| *state != "Z")?;
        let group: i32 = fields.nth(1)?.parse().ok()?;

        let has_left_group = self.groups.iter().all(|known| known.as_raw_nonzero().get() != group);
        if has_left_group {
            let mark = format!("{MARK}={}", self.mark);
            let environment = fs::read(format!("/proc/{number}/environ")).ok()?;
            environment.split(|byte| *byte == 0).find(|variable| variable.starts_with(mark.as_bytes()))?;
        }
        Some(Member { id: Pid::from_raw(number)?, has_left_group })
    }
}
