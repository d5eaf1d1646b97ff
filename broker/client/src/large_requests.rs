//! How long a request with many bytes of records may take.
//!
//! A client cannot see such a request progress while the bytes wait in a socket, or while the leader replicates them. Sending the
//! records again would only add to the load of a slow link. So the request gets more time, and the client checks on a second
//! connection that the broker is still alive.

use std::time::Duration;

use flotilla_ops::transfer::{SENDING_RESERVE, time_for};
use kafka_protocol::messages::ProduceRequest;
use tokio::time::{Instant, sleep};

use crate::api::Api;
use crate::connection::Connection;
use crate::error::{Error, ErrorKind};
use crate::pool::Connector;

/// The ordinary timeouts are long enough for this many bytes.
const SMALL_BYTES: usize = 16 << 10;
/// The pause before each check. On a fast network, the response arrives before the first check.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// How much longer than usual the client waits for the response.
pub(crate) fn extra_time(request: &impl Api) -> Duration {
    time_for(request.record_bytes().saturating_sub(SMALL_BYTES)).min(SENDING_RESERVE)
}

/// Raises the request's `timeout_ms` by the time that the leader may need to replicate the records over a slow link.
#[must_use]
pub fn with_replication_time(mut request: ProduceRequest) -> ProduceRequest {
    // The other half is for the way to the leader.
    let extra_ms = (extra_time(&request) / 2).as_millis() as i32;
    request.timeout_ms = request.timeout_ms.saturating_add(extra_ms);
    request
}

/// Ends once the broker has not responded to checks for `within`. Returns the error for the request that waits.
pub(crate) async fn broker_silent(connector: &dyn Connector, within: Duration) -> Error {
    let mut connection = None;
    let mut heard_at = Instant::now();

    while heard_at.elapsed() < within {
        sleep(CHECK_PAUSE).await;
        let checked = check(connector, connection.take(), within).await;

        // A broker that closes the connection, for example because it has too many, is alive too.
        if checked.as_ref().err().is_none_or(Error::is_closed) {
            heard_at = Instant::now();
        }
        connection = checked.ok();
    }

    let why = format!("the broker did not respond within {within:.1?}");
    ErrorKind::Broken { endpoint: connector.endpoint(), why, is_closed: false }.into()
}

async fn check(
    connector: &dyn Connector,
    connection: Option<Connection>,
    within: Duration,
) -> Result<Connection, Error> {
    let Some(mut connection) = connection else { return connector.connect(within).await };
    connection.renegotiate(within).await?;
    Ok(connection)
}
