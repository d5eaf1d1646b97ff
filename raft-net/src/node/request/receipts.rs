//! Frees the large [remembered answers](crate::machine::dedup) of a node that has stopped submitting commands.
//!
//! The leader asks that node for a [`Receipt`], and appends the reply to the log. The leader repeats the question as
//! long as it remembers the answers, which covers lost messages, new leaders and restarts. A question wakes no replica.
//!
//! Only typed machines get receipts. A [`LogMachine`](crate::LogMachine) may rely on seeing every entry of its log.

use std::time::Duration;

use raft_core::{GroupId, LogId, NodeId, Time};
use raft_wal::{Entry, EntryKind};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::peer::note::Note;
use crate::request::Receipt;

/// A node counts as idle if none of its commands was applied between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    /// A leader asks whether this node can confirm a receipt. If a command still waits, the leader gets no reply.
    pub(in crate::node) fn on_receipt_request(&mut self, from: NodeId, id: GroupId, receipt: Receipt) {
        if self.host.confirms(id, receipt) {
            self.host.send_note(id, from, &Note::Receipt(receipt));
        }
    }

    pub(in crate::node) fn on_receipt(&mut self, now: Time, from: NodeId, id: GroupId, receipt: Receipt) {
        if let Some(group) = self.groups.get_mut(&id)
            && group.takes_receipts()
            && receipt.origin.node == from
        {
            group.append_receipt(&mut self.host, now, receipt);
            self.ready.insert(id);
        }
    }
}

impl Host {
    /// Whether a receipt is from this node, and covers no command that waits for its answer.
    fn confirms(&self, group: GroupId, Receipt { origin, through }: Receipt) -> bool {
        // The leader has applied a command of that boot before it asked. So another boot is an earlier one.
        let has_ended = origin.boot != self.boot;
        origin.node == self.id && (has_ended || through < self.requests.answered_below(group, u64::MAX))
    }
}

impl Group {
    fn takes_receipts(&self) -> bool {
        self.is_leader() && self.core.fault().is_none() && self.applier.types().is_some()
    }

    /// Asks idle nodes for their receipts, if a check is due. Call it before the worker is lent.
    pub(in crate::node) fn ask_for_receipts(&mut self, host: &mut Host, now: Time) {
        if !self.takes_receipts() {
            self.receipts.check_at = None;
            return;
        }

        let applied = self.applier.applied();
        let is_due = self.receipts.check_at.map_or(applied > self.receipts.checked, |at| at <= now);
        let Some(dedup) = self.applier.dedup().filter(|_| is_due && self.applier.is_ready()) else { return };

        // The checks end once nothing new is applied and no receipt is missing.
        let wanted: Vec<_> = dedup.wanted_receipts().collect();
        let checked = std::mem::replace(&mut self.receipts.checked, applied);
        self.receipts.check_at = (applied > checked || !wanted.is_empty()).then(|| now.after(CHECK_INTERVAL));

        for (receipt, _) in wanted.into_iter().filter(|(_, last_command)| *last_command <= checked) {
            if receipt.origin.node != host.id {
                host.send_note(self.id, receipt.origin.node, &Note::ReceiptRequest(receipt));
            } else if host.confirms(self.id, receipt) {
                self.append_receipt(host, now, receipt);
            }
        }
    }

    fn append_receipt(&mut self, host: &mut Host, now: Time, receipt: Receipt) {
        let Ok(proposed) = self.core.propose(1) else { return };

        let id = LogId::new(proposed.term, proposed.last);
        let entry = Entry { id, kind: EntryKind::Command, payload: receipt.to_payload().into() };
        self.drain(host, now, vec![entry]);
    }
}
