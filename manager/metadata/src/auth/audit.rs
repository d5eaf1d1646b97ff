//! The audit log: a line for each denial and each failed login, with the target `audit`.
//!
//! Clients repeat what was denied, some without a pause. So the same denial has at most one line a second, and that line
//! says how many were left out. A client can also ask for thousands of names. Beyond [`MAX_RECENT`] different denials in a
//! second, the others are only counted.

use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::LoginError;
use crate::state::access::{NoUser, Operation, Resource, UserName};

/// How many different denials are remembered.
const MAX_RECENT: usize = 1000;
/// How long a denial is not logged again.
const QUIET: Duration = Duration::from_secs(1);
/// How much of a name is logged, in characters. No topic has a longer one.
const NAME_CHARS: usize = 249;

/// Logs denials.
#[derive(Debug, Default)]
pub struct Audit {
    hasher: RandomState,
    recent: Mutex<Recent>,
}

impl Audit {
    /// Logs that a client may not do this. `user` is `None` if it has not logged in.
    pub fn denied(
        &self,
        user: Option<&UserName>,
        peer: SocketAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) {
        if let Some(LeftOut { same, others }) = self.count((user, operation, resource)) {
            let (user, resource) = (user.map(tracing::field::display), Shown(resource));
            tracing::warn!(target: "audit", user, %peer, ?operation, %resource, left_out = same, others, "denied");
        }
    }

    /// Logs that a client that is no superuser has tried to change the password of one.
    pub fn denied_password(&self, user: Option<&UserName>, peer: SocketAddr, superuser: &str) {
        if let Some(LeftOut { same, others }) = self.count((user, superuser)) {
            let user = user.map(tracing::field::display);
            tracing::warn!(target: "audit", user, %peer, password_of = superuser, left_out = same, others, "denied");
        }
    }

    /// Logs that a client has tried a change that only a superuser may make, although the ACLs allow the operation.
    pub fn denied_change(&self, user: Option<&UserName>, peer: SocketAddr, why: &'static str) {
        if let Some(LeftOut { same, others }) = self.count((user, why)) {
            let user = user.map(tracing::field::display);
            tracing::warn!(target: "audit", user, %peer, %why, left_out = same, others, "denied");
        }
    }

    /// Logs that a client could not log in.
    pub fn no_login(&self, peer: SocketAddr, why: LoginError) {
        if let Some(LeftOut { same, others }) = self.count((peer.ip(), why.to_string())) {
            tracing::warn!(target: "audit", %peer, %why, left_out = same, others, "no login");
        }
    }

    /// Logs why the certificate of an HTTP client has no user.
    pub fn no_user(&self, peer: SocketAddr, subject: &str, why: &NoUser) {
        if let Some(LeftOut { same, others }) = self.count((peer.ip(), subject)) {
            tracing::warn!(
                target: "audit", %peer, subject, %why, left_out = same, others, "the certificate has no user name"
            );
        }
    }

    fn count(&self, denial: impl Hash) -> Option<LeftOut> {
        let denial = self.hasher.hash_one(denial);
        let mut recent = self.recent.lock();
        recent.count(denial, Instant::now())
    }
}

/// Denials that have no line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LeftOut {
    /// Those like this one, since its last line.
    same: u64,
    /// Others, for which there was no room, since the last line.
    others: u64,
}

/// The denials of the last second. A denial is known by a hash, which takes little memory however long its names are.
#[derive(Debug, Default)]
struct Recent {
    /// When each denial had its last line, and how many were left out since then.
    denials: HashMap<u64, (Instant, u64)>,
    others: u64,
    swept: Option<Instant>,
}

