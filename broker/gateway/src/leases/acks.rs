//! `POST /topics/T/acks`: accepts, releases, postpones, rejects and renews leased messages, and may lease the next ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::service::share::{LONGEST_LOCK, Remarks};
use manager_metadata::configs::table::MAX_DELAY_MS;
use serde::{Deserialize, Serialize};

use super::acknowledgements::{AcknowledgeType, Outcome, error_of};
use super::coalescing::Leases;
use super::lease;
use super::receipt::Receipt;
use super::taking::LeaseRequest;
use crate::auth::Principal;
use crate::consuming::MESSAGES_MAX;
use crate::error::{HttpError, json};
use crate::offsets::consumer;
use crate::query::Query;

const EXAMPLE: &str = r#"{"accept": ["RECEIPT"]}"#;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Acks {
    accept: Vec<Receipt>,
    release: Vec<Receipt>,
    postpone: Vec<Receipt>,
    reject: Vec<Receipt>,
    renew: Vec<Receipt>,
    delay_ms: Option<u64>,
    reason: Option<String>,
    lock_ms: Option<u64>,
}

impl Acks {
    fn remarks(&mut self) -> Result<Remarks, HttpError> {
        if self.delay_ms.is_some_and(|millis| millis > MAX_DELAY_MS.unsigned_abs().into()) {
            return Err(HttpError::invalid(format!(
                "invalid delay_ms: use 0 to {MAX_DELAY_MS}, which is 7 days"
            )));
        }
        if self.delay_ms.is_some()
            && self.release.is_empty()
            && self.postpone.is_empty()
            && !self.renew.is_empty()
        {
            return Err(HttpError::invalid(
                "delay_ms is for release and postpone: to choose how long a renewed lock lasts, use lock_ms",
            ));
        }
        if self.delay_ms.is_none() && !self.postpone.is_empty() {
            return Err(HttpError::invalid("postpone needs delay_ms: how many milliseconds the jobs wait"));
        }

        let lock = self.lock_ms.map(Duration::from_millis);
        if lock.is_some_and(|lock| lock > LONGEST_LOCK) {
            let most = LONGEST_LOCK.as_millis();
            return Err(HttpError::invalid(format!("invalid lock_ms: use 0 to {most}, which is 12 hours")));
        }
        if lock.is_some() && self.renew.is_empty() {
            return Err(HttpError::invalid(
                "lock_ms in the body is for renew: for the messages of `lease`, put lock_ms into the URL",
            ));
        }

        Ok(Remarks { lock, ..Remarks::new(self.delay_ms.map(Duration::from_millis), self.reason.take()) })
    }

    fn by_receipt(self) -> Result<Vec<(Receipt, AcknowledgeType)>, HttpError> {
        let lists = [
            (self.accept, AcknowledgeType::Accept),
            (self.release, AcknowledgeType::Release),
            (self.postpone, AcknowledgeType::Postpone),
            (self.reject, AcknowledgeType::Reject),
            (self.renew, AcknowledgeType::Renew),
        ];
        let count: usize = lists.iter().map(|(list, _)| list.len()).sum();
        if count > MESSAGES_MAX {
            return Err(HttpError::invalid(format!("a request may contain at most {MESSAGES_MAX} receipts")));
        }

        let mut acks = Vec::with_capacity(count);
        for (list, ack_type) in lists {
            acks.extend(list.into_iter().map(|receipt| (receipt, ack_type)));
        }

        acks.sort_unstable_by_key(|(receipt, _)| *receipt);
        if let Some(twice) = acks.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            let text = twice[0].0.text();
            return Err(HttpError::invalid(format!("receipt '{text}' appears twice: list it only once")));
        }
        Ok(acks)
    }
}

#[derive(Serialize)]
struct Results {
    results: BTreeMap<Receipt, Outcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(crate) async fn acknowledge(
    State(gateway): State<Arc<Leases>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "lease", "wait_ms", "lock_ms"])?;
    let next = query.number("lease", 0..=MESSAGES_MAX)?;
    let wait = lease::wait(&query)?;
    if next.is_none() && query.text("wait_ms").is_some() {
        return Err(HttpError::invalid("wait_ms needs lease: how many messages to lease next"));
    }
    let lock = lease::lock(&query)?;
    if next.is_none() && lock.is_some() {
        return Err(HttpError::invalid(
            "lock_ms in the URL needs lease: for renew, put lock_ms into the body",
        ));
    }

    let mut acks: Acks = gateway.receive_json(&principal, request, EXAMPLE).await?;
    let remarks = acks.remarks()?;
    let acks = acks.by_receipt()?;
    let consumer = consumer(query.text("consumer"))?;
    gateway.check_reader(&principal, &name, consumer)?;
    let topic = gateway.topic(&name).await?;

    let wanted = next.filter(|most| *most > 0).map(|most| LeaseRequest {
        topic: &name,
        consumer,
        most,
        wait,
        lock,
        with_followers: false,
    });
    let next = wanted.and_then(|wanted| gateway.next_lease(&principal, &topic, wanted));
    let (results, trouble, round) =
        gateway.acknowledge_and_lease(&principal, (&topic, consumer), acks, &remarks, next).await?;
    let error = error_of(&results.values().copied().collect::<Vec<_>>(), trouble);

    if let Some(wanted) = wanted.filter(|_| error.is_none()) {
        let visited = round.map(|round| (topic, round));
        let leased = lease::take(&gateway, &principal, wanted, Some(&results), visited).await;
        // The acknowledgements have taken effect, which any other status would deny.
        return Ok(leased.unwrap_or_else(|error| {
            let body = serde_json::json!({"results": results, "messages": [], "lease_error": error.message});
            json(StatusCode::OK, &body)
        }));
    }
    let status = error.as_ref().map_or(StatusCode::OK, |error| error.status);
    Ok(json(status, &Results { results, error: error.map(|error| error.message) }))
}
