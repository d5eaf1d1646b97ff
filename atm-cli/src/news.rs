//! What happens in the network, in sentences for the person at the ATM.

use std::time::Instant;

use crate::view::View;

/// Compares each [`View`] with the one before.
#[derive(Debug)]
pub struct News {
    seen: View,
    /// The last known leader, with its term.
    leader: Option<(u64, u64)>,
    /// When the last leader was gone.
    lost_at: Option<Instant>,
}

impl News {
    /// Begins with this view.
    pub fn since(view: View) -> Self {
        // Missing data is news even if the ATM has noticed the loss before this view.
        Self { leader: leader(&view), seen: View { has_new_disk: false, ..view }, lost_at: None }
    }

    /// The sentences about what has changed. Empty if nothing worth a sentence has.
    pub fn read(&mut self, now: Instant, view: View) -> String {
        let before = std::mem::replace(&mut self.seen, view);
        let view = &self.seen;
        let mut sentences = Vec::new();
        for atm in before.live.iter().filter(|atm| !view.live.contains(atm)) {
            sentences.push(format!("ATM {atm} is unreachable."));
        }
        for atm in view.live.iter().filter(|atm| !before.live.contains(atm)) {
            sentences.push(format!("ATM {atm} is connected."));
        }
        if !before.has_new_disk && view.has_new_disk {
            sentences.push(format!("This ATM {}.", missing_data(view.id)));
        }
        if before.majority && !view.majority {
            sentences.push("This ATM sees no majority, so it cannot move money or show balances.".to_owned());
        }
        let is_led = |view: &View| view.leader.is_some_and(|id| id == view.id || view.live.contains(&id));
        if before.leader.is_some_and(|id| before.live.contains(&id) && !view.live.contains(&id)) {
            self.lost_at = Some(now);
        }
        if !is_led(view) {
            return sentences.join(" ");
        }
        // A leader that is back ends the time without one, so the next election does not count it.
        let lost_at = self.lost_at.take();
        if leader(view) != self.leader {
            self.leader = leader(view);
            sentences.extend(self.leader.map(|(id, term)| {
                let who = if id == view.id { "This ATM".to_owned() } else { format!("ATM {id}") };
                let after = lost_at.map_or(String::new(), |lost_at| {
                    format!(", after {} ms", now.duration_since(lost_at).as_millis())
                });
                format!("{who} leads in term {term}{after}.")
            }));
        }
        sentences.join(" ")
    }
}

/// Continues the words "this ATM". The default data directory is relative, so a wrong folder is the likeliest cause.
pub(crate) fn missing_data(id: u64) -> String {
    format!(
        "does not find its data. Did it start in the wrong folder? Then quit, and start it in the same folder and \
         with the same --data as before. Only if the data is lost, type replace {id} at another ATM"
    )
}

fn leader(view: &View) -> Option<(u64, u64)> {
    Some((view.leader?, view.replica.as_ref()?.term))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::view::tests::look;

    #[test]
    fn a_new_leader_is_news_with_the_time_since_the_last_was_gone() {
        let start = Instant::now();
        let after = |millis| start + Duration::from_millis(millis);
        let mut news = News::since(look(1, &[], None, 0));
        assert_eq!(news.read(start, look(1, &[2, 3], None, 0)), "ATM 2 is connected. ATM 3 is connected.");
        assert_eq!(news.read(start, look(1, &[2, 3], Some(2), 4)), "ATM 2 leads in term 4.");
        assert_eq!(news.read(start, look(1, &[2, 3], Some(2), 4)), "");
        // The follower still names the leader whose connection is lost.
        assert_eq!(news.read(after(10), look(1, &[3], Some(2), 4)), "ATM 2 is unreachable.");
        assert_eq!(news.read(after(40), look(1, &[3], None, 4)), "");
        let elected = news.read(after(150), look(1, &[3], Some(3), 5));
        assert_eq!(elected, "ATM 3 leads in term 5, after 140 ms.");
        assert_eq!(news.read(after(200), look(1, &[2, 3], Some(3), 5)), "ATM 2 is connected.");
        // An ATM can also lead no more while it is there.
        assert_eq!(news.read(after(300), look(1, &[2, 3], Some(1), 6)), "This ATM leads in term 6.");
    }

    #[test]
    fn a_leader_that_came_back_does_not_make_the_next_election_longer() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut news = News::since(look(1, &[2, 3], Some(2), 4));
        assert_eq!(news.read(start, look(1, &[3], Some(2), 4)), "ATM 2 is unreachable.");
        assert_eq!(news.read(after(1), look(1, &[2, 3], Some(2), 4)), "ATM 2 is connected.");
        assert_eq!(news.read(after(60), look(1, &[2, 3], Some(3), 5)), "ATM 3 leads in term 5.");
    }

    #[test]
    fn an_atm_that_is_alone_says_what_it_cannot_do() {
        let mut news = News::since(look(1, &[3], Some(1), 5));
        let alone = news.read(Instant::now(), look(1, &[], Some(1), 5));
        assert_eq!(
            alone,
            "ATM 3 is unreachable. This ATM sees no majority, so it cannot move money or show balances."
        );
    }
}
