//! `flotilla cluster roll`, which the Helm chart runs after each installation, upgrade and rollback.
//!
//! Kubernetes' own rolling update would stop a node while another node is down. This command asks for evictions
//! instead, which the chart's disruption budget refuses unless all other pods are ready. The command keeps no state, so
//! it can be interrupted and run again.

mod kubernetes;
mod outcome;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use flotilla_ops::note;

use self::kubernetes::{Kubernetes, Pod, StatefulSet};
use self::outcome::Outcome;
use super::cluster::Managers;
use super::operator;
use crate::admin::client;

const INTERVAL: Duration = Duration::from_secs(1);
/// The chart's StatefulSets, in the order of an upgrade.
const SETS: [&str; 2] = ["manager", "broker"];

/// The flags of `cluster roll`.
#[derive(Args)]
pub struct RollArgs {
    /// The directory with the files ca.pem, namespace and token of the pod's service account.
    #[arg(long, value_name = "DIR")]
    account: PathBuf,
    #[command(flatten)]
    managers: Managers,
}

impl RollArgs {
    /// Runs until all pods are up to date and the cluster is available. Prints what it is waiting for, and at the
    /// end the problems that remain.
    pub fn run(self) -> ExitCode {
        super::report(self.roll())
    }

    fn roll(self) -> anyhow::Result<ExitCode> {
        let kubernetes = Kubernetes::new(self.account)?;
        let managers = self.managers.open()?;

        let mut printed = String::new();
        let problems = loop {
            let reason = match advance(&kubernetes, &managers) {
                Ok(Outcome::Done(problems)) => break problems,
                Ok(Outcome::Waiting(reason)) => reason,
                // The API server and the managers may be unreachable for a while, so an error is only a reason to wait.
                Err(why) => format!("{why:#}"),
            };

            if reason != printed {
                note!("Waiting: {reason}");
                printed = reason;
            }
            std::thread::sleep(INTERVAL);
        };

        let state = if problems.is_empty() { "healthy" } else { "available" };
        note!("All pods are up to date, and the cluster is {state}.");
        for problem in problems {
            note!("A problem remains: {problem}");
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Stops the next pod, if that is safe.
fn advance(kubernetes: &Kubernetes, managers: &client::Managers) -> anyhow::Result<Outcome> {
    let mut unready = None;
    for name in SETS {
        let set = kubernetes.stateful_set(name)?;
        if !set.is_observed() {
            return Ok(Outcome::Waiting(format!("Kubernetes has not processed the StatefulSet {name} yet")));
        }

        let pods = kubernetes.pods(name)?;
        let outdated: Vec<&Pod> =
            pods.iter().filter(|pod| !set.is_current(pod) && !pod.is_stopping()).collect();

        // A server that keeps crashing has no vote to lose. If several do, the budget would refuse each eviction.
        for pod in outdated.iter().filter(|pod| pod.is_crashing()) {
            kubernetes.delete(pod)?;
        }
        if unready.is_none() && !outdated.is_empty() {
            // Without the budget, every eviction would succeed at once.
            kubernetes.check_budget(name)?;
            evict_one(kubernetes, &outdated)?;
        }

        unready = unready.or(progress(name, &set, &pods));
    }

    match unready {
        Some(progress) => Ok(Outcome::Waiting(progress)),
        None => {
            let (status, _) = operator::read(managers)?;
            Ok(Outcome::of(status.problem_details))
        }
    }
}

fn evict_one(kubernetes: &Kubernetes, pods: &[&Pod]) -> anyhow::Result<()> {
    for pod in pods.iter().filter(|pod| !pod.is_crashing()) {
        if kubernetes.evict(pod)? {
            note!("Replacing {}.", pod.name());
            break;
        }
    }
    Ok(())
}

/// `None` if the set has exactly its pods, and all are up to date and ready.
fn progress(name: &str, set: &StatefulSet, pods: &[Pod]) -> Option<String> {
    let wanted = set.replicas();
    let done = pods.iter().filter(|pod| set.is_current(pod) && pod.is_ready() && !pod.is_stopping()).count();
    if done == wanted && pods.len() == wanted {
        return None;
    }

    let obstacles = pods.iter().filter_map(|pod| Some(format!(". {}: {}", pod.name(), pod.obstacle()?)));
    Some(format!("{done} of {wanted} {name}s are up to date and ready{}", obstacles.collect::<String>()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn pod(revision: &str, ready: &str, state: &Value) -> Pod {
        let metadata =
            json!({"name": "broker-1", "uid": "u", "labels": {"controller-revision-hash": revision}});
        let server = json!({"name": "broker", "state": state});
        let status =
            json!({"conditions": [{"type": "Ready", "status": ready}], "containerStatuses": [server]});
        from_value(json!({"metadata": metadata, "status": status})).unwrap()
    }

    #[test]
    fn a_set_is_done_only_if_each_pod_is_new_and_ready() {
        let status = json!({"observedGeneration": 2, "updateRevision": "new"});
        let set =
            from_value(json!({"metadata": {"generation": 2}, "spec": {"replicas": 1}, "status": status}))
                .unwrap();
        let running = json!({"running": {}});
        let pulling = json!({"waiting": {"reason": "ImagePullBackOff"}});
        let waiting = "0 of 1 brokers are up to date and ready";

        assert_eq!(progress("broker", &set, &[pod("new", "True", &running)]), None);
        assert_eq!(progress("broker", &set, &[]).unwrap(), waiting);
        assert_eq!(progress("broker", &set, &[pod("old", "True", &running)]).unwrap(), waiting);
        assert_eq!(
            progress("broker", &set, &[pod("new", "False", &pulling)]).unwrap(),
            format!("{waiting}. broker-1: ImagePullBackOff")
        );
        assert!(
            progress("broker", &set, &[pod("new", "True", &running), pod("old", "True", &running)]).is_some()
        );
    }

    #[test]
    fn only_a_server_between_two_crashes_bypasses_the_budget() {
        assert!(pod("old", "False", &json!({"waiting": {"reason": "CrashLoopBackOff"}})).is_crashing());
        assert!(!pod("old", "False", &json!({"running": {}})).is_crashing());
    }
}
