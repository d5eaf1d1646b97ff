//! The URLs of buckets. These tests only parse.

use super::mock::assert_contains;
use crate::store::BucketUrl;
use crate::store::address::Place;

/// The cloud, the URL, the name, the prefix, and the region or the account. Or the error.
fn parts(text: &str) -> String {
    match text.parse::<BucketUrl>().map(|url| url.place) {
        Ok(Place::Bucket(it)) => {
            let region = it.region.unwrap_or_default();
            format!("{:?} {} {} '{}' {region}{}", it.cloud, it.url, it.name, it.prefix, it.account)
        }
        Ok(Place::Directory(path)) => path.display().to_string(),
        Err(why) => why,
    }
}

#[test]
fn both_styles_of_s3_give_the_bucket_the_prefix_and_the_region() {
    for (text, expected) in [
        (
            "https://s3.us-west-2.amazonaws.com/logs/a/b",
            "S3 https://s3.us-west-2.amazonaws.com/logs logs 'a/b/' us-west-2",
        ),
        (
            "https://my.logs.s3.us-west-2.amazonaws.com/a/",
            "S3 https://my.logs.s3.us-west-2.amazonaws.com/ my.logs 'a/' us-west-2",
        ),
        (
            "https://s3logs.s3-eu-west-1.amazonaws.com",
            "S3 https://s3logs.s3-eu-west-1.amazonaws.com/ s3logs '' eu-west-1",
        ),
        (
            "https://logs.s3.dualstack.eu-west-1.amazonaws.com",
            "S3 https://logs.s3.dualstack.eu-west-1.amazonaws.com/ logs '' eu-west-1",
        ),
        ("https://logs.s3.amazonaws.com", "S3 https://logs.s3.amazonaws.com/ logs '' "),
        (" HTTP://Store:9000/logs//a%20b?Region=auto\r", "S3 http://store:9000/logs logs 'a b/' auto"),
        ("https://logs.example.com/a?style=virtual", "S3 https://logs.example.com/ logs 'a/' "),
        ("http://[::1]:9000/tenant:logs", "S3 http://[::1]:9000/tenant%3Alogs tenant:logs '' "),
        ("https://storage.googleapis.com/logs/a", "S3 https://storage.googleapis.com/logs logs 'a/' "),
        ("FILE:///mnt/my%20backup", "/mnt/my backup"),
    ] {
        assert_eq!(parts(text), expected);
    }
}

#[test]
fn a_host_of_private_link_is_not_taken_for_the_bucket() {
    let host = "vpce-1a2b-3c4d.s3.eu-west-1.vpce.amazonaws.com";

    assert_eq!(
        parts(&format!("https://bucket.{host}/acme/flotilla")),
        format!("S3 https://bucket.{host}/acme acme 'flotilla/' eu-west-1")
    );
    assert_eq!(
        parts(&format!("https://my.acme.bucket.{host}/flotilla")),
        format!("S3 https://my.acme.bucket.{host}/ my.acme 'flotilla/' eu-west-1")
    );
    assert_eq!(
        parts(&format!("https://point-123.accesspoint.{host}")),
        format!("S3 https://point-123.accesspoint.{host}/ point-123 '' eu-west-1")
    );
}

#[test]
fn google_and_azure_have_urls_of_their_own() {
    for (text, expected) in [
        ("gs://my_logs/a/b", "Google https://storage.googleapis.com/ my_logs 'a/b/' "),
        ("GS://logs?endpoint=http://localhost:4443/", "Google http://localhost:4443/ logs '' "),
        (
            "https://acme.blob.core.windows.net/logs/a",
            "Azure https://acme.blob.core.windows.net/ logs 'a/' acme",
        ),
        (
            "https://acme-secondary.blob.core.windows.net/logs",
            "Azure https://acme-secondary.blob.core.windows.net/ logs '' acme",
        ),
        ("az://logs/a?account=Acme", "Azure https://acme.blob.core.windows.net/ logs 'a/' acme"),
        (
            "az://logs?account=dev&endpoint=http://localhost:1/dev/",
            "Azure http://localhost:1/dev logs '' dev",
        ),
    ] {
        assert_eq!(parts(text), expected);
    }
}

#[test]
fn a_wrong_url_says_what_to_write() {
    for (text, expected) in [
        ("/mnt/backup", "file:///PATH"),
        ("file://", "file:///PATH"),
        ("s3://logs", "specify the server"),
        ("https://store", "lacks the bucket"),
        ("https://logs.example.com", "add ?style=virtual"),
        ("https://key:secret@store/logs", "must not contain keys"),
        ("https://store/logs?regoin=a", "unknown option 'regoin=a'"),
        ("http://127.0.0.1/logs?style=virtual", "needs a host"),
        ("https://store/logs?role=admin", "use role=web-identity"),
        ("https://store/logs?region=", "the value is missing"),
        ("https://store/logs?encryption=rot13", "use encryption=AES256"),
        ("https://store/logs?encryption=AES256&encryption-key=k", "does not accept an encryption-key"),
        ("https://store/logs?encryption-key=a%0Ab", "printable ASCII"),
        ("https://store/logs/a%01", "no control characters"),
        ("https://store/logs/a%2F..%2Fb", "no folder named"),
        ("https://a{b/logs", "the host is invalid"),
        ("gs://", "gs://NAME/PREFIX"),
        ("gs://localhost:4443/logs", "add ?endpoint=URL"),
        ("gs://logs?region=eu", "this URL accepts role, encryption-key, endpoint"),
        ("gs://logs?endpoint=localhost:1", "must be a URL"),
        ("gs://logs?endpoint=http://a:b@localhost", "must not contain keys"),
        ("az://logs", "lacks the storage account"),
        ("az://logs?account=a.b", "only letters and digits"),
        ("https://acme.blob.core.windows.net", "lacks the container"),
        ("https://acme.blob.core.windows.net/logs?sv=1&sig=hidden", "must not contain keys"),
        (&format!("https://store/logs/{}", "a".repeat(5000)), "longer than 4096 bytes"),
    ] {
        assert_contains(&parts(text), expected);
    }
}
