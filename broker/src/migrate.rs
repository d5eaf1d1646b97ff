//! `flotilla log migrate`: converts the data directory of a broker, or those of all nodes of `flotilla dev`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use manager::migrate::{self, Role};

/// Migrates each node in `data_dir`, and stops at the first one that fails.
pub(crate) fn run(data_dir: &Path) -> ExitCode {
    let nodes = dev_nodes(data_dir);
    if nodes.is_empty() || data_dir.join("identity").exists() {
        return migrate::run(data_dir, Role::Broker);
    }
    let mut codes = nodes.iter().map(|(dir, role)| migrate::run(dir, *role));
    codes.find(|code| *code != ExitCode::SUCCESS).unwrap_or(ExitCode::SUCCESS)
}

/// The directories that `flotilla dev --data` has made in `dir`, sorted.
fn dev_nodes(dir: &Path) -> Vec<(PathBuf, Role)> {
    let node = |entry: std::fs::DirEntry| {
        let name = entry.file_name();
        let role = match name.to_str()?.split_once('-').filter(|(_, id)| id.parse::<u64>().is_ok())? {
            ("manager", _) => Role::Manager,
            ("broker", _) => Role::Broker,
            _ => return None,
        };
        Some((entry.path(), role))
    };
    let mut nodes: Vec<_> = std::fs::read_dir(dir).into_iter().flatten().flatten().filter_map(node).collect();
    nodes.sort_by(|one, other| one.0.cmp(&other.0));
    nodes
}
