//! `atm demo`: a story with three real ATMs, one of which always fails.
//!
//! Each step is checked. So the same story is a test, when it runs with `--auto`.

mod atms;
mod picture;

use std::io::{BufRead, IsTerminal};
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use atm_cli::reply::{RefusedBy, Reply};
use flotilla_ops::note;

use crate::output::outln;
use atms::{Atms, Deadline};

/// Who decides when the next step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The person at the terminal.
    Reader,
    /// Each step follows at once.
    Auto,
}

impl Pace {
    /// Without a terminal there is no reader.
    pub(crate) fn new(auto: bool) -> Self {
        if auto || !std::io::stdin().is_terminal() { Pace::Auto } else { Pace::Reader }
    }
}

/// Tells the story. Ends early with Ctrl-C.
pub(crate) async fn play(pace: Pace) -> Result<()> {
    outln!("Three ATMs share one bank. Each is a process of its own with its own disk.");
    let mut story = Story { atms: Atms::start()?, pace, step: 0 };
    let told = tokio::select! {
        told = story.tell() => told,
        _ = tokio::signal::ctrl_c() => return Ok(()),
    };
    if told.is_err() {
        note!("{}", story.atms.logs());
    }
    told
}

struct Story {
    atms: Atms,
    pace: Pace,
    step: usize,
}

impl Story {
    async fn tell(&mut self) -> Result<()> {
        let first = self.atms.leader().await?;
        outln!("They have elected ATM {first}: it leads, and the others follow.");

        self.title("A deposit at one ATM shows at all of them").await;
        self.types(1, "deposit alice 50.00", "done: alice has 50.00").await?;
        self.types(2, "deposit bob 5.00", "done: bob has 5.00").await?;
        self.types(3, "balance alice", "alice has 50.00").await?;
        outln!(
            "The leader writes each operation into its log and sends it to the others. When two of the three"
        );
        outln!("have it on disk, it is committed, and the customer gets the money.");
        self.draw().await?;

        self.title("The leading ATM is killed").await;
        let [second, third] = others(first);
        self.atms.kill(first)?;
        let killed = Instant::now();
        outln!("$ kill -9 (ATM {first})");
        self.settles(second, "transfer alice bob 20.00", "done: alice has 30.00, bob has 25.00").await?;
        outln!("ATM {} leads now. This took {} ms.", self.atms.leader().await?, killed.elapsed().as_millis());
        self.draw().await?;

        self.title("The killed ATM restarts and catches up").await;
        let earlier = self.atms.syncs(first)?.len();
        self.atms.spawn(first)?;
        self.shows_sync(first, earlier).await?;
        self.settles(first, "balance bob", "bob has 25.00").await?;
        self.draw().await?;

        self.title("The leading ATM is cut off, and receives a deposit").await;
        let alone = self.deposit_alone().await?;
        let [second, third] = if alone == first { [second, third] } else { others(alone) };
        outln!(
            "ATM {alone} has written the deposit into its log, but cannot reach a second disk. So it does not say"
        );
        outln!("\"done\". It does not say \"refused\" either: it cannot know what will become of the entry.");
        self.settles(second, "withdraw alice 10.00", "done: alice has 20.00").await?;
        outln!("The others have elected a new leader, in a higher term, and keep working.");
        let reply = self.atms.exec(alone, "balance alice").await?;
        self.shows(alone, "balance alice", &reply);
        ensure!(!matches!(reply, Reply::Done(_)), "an ATM that is cut off must not show a balance");
        self.draw_now().await?;
        outln!("The logs differ. \"?\" marks an entry that its ATM does not know to be committed.");
        let Some(lost) = self.atms.log(alone).await?.pop() else { bail!("the log of ATM {alone} is empty") };

        self.title("The network heals, and the entry is overwritten").await;
        let earlier = self.atms.syncs(alone)?.len();
        self.types(alone, "heal", "").await?;
        self.shows_sync(alone, earlier).await?;
        self.settles(alone, "balance alice", "alice has 20.00").await?;
        self.draw().await?;
        let log = self.atms.log(alone).await?;
        let is_replaced = log.iter().any(|line| line.index == lost.index && line.term > lost.term);
        ensure!(is_replaced, "entry {} of term {} should be overwritten", lost.index, lost.term);
        outln!("The new leader's log wins, so entry {} of term {} is gone.", lost.index, lost.term);

        self.title("The customer tries again, and pays once").await;
        self.settles(alone, "retry", "done: alice has 120.00").await?;
        for id in [alone, second, third] {
            self.settles(id, "balance alice", "alice has 120.00").await?;
        }
        self.draw().await?;
        outln!(
            "Each operation has an id. Had the first attempt survived, the retry would have changed nothing."
        );
        outln!(
            "\nThat is Raft. To try it yourself, type atm 1, atm 2 and atm 3 in three terminals, then help."
        );
        Ok(())
    }

