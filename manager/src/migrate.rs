//! `log migrate` for managers and brokers: translates the metadata commands that were stored with segment format version 1.
//!
//! Each old command becomes one command of [`FeatureLevel::FIRST`] at the same index, so topics get the same groups as
//! before. Record batches stay as they are. Replicas may be migrated by different releases, so the bytes that a command
//! becomes must never change; the tests pin them.

use std::cell::Cell;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use bytes::Bytes;
use manager_metadata::{
    BrokerId, BrokerRegistration, CONSUMER_OFFSETS, Command, FeatureLevel, Replicas, Setting, TopicId,
    TopicKind, TopicName, TopicRef, TopicSettings,
};
use raft_core::{Configuration, GroupId, ReplicaId};
use raft_net::HostPort;
use raft_net::raft_wal::{Convert, Entry, EntryKind, Payload};
use raft_net::sans_io::{open_command, seal_command};
use serde::Deserialize;

/// The new name of an ordinary topic that was called [`CONSUMER_OFFSETS`], which is now reserved.
const RENAMED: &str = "__consumer_offsets.migrated";

/// The kind of node that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A voter of the metadata group.
    Manager,
    /// A learner of the metadata group, with partitions.
    Broker,
}

/// Migrates a data directory, and prints the result. See [`raft_net::migrate_log`] for the exit codes.
pub fn run(data_dir: &Path, role: Role) -> ExitCode {
    let converter = Converter::new(role);
    let code = raft_net::migrate_log(data_dir, &converter, false);
    if code == ExitCode::SUCCESS && converter.has_renamed.get() {
        let _ = writeln!(std::io::stderr(), "Warning: the topic {CONSUMER_OFFSETS} is now called {RENAMED}");
    }
    code
}

/// A command of version 1, in postcard.
#[derive(Deserialize)]
enum OldCommand {
    RegisterBroker { replica: ReplicaId, kafka: HostPort, peer: HostPort },
    CreateTopic { name: TopicName, id: TopicId, assignments: Vec<Vec<ReplicaId>> },
    DeleteTopic { topic: TopicRef },
    AllocateProducerIds { broker: BrokerId },
}

struct Converter {
    role: Role,
    has_root: Cell<bool>,
    has_renamed: Cell<bool>,
}

impl Converter {
    fn new(role: Role) -> Self {
        Self { role, has_root: Cell::new(false), has_renamed: Cell::new(false) }
    }

    /// The command with the same effect. `None` if the old one was refused whatever the state.
    fn command(&self, old: OldCommand) -> Result<Option<Command>, String> {
        Ok(Some(match old {
            OldCommand::RegisterBroker { replica, kafka, peer } => {
                Command::RegisterBroker(BrokerRegistration {
                    replica,
                    kafka,
                    peer,
                    rack: None,
                    knows: FeatureLevel::FIRST,
                })
            }
            OldCommand::CreateTopic { name, id, assignments } => {
                // The disk of a broker never changed in version 1, so its node id names the same replica.
                let brokers =
                    |replicas: &Vec<ReplicaId>| Replicas::new(replicas.iter().map(|it| it.node).collect());
                let Ok(partitions) = assignments.iter().map(brokers).collect() else { return Ok(None) };
                // Version 1 never deleted records. The default retention would delete the old ones at the first start.
                let settings =
                    TopicSettings::new([Setting::RetentionMs(None)]).map_err(|why| why.to_string())?;
                Command::CreateTopic {
                    name: self.name(name)?,
                    id,
                    kind: TopicKind::Records(settings),
                    partitions,
                }
            }
            OldCommand::DeleteTopic { topic: TopicRef::Name(name) } => {
                Command::DeleteTopic { topic: TopicRef::Name(self.name(name)?) }
            }
            OldCommand::DeleteTopic { topic } => Command::DeleteTopic { topic },
            OldCommand::AllocateProducerIds { broker } => Command::AllocateProducerIds { broker },
        }))
    }

    fn name(&self, old: TopicName) -> Result<TopicName, String> {
        match old.as_str() {
            RENAMED => {
                Err(format!("it contains a topic named {RENAMED}, and the migration reserves that name"))
            }
            CONSUMER_OFFSETS => {
                self.has_renamed.set(true);
                TopicName::new(RENAMED).map_err(|why| why.to_string())
            }
            _ => Ok(old),
        }
    }
}

impl Convert for Converter {
    fn note(&self, group: GroupId, genesis: &Configuration, note: Bytes) -> Result<Bytes, String> {
        if group == GroupId::ROOT {
            self.has_root.set(true);
            return match (self.role, genesis.voters().is_empty()) {
                (Role::Manager, true) => {
                    Err("it belongs to a broker, so use `flotilla log migrate`".to_owned())
                }
                (Role::Broker, false) => Err(
                    "it belongs to a manager or an ATM, so use `flotilla cluster log migrate` or `atm log migrate`"
                        .to_owned(),
                ),
                _ => Ok(note),
            };
        }
        // The root group sorts first.
        if !self.has_root.get() {
            return Err(
                "it is damaged: it contains partitions, but the log of the metadata is missing".to_owned()
            );
        }
        // The note of a partition is "TOPIC NUMBER", and a broker chooses the state machine by it.
        Ok(match note.strip_prefix(CONSUMER_OFFSETS.as_bytes()) {
            Some(number) if number.starts_with(b" ") => [RENAMED.as_bytes(), number].concat().into(),
            _ => note,
        })
    }

