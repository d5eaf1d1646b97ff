//! The admin requests, with the method names of Kafka's `Admin`.
//!
//! All of them follow one rule: an item that a response does not mention is an error, never a success or an empty result.

mod acls;
mod configs;
mod principals;
mod quotas;
mod topics;

pub use configs::{ConfigChanges, ConfigEntry, Detail};
pub use quotas::{ClientQuota, QuotaEntity};
pub use topics::{CreatedTopic, NewTopic};

use crate::error::{Error, ErrorKind};

/// The outcome for each item of a request, in the order of the request.
pub type Outcomes<T> = Vec<Result<T, Error>>;

/// The error for an item that a response lacks.
pub(crate) fn omitted(name: &str) -> Error {
    ErrorKind::Omitted { name: name.to_owned() }.into()
}

/// Takes the result for each name out of a response, whose order may differ from that of the request.
fn by_name<'a, R, T>(
    names: impl Iterator<Item = &'a str>,
    mut results: Vec<R>,
    name_of: impl Fn(&R) -> &str,
    outcome: impl Fn(R) -> Result<T, Error>,
) -> Outcomes<T> {
    let take = |name: &str| {
        let position = results.iter().position(|result| name_of(result) == name);
        outcome(results.swap_remove(position.ok_or_else(|| omitted(name))?))
    };
    names.map(take).collect()
}

/// The outcome of a request with a single item.
fn only<T>(mut outcomes: Outcomes<T>) -> Result<T, Error> {
    outcomes.pop().expect("each item has an outcome")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_that_the_response_lacks_is_an_error() {
        let outcomes =
            by_name(["a", "b", "c"].into_iter(), vec![("c", 3), ("a", 1)], |it| it.0, |it| Ok(it.1));

        assert_eq!(outcomes, [Ok(1), Err(omitted("b")), Ok(3)]);
    }
}
