//! Tells the requests of SQS from those of the HTTP API, which has the same port.

use axum::http::Method;
use axum::http::request::Parts;

use crate::wire::form;

/// What the head of a request shows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Head {
    /// A request in the JSON protocol, with its action.
    Json(String),
    /// A request in the older protocol. Its query or its body should name an action.
    Form,
    /// A request in the older protocol if its body names an action, and otherwise one for the HTTP API.
    PerhapsForm,
    /// A request for the HTTP API.
    Other,
}

impl Head {
    pub(crate) fn of(parts: &Parts) -> Self {
        let header = |name: &str| parts.headers.get(name).map_or(&[][..], |value| value.as_bytes());
        let is_post = parts.method == Method::POST;
        if is_post && let Some(action) = header("x-amz-target").strip_prefix(b"AmazonSQS.") {
            return Self::Json(String::from_utf8_lossy(action).into_owned());
        }

        // An account is a number, but the URL of a queue can have a placeholder there. Then the signature shows an SDK.
        let is_signed = header("authorization").starts_with(b"AWS4-");
        let path = parts.uri.path().trim_matches('/');
        let is_own_path = match path.split_once('/') {
            None => path.is_empty(),
            // ElasticMQ's URLs end in `/queue/NAME`, and LocalStack's can end in `/queue/REGION/ACCOUNT/NAME`.
            Some(("queue", _)) => true,
            Some((account, name)) => {
                account.bytes().all(|digit| digit.is_ascii_digit()) && !name.contains('/')
            }
        };
        let is_placeholder = is_signed && path.matches('/').count() <= 1;
        if !(is_own_path || is_placeholder) || !(is_post || parts.method == Method::GET) {
            return Self::Other;
        }

        if form::action(&parts.uri, &[]).is_some() || (is_post && is_signed && is_own_path) {
            Self::Form
        } else if is_post {
            Self::PerhapsForm
        } else {
            Self::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[test]
    fn only_the_paths_and_headers_of_sqs_leave_the_http_api() {
        let none = ("accept", "*/*");
        let target = ("x-amz-target", "AmazonSQS.ListQueues");
        let signed = ("authorization", "AWS4-HMAC-SHA256 Credential=dummy");

        for (method, uri, (name, value), expected) in [
            ("POST", "/", target, Head::Json("ListQueues".to_owned())),
            ("POST", "/your-account-id/jobs", target, Head::Json("ListQueues".to_owned())),
            ("GET", "/?Action=ListQueues", none, Head::Form),
            ("GET", "/123456789012/jobs/?Version=2012-11-05&Action=PurgeQueue", none, Head::Form),
            ("GET", "/your-account-id/jobs?Action=PurgeQueue", signed, Head::Form),
            ("POST", "/", signed, Head::Form),
            ("POST", "/", none, Head::PerhapsForm),
            ("POST", "/000000000000/jobs", none, Head::PerhapsForm),
            ("POST", "/your-account-id/jobs", signed, Head::PerhapsForm),
            ("POST", "/queue/jobs", none, Head::PerhapsForm),
            ("GET", "/queue/eu-west-1/000000000000/jobs?Action=PurgeQueue", none, Head::Form),
            ("GET", "/", signed, Head::Other),
            ("GET", "/", target, Head::Other),
            ("PUT", "/?Action=ListQueues", none, Head::Other),
            ("GET", "/topics/jobs?Action=ListQueues", none, Head::Other),
            ("POST", "/queues", none, Head::Other),
            ("POST", "/topics/jobs/messages", signed, Head::Other),
        ] {
            let request = Request::builder().method(method).uri(uri).header(name, value).body(()).unwrap();
            assert_eq!(Head::of(&request.into_parts().0), expected, "{method} {uri} with {name}");
        }
    }
}