    fn entry(&self, group: GroupId, entry: Entry) -> Result<Entry, String> {
        if group != GroupId::ROOT || entry.kind != EntryKind::Command {
            return Ok(entry);
        }
        let foreign = || {
            let index = entry.id.index;
            format!(
                "entry {index} is not cluster metadata. If the directory belongs to an ATM, use `atm log migrate`"
            )
        };
        let (request, old) = open_command(&entry.payload).ok_or_else(foreign)?;
        let Ok((old, [])) = postcard::take_from_bytes(&old) else { return Err(foreign()) };
        Ok(match self.command(old)? {
            Some(command) => Entry { payload: seal_command(request, &command.encode()).into(), ..entry },
            None => Entry { id: entry.id, kind: EntryKind::Noop, payload: Payload::default() },
        })
    }
}

#[cfg(test)]
mod tests {
    use manager_metadata::Metadata;
    use raft_core::{DiskId, LogId, LogIndex, NodeId, Term};

    use super::*;

    const ENVELOPE: [u8; 32] = [7; 32];
    const TOPIC_ID: [u8; 17] = [16; 17];
    /// Broker 1 with disk 9, at k:2 and p:3.
    const REGISTER: &[u8] = b"\x00\x01\x09\x01k\x02\x01p\x03";

    fn convert(old: &[u8]) -> Result<Entry, String> {
        let (id, payload) = (LogId::new(Term::new(1), LogIndex::new(2)), [&ENVELOPE, old].concat().into());
        Converter::new(Role::Manager).entry(GroupId::ROOT, Entry { id, kind: EntryKind::Command, payload })
    }

    fn converted(old: &[u8]) -> Vec<u8> {
        convert(old).unwrap().payload.strip_prefix(&ENVELOPE).expect("the request id stays").to_vec()
    }

    fn create(name: &str, assignments: &[u8]) -> Vec<u8> {
        [&[1, name.len() as u8], name.as_bytes(), &TOPIC_ID, assignments].concat()
    }

    #[test]
    fn the_bytes_of_each_converted_command_never_change() {
        assert_eq!(converted(REGISTER), b"\x01\x01\x01\x09\x01k\x02\x01p\x03\x00\x01");
        // One partition, on brokers 2 and 1, with retention.ms=-1.
        let created = [&b"\x01\x06\x01t"[..], &TOPIC_ID, &[0, 1, 5, 0], &[1, 2, 2, 1]].concat();
        assert_eq!(converted(&create("t", &[1, 2, 2, 8, 1, 9])), created);
        assert_eq!(converted(b"\x02\x00\x01t"), b"\x01\x07\x00\x01t");
        assert_eq!(converted(&[&[2, 1][..], &TOPIC_ID].concat()), [&[1, 7, 1][..], &TOPIC_ID].concat());
        assert_eq!(converted(&[3, 1]), [1, 5, 1]);
    }

    #[test]
    fn a_topic_with_the_reserved_name_is_renamed_and_keeps_its_group() {
        let mut metadata = Metadata::default();
        for (index, old) in (1..).zip([REGISTER, &create(CONSUMER_OFFSETS, &[1, 1, 1, 9])]) {
            metadata.apply_encoded(LogIndex::new(index), &converted(old)).unwrap();
        }
        assert_eq!(metadata.topic(RENAMED).unwrap().partitions[0].group, GroupId::new(1, 1));

        let (broker, none) = (Converter::new(Role::Broker), Configuration::none());
        broker.note(GroupId::ROOT, &none, Bytes::new()).unwrap();
        let note = |old: &'static str| broker.note(GroupId::new(1, 1), &none, old.into()).unwrap();
        assert_eq!(note("__consumer_offsets 4"), "__consumer_offsets.migrated 4");
        assert_eq!(note("__consumer_offsets_x 4"), "__consumer_offsets_x 4");
    }

    #[test]
    fn a_creation_that_was_refused_for_its_replicas_becomes_a_noop() {
        assert_eq!(convert(&create("t", &[1, 2, 1, 9, 1, 9])).unwrap().kind, EntryKind::Noop);
    }

    #[test]
    fn the_directory_of_another_program_is_refused() {
        let voters = Configuration::new([ReplicaId::new(NodeId::new(1), DiskId::new(1))]).unwrap();
        let refusal =
            |role, group, genesis| Converter::new(role).note(group, genesis, Bytes::new()).unwrap_err();
        let none = Configuration::none();
        assert!(refusal(Role::Manager, GroupId::ROOT, &none).contains("flotilla log migrate"));
        assert!(refusal(Role::Broker, GroupId::ROOT, &voters).contains("flotilla cluster log migrate"));
        assert!(refusal(Role::Broker, GroupId::new(1, 1), &voters).contains("metadata is missing"));
        let deposit = b"\x00\x01\x02\x00\x03bob\x64";
        assert!(convert(deposit).unwrap_err().contains("atm log migrate"));
    }
}
