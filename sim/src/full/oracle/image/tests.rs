//! Compares images with what the real log writes and recovers.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, Membership, NodeId, ReplicaId, Term};
use raft_wal::{Batch, Entry, Fs, Options, StateFile, StateId, StateWriter, Wal};

use super::*;
use crate::full::disk::Survival;
use crate::full::machine::Reply;
use crate::rng::{Rng, Stream};

const GROUP: GroupId = GroupId::new(1, 1);

fn open(disk: &SimDisk) -> (Wal, Vec<raft_wal::GroupState>) {
    let options = Options {
        segment_bytes: 4096,
        journal_bytes: 32 * 1024,
        format_as: Some(DiskId::new(9)),
        ..Options::default()
    };
    Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap()
}

fn entry(index: u64, term: u64) -> Entry {
    let id = LogId::new(Term::new(term), LogIndex::new(index));
    Entry { id, kind: EntryKind::Batch, payload: vec![index as u8; 700].into() }
}

fn refreshed(image: &mut Image, disk: &SimDisk) -> Vec<News> {
    let mut news = Vec::new();
    image.refresh(disk, &mut news);
    news
}

#[test]
fn an_image_knows_what_is_synced_and_nothing_else() {
    let disk = SimDisk::new();
    let (mut wal, _) = open(&disk);
    let mut image = Image::new(Path::new("/wal"), DiskId::new(9), GROUP);
    let vote = ReplicaId::new(NodeId::new(2), DiskId::new(5));
    let hard_state = HardState { term: Term::new(3), vote: Some(vote) };
    let mut batch = wal.batch();
    batch.create(GROUP, &Configuration::none(), Bytes::new());
    batch.hard_state(GROUP, hard_state);
    for index in 1..=20 {
        batch.append(GROUP, entry(index, 3)); // several segments
    }
    wal.submit(batch).unwrap();
    let requests = wal.flush().unwrap().requests;
    let last = requests.iter().rposition(|request| request.path().ends_with("journal/0")).unwrap();
    for request in &requests[..last] {
        disk.execute(request).unwrap();
        refreshed(&mut image, &disk);
    }
    assert!(!image.is_created(), "its row could still be lost");
    disk.execute(&requests[last]).unwrap();
    let news = refreshed(&mut image, &disk);
    assert_eq!(news.len(), 21);
    assert!(matches!(news[20], News::Entry(id, _) if id == entry(20, 3).id));
    assert_eq!((image.last, image.hard_state()), (LogIndex::new(20), hard_state));
}

/// Writes a state as a node does: the table of answers with its length, and what the machine writes.
fn write_state(writer: Option<StateWriter>, index: u64) -> StateFile {
    let mut writer = writer.unwrap();
    writer.write_all(&1_u64.to_le_bytes()).unwrap();
    writer.write_all(&[0]).unwrap();
    writer.write_all(&Reply { index, digest: index * 10 }.encode(b"")).unwrap();
    writer.finish().unwrap()
}

#[test]
fn an_image_follows_states_starts_and_restarts() {
    let disk = SimDisk::new();
    let (mut wal, _) = open(&disk);
    let mut image = Image::new(Path::new("/wal"), DiskId::new(9), GROUP);
    let mut run = |wal: &mut Wal, fill: &mut dyn FnMut(&mut Batch)| {
        let mut batch = wal.batch();
        fill(&mut batch);
        wal.submit(batch).unwrap();
        let flush = wal.flush().unwrap();
        flush.requests.iter().for_each(|request| disk.execute(request).unwrap());
        wal.completed(flush.round);
        refreshed(&mut image, &disk)
    };
    run(&mut wal, &mut |batch| {
        batch.create(GROUP, &Configuration::none(), Bytes::new());
        batch.hard_state(GROUP, HardState { term: Term::new(3), vote: None });
        (1..=20).for_each(|index| batch.append(GROUP, entry(index, 3)));
    });
    let id = |index| StateId { last: entry(index, 3).id, membership: Membership::default() };
    let mut file = Some(write_state(wal.state_writer(GROUP, id(15)), 15));
    // The entries after the start were not on the disk before.
    let news = run(&mut wal, &mut |batch| {
        batch.append(GROUP, entry(21, 3));
        batch.keep_state(GROUP, file.take().unwrap());
        batch.start_after(GROUP, id(15).last);
    });
    assert!(matches!(news[0], News::Entry(last, _) if last == id(21).last), "{news:?}");
    assert!(
        matches!(news[1], News::State(last, Some(state)) if last == id(15).last && state.reply.digest == 150)
    );
    assert_eq!(news[2..], [News::Start(id(15).last)]);

    let mut file = Some(write_state(wal.received_state_writer(GROUP, id(40)), 40));
    let news = run(&mut wal, &mut |batch| batch.restart(GROUP, file.take().unwrap()));
    assert!(matches!(news[0], News::State(last, Some(_)) if last == id(40).last), "{news:?}");
    assert_eq!(news[1..], [News::Restart(id(40).last)]);
    let news = run(&mut wal, &mut |batch| batch.append(GROUP, entry(41, 3)));
    assert!(matches!(news[..], [News::Entry(last, _)] if last == id(41).last), "{news:?}");

    drop(wal);
    let (_, states) = open(&disk);
    assert_eq!(refreshed(&mut image, &disk), []);
    assert_eq!(image.states(), [id(40).last]);
    assert_eq!((states[0].runs.before().index, states[0].runs.last_index()), (image.start, image.last));
}

#[test]
fn an_image_agrees_with_recovery_after_every_power_cut() {
    for seed in 0..60 {
        let mut rng = Rng::new(seed, Stream::Disk(0));
        let disk = SimDisk::new();
        let mut image = Image::new(Path::new("/wal"), DiskId::new(9), GROUP);
        for life in 1..=4 {
            let (mut wal, states) = open(&disk);
            refreshed(&mut image, &disk);
            assert_eq!(image.is_created(), !states.is_empty(), "seed {seed}");
            let Some(state) = states.first() else {
                let mut batch = wal.batch();
                batch.create(GROUP, &Configuration::none(), Bytes::new());
                wal.submit(batch).unwrap();
                for request in wal.flush().unwrap().requests {
                    if rng.chance(900) {
                        disk.execute(&request).unwrap();
                    } else {
                        break;
                    }
                }
                drop(wal);
                disk.cut_power(Survival::Subset, &mut rng);
                continue;
            };
            assert_eq!(state.runs.last_index(), image.last, "seed {seed}");
            assert_eq!(state.hard_state, image.hard_state(), "seed {seed}");
            let mut batch = wal.batch();
            let cut = rng.between(0, image.last.as_u64());
            batch.hard_state(GROUP, HardState { term: Term::new(life), vote: None });
            batch.truncate(GROUP, LogIndex::new(cut));
            for index in cut + 1..=cut + 9 {
                batch.append(GROUP, entry(index, life));
            }
            wal.submit(batch).unwrap();
            let requests = wal.flush().unwrap().requests;
            let done = rng.between(0, requests.len() as u64) as usize;
            for request in &requests[..done] {
                disk.execute(request).unwrap();
            }
            drop(wal);
            let survival = [Survival::None, Survival::Prefix, Survival::Subset][seed as usize % 3];
            disk.cut_power(survival, &mut rng);
        }
    }
}
