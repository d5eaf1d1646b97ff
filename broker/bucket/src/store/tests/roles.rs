//! Cloud roles. Each test points the endpoint of its role at a mock, so that no default address is used.

use std::sync::Arc;

use tempfile::NamedTempFile;

use super::mock::{AWS_KEYS, Mock, assert_contains, open, refused, reply, unavailable};
use crate::store::Store;

const AWS_JSON: &str = r#"{"AccessKeyId": "role", "SecretAccessKey": "s", "Token": "session",
                           "Expiration": "2200-01-01T00:00:00Z"}"#;
const STS_XML: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>role</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
    <Expiration>2200-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
const AZURE_LOGIN: &str = r#"{"access_token": "token", "expires_in": 3599}"#;
const AZURE_IDENTITY: &str = r#"{"access_token": "token", "expires_on": "7258118400"}"#;

fn token_file() -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, "hidden-token").unwrap();

    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

/// Sends two requests with a role of AWS, and checks that they use its credentials and not the keys in the variables.
async fn use_aws_role(role: &str, variables: &[(&str, &str)]) {
    let mock = Mock::always(204, "").await;
    let store = open(&format!("{}/b?role={role}", mock.url), None, &[variables, &AWS_KEYS].concat()).unwrap();

    for number in 0..2 {
        store.delete("k").await.unwrap();
        assert_contains(mock.seen()[number].header("authorization"), "Credential=role/");
        assert_eq!(mock.seen()[number].header("x-amz-security-token"), "session");
    }
}

async fn use_azure_token(options: &str, variables: &[(&str, &str)]) {
    let mock = Mock::always(202, "").await;
    let store = open(&mock.azure_url(options), None, variables).unwrap();

    for number in 0..2 {
        store.delete("k").await.unwrap();
        assert_eq!(mock.seen()[number].header("authorization"), "Bearer token");
    }
}

fn container_role(store: &Mock, issuer: &Mock) -> Arc<dyn Store> {
    let variables = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", issuer.url.as_str())];
    open(&format!("{}/b?role=container", store.url), None, &variables).unwrap()
}

#[tokio::test]
async fn without_the_option_the_variables_of_roles_have_no_effect() {
    let mock = Mock::always(200, AWS_JSON).await;
    let (_file, path) = token_file();
    let host = format!("127.0.0.1:{}", mock.port);
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", path.as_str()),
        ("AWS_ROLE_ARN", "arn"),
        ("AWS_ENDPOINT_URL_STS", &mock.url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &mock.url),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &mock.url),
        ("GCE_METADATA_HOST", &host),
        ("AZURE_FEDERATED_TOKEN_FILE", &path),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_AUTHORITY_HOST", &mock.url),
        ("IDENTITY_ENDPOINT", &mock.url),
    ];

    for url in [format!("{}/b", mock.url), format!("gs://b?endpoint={}", mock.url), mock.azure_url("")] {
        let why = open(&url, None, &variables).unwrap_err();
        assert_contains(&why, "needs keys");
        assert_contains(&why, "role=instance");
    }
}

#[test]
fn a_role_that_lacks_its_settings_does_not_fall_back_to_another() {
    let s3 = "http://127.0.0.1:1/b?role";
    let azure = "az://c?account=a&endpoint=http://127.0.0.1:1&role";
    let google = "gs://b?endpoint=http://127.0.0.1:1&role";

    for (url, role, variable, expected) in [
        (s3, "web-identity", AWS_KEYS[0], "AWS_WEB_IDENTITY_TOKEN_FILE"),
        (s3, "web-identity", ("AWS_WEB_IDENTITY_TOKEN_FILE", "/no/such/token"), "cannot read the token"),
        (s3, "container", AWS_KEYS[0], "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        (s3, "container", ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "no url"), "valid URL"),
        (s3, "instance", ("AWS_EC2_METADATA_DISABLED", "true"), "AWS_EC2_METADATA_DISABLED"),
        (s3, "instance", ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "no url"), "valid URL"),
        (azure, "web-identity", AWS_KEYS[0], "AZURE_FEDERATED_TOKEN_FILE"),
        (azure, "container", AWS_KEYS[0], "IDENTITY_ENDPOINT"),
        (azure, "instance", ("IDENTITY_HEADER", "a\n"), "invalid characters"),
        (google, "instance", ("GCE_METADATA_HOST", "http://localhost"), "HOST:PORT"),
    ] {
        assert_contains(&open(&format!("{url}={role}"), None, &[variable]).unwrap_err(), expected);
    }
}

