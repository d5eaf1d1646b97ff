//! `flotilla cluster demote`: a broker hands over its leaderships, and is not replaced for a stated time.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use flotilla_ops::http::query;
use manager_metadata::{Demotion, ManagerClient};
use raft_core::NodeId;

use super::brokers::answer;
use crate::events::now_ms;

const DEFAULT_SECONDS: u64 = 3_600;
/// A partition on a dead broker lacks a replica for as long.
pub(crate) const LONGEST: Duration = Duration::from_secs(7 * 86_400);

pub(super) async fn begin(State(client): State<ManagerClient>, Path(id): Path<u64>, uri: Uri) -> Response {
    let Some(seconds) = seconds(&uri) else {
        let why = format!("invalid query: use seconds=1 to seconds={}\n", LONGEST.as_secs());
        return (StatusCode::BAD_REQUEST, why).into_response();
    };

    let until_ms = now_ms().saturating_add_unsigned(seconds * 1_000);
    let text = format!(
        "broker {id} is demoted for {seconds} s: other brokers lead its partitions, and it is not replaced\n"
    );
    change(&client, NodeId::new(id), Some(Demotion::Maintenance { until_ms }), text).await
}

pub(super) async fn end(State(client): State<ManagerClient>, Path(id): Path<u64>) -> Response {
    change(&client, NodeId::new(id), None, format!("broker {id} is no longer demoted\n")).await
}

fn seconds(uri: &Uri) -> Option<u64> {
    let seconds = match query::pairs(uri).collect::<Vec<_>>()[..] {
        [] => DEFAULT_SECONDS,
        [("seconds", value)] => value.parse().ok()?,
        _ => return None,
    };
    (1..=LONGEST.as_secs()).contains(&seconds).then_some(seconds)
}

async fn change(client: &ManagerClient, broker: NodeId, after: Option<Demotion>, text: String) -> Response {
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
    answer(client.demote(broker, before, after).await, text)
}
