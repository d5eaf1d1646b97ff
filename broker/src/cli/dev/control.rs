//! `flotilla dev kill 2` and others: ask a running `flotilla dev` to break or repair one of its nodes.

use std::io::Write;
use std::sync::mpsc;

use manager::admin::client::{AskError, Managers};
use manager::admin::dev::DevStatus;
use raft_net::HostPort;

use crate::cli::args::DevNodeArgs;
use crate::cli::failure::Failure;

/// Asks a running cluster to do something with one of its nodes.
pub(super) fn act(action: &str, node: &DevNodeArgs) -> Result<(), Failure> {
    let manager = Managers::from(answering(&node.http, node.id)?);
    let done = manager.ask(&format!("POST /v1/dev/nodes/{}/{action}", node.id));
    writeln!(std::io::stdout(), "{}", done.map_err(|why| Failure::new(why.to_string()))?)?;
    Ok(())
}

/// The first manager that answers. A paused one would do what it is asked for only after it continues, when the person no
/// longer expects it. So it is asked only for the state of the nodes.
///
/// A manager that kills itself first answers, and runs for a moment longer. `start` would find it running. So `node` itself
/// is the last choice.
fn answering(managers: &[HostPort], node: u64) -> Result<HostPort, Failure> {
    let (sender, answers) = mpsc::channel();
    for manager in managers.iter().cloned() {
        let sender = sender.clone();
        std::thread::spawn(move || {
            let answer = Managers::from(manager.clone()).ask("GET /v1/dev");
            let _ = sender.send(answer.map(|status| (is_page_of(node, &manager, &status), manager)));
        });
    }
    drop(sender);
    let mut itself = None;
    let mut failure = Failure::new("no manager address was given").hint("use --http HOST:PORT");
    for answer in answers {
        failure = match answer {
            Ok((false, manager)) => return Ok(manager),
            Ok((true, manager)) => {
                itself = Some(manager);
                continue;
            }
            Err(why @ AskError::NoAnswer { .. }) => Failure::new(why.to_string())
                .hint("start `flotilla dev` first. If it uses other ports, specify its managers with --http HOST:PORT,..."),
            Err(_) => Failure::new("this cluster was not started with `flotilla dev`").hint("kill its processes yourself"),
        };
    }
    itself.ok_or(failure)
}

/// Whether a manager is this node, by the state of the nodes that it has sent.
fn is_page_of(node: u64, manager: &HostPort, status: &str) -> bool {
    let status = serde_json::from_str::<DevStatus>(status);
    let of_node = |status: DevStatus| status.nodes.into_iter().find(|known| known.id.as_u64() == node);
    status.ok().and_then(of_node).is_some_and(|known| known.http.to_string() == manager.to_string())
}
