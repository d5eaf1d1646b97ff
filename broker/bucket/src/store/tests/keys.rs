//! Keys: where they come from, their rotation, and that no message shows them.

use futures_util::future::join_all;

use super::mock::{AWS_KEYS, Mock, assert_contains, error, open, refused, reply};

#[tokio::test]
async fn rotated_keys_serve_all_concurrent_requests() {
    let mock = Mock::start(|seen| match seen.header("authorization").contains("Credential=second/") {
        true => reply(206, "x"),
        false => reply(400, error("ExpiredToken")),
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let write =
        |id| std::fs::write(&file, format!("aws_access_key_id={id}\naws_secret_access_key=s")).unwrap();

    write("first");
    let store = open(&format!("{}/b", mock.url), Some(file.path()), &[]).unwrap();
    write("second");
    let results = join_all((0..8).map(|_| store.get("k", 0..1))).await;

    assert_eq!(results, vec![Ok("x".into()); 8]);
    assert_eq!(mock.seen().len(), 16, "each request must have tried the old keys first");
}

#[tokio::test]
async fn a_half_written_file_leaves_the_old_keys_in_use() {
    let mock = Mock::start(|seen| reply(if seen.0.method() == "GET" { 200 } else { 403 }, "")).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "aws_access_key_id=old\naws_secret_access_key=s").unwrap();
    let store = open(&format!("{}/b", mock.url), Some(file.path()), &[]).unwrap();

    std::fs::write(&file, "aws_access_key_id=new").unwrap();
    refused(store.delete("k").await);
    store.get("k", 0..1).await.unwrap();

    assert_contains(mock.seen()[1].header("authorization"), "Credential=old/");
}

#[tokio::test]
async fn the_region_comes_from_the_url_then_the_file_then_the_variables() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "aws_access_key_id=a\naws_secret_access_key=s\nregion=file").unwrap();
    let variables = [AWS_KEYS[0], AWS_KEYS[1], ("AWS_DEFAULT_REGION", "default"), ("AWS_REGION", "variable")];

    for (query, keys, count, region) in [
        ("?region=url", Some(file.path()), 4, "/url/s3/"),
        ("", Some(file.path()), 4, "/file/s3/"),
        ("", None, 4, "/variable/s3/"),
        ("", None, 3, "/default/s3/"),
        ("", None, 2, "/us-east-1/s3/"),
    ] {
        let mock = Mock::always(200, "").await;
        let store = open(&format!("{}/b{query}", mock.url), keys, &variables[..count]).unwrap();
        store.delete("k").await.unwrap();

        assert_contains(mock.seen()[0].header("authorization"), region);
    }
}

#[tokio::test]
async fn azure_accepts_a_key_or_a_signature_as_people_save_them() {
    for (content, authorization, signature) in [
        ("\u{feff}# backup\r\nexport AZURE_STORAGE_KEY = \"c2VjcmV0cw==\"\r\n", "SharedKey acme:", ""),
        ("DefaultEndpointsProtocol=https;AccountName=acme;AccountKey=c2VjcmV0cw==;", "SharedKey acme:", ""),
        ("AZURE_STORAGE_CONNECTION_STRING='AccountKey=c2VjcmV0cw=='", "SharedKey acme:", ""),
        ("AZURE_STORAGE_SAS_TOKEN=?sv=2023-11-03&sig=a%2Bb%3D", "", "a+b="),
        ("BlobEndpoint=https://acme.example/;SharedAccessSignature=sv=2023-11-03&sig=a%2Bb%3D", "", "a+b="),
    ] {
        let mock = Mock::always(202, "").await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();

        open(&mock.azure_url(""), Some(file.path()), &[]).unwrap().delete("k").await.unwrap();

        let request = &mock.seen()[0];
        assert_eq!(request.header("authorization").split_inclusive(':').next().unwrap_or(""), authorization);
        assert_eq!(request.parameter("sig"), signature);
    }
}

#[test]
fn a_wrong_file_is_explained_without_its_content() {
    let google = "gs://b?endpoint=http://127.0.0.1:1";
    let azure = "az://c?account=a&endpoint=http://127.0.0.1:1";
    let broken_key =
        r#"{"type": "service_account", "private_key": "hidden", "private_key_id": "", "client_email": ""}"#;

    for (url, content, expected) in [
        (google, "aws_secret_access_key=hidden", "For HMAC keys, use the URL"),
        (
            google,
            r#"{"type": "authorized_user", "client_secret": "hidden"}"#,
            "JSON key of a service account",
        ),
        (google, broken_key, "must contain a valid private_key"),
        (azure, "hidden", "must contain AZURE_STORAGE_KEY"),
        (azure, "AZURE_STORAGE_KEY=hidden!", "not valid Base64"),
        (azure, "AZURE_STORAGE_SAS_TOKEN=hidden", "shared access signature is invalid"),
        (
            azure,
            "AZURE_TENANT_ID=a b\nAZURE_CLIENT_ID=c\nAZURE_CLIENT_SECRET=hidden",
            "AZURE_TENANT_ID must be",
        ),
        ("http://127.0.0.1:1/b?role=instance", "hidden", "both a role and keys"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();

        let why = open(url, Some(file.path()), &[]).unwrap_err();
        assert_contains(&why, expected);
        assert!(!why.contains("hidden"), "{why}");
    }
}

#[tokio::test]
async fn a_key_with_control_characters_is_refused() {
    let mock = Mock::always(200, "").await;

    for variable in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"] {
        let store = open(&format!("{}/b", mock.url), None, &[AWS_KEYS[0], AWS_KEYS[1], (variable, "a\nb")]);
        assert_contains(&refused(store.unwrap().delete("k").await), "invalid characters");
    }
}

#[tokio::test]
async fn no_error_and_no_debug_output_shows_a_secret() {
    let mock = Mock::start(|seen| {
        let echo = format!("{} {}", seen.header("x-amz-security-token"), seen.line());
        reply(403, format!("<Error><Message>{echo}</Message><StringToSign>hidden</StringToSign></Error>"))
    })
    .await;
    let session = [AWS_KEYS[0], AWS_KEYS[1], ("AWS_SESSION_TOKEN", "hidden-token")];
    let signature = [("AZURE_STORAGE_SAS_TOKEN", "sv=1&sig=hidden%2B")];

    for (url, variables) in [(format!("{}/b", mock.url), &session[..]), (mock.azure_url(""), &signature)] {
        let store = open(&url, None, variables).unwrap();
        let shown = format!("{} {store:?}", refused(store.get("k", 0..1).await));

        assert_contains(&shown, "***");
        assert!(!shown.contains("hidden"), "{shown}");
    }
}
