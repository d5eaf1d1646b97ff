//! Commands on their way into a leader's log.

use bytes::Bytes;
use raft_core::{BootId, Term};

use crate::request::RequestId;

/// A command that a node, perhaps this one, gives to the leader.
#[derive(Debug)]
pub(crate) struct Offered {
    pub(crate) request: RequestId,
    pub(crate) command: Bytes,
    /// For a node that may have no replica: the term in which it takes this one for the leader. It needs the response sent.
    /// A command of this node's own leadership is bound to its term in the same way.
    pub(crate) remote: Option<Term>,
    /// Whether the log must already hold the origin's previous command: see [`super::ordered`].
    pub(crate) follows: bool,
    /// Whether the machine reads it. `None` until a worker has checked that.
    pub(crate) is_known: Option<bool>,
    /// The connection on which it came, while it waits for that.
    pub(crate) life: Option<BootId>,
}

impl Offered {
    pub(crate) fn new(request: RequestId, command: Bytes, remote: Option<Term>) -> Self {
        Self { request, command, remote, follows: false, is_known: None, life: None }
    }
}
