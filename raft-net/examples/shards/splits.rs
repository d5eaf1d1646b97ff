//! Splits a shard. The map records each stage, so the founder finishes an interrupted split by itself.

use crate::Result;
use crate::host::Host;
use crate::map::{Change, Map, Stage, group_of};
use crate::shard::{Answer, Command, Shard};

impl Host {
    /// Makes the keys from `start` on a new shard, with this node as its only voter.
    pub(crate) async fn split(&mut self, start: u32) -> Result<()> {
        self.change(Change::BeginSplit { start, founder: self.node.id() }).await?;
        self.finish_split(start).await
    }

    /// Finishes the splits that this node has begun. A failed split does not hold up the others.
    pub(crate) async fn finish_splits(&mut self, map: &Map) -> Result<()> {
        let mut result = Ok(());
        for (start, shard) in &map.shards {
            if shard.founder == self.node.id() && !matches!(shard.stage, Stage::Ready | Stage::Restoring) {
                result = result.and(self.finish_split(*start).await);
            }
        }
        result
    }

    async fn finish_split(&mut self, start: u32) -> Result<()> {
        // A linearizable read: an old stage could make this node found a group that already serves clients.
        let parent = match self.map.read(|map| map.shards[&start].stage).await? {
            Stage::Splitting { parent } => {
                let half = self.split_off(parent, start).await?;
                self.found(start, half).await?;
                parent
            }
            Stage::Founded { parent } => parent,
            Stage::Restoring | Stage::Ready => return Ok(()),
        };

        if let Some(parent) = parent {
            self.node.remote::<Shard>(group_of(parent)).submit(Command::Forget(start)).await?;
        }
        self.change(Change::MarkReady(start)).await
    }

    async fn split_off(&mut self, parent: Option<u32>, start: u32) -> Result<Shard> {
        let Some(parent) = parent else { return Ok(Shard::default()) };

        // The answer comes from a replica on this node, because a remote answer is limited to 15 MiB.
        match self.copy(parent).await?.submit(Command::Split(start)).await? {
            Answer::Half(Some(half)) => Ok(half),
            _ => Err(format!("shard {parent} does not store the keys from {start} on").into()),
        }
    }
}
