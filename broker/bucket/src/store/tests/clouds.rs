//! The requests and responses of Google Cloud Storage and of Azure Blob Storage.

use super::mock::{Mock, assert_contains, error, open, refused, reply, with_header};
use crate::store::{Listed, StoreError};

const AZURE_KEY: [(&str, &str); 1] = [("AZURE_STORAGE_KEY", "c2VjcmV0cw==")];

#[tokio::test]
async fn google_gets_a_token_a_checksum_and_the_name_of_the_key() {
    let metadata = Mock::always(200, r#"{"access_token": "token", "expires_in": 3599}"#).await;
    let list = "<ListBucketResult><Contents><Key>p/k</Key><Size>1</Size></Contents></ListBucketResult>";
    let mock =
        Mock::start(move |seen| reply(200, if seen.0.uri().query().is_some() { list } else { "x" })).await;
    let url = format!("gs://b/p?role=instance&encryption-key=projects/P/cryptoKeys/k&endpoint={}", mock.url);
    let store = open(&url, None, &[("GCE_METADATA_HOST", &format!("127.0.0.1:{}", metadata.port))]).unwrap();

    store.put("k", vec!["12345".into()]).await.unwrap();
    assert_eq!(store.get("k", 0..1).await.unwrap(), "x");
    assert_eq!(store.list("").await.unwrap()[0].name, "k");
    store.delete("k").await.unwrap();

    let list = "GET /b?list-type=2&delimiter=%2F&prefix=p%2F";
    assert_eq!(mock.lines(), ["PUT /b/p%2Fk", "GET /b/p%2Fk", list, "DELETE /b/p%2Fk"]);
    assert!(mock.seen().iter().all(|seen| seen.header("authorization") == "Bearer token"));
    assert_eq!(mock.seen()[0].header("content-md5"), "gnzLDuqKcGxMNKFokfhOew==");
    assert_eq!(mock.seen()[0].header("x-goog-encryption-kms-key-name"), "projects/P/cryptoKeys/k");

    assert_eq!(metadata.lines(), ["GET /computeMetadata/v1/instance/service-accounts/default/token"]);
    assert_eq!(metadata.seen()[0].header("metadata-flavor"), "Google");
}

#[tokio::test]
async fn azure_gets_plain_requests_with_a_checksum_and_the_scope() {
    let mock = Mock::always(201, "").await;
    let store = open(&mock.azure_url("&encryption-scope=Backup"), None, &AZURE_KEY).unwrap();

    store.put("k", vec!["12345".into()]).await.unwrap();
    store.delete("k").await.unwrap();

    assert_eq!(mock.lines(), ["PUT /acme/c/p/k", "DELETE /acme/c/p/k"]);
    assert_eq!(mock.seen()[0].header("content-md5"), "gnzLDuqKcGxMNKFokfhOew==");
    assert_eq!(mock.seen()[0].header("x-ms-encryption-scope"), "Backup");
}

#[tokio::test]
async fn a_list_of_azure_has_pages_folders_and_tiers() {
    let blob = |name: &str, property: &str| {
        format!(
            "<Blob><Name>p/{name}</Name><Properties><Content-Length>7</Content-Length>{property}</Properties></Blob>"
        )
    };
    let mock = Mock::start(move |seen| {
        let (entries, marker) = if seen.parameter("marker").is_empty() {
            let folder = "<BlobPrefix><Name>p/b/</Name></BlobPrefix>";
            let directory = blob("b", "<ResourceType>directory</ResourceType>");
            (blob("a", "<AccessTier>Cold</AccessTier>") + folder + &directory, "<NextMarker>2!x</NextMarker>")
        } else {
            (blob("c", "<AccessTier>Archive</AccessTier>"), "<NextMarker />")
        };
        reply(
            200,
            format!("\u{feff}<EnumerationResults><Blobs>{entries}</Blobs>{marker}</EnumerationResults>"),
        )
    })
    .await;

    let listed = open(&mock.azure_url(""), None, &AZURE_KEY).unwrap().list("").await.unwrap();

    let entry = |name: &str, bytes, is_archived| Listed { name: name.to_owned(), bytes, is_archived };
    assert_eq!(listed, [entry("a", 7, false), entry("b/", 0, false), entry("c", 7, true)]);
    assert_eq!(mock.seen()[1].parameter("marker"), "2!x");
}

#[tokio::test]
async fn the_errors_of_azure_are_told_apart() {
    let get = async |mock: Mock| open(&mock.azure_url(""), None, &AZURE_KEY).unwrap().get("k", 0..1).await;

    let missing = Mock::start(|_| with_header(reply(404, ""), "x-ms-error-code", "BlobNotFound")).await;
    assert_eq!(get(missing).await, Err(StoreError::Absent));

    for (status, code, remedy) in [
        (404, "ContainerNotFound", "Create the container 'c'"),
        (409, "BlobArchived", "The object is archived"),
        (409, "BlobImmutableDueToPolicy", "remove the immutability policy"),
        (400, "InvalidAuthenticationInfo", "Check the keys"),
        (403, "AuthenticationFailed", "Check the keys"),
    ] {
        assert_contains(&refused(get(Mock::always(status, error(code)).await).await), remedy);
    }
}