impl Recent {
    /// Counts a denial. If it should have a line, returns what that line reports.
    fn count(&mut self, denial: u64, now: Instant) -> Option<LeftOut> {
        let is_quiet = |since: Instant| now.saturating_duration_since(since) < QUIET;
        let same = match self.denials.get_mut(&denial) {
            Some((logged, left_out)) if is_quiet(*logged) => {
                *left_out += 1;
                return None;
            }
            Some((logged, left_out)) => {
                *logged = now;
                std::mem::take(left_out)
            }
            None => {
                if self.denials.len() >= MAX_RECENT && !self.swept.is_some_and(is_quiet) {
                    self.swept = Some(now);
                    let old = self.denials.extract_if(|_, (logged, _)| !is_quiet(*logged));
                    self.others += old.map(|(_, (_, left_out))| left_out).sum::<u64>();
                }
                if self.denials.len() >= MAX_RECENT {
                    self.others += 1;
                    return None;
                }
                self.denials.insert(denial, (now, 0));
                0
            }
        };
        Some(LeftOut { same, others: std::mem::take(&mut self.others) })
    }
}

/// A resource in a log line. Clients choose the names, so these are escaped and shortened.
struct Shown<'a>(&'a Resource<&'a str>);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = match self.0 {
            Resource::Cluster => return f.write_str("cluster"),
            Resource::Topic(name) => ("topic", name),
            Resource::Group(name) => ("group", name),
            Resource::TransactionalId(name) => ("transactional-id", name),
        };
        write!(f, "{kind}:")?;
        name.chars().take(NAME_CHARS).try_for_each(|char| write!(f, "{}", char.escape_debug()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing::field::Field;
    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Metadata, Subscriber};

    use super::*;

    const LINE: Option<LeftOut> = Some(LeftOut { same: 0, others: 0 });

    #[test]
    fn the_same_denial_has_one_line_a_second_that_counts_the_others() {
        let (mut recent, begun) = (Recent::default(), Instant::now());
        assert_eq!(recent.count(7, begun), LINE);
        for _ in 0..5 {
            assert_eq!(recent.count(7, begun + QUIET / 2), None);
        }
        assert_eq!(recent.count(8, begun + QUIET / 2), LINE, "another denial has its own line");
        assert_eq!(recent.count(7, begun + QUIET), Some(LeftOut { same: 5, others: 0 }));
        assert_eq!(recent.count(7, begun + 3 * QUIET), LINE);
    }

    #[test]
    fn a_flood_of_different_denials_takes_no_more_memory_and_is_counted() {
        let (mut recent, begun) = (Recent::default(), Instant::now());
        let flood = MAX_RECENT as u64 + 500;
        let lines = (0..flood).filter(|denial| recent.count(*denial, begun).is_some()).count();
        assert_eq!((lines, recent.denials.len()), (MAX_RECENT, MAX_RECENT));
        assert_eq!(recent.count(0, begun), None);
        assert_eq!(recent.count(flood, begun + QUIET), Some(LeftOut { same: 0, others: 501 }));
        assert_eq!(recent.denials.len(), 1);
    }

    /// Keeps the fields of each log line.
    struct Lines(Arc<Mutex<Vec<String>>>);

    impl Subscriber for Lines {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            metadata.target() == "audit"
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}

        fn record_follows_from(&self, _: &Id, _: &Id) {}

        fn event(&self, event: &Event<'_>) {
            let mut line = String::new();
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| line += &format!("{field}={value:?} "));
            self.0.lock().push(line);
        }

        fn enter(&self, _: &Id) {}

        fn exit(&self, _: &Id) {}
    }

    #[test]
    fn a_line_says_who_was_denied_what() {
        let (ann, peer) = (UserName::new("ann").unwrap(), ([127, 0, 0, 1], 9092).into());
        let lines: Arc<Mutex<Vec<String>>> = Arc::default();
        tracing::subscriber::with_default(Lines(lines.clone()), || {
            Audit::default().denied(Some(&ann), peer, Operation::Read, &Resource::Topic("lines"));
        });
        let line = "message=denied user=ann peer=127.0.0.1:9092 operation=Read resource=topic:lines left_out=0 others=0 ";
        assert_eq!(*lines.lock(), [line]);
    }

    #[test]
    fn a_name_cannot_forge_a_log_line() {
        assert_eq!(Shown(&Resource::Topic("a\nb")).to_string(), r"topic:a\nb");
        assert_eq!(Shown(&Resource::Group(&"x".repeat(5000))).to_string().len(), "group:".len() + NAME_CHARS);
        assert_eq!(Shown(&Resource::Cluster).to_string(), "cluster");
    }
}
