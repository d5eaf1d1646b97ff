//! `POST /topics/T/acks`: accepts, releases, rejects and renews leased messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use serde::{Deserialize, Serialize};

use super::receipt::Receipt;
use super::sharing::Leases;
use super::verdicts::{Outcome, Verdict, error_of};
use crate::auth::Principal;
use crate::consuming::MESSAGES_MAX;
use crate::error::{HttpError, json};
use crate::offsets::consumer;
use crate::query::Query;

const EXAMPLE: &str = r#"{"accept": ["RECEIPT"]}"#;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Acks {
    accept: Vec<String>,
    release: Vec<String>,
    reject: Vec<String>,
    renew: Vec<String>,
}

impl Acks {
    fn verdicts(self) -> Result<BTreeMap<Receipt, Verdict>, HttpError> {
        let lists = [
            (self.accept, Verdict::Accept),
            (self.release, Verdict::Release),
            (self.reject, Verdict::Reject),
            (self.renew, Verdict::Renew),
        ];
        if lists.iter().map(|(list, _)| list.len()).sum::<usize>() > MESSAGES_MAX {
            return Err(HttpError::invalid(format!("a request has at most {MESSAGES_MAX} receipts")));
        }
        let mut verdicts = BTreeMap::new();
        for (text, verdict) in lists.iter().flat_map(|(list, verdict)| list.iter().map(|it| (it, *verdict))) {
            let receipt = Receipt::parse(text).ok_or_else(|| {
                HttpError::invalid(format!("invalid receipt '{text:.100}': use that of a leased message"))
            })?;
            if verdicts.insert(receipt, verdict).is_some() {
                return Err(HttpError::invalid(format!("receipt '{text}' appears twice: name it once")));
            }
        }
        Ok(verdicts)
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
    let query = Query::parse(&uri, &["consumer"])?;
    let verdicts = gateway.receive_json::<Acks>(&principal, request, EXAMPLE).await?.verdicts()?;
    let consumer = consumer(query.text("consumer"))?;
    gateway.check_reader(&principal, &name, consumer)?;
    let topic = gateway.topic(&name).await?;
    gateway.check_registered(&topic, consumer).await?;
    let (own, foreign): (BTreeMap<_, _>, BTreeMap<_, _>) =
        verdicts.into_iter().partition(|(receipt, _)| receipt.is_of(topic.id));
    let (mut results, trouble) = gateway.settle(&topic, consumer, own).await;
    results.extend(foreign.into_keys().map(|receipt| (receipt, Outcome::Lost)));
    let error = error_of(&results.values().copied().collect::<Vec<_>>(), trouble);
    let status = error.as_ref().map_or(StatusCode::OK, |error| error.status);
    Ok(json(status, &Results { results, error: error.map(|error| error.message) }))
}
