//! The least that a replicated, synced write costs on this machine: `floor PORT DIR MODE [FOLLOWER_PORT...]`.
//!
//! A leader reads a request, sends it to two followers, and answers once two of the three have synced it. Each is a process
//! with one thread, which does one pwrite and one fdatasync for a request. Nothing is parsed or checked. The answer is all
//! zeros, which a Kafka client reads as "no error".
//!
//! | mode | writes |
//! |---|---|
//! | `overwrite` | through the page cache, over a file of zeros, like the journal |
//! | `append` | through the page cache, at the end of a file, like a segment |
//! | `overwrite-direct`, `append-direct` | the same with `O_DIRECT`, after a copy into an aligned buffer |

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Advice, OFlags, fadvise, fcntl_setfl};

const BLOCK: usize = 4096;
/// The size of a file that is overwritten, and of the largest request.
const RING: usize = 16 << 20;
const ANSWER: usize = 64;

struct Disk {
    file: File,
    offset: usize,
    is_ring: bool,
    /// For direct writes. Has a spare block, so that a part of it is aligned.
    staging: Option<Vec<u8>>,
}

impl Disk {
    fn create(path: &Path, mode: &str) -> io::Result<Self> {
        let (is_ring, is_direct) = (mode.starts_with("overwrite"), mode.ends_with("direct"));
        let mut file = File::create_new(path)?;
        fs::remove_file(path)?;
        if is_ring {
            file.write_all(&vec![0; RING])?;
            file.sync_all()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
        if is_direct {
            fcntl_setfl(&file, OFlags::DIRECT)?;
        }
        Ok(Self { file, offset: 0, is_ring, staging: is_direct.then(|| vec![0; RING + BLOCK]) })
    }

    /// Makes the first `len` bytes durable, padded to whole blocks.
    fn store(&mut self, buffer: &[u8], len: usize) -> io::Result<()> {
        let padded = len.next_multiple_of(BLOCK);
        if self.is_ring && self.offset + padded > RING {
            self.offset = 0;
        }
        let mut blocks = &buffer[..padded];
        if let Some(staging) = &mut self.staging {
            let start = staging.as_ptr().align_offset(BLOCK);
            staging[start..][..len].copy_from_slice(&buffer[..len]);
            blocks = &staging[start..][..padded];
        }
        self.file.write_all_at(blocks, self.offset as u64)?;
        self.offset += padded;
        self.file.sync_data()
    }
}

struct Server {
    disk: Disk,
    buffer: Vec<u8>,
    followers: Vec<TcpStream>,
    /// How many requests each follower has not acknowledged.
    lags: Vec<usize>,
}

impl Server {
    /// Serves a client, or the leader, until it disconnects.
    fn serve(&mut self, stream: &TcpStream) -> io::Result<()> {
        let (mut requests, mut answers) = (BufReader::new(stream), stream);
        let mut answer = [0; 4 + ANSWER];
        answer[3] = ANSWER as u8;
        let mut prefix = [0; 4];
        while requests.read_exact(&mut prefix).is_ok() {
            let len = 4 + u32::from_be_bytes(prefix) as usize;
            let request = self.buffer.get_mut(..len).ok_or(io::ErrorKind::FileTooLarge)?;
            request[..4].copy_from_slice(&prefix);
            requests.read_exact(&mut request[4..])?;
            for (follower, lag) in self.followers.iter_mut().zip(&mut self.lags) {
                follower.write_all(request)?;
                *lag += 1;
            }
            self.disk.store(&self.buffer, len)?;
            if self.followers.is_empty() {
                answers.write_all(&[1])?;
            } else {
                self.await_one_follower()?;
                answers.write_all(&answer)?;
            }
        }
        Ok(())
    }

    fn await_one_follower(&mut self) -> io::Result<()> {
        while !self.lags.contains(&0) {
            let mut ready = [0, 1].map(|nth| PollFd::new(&self.followers[nth], PollFlags::IN));
            poll(&mut ready, None)?;
            for nth in (0..2).filter(|nth| !ready[*nth].revents().is_empty()) {
                match (&self.followers[nth]).read(&mut [0; 256])? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    acknowledged => self.lags[nth] -= acknowledged,
                }
            }
        }
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, port, dir, mode, follower_ports @ ..] = &arguments[..] else {
        return Err("usage: floor PORT DIR MODE [FOLLOWER_PORT FOLLOWER_PORT]".into());
    };
    let mut followers = Vec::new();
    for port in follower_ports {
        let follower = TcpStream::connect((Ipv4Addr::LOCALHOST, port.parse()?))?;
        follower.set_nodelay(true)?;
        followers.push(follower);
    }
    let disk = Disk::create(&Path::new(dir).join(format!("floor-{port}")), mode)?;
    let mut server = Server { disk, buffer: vec![0; RING], lags: vec![0; followers.len()], followers };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.parse()?))?;
    println!("listening");
    loop {
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        server.serve(&stream)?;
    }
}
