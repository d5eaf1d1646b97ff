//! PUT, GET and DELETE on S3, and their errors.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use super::mock::{AWS_KEYS, Mock, assert_contains, error, open, refused, reply, unavailable, with_header};
use crate::store::StoreError;

#[tokio::test]
async fn a_server_without_optional_headers_works() {
    let mock = Mock::start(|seen| reply(200, if seen.0.method() == "GET" { "234" } else { "" })).await;
    let store = mock.s3("/a+b c");

    store.put("k", vec!["12".into(), "345".into()]).await.unwrap();
    assert_eq!(store.get("k", 1..4).await.unwrap(), "234");
    assert_eq!(store.get("k", 1..u64::MAX).await.unwrap(), "234");
    assert_eq!(store.get("k", 4..4).await.unwrap(), "");
    store.delete("k").await.unwrap();

    assert_eq!(
        mock.lines(),
        ["PUT", "GET", "GET", "DELETE"].map(|method| format!("{method} /b/a%2Bb%20c/k"))
    );
    assert_eq!(mock.seen()[0].0.body(), "12345");
    assert_eq!(mock.seen()[1].header("range"), "bytes=1-3");
}

#[tokio::test]
async fn a_put_has_a_signed_md5_and_no_other_hash() {
    let mock = Mock::always(200, "").await;
    mock.s3("").put("k", vec!["12".into(), "345".into()]).await.unwrap();

    let put = &mock.seen()[0];
    assert_eq!(put.header("content-md5"), "gnzLDuqKcGxMNKFokfhOew==");
    assert_eq!(put.header("content-length"), "5");
    assert_eq!(put.header("x-amz-content-sha256"), "UNSIGNED-PAYLOAD");
    assert_eq!(put.header("x-amz-server-side-encryption"), "");
    assert_contains(put.header("authorization"), "SignedHeaders=content-md5;host;");
}

#[tokio::test]
async fn only_a_put_has_the_encryption_headers() {
    for (options, kind, key) in [
        ("?encryption=aes256", "AES256", ""),
        ("?encryption=aws:kms", "aws:kms", ""),
        ("?encryption-key=alias/Backup", "aws:kms", "alias/Backup"),
        ("?encryption=aws:kms:dsse&encryption-key=k", "aws:kms:dsse", "k"),
    ] {
        let mock = Mock::always(200, "").await;
        let store = mock.s3(options);
        store.put("k", Vec::new()).await.unwrap();
        store.get("k", 0..1).await.unwrap();

        let seen = mock.seen();
        assert_eq!(seen[0].header("x-amz-server-side-encryption"), kind);
        assert_eq!(seen[0].header("x-amz-server-side-encryption-aws-kms-key-id"), key);
        assert_contains(seen[0].header("authorization"), ";x-amz-server-side-encryption");
        assert_eq!(seen[1].header("x-amz-server-side-encryption"), "");
    }
}

#[tokio::test]
async fn a_range_after_the_end_is_empty_and_an_ignored_range_is_refused() {
    let mock = Mock::always(416, error("InvalidRange")).await;
    assert_eq!(mock.s3("").get("k", 9..10).await.unwrap(), "");
    refused(mock.s3("").put("k", Vec::new()).await);

    let mock = Mock::always(200, "x".repeat(100_000)).await;
    assert_contains(&refused(mock.s3("").get("k", 0..2).await), "ignores the range");

    let mock = Mock::start(|_| with_header(reply(206, "12"), "content-range", "bytes 0-1/5")).await;
    assert_contains(&refused(mock.s3("").get("k", 2..4).await), "ignores the range");
}