#[tokio::test]
async fn aws_exchanges_the_token_of_a_service_account() {
    let sts = Mock::always(200, STS_XML).await;
    let (_file, path) = token_file();
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", path.as_str()),
        ("AWS_ROLE_ARN", "arn:a"),
        ("AWS_ENDPOINT_URL_STS", &sts.url),
    ];

    use_aws_role("web-identity", &variables).await;

    let [exchange] = &sts.seen()[..] else { panic!("{:?}", sts.lines()) };
    assert_eq!(exchange.parameter("Action"), "AssumeRoleWithWebIdentity");
    assert_eq!(exchange.parameter("RoleArn"), "arn:a");
    assert_eq!(exchange.parameter("WebIdentityToken"), "hidden-token");
}

#[tokio::test]
async fn aws_asks_the_agent_of_a_container_with_or_without_a_token() {
    let (file, path) = token_file();
    std::fs::write(&file, "from-file\n").unwrap();

    for (token, expected) in [
        (("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", path.as_str()), "from-file"),
        (("AWS_CONTAINER_AUTHORIZATION_TOKEN", "from-variable"), "from-variable"),
        (("UNRELATED", ""), ""),
    ] {
        let agent = Mock::always(200, AWS_JSON).await;
        let url = format!("{}/v1/credentials", agent.url);

        use_aws_role("container", &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url), token]).await;

        assert_eq!(agent.lines(), ["GET /v1/credentials"]);
        assert_eq!(agent.seen()[0].header("authorization"), expected);
    }
}

#[tokio::test]
async fn aws_asks_the_metadata_service_of_an_instance() {
    let service = Mock::start(|seen| match seen.0.uri().path() {
        "/latest/api/token" => reply(200, "ticket=="),
        "/latest/meta-data/iam/security-credentials/" => reply(200, "backup\n"),
        _ => reply(200, AWS_JSON),
    })
    .await;

    use_aws_role("instance", &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &format!("{}/", service.url))]).await;

    assert_eq!(service.lines()[2..], ["GET /latest/meta-data/iam/security-credentials/backup"]);
    assert_eq!(service.seen()[2].header("x-aws-ec2-metadata-token"), "ticket==");
}

#[tokio::test]
async fn azure_logs_in_with_a_federated_token_or_a_client_secret() {
    let (_file, path) = token_file();

    for (options, secret, parameter) in [
        ("&role=web-identity", ("AZURE_FEDERATED_TOKEN_FILE", path.as_str()), "client_assertion"),
        ("", ("AZURE_CLIENT_SECRET", "hidden-token"), "client_secret"),
    ] {
        let login = Mock::always(200, AZURE_LOGIN).await;
        let host = format!("{}/", login.url);
        let variables =
            [secret, ("AZURE_TENANT_ID", "t"), ("AZURE_CLIENT_ID", "c"), ("AZURE_AUTHORITY_HOST", &host)];

        use_azure_token(options, &variables).await;

        assert_eq!(login.lines(), ["POST /t/oauth2/v2.0/token"]);
        assert_eq!(login.seen()[0].parameter(parameter), "hidden-token");
    }
}

