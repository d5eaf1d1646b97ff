//! Sends the records that share groups have archived to their dead-letter topics (KIP-1191).
//!
//! A record stays *archiving* until its letter is committed, and every leader tries without end. So a letter may come twice, but is
//! never lost.

use std::time::Duration;

use super::host::Work;
use super::letter::Archiving;
use super::runtime::ShareRuntime;

/// The most letters in one batch.
const MAX_LETTERS: usize = 500;
/// The pause after a round in which no letter was written.
const BACKOFF: Duration = Duration::from_millis(250);

impl ShareRuntime {
    pub(super) async fn send_dead_letters(&self) {
        loop {
            let waiting = self.lock().archiving(MAX_LETTERS);
            if waiting.is_empty() {
                self.has_dead_letters.notified().await;
                continue;
            }
            let mut has_sent = false;
            for mut archiving in waiting {
                let sent = self.send(&mut archiving).await;
                self.host.report(
                    Work::DeadLetters(archiving.of.group),
                    sent.as_ref().map(drop).map_err(String::as_str),
                );
                if let Ok(has_dead_letters) = sent {
                    self.with(|leader, _| leader.archived(&archiving, has_dead_letters));
                    has_sent = true;
                }
            }
            if !has_sent {
                self.host.clock().sleep(BACKOFF).await;
            }
        }
    }

    /// `Ok(false)` if the group wants no letters any more. Only the managers can say that.
    async fn send(&self, archiving: &mut Archiving) -> Result<bool, String> {
        let group = archiving.of.group;
        let configs = match self.host.confirm(&[group]).await.and_then(|mut all| all.pop()) {
            Some(confirmed) if confirmed.dead_letter_topic.is_none() => return Ok(false),
            Some(confirmed) => Some(confirmed),
            None => self.host.known_configs(group),
        };
        let (topic, copies) = configs
            .and_then(|configs| Some((configs.dead_letter_topic?, configs.copies_dead_letters)))
            .ok_or("the managers have not confirmed that the group has no dead-letter topic")?;
        self.host.write_letters(&topic, copies.then_some(&*self.partition), archiving).await.map(|()| true)
    }
}