    /// Cuts off the leader and deposits there at once, while it still believes that it leads. Returns its number.
    async fn deposit_alone(&mut self) -> Result<usize> {
        loop {
            let leader = self.atms.leader().await?;
            let cut = self.atms.exec(leader, "cut").await?;
            let deposit = self.atms.exec(leader, "deposit alice 100.00").await?;
            if let Reply::Unknown { .. } = deposit {
                self.shows(leader, "cut", &cut);
                self.shows(leader, "deposit alice 100.00", &deposit);
                return Ok(leader);
            }
            // This machine is so slow that the leader has noticed the cut before the deposit came.
            ensure!(matches!(deposit, Reply::Refused { .. }), "an ATM that is cut off said: {deposit}");
            self.atms.exec(leader, "heal").await?;
        }
    }

    /// Types a command that is done at the first attempt.
    async fn types(&self, id: usize, line: &str, expected: &str) -> Result<()> {
        let reply = self.atms.exec(id, line).await?;
        self.shows(id, line, &reply);
        let text = reply.to_string();
        ensure!(text == expected || expected.is_empty(), "ATM {id} should say: {expected}");
        Ok(())
    }

    /// Types a command, and repeats it while there is no leader, as a person would.
    async fn settles(&self, id: usize, line: &str, expected: &str) -> Result<()> {
        let mut deadline = Deadline::new("a leader answers");
        let mut next = line;
        let reply = loop {
            match self.atms.exec(id, next).await? {
                Reply::Unknown { ticket: Some(_), .. } => next = "retry",
                Reply::Unknown { .. } | Reply::Refused { by: RefusedBy::Group | RefusedBy::Atm, .. } => {}
                reply => break reply,
            }
            deadline.wait().await?;
        };
        self.shows(id, line, &reply);
        ensure!(reply.to_string() == expected, "ATM {id} should say: {expected}");
        Ok(())
    }

    fn shows(&self, id: usize, line: &str, reply: &Reply) {
        outln!("atm {id}> {line}\n{reply}");
    }

    /// Shows the line that a returning ATM prints. The ATM had printed `earlier` such lines before it returned.
    async fn shows_sync(&self, id: usize, earlier: usize) -> Result<()> {
        let mut deadline = Deadline::new("the ATM has synced its log");
        loop {
            if let Some(line) = self.atms.syncs(id)?.get(earlier) {
                outln!("ATM {id} prints: {line}");
                return Ok(());
            }
            deadline.wait().await?;
        }
    }

    /// Draws the logs as soon as they are the same.
    async fn draw(&self) -> Result<()> {
        self.atms.settle().await?;
        self.draw_now().await
    }

    async fn draw_now(&self) -> Result<()> {
        let mut logs = Vec::new();
        for id in 1..=3 {
            logs.push(self.atms.log(id).await.ok());
        }
        outln!("\n{}", picture::draw(&logs));
        Ok(())
    }

    /// Begins a step, when the reader is ready.
    async fn title(&mut self, title: &str) {
        if self.pace == Pace::Reader {
            outln!("\n(Enter: next step)");
            let read = || std::io::stdin().lock().read_line(&mut String::new());
            let _ = tokio::task::spawn_blocking(read).await;
        }
        self.step += 1;
        outln!("\n=== {}. {title}\n", self.step);
    }
}

/// The two other ATMs.
fn others(id: usize) -> [usize; 2] {
    [id % 3 + 1, (id + 1) % 3 + 1]
}
