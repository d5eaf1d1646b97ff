//! `flotilla dev --verify`: the same test beside a cluster of one's own, until that ends.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use broker_server::DEFAULT_REPLICAS;
use manager::admin::dev::DevVerify;

use super::{Bootstrap, Failure, PARTITIONS, Threads};
use crate::cli::args::TopicCommand;
use crate::cli::topic;
use crate::dev::say;

const TOPIC: &str = "verify";
/// Deletes old records soon, so that the test can run for days.
const SETTINGS: [(&str, &str); 2] = [("retention.bytes", "16777216"), ("segment.bytes", "4194304")];

/// A test in threads of its own. They exist once the topic has leaders.
#[derive(Clone, Default)]
pub(crate) struct Beside(Arc<OnceLock<Threads>>);

impl Beside {
    /// Begins to send and read records, in the background. Prints why if that is impossible.
    pub(crate) fn begin(&self, bootstrap: String) {
        let threads = self.0.clone();
        std::thread::spawn(move || match start(bootstrap) {
            Ok(started) => drop(threads.set(started)),
            Err(why) => say(&format!("cannot verify: {why}")),
        });
    }

    /// What it has found so far.
    pub(crate) fn found(&self) -> Option<DevVerify> {
        let report = self.0.get()?.run.report();
        let (acknowledged, lost) = (report.acknowledged, report.lost);
        Some(DevVerify { acknowledged, lost, longest_wait_ms: report.longest_wait_ms })
    }

    /// Sends no more records, and prints what it has found.
    pub(crate) fn end(&self) {
        let (Some(threads), Some(found)) = (self.0.get(), self.found()) else { return };
        threads.run.is_stopping.store(true, Relaxed);
        let _ = threads.run.give_up.set(Instant::now());
        let DevVerify { acknowledged, lost, longest_wait_ms } = found;
        let seconds = longest_wait_ms as f64 / 1000.0;
        say(&format!(
            "{acknowledged} records acknowledged, {lost} lost, {seconds:.1} s longest time without an acknowledgement"
        ));
    }
}

fn start(bootstrap: String) -> Result<Threads, Failure> {
    let brokers = bootstrap.split(',').count();
    let at =
        Bootstrap { bootstrap, certs: None, login: Default::default(), oauth_token_file: None, json: false };
    let create = TopicCommand::Create {
        name: vec![TOPIC.to_owned()],
        if_not_exists: false,
        partitions: Some(PARTITIONS as u32),
        replicas: Some(DEFAULT_REPLICAS.min(brokers as u16)),
        config: SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec(),
        at: at.clone(),
    };
    // This fails if an earlier run on the same data has created the topic. After any other failure there is no topic.
    let created = topic::run(create, &mut io::sink());
    Threads::start(TOPIC, false, &at).map_err(|failure| created.err().unwrap_or(failure))
}
