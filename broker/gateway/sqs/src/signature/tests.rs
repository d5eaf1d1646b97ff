//! Requests that botocore has signed, unchanged and changed.

use axum::http::{HeaderValue, Method, Request};
use manager_metadata::access::AccessKey;
use proptest::prelude::*;

use super::*;

/// Requests that `SigV4Auth` of botocore 1.45 has signed at [`SIGNED_AT`], with the key of [`keys`]. Each has a name, a
/// request line, headers, and the body after `>`. A line that begins with a space continues a header.
const VECTORS: &str = include_str!("signed-by-botocore.txt");
/// 2026-03-01T12:00:00Z
const SIGNED_AT: Duration = Duration::from_secs(1_772_366_400);

struct Signed {
    parts: Parts,
    body: Vec<u8>,
}

impl Signed {
    fn named(name: &str) -> Self {
        let heading = format!("# {name}\n");
        let vector = VECTORS.split("\n\n").find_map(|vector| vector.strip_prefix(&heading)).unwrap();
        let (head, body) = vector.trim_end().split_once("\n>").unwrap();
        let head = head.replace("\n ", " ");
        let mut lines = head.lines();

        let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(target);
        for (name, value) in lines.map(|line| line.split_once(": ").unwrap()) {
            request = request.header(name, value);
        }
        Self { parts: request.body(()).unwrap().into_parts().0, body: body.into() }
    }

    fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.parts.headers.insert(name, value.parse().unwrap());
        self
    }

    fn without_header(mut self, name: &str) -> Self {
        self.parts.headers.remove(name).unwrap();
        self
    }

    fn with_target(mut self, target: &str) -> Self {
        self.parts.uri = target.parse().unwrap();
        self
    }

    fn authorization(&self) -> String {
        self.parts.headers["authorization"].to_str().unwrap().to_owned()
    }

    fn verify_with(&self, keys: &AccessKeys, now: Duration) -> Result<String, Refusal> {
        verify(keys, &self.parts, &self.body, UNIX_EPOCH + now).map(UserName::to_string)
    }

    fn refusal(&self) -> Option<Refusal> {
        self.verify_with(&keys(), SIGNED_AT).err()
    }
}

fn key(name: &str, byte: u8) -> AccessKey {
    AccessKey::fixed(UserName::new(name).unwrap(), byte)
}

fn keys() -> AccessKeys {
    vec![key("ann", 0xab), key("bob", 0xcd)].into()
}

fn json() -> Signed {
    Signed::named("json")
}

#[test]
fn the_signatures_of_botocore_identify_the_user_of_the_key() {
    for name in ["json", "form", "query", "odd path", "odd headers"] {
        assert_eq!(Signed::named(name).verify_with(&keys(), SIGNED_AT).as_deref(), Ok("ann"), "{name}");
    }

    let without_spaces = json().authorization().replace(", ", ",");
    assert_eq!(json().with_header("authorization", &without_spaces).refusal(), None);
}

#[test]
fn a_change_of_any_signed_part_is_refused() {
    let mut other_method = json();
    other_method.parts.method = Method::PUT;
    let mut second_target = json();
    second_target.parts.headers.append("x-amz-target", HeaderValue::from_static("AmazonSQS.PurgeQueue"));

    let changed = [
        Signed { body: b"{}".to_vec(), ..json() },
        other_method,
        second_target,
        json().with_header("x-amz-target", "AmazonSQS.PurgeQueue"),
        json().with_header("host", "127.0.0.1:8443"),
        json().with_header("x-amz-date", "20260301T120001Z"),
        json().with_target("/000000000000/other"),
        json().with_target("/?Action=PurgeQueue"),
        json().with_header(
            "authorization",
            &json().authorization().replace("ABABABABABABABAB", "CDCDCDCDCDCDCDCD"),
        ),
    ];
    for (number, request) in changed.iter().enumerate() {
        assert_eq!(request.refusal(), Some(Refusal::MISMATCH), "{number}");
    }
}

