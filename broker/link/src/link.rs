//! The two clusters of a link, and how it reports.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_client::Client;
use broker_client::retry::RetryPolicy;
use parking_lot::Mutex;

use crate::filter::Filter;
use crate::pacer::Pacer;
use crate::report::named;
use crate::start::Start;

/// How long a lookup waits for a leader or a coordinator.
pub const LOOKUP_RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(3));

/// How long a warning is not repeated, and how many different ones are remembered.
const QUIET: Duration = Duration::from_secs(600);
const REMEMBERED: usize = 10_000;

/// What to copy, from where to where.
#[derive(Clone)]
pub struct Link {
    /// The cluster to copy.
    pub source: Client,
    /// The addresses with which that client was made.
    pub source_addresses: Vec<String>,
    /// The cluster that gets the copy.
    pub destination: Client,
    /// The topics to copy, among those that are not internal.
    pub topics: Filter,
    /// The groups whose offsets to copy.
    pub groups: Filter,
    /// Whether to follow the ACLs of the source.
    pub copies_acls: bool,
    /// Whether to copy protected records into a cluster in which anonymous clients can read them.
    pub allows_anonymous: bool,
    /// Where the copies of some topics begin.
    pub starts: Vec<Start>,
    /// Limits the fetches from the source.
    pub pacer: Pacer,
    /// Where it reports.
    pub notes: Notes,
}

/// Why a command of a link has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the source has failed.
    #[error("at the source: {0}")]
    Source(broker_client::Error),
    /// A request to the cluster of the copy has failed.
    #[error(transparent)]
    Destination(broker_client::Error),
    /// A forced promotion cannot choose the transactions to keep.
    #[error("cannot end the transactions at a cut: {0}")]
    NoCut(broker_client::Error),
    /// Both clients reach one cluster.
    #[error("the source and the destination are the same cluster")]
    SameCluster,
    /// It is not clear which of these clusters a forced promotion means.
    #[error("no linked topic is known to come from that source. The linked topics come from: {}", .0.join(", "))]
    UnknownSource(Vec<String>),
    /// These topics are protected, and their copies would not be.
    #[error("anonymous clients cannot read {}, but could read the copied records", named(.0, "topic"))]
    Exposed(Vec<String>),
    /// The source has refused a topic that should go back.
    #[error("cannot create topic '{topic}' or its new partitions at the source: {error}")]
    NotCreated {
        /// The topic.
        topic: String,
        /// The refusal.
        error: broker_client::Error,
    },
}

/// Tells the operator what a link does, a line at a time. The lines have text from both clusters.
#[derive(Clone)]
pub struct Notes {
    write: fn(&str),
    warned: Arc<Mutex<HashMap<String, Instant>>>,
}

impl Notes {
    /// Passes each line to `write`.
    pub fn new(write: fn(&str)) -> Self {
        Self { write, warned: Arc::default() }
    }

    pub(crate) fn say(&self, line: &str) {
        (self.write)(line);
    }

    /// A link finds the same problem every few seconds, and mentions it only now and then.
    pub(crate) fn warn(&self, problem: &str) {
        let mut warned = self.warned.lock();
        if warned.get(problem).is_some_and(|at| at.elapsed() < QUIET) {
            return;
        }
        if warned.len() >= REMEMBERED {
            warned.clear();
        }
        warned.insert(problem.to_owned(), Instant::now());
        self.say(&format!("Warning: {problem}"));
    }
}
