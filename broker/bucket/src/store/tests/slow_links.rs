//! Requests over slow connections, which are pipes on the paused clock.

use std::future::pending;
use std::time::Duration;

use flotilla_ops::external::Transport;
use flotilla_ops::pool::{Connector, Stream};
use hyper::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::sleep;

use super::mock::{assert_contains, unavailable};
use crate::store::StoreError;
use crate::store::http::Http;

const MIB: usize = 1 << 20;

/// A store that moves `rate` bytes in each second, and hangs after `seconds`.
#[derive(Clone, Copy)]
struct Link {
    rate: usize,
    seconds: usize,
}

/// A little less than a sixteenth of 5 Mbit/s.
const SLOW: Link = Link { rate: 32 << 10, seconds: usize::MAX };

impl Link {
    /// Returns the length of the response. The connection buffers 4 MiB, as a socket can.
    async fn exchange(self, upload: usize, download: usize) -> Result<usize, StoreError> {
        let connector = Connector::new(move |_| async move {
            let (near, far) = duplex(4 * MIB);
            tokio::spawn(self.serve(far, upload, download));
            Ok(Stream::new(near))
        });
        let request = Request::put("http://localhost/b/k").body(vec![0; upload].into()).unwrap();

        let response = Http::over(Transport::over(connector)).send(request, download).await?;
        Ok(response.body().len())
    }

    async fn serve(
        mut self,
        mut stream: DuplexStream,
        upload: usize,
        download: usize,
    ) -> std::io::Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }

        let mut piece = vec![0; self.rate];
        for _ in 0..upload / self.rate {
            self.next_second().await;
            stream.read_exact(&mut piece).await?;
        }

        stream.write_all(format!("HTTP/1.1 200 OK\r\nContent-Length: {download}\r\n\r\n").as_bytes()).await?;
        for _ in 0..download / self.rate {
            self.next_second().await;
            stream.write_all(&piece).await?;
        }
        pending().await
    }

    async fn next_second(&mut self) {
        if self.seconds == 0 {
            pending::<()>().await;
        }
        self.seconds -= 1;
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_completes_although_its_last_bytes_wait_in_a_buffer() {
    assert_eq!(SLOW.exchange(32 * MIB, 0).await, Ok(0));
    assert_eq!(SLOW.exchange(0, 4 * MIB).await, Ok(4 * MIB));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_stops_or_trickles_fails_with_its_cause() {
    let stopping = Link { seconds: 2, ..SLOW };
    let trickling = Link { rate: 64, ..SLOW };

    for (link, upload, download, cause) in [
        (stopping, 8 * MIB, 0, "the upload to localhost stalled after "),
        (stopping, MIB, 0, "localhost did not respond within 240 s"),
        (stopping, 0, MIB, "the download from localhost stalled after 65536 bytes"),
        (trickling, 0, MIB, "the download from localhost stalled after 1920 bytes"),
    ] {
        assert_contains(&unavailable(link.exchange(upload, download).await), cause);
    }
}
