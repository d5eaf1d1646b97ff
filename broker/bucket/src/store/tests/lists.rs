//! Lists in the format of S3.

use super::mock::{AWS_KEYS, Mock, assert_contains, error, open, refused, reply};
use crate::store::Listed;

fn page(content: &str) -> String {
    format!(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{content}</ListBucketResult>"
    )
}

fn object(key: &str) -> String {
    format!("<Contents><Key>{key}</Key><Size>7</Size></Contents>")
}

fn folder(prefix: &str) -> String {
    format!("<CommonPrefixes><Prefix>{prefix}</Prefix></CommonPrefixes>")
}

fn names(listed: Vec<Listed>) -> Vec<String> {
    listed.into_iter().map(|entry| entry.name).collect()
}

const TRUNCATED: &str = "<IsTruncated>true</IsTruncated>";

#[tokio::test]
async fn a_list_may_have_googles_namespace_and_unusual_keys() {
    let entries =
        [object(" a&amp;b/x "), folder(" a&amp;b//"), object(" a&amp;b/"), folder(" a&amp;b/f/")].concat();
    let head = "<?xml version='1.0'?>\n<ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>";
    let mock = Mock::always(200, format!("{head}{entries}</ListBucketResult>")).await;

    let listed = mock.s3("/%20a&b").list("").await.unwrap();

    assert_eq!(listed[3], Listed { name: "x ".to_owned(), bytes: 7, is_archived: false });
    assert_eq!(names(listed), ["", "/", "f/", "x "]);
    assert_eq!(mock.lines(), ["GET /b?delimiter=%2F&list-type=2&prefix=%20a%26b%2F"]);
}

#[tokio::test]
async fn only_classes_that_need_a_restore_are_archived() {
    let classes = ["ARCHIVE", "DEEP_ARCHIVE", "GLACIER", "GLACIER_IR", "STANDARD"];
    let entry =
        |class| object(class).replace("</Size>", &format!("</Size><StorageClass>{class}</StorageClass>"));
    let mock = Mock::always(200, page(&classes.map(entry).concat())).await;

    let mut listed = mock.s3("").list("").await.unwrap();

    listed.retain(|entry| entry.is_archived);
    assert_eq!(names(listed), ["DEEP_ARCHIVE", "GLACIER"]);
}

#[tokio::test]
async fn a_list_follows_its_tokens_even_over_an_empty_page() {
    let next = |token| format!("{TRUNCATED}<NextContinuationToken>{token}</NextContinuationToken>");
    let mock = Mock::start(move |seen| {
        let content = match seen.parameter("continuation-token").as_str() {
            "" => object("a") + &next("1+/="),
            "1+/=" => next("2"),
            _ => object("b"),
        };
        reply(200, page(&content))
    })
    .await;

    assert_eq!(names(mock.s3("").list("").await.unwrap()), ["a", "b"]);
    assert_eq!(mock.seen().len(), 3);
}

#[tokio::test]
async fn a_truncated_list_without_a_token_follows_its_marker_or_its_last_key() {
    let mock = Mock::start(|seen| {
        let content = match seen.parameter("marker").as_str() {
            "" => object("a") + TRUNCATED + "<NextMarker>opaque</NextMarker>",
            "opaque" => folder("c/") + &object("b") + TRUNCATED,
            _ => folder("c/") + &object("d"),
        };
        reply(200, page(&content))
    })
    .await;

    assert_eq!(names(mock.s3("").list("").await.unwrap()), ["a", "b", "c/", "d"]);
    assert_eq!(mock.lines()[1..], ["GET /b?delimiter=%2F&marker=opaque", "GET /b?delimiter=%2F&marker=c%2F"]);
}

#[tokio::test]
async fn a_list_that_cannot_be_continued_fails() {
    let token = |token: &str| format!("<NextContinuationToken>{token}</NextContinuationToken>");

    for content in [TRUNCATED.to_owned(), object("a") + TRUNCATED, token("same"), token(&"x".repeat(70_000))]
    {
        let mock = Mock::always(200, page(&content)).await;
        assert_contains(&refused(mock.s3("").list("").await), "is incomplete");
    }
}

#[tokio::test]
async fn another_document_is_not_an_empty_list() {
    let cut = page(&object("p/a")).replace("</ListBucketResult>", "");
    let others =
        ["", "ok", "<html><body/></html>", "<ListAllMyBucketsResult/>", &cut, &page(&object("elsewhere"))];

    for body in others {
        let mock = Mock::always(200, body).await;
        assert_contains(&refused(mock.s3("/p").list("").await), "does not respond like S3");
    }

    let mock = Mock::always(200, page(&" ".repeat(5 << 20))).await;
    assert_contains(&refused(mock.s3("").list("").await), "larger than");
}

#[tokio::test]
async fn a_name_in_the_host_without_the_style_gets_the_remedy() {
    // A server that reads the name from the host takes the list for a GET of the object `prefix`.
    for (status, body) in
        [(404, error("NoSuchKey")), (404, error("NoSuchBucket")), (200, "an object".to_owned())]
    {
        let mock = Mock::always(status, body).await;
        let store = open(&format!("http://name.localhost:{}/prefix", mock.port), None, &AWS_KEYS).unwrap();

        assert_contains(&refused(store.list("").await), "add ?style=virtual");
    }
}

#[tokio::test]
async fn the_virtual_style_has_no_name_in_the_path() {
    let mock = Mock::always(200, page("")).await;
    let host = format!("name.localhost:{}", mock.port);
    let store = open(&format!("http://{host}/p?style=virtual"), None, &AWS_KEYS).unwrap();

    store.list("f/").await.unwrap();
    store.delete("k").await.unwrap();

    assert_eq!(mock.lines(), ["GET /?delimiter=%2F&list-type=2&prefix=p%2Ff%2F", "DELETE /p/k"]);
    assert_eq!(mock.seen()[0].header("host"), host);
}
