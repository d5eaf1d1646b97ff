//! What a bucket contains: the backups of clusters, their timelines, and how much space each takes.

mod clusters;
mod needs;
mod prune;
mod sizes;

pub use clusters::clusters;
pub use prune::{OnlyCopy, Prune, PruneError};
pub use sizes::{Others, Sizes};
