//! The flags about certificates, for the `manager` and `broker` binaries.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use raft_core::NodeId;
use raft_net::{Certificates, Trust};

use crate::explain;

/// Whom a node takes for a node of its cluster.
#[derive(Args, Clone, Debug, Default)]
pub struct TrustArgs {
    /// The folder with this node's certificate, as created by `flotilla certs`. Every node of the cluster needs a certificate.
    ///
    /// Without this flag, the node accepts connections only from nodes on the same machine.
    #[arg(long, value_name = "DIR")]
    pub certs: Option<PathBuf>,
    /// Listen on any address without certificates. Anyone who reaches the node can then join the cluster and change
    /// everything.
    #[arg(long, conflicts_with = "certs")]
    pub insecure_listen: bool,
}

impl TrustArgs {
    /// Reads the certificate of a node, if there should be one. Blocks on the disk.
    ///
    /// # Errors
    /// A message that says why the certificates cannot be used.
    pub fn load(&self, node: NodeId) -> Result<Trust, String> {
        Ok(match &self.certs {
            Some(dir) => {
                let certificates =
                    Certificates::load(dir, node).map_err(|why| explain::certificates(&why))?;
                Trust::Certificates(Arc::new(certificates))
            }
            None if self.insecure_listen => Trust::Network,
            None => Trust::Machine,
        })
    }
}
