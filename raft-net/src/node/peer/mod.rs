//! What a node knows about its peers, and how its groups react.
//!
//! | file | what it does |
//! |---|---|
//! | `liveness.rs`, `neighbours.rs`, `campaigns.rs`, `campaign_queue.rs` | which nodes live, so that idle groups can sleep; who campaigns when a node dies |
//! | `throttles.rs`, `copy_budget.rs`, `yielding.rs` | how fast learners receive their logs |
//! | `delays.rs`, `congestion.rs`, `stretch.rs` | how slow the peers and their links are, and how far that stretches timeouts |
//! | `slow_disks.rs` | how slow the disks are, and how long stalls and elections may therefore last |
//! | `removed.rs` | telling a replica that it was removed while it was away |
//! | `release.rs` | when a node may delete its replica |
//! | `progress.rs`, `behind.rs` | asking the other members how far they are; telling all nodes who is behind |
//! | `commits.rs` | asking the leader to tell commits at once |
//! | `versions.rs` | which versions of commands and states the other replicas read |
//! | `standing.rs`, `standing_state.rs` | which replicas may lead |
//! | `freshness.rs` | how old the state of a replica is |
//! | `log_sync.rs`, `returning.rs` | how the log of a returning replica caught up |
//! | `observing.rs` | which replicas follow without a vote |
//! | `inquiry.rs`, `survey.rs` | asking all nodes what they have of a group, for example before founding it |
//! | `joining.rs` | what a typed replica with an empty log asks its leader |
//! | `note.rs` | the messages of all these, and of commands from nodes without a replica |

mod behind;
pub(super) mod campaign_queue;
mod campaigns;
mod commits;
pub(super) mod congestion;
pub(super) mod copy_budget;
pub(super) mod delays;
pub(super) mod freshness;
pub(super) mod heard;
pub(super) mod inquiry;
mod joining;
mod liveness;
pub(super) mod log_sync;
pub(super) mod neighbours;
pub(super) mod note;
mod observing;
pub(super) mod progress;
pub(super) mod release;
mod removed;
mod returning;
mod slow_disks;
mod standing;
pub(super) mod standing_state;
mod stretch;
mod survey;
pub(super) mod throttles;
pub(super) mod versions;
mod yielding;
