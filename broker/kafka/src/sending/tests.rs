//! Responses whose batches are in real files, on real sockets.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use broker_core::service::{Part, SPAN_LIFE};
use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogId, LogIndex, Term};
use raft_wal::{Entry, EntryKind, Fs, Options, RealFs, Wal};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use super::*;
use crate::wire::{Layout, ReplyWriter};

/// More than the buffers of a socket hold.
const BATCHES: u64 = 200;
const BATCH_BYTES: usize = 100_000;

struct Sent {
    reply: Reply,
    records: Vec<u8>,
    segment: PathBuf,
    server: TcpStream,
    client: TcpStream,
    _dir: TempDir,
}

/// A response whose only references to its segment are its spans. Every tenth batch is small.
async fn response() -> Sent {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(RealFs::new());
    let options =
        Options { tail_cache_bytes: 0, journal_bytes: 64 << 10, journaled_bytes: 0, ..Options::default() };
    let mut wal = Wal::open(disk.clone(), dir.path(), options).unwrap().0;
    let group = GroupId::new(1, 1);

    let payload = |index: u64| vec![index as u8; if index.is_multiple_of(10) { 100 } else { BATCH_BYTES }];
    let mut batch = wal.batch();
    batch.create(group, &Configuration::none(), Bytes::new());
    for index in 1..=BATCHES {
        let id = LogId::new(Term::new(1), LogIndex::new(index));
        batch
            .append(group, Entry { id, kind: EntryKind::Batch, payload: Bytes::from(payload(index)).into() });
    }
    wal.submit(batch).unwrap();
    while let Some(flush) = wal.flush() {
        flush.requests.iter().for_each(|request| disk.execute(request).unwrap());
        wal.completed(flush.round);
    }

    let entries = wal
        .reader(group)
        .unwrap()
        .read_spans(LogIndex::new(1), LogIndex::new(BATCHES), u64::MAX, |_| true)
        .unwrap();
    let parts = entries
        .iter()
        .map(|entry| entry.span.cloned().map_or_else(|| Part::Bytes(entry.payload.to_bytes()), Part::File));
    let mut writer = ReplyWriter::new(1, Layout::Classic, Layout::Classic);
    writer.shared(parts.collect());
    let reply = writer.finish().with_spans_until(Some(Instant::now() + SPAN_LIFE));

    let first_in = |dir: PathBuf| fs::read_dir(dir).unwrap().next().unwrap().unwrap().path();
    let segment = first_in(first_in(dir.path().join("groups")));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let server = listener.accept().await.unwrap().0;
    Sent { reply, records: (1..=BATCHES).flat_map(payload).collect(), segment, server, client, _dir: dir }
}

impl Sent {
    /// Writes until the response has ended or failed, while the client reads. Also returns the records that arrive.
    async fn finish(&mut self) -> (io::Result<()>, Vec<u8>) {
        let write = async {
            let mut output = self.server.split().1;
            let mut written = Ok(1);
            while self.reply.has_remaining() && matches!(written, Ok(1..)) {
                written = write_some(&mut output, &mut self.reply).await;
            }

            output.shutdown().await.unwrap();
            written.and_then(|count| if count == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(()) })
        };

        let mut received = Vec::new();
        let (result, _) = tokio::join!(write, self.client.read_to_end(&mut received));
        (result, received.split_off(received.len().min(12)))
    }

    /// Writes while the client reads nothing, until the spans have expired.
    async fn stall(&mut self) -> io::Result<()> {
        let mut output = self.server.split().1;
        while self.reply.spans_expire_at().is_some() {
            match tokio::time::timeout(10 * SPAN_LIFE, write_some(&mut output, &mut self.reply)).await {
                Ok(written) => _ = written?,
                Err(_) => break,
            }
        }
        Ok(())
    }

    fn is_segment_open(&self) -> bool {
        let mut targets =
            fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        targets.any(|target| target.to_string_lossy().starts_with(&*self.segment.to_string_lossy()))
    }
}

#[tokio::test]
async fn a_client_gets_the_batches_in_files_and_in_memory_in_their_order() {
    let mut sent = response().await;
    sent.reply = sent.reply.with_spans_until(Some(Instant::now() + 1_000 * SPAN_LIFE));

    let (result, received) = sent.finish().await;
    assert!(result.is_ok() && received == sent.records);
    assert!(sent.reply.spans_expire_at().is_some(), "nothing was loaded");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stalls_keeps_no_deleted_file_open_and_still_gets_its_records() {
    let mut sent = response().await;
    fs::remove_file(&sent.segment).unwrap();
    assert!(sent.is_segment_open());

    sent.stall().await.unwrap();
    assert!(sent.reply.has_remaining() && !sent.is_segment_open());

    let (result, received) = sent.finish().await;
    assert!(result.is_ok() && received == sent.records);
}

#[tokio::test(start_paused = true)]
async fn damage_after_the_check_ends_the_connection_of_a_slow_client() {
    let mut sent = response().await;
    let file = File::options().write(true).open(&sent.segment).unwrap();
    file.write_at(&[0], 17_000_000).unwrap();

    assert_eq!(sent.stall().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn a_file_that_another_program_has_shortened_ends_the_connection() {
    let mut sent = response().await;
    sent.reply = sent.reply.with_spans_until(Some(Instant::now() + 1_000 * SPAN_LIFE));
    File::options().write(true).open(&sent.segment).unwrap().set_len(150_000).unwrap();

    let (result, received) = sent.finish().await;
    assert_eq!(result.unwrap_err().kind(), io::ErrorKind::WriteZero);
    assert!(received.len() < 150_000 && sent.records.starts_with(&received));
}
