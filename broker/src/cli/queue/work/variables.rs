//! The environment variables that describe a job to its command.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_client::share_consumer::LockedJob;
use broker_core::record::named::identity;

/// The longest key or header that goes into the environment as it is.
const VALUE_BYTES_MAX: usize = 4_096;
/// The longest key that goes there in base64. Linux limits a variable to 128 KiB.
const ENCODED_KEY_BYTES_MAX: usize = 64 << 10;
/// The limit for all headers together. A command with too large an environment cannot be started.
const HEADERS_BYTES_MAX: usize = 64 << 10;
const HEADER_PREFIX: &str = "JOB_HEADER_";
/// Counts the headers that have no variable.
const OMITTED: &str = "JOB_HEADERS_OMITTED";

pub(super) fn set(command: &mut Command, queue: &str, job: &LockedJob) {
    command
        .env("JOB_QUEUE", queue)
        .env("JOB_ID", job.id())
        .env("JOB_IDENTITY", identity(queue, job.partition, &job.record))
        .env("JOB_ATTEMPT", job.attempt.to_string());

    for (name, value) in of_key(job.record.key.as_deref()) {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }

    // A worker that another job has started must not pass on the headers of that job.
    let inherited = std::env::vars_os().map(|(name, _)| name);
    for name in
        inherited.filter(|name| name.as_bytes().starts_with(HEADER_PREFIX.as_bytes()) || name == OMITTED)
    {
        command.env_remove(name);
    }

    let (headers, omitted) = of_headers(job.record.headers());
    command.envs(headers.into_iter().map(|(name, value)| (name, OsStr::from_bytes(value))));
    if omitted > 0 {
        command.env(OMITTED, omitted.to_string());
    }
}

fn fits(value: &[u8]) -> bool {
    value.len() <= VALUE_BYTES_MAX && !value.contains(&0)
}

/// The variables for a key. A variable without a value must not be inherited.
fn of_key(key: Option<&[u8]>) -> [(&'static str, Option<String>); 3] {
    let text = key.filter(|key| fits(key)).and_then(|key| str::from_utf8(key).ok());
    let encoded = key.filter(|key| key.len() <= ENCODED_KEY_BYTES_MAX).map(|key| STANDARD.encode(key));
    let is_omitted = key.is_some() && text.is_none();

    [
        ("JOB_KEY", Some(text.unwrap_or_default().to_owned())),
        ("JOB_KEY_BASE64", encoded),
        ("JOB_KEY_OMITTED", is_omitted.then(|| "1".to_owned())),
    ]
}

/// The variables, and the number of headers that do not fit. Of several headers with one variable, the last counts.
fn of_headers<'a>(
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> (BTreeMap<String, &'a [u8]>, usize) {
    let mut variables = BTreeMap::new();
    let mut bytes = 0;
    let mut omitted = 0;

    // Flotilla's own headers begin with two underscores.
    for (name, value) in headers.filter(|(name, _)| !name.starts_with(b"__")) {
        let value = value.unwrap_or_default();
        let letter =
            |byte: &u8| if byte.is_ascii_alphanumeric() { byte.to_ascii_uppercase().into() } else { '_' };
        let variable: String = HEADER_PREFIX.chars().chain(name.iter().map(letter)).collect();

        let size = variable.len() + value.len();
        if fits(value) && bytes + size <= HEADERS_BYTES_MAX {
            bytes += size;
            variables.insert(variable, value);
        } else {
            variables.remove(&variable);
            omitted += 1;
        }
    }
    (variables, omitted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_looks_like_the_absence_of_a_key() {
        let values =
            |key: Option<&[u8]>| of_key(key).map(|(_, value)| value.unwrap_or_else(|| "unset".to_owned()));

        assert_eq!(values(None), ["", "unset", "unset"]);
        assert_eq!(values(Some(b"")), ["", "", "unset"]);
        assert_eq!(values(Some(b"ann")), ["ann", "YW5u", "unset"]);
        assert_eq!(values(Some(&17u64.to_be_bytes())), ["", "AAAAAAAAABE=", "1"]);
        assert_eq!(values(Some(b"\xff")), ["", "/w==", "1"]);
        assert_eq!(values(Some(&[b'x'; 6_000])), ["", &"eHh4".repeat(2_000), "1"]);
        assert_eq!(values(Some(&vec![b'x'; ENCODED_KEY_BYTES_MAX + 1])), ["", "unset", "1"]);
    }

    #[test]
    fn each_header_gets_a_variable_that_a_shell_can_read_or_is_counted() {
        let long = [b'x'; VALUE_BYTES_MAX + 1];
        let headers: [(&[u8], Option<&[u8]>); 8] = [
            (b"tenant", Some(b"old")),
            (b"Tenant", Some(b"acme")),
            (b"trace-id=1", None),
            (b"__job.id", Some(b"own")),
            (b"binary", Some(b"a\0b")),
            (b"long", Some(b"replaced")),
            (b"long", Some(&long)),
            (&[b'n'; HEADERS_BYTES_MAX], None),
        ];

        let (variables, omitted) = of_headers(headers.into_iter());

        let expected =
            [("JOB_HEADER_TENANT".to_owned(), &b"acme"[..]), ("JOB_HEADER_TRACE_ID_1".to_owned(), b"")];
        assert_eq!((variables, omitted), (expected.into(), 3));
    }
}
