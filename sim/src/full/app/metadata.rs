//! The metadata of `manager`, the administrators who change it, and the brokers that act on it.
//!
//! A broker creates and removes logs as the metadata says. So the metadata must be as new as all that was answered before.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use manager_metadata::configs::{ClusterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use manager_metadata::machine::{MetadataMachine, Query};
use manager_metadata::{
    AssignmentChange, BrokerId, BrokerRegistration, Command, FeatureLevel, Metadata, Replicas, Response,
    Setting, SettingChange, TopicId, TopicKind, TopicName, TopicRef, TopicSettings,
};
use raft_core::{DiskId, NodeId, ReplicaId};
use raft_net::HostPort;
use uuid::Uuid;

use super::access::{self, Acls, Gate};
use super::cluster_configs::ClusterDefault;
use super::reassignments::Reassignments;
use super::share_starts::{ShareStarts, Topics};
use super::{Effect, Hosted, Model, Verdict, demand};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// The real metadata. Clients see all of it.
pub(super) fn host() -> Hosted {
    let (machine, _) = MetadataMachine::new();
    let whole = Query::Whole.encode();
    Hosted::new(machine, move |machine| machine.query(&whole))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Topic {
    id: TopicId,
    partitions: usize,
    settings: TopicSettings,
}

/// What an administrator was told about a topic.
#[derive(Clone, Copy, Debug)]
enum Told {
    Created(TopicId),
    Deleted(TopicId),
}

#[derive(Debug, Default)]
pub(super) struct Admins {
    mutant: Option<Mutant>,
    sent: BTreeMap<u64, Command>,
    brokers: BTreeSet<BrokerId>,
    has_manager: bool,
    /// Whether the cluster has the newest feature level.
    is_upgraded: bool,
    reassignments: Reassignments,
    share_starts: ShareStarts,
    cluster_default: ClusterDefault,
    gate: Gate,
    acls: Acls,
    /// Whether the managers raise the feature level before the first broker registers. The first command decides.
    starts_upgraded: Option<bool>,
    /// The invariant of the last check, if that is not X6.
    checked: Option<Invariant>,
    topics: BTreeMap<TopicName, Topic>,
    /// The first producer id that no broker has.
    next_producer: i64,
    /// In the order of the answers.
    told: Vec<Told>,
}

fn replicas() -> Replicas {
    Replicas::new((1..=3).map(NodeId::new).collect()).expect("different brokers")
}

fn introduce(id: u64) -> Command {
    let address = HostPort::new("broker", 9000 + id as u16).expect("a valid address");
    Command::RegisterBroker(BrokerRegistration {
        replica: ReplicaId::new(NodeId::new(id), DiskId::new(id.into())),
        kafka: address.clone(),
        peer: address,
        rack: None,
        knows: FeatureLevel::NEWEST,
    })
}

impl Admins {
    pub(super) fn new(mutant: Option<Mutant>) -> Self {
        Self { mutant, ..Self::default() }
    }

    /// The next step to the newest feature level, if one is left.
    fn upgrade(&self) -> Option<Command> {
        let manager = NodeId::new(101);
        let knows = FeatureLevel::NEWEST;

        if !self.has_manager {
            return Some(Command::RegisterManager { manager, knows });
        }
        (!self.is_upgraded).then(|| Command::RaiseLevel { to: knows, managers: vec![manager] })
    }

    fn draw(&self, number: u64, rng: &mut Rng) -> Command {
        let broker = rng.between(1, 3);
        if self.starts_upgraded == Some(true) && self.brokers.is_empty() {
            if let Some(command) = self.upgrade() {
                return command;
            } else if rng.below(2) == 0 {
                return Command::ChangeAccess(Gate::draw(rng));
            }
        }
        if self.brokers.len() < 3 {
            return introduce(broker);
        }
        // Other commands come before and after the upgrade, so snapshots have both formats.
        if rng.below(3) == 0 {
            if let Some(command) = self.upgrade() {
                return command;
            } else if let Some(change) = self.reassignments.draw(rng) {
                return Command::Assign(change);
            }
        }
        if self.is_upgraded && rng.below(8) == 0 {
            return Command::ChangeAccess(if rng.below(3) == 0 { Gate::draw(rng) } else { Acls::draw(rng) });
        }
        let names = ["orders", "clicks", "logs", "bills", "mails"];
        let name = rng.pick(&names).and_then(|name| TopicName::new(*name).ok()).expect("a valid name");
        let known = self.topics.get(&name);
        if let Some(topic) = known.filter(|_| self.is_upgraded && rng.below(4) == 0) {
            return ShareStarts::draw(topic.id, rng);
        }
        match (rng.below(10), known) {
            (0..2, _) if self.is_upgraded && rng.below(4) > 0 => {
                ClusterDefault::draw(NodeId::new(broker), rng)
            }
            (0, _) => introduce(broker),
            (1, _) => Command::AllocateProducerIds { broker: NodeId::new(broker) },
            (2..5, Some(_)) => Command::DeleteTopic { topic: TopicRef::Name(name) },
            (5..7, Some(topic)) => Command::AddPartitions {
                topic: topic.id,
                first: manager_metadata::PartitionId::new(topic.partitions as u32),
                partitions: vec![replicas()],
            },
            (8, Some(topic)) if self.is_upgraded => Command::AlterConfigs {
                resource: ConfigResource::Topic(topic.id),
                changes: vec![ConfigChange {
                    name: "leader.replication.throttled.replicas".to_owned(),
                    operation: ConfigOperation::Append(format!("0:{broker}")),
                }],
            },
            (7..9, Some(topic)) => Command::AlterSettings {
                topic: topic.id,
                changes: vec![SettingChange::Set(Setting::RetentionMs(Some(number)))],
            },
            (9, None) if self.is_upgraded => Command::Assign(AssignmentChange::CreateTopic {
                name,
                id: TopicId::new(Uuid::from_u128(number.into())),
                kind: TopicKind::Records(TopicSettings::default()),
                partitions: vec![replicas()],
            }),
            _ => Command::CreateTopic {
                name,
                id: TopicId::new(Uuid::from_u128(number.into())),
                kind: TopicKind::Records(TopicSettings::default()),
                partitions: vec![replicas(); rng.between(1, 3) as usize],
            },
        }
    }

    fn topic(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.topics.values_mut().find(|topic| topic.id == id)
    }

    fn partition_counts(&self) -> Topics {
        self.topics.values().map(|topic| (topic.id, topic.partitions)).collect()
    }

    /// Does what a command says. Returns whether that is possible.
    fn execute(&mut self, command: &Command) -> bool {
        match command.clone() {
            Command::RegisterBroker(registration) => {
                self.brokers.insert(registration.replica.node);
                true
            }
            Command::RegisterManager { .. } => {
                self.has_manager = true;
                true
            }
            Command::RaiseLevel { .. } => {
                self.is_upgraded = true;
                true
            }
            Command::CreateTopic { name, id, partitions, .. }
            | Command::Assign(AssignmentChange::CreateTopic { name, id, partitions, .. }) => {
                let is_new = !self.topics.contains_key(&name);
                let settings = TopicSettings::default();
                self.topics.entry(name).or_insert(Topic { id, partitions: partitions.len(), settings });
                is_new
            }
            Command::DeleteTopic { topic: TopicRef::Name(name) } => self.topics.remove(&name).is_some(),
            Command::AddPartitions { topic, first, partitions } => {
                let found = self.topic(topic).filter(|topic| topic.partitions == first.as_usize());
                found.map(|topic| topic.partitions += partitions.len()).is_some()
            }
            Command::AlterSettings { topic, changes } => {
                let Some(topic) = self.topic(topic) else { return false };
                changes.into_iter().all(|change| topic.settings.change(change).is_ok())
            }
            Command::AlterConfigs { resource: ConfigResource::Topic(topic), changes } => {
                let Some(topic) = self.topic(topic) else { return false };
                topic.settings.altered(&changes).map(|altered| topic.settings = altered).is_ok()
            }
            Command::AlterConfigs { .. } | Command::ReportConfigFile { .. } => {
                self.cluster_default.execute(command);
                true
            }
            Command::Assign(change) => self.reassignments.execute(change),
            Command::ChangeAccess(change) => {
                self.acls.execute(&change);
                self.gate.execute(&change, !self.brokers.is_empty())
            }
            Command::ChangeGroup { name, change } => {
                self.share_starts.execute(name, change, &self.partition_counts())
            }
            _ => true,
        }
    }
}

/// Whether the response says that the command was done.
fn is_done(response: &Response) -> bool {
    match response {
        Response::RegisterBroker(result) => result.is_ok(),
        Response::AllocateProducerIds(result) => result.is_ok(),
        Response::CreateTopic(result) => result.is_ok(),
        Response::DeleteTopic(result) => result.is_ok(),
        Response::AddPartitions(result) => result.is_ok(),
        Response::AlterSettings(result) => result.is_ok(),
        Response::RegisterManager(result) => result.is_ok(),
        Response::RaiseLevel(result) => result.is_ok(),
        Response::SetReplicas(result) => result.is_ok(),
        Response::ChangeGroup(result) => result.is_ok(),
        Response::ChangeAccess(result) => result.is_ok(),
        _ => false,
    }
}

fn response(answer: &[u8]) -> Result<Response, String> {
    Response::decode(answer).ok_or_else(|| format!("answers with {answer:?}, which is no response"))
}

fn metadata(view: &[u8]) -> Result<Metadata, String> {
    Metadata::decode(view).map_err(|error| format!("has other bytes than metadata: {error}"))
}

impl Model for Admins {
    fn invariant(&self) -> Invariant {
        self.checked.unwrap_or(Invariant::X6)
    }

    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        self.starts_upgraded.get_or_insert_with(|| rng.below(3) == 0);
        let command = self.draw(number, rng);
        let bytes = match command.clone() {
            Command::Assign(AssignmentChange::Reassign { group, replicas })
                if self.mutant == Some(Mutant::ReassignmentNotRecorded) =>
            {
                Command::SetReplicas { group, epoch: self.reassignments.epoch(group), replicas }.encode()
            }
            Command::ReportConfigFile { values, .. } if self.mutant == Some(Mutant::LastConfigFileWins) => {
                ClusterDefault::set_at_run_time(values.values().next().map(String::as_str)).encode()
            }
            Command::ChangeAccess(change) => {
                Command::ChangeAccess(access::falsified(change, self.mutant)).encode()
            }
            _ => command.encode(),
        };
        self.sent.insert(number, command);
        bytes
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let command = self.sent.get(&effect.number).cloned().ok_or("applies what no one has sent")?;
        let response = response(&effect.answer)?;
        let is_possible = self.execute(&command);
        let metadata = metadata(&effect.view)?;

        self.checked = Some(Invariant::X85);
        self.gate.check(&metadata)?;
        self.checked = Some(Invariant::X86);
        self.acls.check(&metadata)?;
        self.checked = matches!(command, Command::ChangeAccess(_)).then_some(Invariant::X85);
        demand!(is_done(&response) == is_possible, "answers {command:?} with {response:?}");
        self.checked = None;

        if let Response::AllocateProducerIds(Ok(block)) = response {
            demand!(block.first >= self.next_producer, "gives producer id {} to two brokers", block.first);
            self.next_producer = block.ids().end;
        }
        let topics = metadata.topics().map(|topic| {
            let TopicKind::Records(settings) = &topic.kind else { return (topic.name.clone(), None) };
            let (partitions, settings) =
                (topic.partitions.len(), settings.clone().inheriting(&ClusterConfigs::default()));
            (topic.name.clone(), Some(Topic { id: topic.id, partitions, settings }))
        });
        let expected = self.topics.iter().map(|(name, topic)| (name.clone(), Some(topic.clone())));
        demand!(topics.eq(expected), "has other topics after {command:?} than {:?}", self.topics);
        self.share_starts.check(&metadata, &self.partition_counts())?;
        self.cluster_default.check(&metadata)?;
        self.reassignments.check(&metadata)
    }

    fn answered(&mut self, _number: u64, answer: &[u8]) -> Verdict {
        match response(answer)? {
            Response::CreateTopic(Ok(created)) => self.told.push(Told::Created(created.id)),
            Response::DeleteTopic(Ok(deleted)) => self.told.push(Told::Deleted(deleted.id)),
            _ => {}
        }
        Ok(())
    }

    fn answers(&self) -> usize {
        self.told.len()
    }

    fn reconciles(&self, answers: usize, view: &[u8]) -> Verdict {
        let metadata = metadata(view)?;
        for told in &self.told[..answers] {
            match told {
                Told::Deleted(id) => {
                    demand!(
                        metadata.topic_by_id(*id).is_none(),
                        "creates the logs of topic {id}, which was deleted before"
                    );
                }
                Told::Created(id) => {
                    let exists = self.topics.values().any(|topic| topic.id == *id);
                    demand!(
                        !exists || metadata.topic_by_id(*id).is_some(),
                        "has no logs for topic {id}, which was created before"
                    );
                }
            }
        }
        Ok(())
    }
}
