//! A slow group beside a fast one, on three nodes.

use std::path::Path;
use std::time::Duration;

use raft_core::{Configuration, GroupId, LogId};
use raft_net::{Group, StateMachine};
use serde::{Deserialize, Serialize};

use crate::{CLIENTS, Result, founders, rate};

const NEIGHBOURS_CLIENTS: usize = 30;

/// Sleeps for the milliseconds in each command.
#[derive(Clone, Serialize, Deserialize)]
struct Sleeper;

impl StateMachine for Sleeper {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, _: LogId, millis: u64) {
        if millis > 0 {
            std::thread::sleep(Duration::from_millis(millis));
        }
    }
}

pub(crate) async fn measure(home: &Path) -> Result<()> {
    let mut slow = Vec::new();
    for config in founders(home, 3)? {
        slow.push(raft_net::start(config, Sleeper).await?.1);
    }
    slow[0].submit(0).await?;
    let voters = Configuration::new(slow.iter().map(|group| group.node().replica()))?;
    let mut fast = Vec::new();
    for group in &slow {
        fast.push(group.node().open_group(GroupId::new(1, 1), Some(voters.clone()), Sleeper).await?);
    }
    let load = |groups: &[Group<Sleeper>], clients, seconds, millis| {
        let groups = groups.to_vec();
        rate(clients, Duration::from_secs(seconds), move |nth| groups[nth as usize % 3].submit(millis))
    };
    let neighbour = |seconds| load(&fast, NEIGHBOURS_CLIENTS, seconds, 0);
    let elections = || slow.iter().map(|group| group.node().counts().elections).sum::<u64>();
    neighbour(2).await?;

    let (earlier, before) = (elections(), neighbour(10).await?);
    let (own, beside) = tokio::try_join!(load(&slow, CLIENTS, 20, 5), neighbour(20))?;
    let alone = (before + neighbour(10).await?) / 2.0;
    println!(
        "apply of 5 ms: {own:.0} commands/s, {} elections; the neighbour has {beside:.0}/s, {:.2} of its {alone:.0}/s",
        elections() - earlier,
        beside / alone
    );

    let (earlier, mut ratios) = (elections(), Vec::new());
    for _ in 0..5 {
        let alone = neighbour(2).await?;
        let (_, beside) = tokio::try_join!(async { Ok(slow[0].submit(2_000).await?) }, neighbour(2))?;
        ratios.push(beside / alone);
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "one apply of 2 s, five times: {} elections; the neighbour keeps {ratios:.2?}",
        elections() - earlier
    );
    for group in slow {
        group.node().stop().await;
    }
    Ok(())
}
