//! The limit on files that this process may have open, sockets included.
//!
//! A process at its limit can accept no client and begin no segment. So a server raises the limit when it starts, and
//! allows each kind of socket only a share of it, which leaves room for the log.

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The highest limit that a process may ask for, whatever its hard limit is. On macOS the hard limit is usually infinite,
/// and setrlimit(2) says to ask for at most `OPEN_MAX` instead.
const CEILING: Option<u64> = if cfg!(target_os = "macos") { Some(10_240) } else { None };

/// The current limit. `u64::MAX` if there is no limit.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit to the highest that this process may set (`ulimit -Hn`), and returns the new limit. On macOS, raises
/// the limit to at most 10,240.
///
/// The limit applies to the whole process, so call this once in `main`, not in a library.
pub fn raise_limit() -> u64 {
    // If the system refuses, the old limit stays, and we return that one.
    let _ = setrlimit(Resource::Nofile, raised(getrlimit(Resource::Nofile), CEILING));
    limit()
}

/// The limits to ask for. The ceiling never lowers a limit that the user has already raised. `None` means infinite.
fn raised(old: Rlimit, ceiling: Option<u64>) -> Rlimit {
    let ceiling = ceiling.zip(old.current).map(|(ceiling, current)| ceiling.max(current));
    let current = old.maximum.into_iter().chain(ceiling).min();

    Rlimit { current, maximum: old.maximum }
}

/// Whether a call failed because the process or the whole system has no free descriptor. The call had no effect and may
/// be repeated.
pub(crate) fn are_used_up(error: &std::io::Error) -> bool {
    [Errno::MFILE, Errno::NFILE].iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_ceiling_the_limit_rises_to_the_hard_limit() {
        for maximum in [Some(1024), Some(524_288), None] {
            let old = Rlimit { current: Some(1024), maximum };
            assert_eq!(raised(old, None), Rlimit { current: maximum, maximum });
        }
    }

    #[test]
    fn a_ceiling_stops_the_rise_but_lowers_no_limit() {
        for (current, maximum, expected) in [
            (Some(256), None, Some(10_240)),
            (Some(256), Some(4096), Some(4096)),
            (Some(256), Some(65_536), Some(10_240)),
            (Some(20_000), None, Some(20_000)),
            (None, None, None),
        ] {
            let old = Rlimit { current, maximum };
            assert_eq!(raised(old, Some(10_240)), Rlimit { current: expected, maximum });
        }
    }
}
