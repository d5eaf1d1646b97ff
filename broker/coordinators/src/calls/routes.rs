//! Chooses the way of a call to another broker: the direct link, or a third broker. It does no I/O.
//!
//! Two brokers that cannot reach each other both go on leading with a third. A caller therefore tries the direct link first, and
//! passes whatever has failed there to a *relay*, which makes the call in its place. A link can also be connected and lose all
//! calls. After a call without a response it is avoided for a while, so that not every call waits for its timeout.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{NodeId, Time};

/// How long a link is avoided after a call without a response.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// What one broker has learned about its links.
#[derive(Debug, Default)]
pub struct Routes {
    /// Until when each link is avoided.
    silent: BTreeMap<NodeId, Time>,
    turn: usize,
}

impl Routes {
    /// Takes note that a call to a broker got no response.
    pub fn missed(&mut self, now: Time, broker: NodeId) {
        self.silent.retain(|_, until| *until > now);
        self.silent.insert(broker, now.after(AVOIDED_FOR));
    }

    /// Whether to call a broker directly. `others` are the connected brokers that could relay. A silent link is better than none.
    pub fn is_direct(&self, now: Time, broker: NodeId, mut others: impl Iterator<Item = NodeId>) -> bool {
        !self.is_silent(now, broker) || others.all(|other| self.is_silent(now, other))
    }

    /// The relay for the next call. The brokers take turns, because any of them may lack a link, too.
    pub fn relay(&mut self, now: Time, others: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let (silent, answering): (Vec<_>, Vec<_>) = others.partition(|other| self.is_silent(now, *other));
        let usable = if answering.is_empty() { silent } else { answering };
        self.turn = self.turn.wrapping_add(1);
        usable.get(self.turn.checked_rem(usable.len())?).copied()
    }

    fn is_silent(&self, now: Time, broker: NodeId) -> bool {
        self.silent.get(&broker).is_some_and(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [NodeId; 3] = [NodeId::new(2), NodeId::new(3), NodeId::new(4)];

    #[test]
    fn a_silent_link_is_avoided_for_a_while_and_the_others_take_turns() {
        let (mut routes, [two, three, four]) = (Routes::default(), OTHERS);
        assert!(routes.is_direct(Time::ZERO, two, OTHERS.into_iter()));
        routes.missed(Time::ZERO, two);
        assert!(!routes.is_direct(Time::ZERO, two, OTHERS.into_iter()));
        let relays = [(); 3].map(|()| routes.relay(Time::ZERO, OTHERS.into_iter()));
        assert_eq!(relays, [four, three, four].map(Some));
        assert!(routes.is_direct(Time::ZERO.after(AVOIDED_FOR), two, OTHERS.into_iter()));
    }

    #[test]
    fn silent_links_are_used_if_there_are_no_others() {
        let mut routes = Routes::default();
        OTHERS.into_iter().for_each(|other| routes.missed(Time::ZERO, other));
        assert_eq!(routes.relay(Time::ZERO, OTHERS.into_iter()), Some(OTHERS[1]));
        assert_eq!(routes.relay(Time::ZERO, [].into_iter()), None);
        assert!(routes.is_direct(Time::ZERO, OTHERS[0], OTHERS.into_iter()));
    }
}
