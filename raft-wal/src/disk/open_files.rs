//! The limit on files that this process may have open, sockets included.
//!
//! A process at its limit can accept no client and begin no segment. So a server raises the limit when it starts, and
//! allows each kind of socket only a share of it, which leaves room for the log.

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The current limit. `u64::MAX` if there is no limit.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit to the highest that this process may set (`ulimit -Hn`), and returns the new limit.
///
/// The limit applies to the whole process, so call this once in `main`, not in a library.
pub fn raise_limit() -> u64 {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If the system refuses, the old limit stays, and we return that one.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    limit()
}

/// Whether a call failed because the process or the whole system has no free descriptor. The call had no effect and may
/// be repeated.
pub(crate) fn are_used_up(error: &std::io::Error) -> bool {
    [Errno::MFILE, Errno::NFILE].iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}
