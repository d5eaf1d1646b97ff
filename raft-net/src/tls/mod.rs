//! Mutual TLS between nodes: the certificate authority of a cluster, and loading and checking certificates.

pub(crate) mod authority;
pub(crate) mod certificates;
pub(crate) mod expiry;
pub(crate) mod limits;
pub(crate) mod subject;
