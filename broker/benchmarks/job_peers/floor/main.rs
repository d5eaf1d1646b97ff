//! The floor for jobs over HTTP: Flotilla's libraries, one queue in memory, and a sync before each acknowledgement. It
//! has no Raft, permissions, timers or recovery, and its responses have only the fields that the clients read.
//!
//! Usage: job-floor ADDRESS JOURNAL

mod journal;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::Uri;
use axum::routing::post;
use axum::serve::ListenerExt;
use serde::{Deserialize, Serialize};

use self::journal::Journal;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

struct Floor {
    journal: Journal,
    jobs: Mutex<Jobs>,
}

#[derive(Default)]
struct Jobs {
    /// The offset of the first waiting job.
    first: u64,
    waiting: VecDeque<String>,
    locked: BTreeSet<u64>,
}

#[derive(Deserialize)]
struct Batch {
    messages: Vec<NewJob>,
}

#[derive(Deserialize)]
struct NewJob {
    value: String,
}

#[derive(Serialize)]
struct Stored {
    offset: u64,
}

#[derive(Default, Deserialize)]
struct Acknowledgements<'a> {
    #[serde(borrow)]
    accept: Vec<&'a str>,
}

#[derive(Serialize)]
struct Step<'a> {
    results: BTreeMap<&'a str, &'a str>,
    messages: Vec<LockedJob>,
}

#[derive(Serialize)]
struct LockedJob {
    value: String,
    receipt: String,
}

impl Floor {
    fn jobs(&self) -> MutexGuard<'_, Jobs> {
        self.jobs.lock().expect("no request has panicked")
    }
}

impl Jobs {
    fn add(&mut self, value: String) -> Stored {
        let offset = self.first + self.waiting.len() as u64;
        self.waiting.push_back(value);
        Stored { offset }
    }

    fn lock_next(&mut self) -> Option<LockedJob> {
        let value = self.waiting.pop_front()?;
        let receipt = self.first.to_string();
        self.locked.insert(self.first);
        self.first += 1;
        Some(LockedJob { value, receipt })
    }

    fn accept(&mut self, receipt: &str) -> &'static str {
        if receipt.parse().is_ok_and(|offset| self.locked.remove(&offset)) { "done" } else { "lost" }
    }
}

fn json(response: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(response).expect("all keys are strings")
}

async fn send(State(floor): State<Arc<Floor>>, body: Bytes) -> Vec<u8> {
    let value = String::from_utf8(body.to_vec()).expect("a job is text");
    floor.journal.append(body).await;

    let stored = floor.jobs().add(value);
    json(&stored)
}

async fn send_batch(State(floor): State<Arc<Floor>>, body: Bytes) -> Vec<u8> {
    let batch: Batch = serde_json::from_slice(&body).expect("a batch");
    floor.journal.append(body).await;

    let mut jobs = floor.jobs();
    let results: Vec<_> = batch.messages.into_iter().map(|job| jobs.add(job.value)).collect();
    drop(jobs);
    json(&BTreeMap::from([("results", results)]))
}

/// Serves both `acks` and `leases`, which has no body.
async fn work(State(floor): State<Arc<Floor>>, uri: Uri, body: Bytes) -> Vec<u8> {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    let wanted = parameters.find_map(|pair| pair.strip_prefix("lease=").or(pair.strip_prefix("max=")));
    let wanted = wanted.map_or(0, |count| count.parse().expect("a number"));

    let mut acknowledgements = Acknowledgements::default();
    if !body.is_empty() {
        acknowledgements = serde_json::from_slice(&body).expect("acknowledgements");
        floor.journal.append(body.clone()).await;
    }

    let mut jobs = floor.jobs();
    let results = acknowledgements.accept.iter().map(|receipt| (*receipt, jobs.accept(receipt))).collect();
    let messages = (0..wanted).map_while(|_| jobs.lock_next()).collect();
    drop(jobs);
    json(&Step { results, messages })
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [address, path] = &arguments[..] else { return Err("usage: job-floor ADDRESS JOURNAL".into()) };

    let floor = Floor { journal: Journal::create(path.as_ref())?, jobs: Mutex::default() };
    let routes = Router::new()
        .route("/topics/{queue}/messages", post(send))
        .route("/topics/{queue}/batch", post(send_batch))
        .route("/topics/{queue}/leases", post(work))
        .route("/topics/{queue}/acks", post(work))
        .with_state(Arc::new(floor));

    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = tokio::net::TcpListener::bind(address).await?;
        println!("listening");
        let listener = listener.tap_io(|stream| stream.set_nodelay(true).expect("a TCP socket"));
        Ok(axum::serve(listener, routes).await?)
    })
}
