//! The commands of `flotilla transaction`.

use clap::Subcommand;

use super::Bootstrap;

/// The commands of `flotilla transaction`.
#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List the transactional ids with their states.
    List {
        /// List only the ids whose transaction is open, or is still writing its commit or abort markers.
        #[arg(long)]
        open: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Show the producer of a transactional id, and the partitions of its transaction.
    Describe {
        /// The producer's transactional.id.
        id: String,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Abort the open transaction of a transactional id in all its partitions, without waiting for its timeout.
    Abort {
        /// The producer's transactional.id.
        id: String,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
}
