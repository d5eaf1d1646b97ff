//! Tests of the remote stores against servers on loopback. The end-to-end tests `s3` and `clouds` verify the signatures.

mod addresses;
mod clouds;
mod keys;
mod lists;
mod mock;
mod objects;
mod proxies;
mod roles;
mod slow_links;
