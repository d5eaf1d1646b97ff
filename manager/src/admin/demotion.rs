//! `flotilla cluster demote`: a broker hands over its leaderships, and is not replaced for a stated time.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use flotilla_ops::http::query;
use manager_metadata::alerts::Alerts;
use manager_metadata::clock::now_ms;
use manager_metadata::{Demotion, ManagerClient};
use raft_core::NodeId;

use super::brokers::answer;

const DEFAULT_SECONDS: u64 = 3_600;
/// A partition on a dead broker lacks a replica for as long.
pub(crate) const LONGEST: Duration = Duration::from_secs(7 * 86_400);

pub(super) async fn begin(State(client): State<ManagerClient>, Path(id): Path<u64>, uri: Uri) -> Response {
    let Some(seconds) = seconds(&uri) else {
        let why = format!("invalid query: use seconds=1 to seconds={}\n", LONGEST.as_secs());
        return (StatusCode::BAD_REQUEST, why).into_response();
    };

    let until_ms = now_ms().saturating_add_unsigned(seconds * 1_000);
    let text = |_| {
        format!(
            "broker {id} is demoted for {seconds} s: it is not replaced, and hands over each leadership that a fit \
             broker can take\n"
        )
    };
    change(&client, NodeId::new(id), Some(Demotion::Maintenance { until_ms }), text).await
}

pub(super) async fn end(State(client): State<ManagerClient>, Path(id): Path<u64>) -> Response {
    let broker = NodeId::new(id);
    let report = Alerts::received(client.handle()).remove(&broker).unwrap_or_default();

    change(&client, broker, None, |before| ended(broker, before, &report)).await
}

/// What `--undo` has achieved. A maintenance can hide a reason for an automatic demotion.
fn ended(broker: NodeId, before: Option<Demotion>, report: &Alerts) -> String {
    let ailments = [
        (report.has_hanging_disk, Demotion::HangingDisk),
        (report.has_expired_certificate, Demotion::ExpiredCertificate),
        (report.has_slow_disk, Demotion::SlowDisk),
    ];
    let ailment = ailments.into_iter().find_map(|(is_reported, why)| is_reported.then_some(why));

    match (before, ailment) {
        (None, _) => format!("broker {broker} is not demoted, so nothing has changed\n"),
        (Some(_), None) => format!("broker {broker} is no longer demoted\n"),
        (Some(_), Some(why)) => {
            format!(
                "the maintenance of broker {broker} has ended, but the managers may demote it again {why}\n"
            )
        }
    }
}

fn seconds(uri: &Uri) -> Option<u64> {
    let seconds = match query::pairs(uri).collect::<Vec<_>>()[..] {
        [] => DEFAULT_SECONDS,
        [("seconds", value)] => value.parse().ok()?,
        _ => return None,
    };
    (1..=LONGEST.as_secs()).contains(&seconds).then_some(seconds)
}

/// `text` makes the response from the previous demotion.
async fn change(
    client: &ManagerClient,
    broker: NodeId,
    after: Option<Demotion>,
    text: impl FnOnce(Option<Demotion>) -> String,
) -> Response {
    let before = match client.read_current().await {
        Ok(metadata) => metadata.demotion(broker),
        Err(why) => return (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    };

    // The managers would demote a sick broker again at once.
    if let (Some(why @ (Demotion::SlowDisk | Demotion::HangingDisk | Demotion::ExpiredCertificate)), None) =
        (before, after)
    {
        let why = format!(
            "broker {broker} is demoted {why}: that demotion ends by itself once the cause is fixed\n"
        );
        return (StatusCode::CONFLICT, why).into_response();
    }
    answer(client.demote(broker, before, after).await, text(before))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undo_says_what_it_has_changed() {
        let broker = NodeId::new(3);
        let maintenance = Some(Demotion::Maintenance { until_ms: 1 });
        let well = Alerts::default();
        let slow = Alerts { has_slow_disk: true, ..Alerts::default() };

        assert_eq!(ended(broker, maintenance, &well), "broker 3 is no longer demoted\n");
        assert_eq!(ended(broker, None, &slow), "broker 3 is not demoted, so nothing has changed\n");
        assert!(
            ended(broker, maintenance, &slow).ends_with("may demote it again because its disk is slow\n")
        );
    }
}
