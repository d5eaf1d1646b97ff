//! The endpoints that this manager serves from its own view: lists, events, and the next moves.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use flotilla_ops::http::query;
use manager_metadata::finding::Reader;

use super::json;
use crate::events::History;
use crate::status::lists::{self, MAX_ITEMS, Part};
use crate::status::preview::Preview;
use crate::status::view::ViewSource;

/// How long a request for events waits for one.
const EVENTS_WAIT: Duration = Duration::from_secs(5);

/// How many items a page has if the request does not say it.
const DEFAULT_ITEMS: usize = 100;

pub(super) async fn brokers(State(view): State<ViewSource>) -> Response {
    json(&lists::brokers(&view()))
}

pub(super) async fn topics(State(view): State<ViewSource>, uri: Uri) -> Response {
    part(&uri).map_or_else(refused, |part| json(&lists::topics(&view(), &part)))
}

pub(super) async fn partitions(State(view): State<ViewSource>, uri: Uri) -> Response {
    part(&uri).map_or_else(refused, |part| json(&lists::partitions(&view(), &part)))
}

pub(super) async fn rebalance(State(view): State<ViewSource>) -> Response {
    json(&Preview::of(&view()))
}

pub(super) async fn events(
    State(history): State<History>,
    Extension(reader): Extension<Reader>,
    uri: Uri,
) -> Response {
    let after = parameters(&uri, ["after"]).and_then(|[after]| number("after", after, 0));
    match after {
        Ok(after) => json(&history.wait_after(after, EVENTS_WAIT, &reader).await),
        Err(why) => refused(why),
    }
}

fn refused(why: String) -> Response {
    (StatusCode::BAD_REQUEST, why + "\n").into_response()
}

fn part(uri: &Uri) -> Result<Part, String> {
    let [prefix, contains, after, limit] = parameters(uri, ["prefix", "contains", "after", "limit"])?;
    let limit = number("limit", limit, DEFAULT_ITEMS as u64)?;
    if !(1..=MAX_ITEMS as u64).contains(&limit) {
        return Err(format!("invalid limit '{limit}': use 1 to {MAX_ITEMS}"));
    }
    Ok(Part {
        prefix: prefix.unwrap_or_default().to_owned(),
        contains: contains.unwrap_or_default().to_ascii_lowercase(),
        after: after.map(str::to_owned),
        limit: limit as usize,
    })
}

fn number(name: &str, value: Option<&str>, default: u64) -> Result<u64, String> {
    let Some(value) = value else { return Ok(default) };
    value.parse().map_err(|_| format!("invalid {name} '{value}': use a number"))
}

/// The values of the parameters with these names. No name of a topic contains a character that URLs must escape.
fn parameters<'a, const N: usize>(uri: &'a Uri, names: [&str; N]) -> Result<[Option<&'a str>; N], String> {
    let mut values = [None; N];
    for (name, value) in query::pairs(uri) {
        match names.iter().position(|known| *known == name) {
            Some(place) => values[place] = Some(value),
            None => return Err(format!("unknown parameter '{name}': use {}", names.join(", "))),
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_and_unknown_ones_are_refused() {
        let uri = |text: &'static str| Uri::from_static(text);
        let expected = Part {
            prefix: "li".to_owned(),
            contains: "ne".to_owned(),
            after: Some("lines/3".to_owned()),
            limit: 7,
        };
        assert_eq!(part(&uri("/v1/partitions?prefix=li&contains=Ne&after=lines/3&limit=7")), Ok(expected));
        assert_eq!(part(&uri("/v1/topics")).map(|part| part.limit), Ok(DEFAULT_ITEMS));
        for (query, why) in [
            ("/?limit=0", "invalid limit '0': use 1 to 1000"),
            ("/?limit=x", "invalid limit 'x': use a number"),
            ("/?prefx=li", "unknown parameter 'prefx': use prefix, contains, after, limit"),
        ] {
            assert_eq!(part(&uri(query)), Err(why.to_owned()));
        }
    }
}