#[test]
fn a_signature_must_cover_the_action_the_host_and_the_body() {
    let without_host = json().authorization().replace("host;", "");
    let form_with_target = Signed::named("form").with_header("x-amz-target", "AmazonSQS.DeleteQueue");

    assert_eq!(Signed::named("unsigned target").refusal(), Some(Refusal::UNSIGNED_HEADER));
    assert_eq!(form_with_target.refusal(), Some(Refusal::UNSIGNED_HEADER));
    assert_eq!(json().without_header("x-amz-target").refusal(), Some(Refusal::ABSENT_HEADER));
    assert_eq!(json().with_header("authorization", &without_host).refusal(), Some(Refusal::UNSIGNED_HEADER));
    assert_eq!(Signed::named("unsigned body").refusal(), Some(Refusal::UNSIGNED_BODY));
}

#[test]
fn the_clocks_may_differ_by_15_minutes() {
    let second = Duration::from_secs(1);
    let limit = 900 * second;

    for now in [SIGNED_AT - limit, SIGNED_AT + limit] {
        assert_eq!(json().verify_with(&keys(), now).err(), None);
    }
    for now in [SIGNED_AT - limit - second, SIGNED_AT + limit + second] {
        assert_eq!(json().verify_with(&keys(), now), Err(Refusal::EXPIRED));
    }
}

#[test]
fn a_deleted_key_and_another_secret_are_refused() {
    let other_secret = AccessKey { secret: key("ann", 1).secret, ..key("ann", 0xab) };

    assert_eq!(json().verify_with(&AccessKeys::default(), SIGNED_AT), Err(Refusal::UNKNOWN_KEY));
    assert_eq!(json().verify_with(&vec![other_secret].into(), SIGNED_AT), Err(Refusal::MISMATCH));
}

#[test]
fn each_wrong_form_has_its_own_refusal() {
    let unsigned = || json().without_header("authorization");
    let edited = |old, new| json().with_header("authorization", &json().authorization().replace(old, new));

    let cases = [
        (unsigned(), Refusal::UNSIGNED),
        (unsigned().with_target("/?Action=ListQueues&X-Amz-Signature=00"), Refusal::PRESIGNED),
        (json().with_header("authorization", "Basic YW5uOnB3"), Refusal::OTHER_SCHEME),
        (edited("Signature=", "Signature=00, Signature="), Refusal::MALFORMED),
        (edited("host;", "host;host;"), Refusal::MALFORMED),
        (edited("content-type", "Host"), Refusal::MALFORMED),
        (edited("aws4_request", "aws4_request/more"), Refusal::MALFORMED),
        (edited("/20260301/", "/20260228/"), Refusal::OTHER_SCOPE),
        (Signed::named("other service"), Refusal::OTHER_SCOPE),
        (json().without_header("x-amz-date"), Refusal::NO_TIME),
        (json().with_header("x-amz-date", "1772366400"), Refusal::NO_TIME),
        (json().with_header("x-amz-date", "20260301T256100Z"), Refusal::NO_TIME),
    ];
    for (number, (request, refusal)) in cases.iter().enumerate() {
        assert_eq!(request.refusal(), Some(*refusal), "{number}");
    }
}

proptest! {
    /// Only the case of the scheme and the spaces between the fields are free.
    #[test]
    fn no_edit_of_the_authorization_panics_or_is_accepted(
        start in any::<prop::sample::Index>(),
        removed in 0..40_usize,
        inserted in "([ ,;=/]|[!-~]|é|host|Signature=){0,6}",
    ) {
        let original = json().authorization();
        let start = start.index(original.len());
        let edited = [&original[..start], &inserted, original.get(start + removed..).unwrap_or_default()].concat();

        if json().with_header("authorization", &edited).refusal().is_none() {
            prop_assert!(edited.replace(' ', "").eq_ignore_ascii_case(&original.replace(' ', "")));
        }
    }

    #[test]
    fn no_other_time_panics_or_is_accepted(time in "[0-9]{8}T[0-9]{6}Z|20260301T[0-9]{6}Z|[ -~é]{0,20}") {
        prop_assume!(time != "20260301T120000Z");
        prop_assert!(json().with_header("x-amz-date", &time).refusal().is_some());
    }
}