#[tokio::test]
async fn only_a_missing_key_is_absent() {
    let mock = Mock::always(404, error("NoSuchKey")).await;
    assert_eq!(mock.s3("").get("k", 0..1).await, Err(StoreError::Absent));
    assert_eq!(mock.s3("").delete("k").await, Ok(()));
    refused(mock.s3("").put("k", Vec::new()).await);

    for body in [error("NoSuchBucket"), String::new()] {
        let mock = Mock::always(404, body).await;
        assert_contains(&refused(mock.s3("").get("k", 0..1).await), "Create the bucket 'b'");
        assert_contains(&refused(mock.s3("").delete("k").await), "Create the bucket 'b'");
        assert_contains(&refused(mock.s3("").list("").await), "Create the bucket 'b'");
    }
}

#[tokio::test]
async fn a_refusal_names_its_remedy_and_is_not_repeated() {
    for (status, body, remedy) in [
        (403, error("InvalidObjectState"), "The object is archived: restore it"),
        (403, error("AccessDenied"), "returned 403 AccessDenied No. Check the keys"),
        (400, error("ExpiredToken"), "have expired"),
        (400, error("KMS.NotFoundException"), "Check the encryption key"),
        (400, "<Error><Region>eu-west-1</Region></Error>".to_owned(), "in the region eu-west-1"),
        (307, String::new(), "Check the URL"),
        (501, error("NotImplemented"), "Check the URL"),
    ] {
        let mock = Mock::always(status, body).await;
        let why = refused(mock.s3("").get("k", 0..1).await);

        assert_contains(&why, remedy);
        assert_eq!(why.contains("Check the keys"), remedy.contains("Check the keys"));
        assert_eq!(mock.seen().len(), 1);
    }
}

#[tokio::test]
async fn a_wrong_clock_is_named() {
    let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(7200));
    let mock =
        Mock::start(move |_| with_header(reply(403, error("RequestTimeTooSkewed")), "date", &date)).await;

    assert_contains(&refused(mock.s3("").get("k", 0..1).await), "correct the clock");
}

#[tokio::test]
async fn a_garbled_put_is_repeated_with_its_whole_body() {
    let count = AtomicUsize::new(0);
    let mock = Mock::start(move |_| match count.fetch_add(1, Ordering::Relaxed) {
        0 => reply(400, error("BadDigest")),
        _ => reply(200, ""),
    })
    .await;

    mock.s3("").put("k", vec!["12".into(), "345".into()]).await.unwrap();
    assert_eq!(mock.seen()[1].0.body(), "12345");
}

#[tokio::test]
async fn the_server_errors_of_proxies_are_repeated() {
    for status in [507, 509, 520, 524, 599] {
        let count = AtomicUsize::new(0);
        let mock = Mock::start(move |_| match count.fetch_add(1, Ordering::Relaxed) {
            0 => reply(status, ""),
            _ => reply(200, ""),
        })
        .await;

        mock.s3("").put("k", vec!["1".into()]).await.unwrap();
        assert_eq!(mock.seen().len(), 2);
    }
}

#[tokio::test]
async fn throttling_and_outages_are_unavailable_after_a_few_retries() {
    let mock = Mock::always(503, error("SlowDown")).await;
    let throttled = mock.s3("");

    // The port stays reserved, but accepts no connection.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let down = open(&format!("http://{}/b", closed.local_addr().unwrap()), None, &AWS_KEYS).unwrap();

    let (throttled, down) = tokio::join!(throttled.delete("k"), down.list(""));
    assert_contains(&unavailable(throttled), "returned 503 SlowDown");
    assert_contains(&unavailable(down), "Connection refused");
    assert!((2..=4).contains(&mock.seen().len()), "{:?}", mock.lines());
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_unavailable() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = open(&format!("http://{}/b", silent.local_addr().unwrap()), None, &AWS_KEYS).unwrap();

    assert_contains(&unavailable(store.get("k", 0..1).await), "did not respond within 10 s");
}

#[tokio::test]
async fn an_invalid_key_is_refused_without_a_request() {
    let mock = Mock::always(200, "").await;

    for key in ["", "folder/", "a//b", "a/../b", "a\n", &"a".repeat(70_000)] {
        refused(mock.s3("/p").delete(key).await);
    }
    assert_eq!(mock.seen().len(), 0);
}