#[tokio::test]
async fn azure_asks_for_the_token_of_a_managed_identity() {
    let service = Mock::always(200, AZURE_IDENTITY).await;
    let endpoint = format!("{}/msi/token", service.url);

    use_azure_token(
        "&role=instance",
        &[("AZURE_POD_IDENTITY_AUTHORITY_HOST", &service.url), ("AZURE_CLIENT_ID", "c")],
    )
    .await;
    use_azure_token("&role=container", &[("IDENTITY_ENDPOINT", &endpoint), ("IDENTITY_HEADER", "proof")])
        .await;

    let [instance, container] = &service.seen()[..] else { panic!("{:?}", service.lines()) };
    assert_eq!(instance.0.uri().path(), "/metadata/identity/oauth2/token");
    assert_eq!(instance.header("metadata"), "true");
    assert_eq!(instance.parameter("client_id"), "c");
    assert_eq!(container.0.uri().path(), "/msi/token");
    assert_eq!(container.header("x-identity-header"), "proof");
}

#[tokio::test]
async fn expired_credentials_are_renewed() {
    let mock = Mock::always(204, "").await;
    let agent = Mock::always(200, AWS_JSON.replace("2200", "2000")).await;
    let metadata = Mock::always(200, r#"{"access_token": "token", "expires_in": 0}"#).await;
    let host = format!("127.0.0.1:{}", metadata.port);

    let aws = container_role(&mock, &agent);
    let google =
        open(&format!("gs://b?role=instance&endpoint={}", mock.url), None, &[("GCE_METADATA_HOST", &host)]);
    for store in [aws, google.unwrap()] {
        store.delete("k").await.unwrap();
        store.delete("k").await.unwrap();
    }

    assert_eq!(agent.seen().len(), 2);
    assert_eq!(metadata.seen().len(), 2);
}

#[tokio::test]
async fn a_failing_endpoint_is_named_and_is_never_a_missing_object() {
    let mock = Mock::always(200, "").await;

    let busy = container_role(&mock, &Mock::always(503, "").await);
    assert_contains(&unavailable(busy.get("k", 0..1).await), "cannot get credentials for the bucket");

    for (status, body) in [(404, "<Code>NoSuchKey</Code>"), (200, r#"{"Expiration": "hidden"}"#)] {
        let why = refused(container_role(&mock, &Mock::always(status, body).await).delete("k").await);
        assert_contains(&why, "cannot get credentials for the bucket");
        assert!(!why.contains("hidden"), "{why}");
    }
    assert_eq!(mock.seen().len(), 0);
}

#[tokio::test]
async fn a_rejected_or_vanished_token_is_explained_but_not_shown() {
    let sts = Mock::start(|seen| {
        let token = seen.parameter("WebIdentityToken");
        reply(400, format!("<Code>InvalidIdentityToken</Code><Message>{token}</Message>"))
    })
    .await;
    let (file, path) = token_file();
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", path.as_str()),
        ("AWS_ROLE_ARN", "arn"),
        ("AWS_ENDPOINT_URL_STS", &sts.url),
    ];
    let store = open(&format!("{}/b?role=web-identity", sts.url), None, &variables).unwrap();

    assert_contains(
        &refused(store.delete("k").await),
        "returned 400 InvalidIdentityToken ***. Check the identity",
    );

    drop(file);
    assert_contains(&refused(store.delete("k").await), "cannot read the token in");
}

#[tokio::test]
async fn an_absurd_response_of_a_metadata_service_is_refused() {
    let page = Mock::always(200, "<html>\n</html>").await;
    let variables = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", page.url.as_str())];
    let store = open(&format!("{}/b?role=instance", page.url), None, &variables).unwrap();
    assert_contains(&refused(store.delete("k").await), "is invalid");

    let never = AZURE_IDENTITY.replace("7258118400", &u64::MAX.to_string());
    let two_lines = AZURE_IDENTITY.replace("\"token\"", r#""a\nb""#);
    for body in [never, two_lines, " ".repeat(100_000)] {
        let service = Mock::always(200, body).await;
        let store = open(&service.azure_url("&role=container"), None, &[("IDENTITY_ENDPOINT", &service.url)]);
        assert_contains(&refused(store.unwrap().delete("k").await), "invalid");
    }
}
