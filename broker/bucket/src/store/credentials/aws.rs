//! The credentials for S3: keys, or a role of AWS.

use std::path::PathBuf;
use std::sync::Arc;

use object_store::StaticCredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use super::aws_keys;
use super::issuer::{Issuer, Token, no_retries};
use super::signer::{Provider, Signer};
use super::source::{Source, checked_url, read_token};
use crate::store::options::Role;

const CONTAINER_SERVICE: &str = "http://169.254.170.2";
const INSTANCE_SERVICE: &str = "http://169.254.169.254";

pub(super) fn signer(source: &Source) -> Result<Signer, String> {
    let Some(role) = source.bucket.role else { return of_keys(source) };
    let region = region(source, None)?;

    let mut token_file = None;
    let builder = match role {
        Role::WebIdentity => {
            let file = source.required("AWS_WEB_IDENTITY_TOKEN_FILE")?;
            read_token(token_file.insert(PathBuf::from(&file)))?;
            web_identity(source, &file, &region)?
        }
        Role::Container => container(source)?,
        Role::Instance => instance(source)?,
    };

    // The crate hands out its providers only as a part of a client.
    let client = builder.with_bucket_name(&source.bucket.name).with_retry(no_retries()).build();
    let credentials = client.map_err(|why| format!("cannot use the role: {why}"))?.credentials().clone();
    Ok(Signer::of_role(Provider::Aws { credentials, region }, token_file))
}

fn of_keys(source: &Source) -> Result<Signer, String> {
    let (keys, region_in_file) = aws_keys::read(source.file.as_deref(), source.environment)?;
    let region = region(source, region_in_file)?;

    let text = format!("{} {} {:?}", keys.key_id, keys.secret_key, keys.token);
    let credentials = Arc::new(StaticCredentialProvider::new(keys));
    Ok(Signer::of_keys(Provider::Aws { credentials, region }, text))
}

fn region(source: &Source, in_file: Option<String>) -> Result<String, String> {
    let region = source.bucket.region.clone().or(in_file);
    let region = region.or_else(|| source.environment.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());

    if region.contains(|c: char| c.is_ascii_control()) {
        return Err("the region of the bucket contains control characters".to_owned());
    }
    Ok(region)
}

/// IAM roles for service accounts: STS exchanges the token of the service account.
fn web_identity(source: &Source, token_file: &str, region: &str) -> Result<AmazonS3Builder, String> {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let endpoint = source.endpoint("AWS_ENDPOINT_URL_STS", &format!("https://sts.{region}.{domain}"))?;
    let session = source.optional("AWS_ROLE_SESSION_NAME")?.unwrap_or_else(|| "flotilla".to_owned());

    Ok(AmazonS3Builder::new()
        .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file)
        .with_config(AmazonS3ConfigKey::RoleArn, source.required("AWS_ROLE_ARN")?)
        .with_config(AmazonS3ConfigKey::RoleSessionName, session)
        .with_config(AmazonS3ConfigKey::StsEndpoint, endpoint)
        .with_http_connector(Issuer::new(&source.http)))
}

/// The task role of ECS, or EKS Pod Identity.
fn container(source: &Source) -> Result<AmazonS3Builder, String> {
    const RELATIVE: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

    let url = match (source.optional(RELATIVE)?, source.optional(FULL)?) {
        (Some(path), _) => {
            checked_url(&format!("{CONTAINER_SERVICE}/{}", path.trim_start_matches('/')), RELATIVE)?
        }
        (None, Some(url)) => checked_url(&url, FULL)?,
        (None, None) => return Err(format!("role=container needs the variable {RELATIVE} or {FULL}")),
    };

    let file =
        source.environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(|file| Token::File(file.into()));
    let token = file.or_else(|| source.environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Token::Text));
    token.as_ref().map(Token::read).transpose()?;

    // Given a full URL without a token file, the crate would ask the instance's service. So the issuer supplies the URL.
    let issuer = Issuer::new(&source.metadata_http).with_url(url).with_token("authorization", token);
    Ok(AmazonS3Builder::new()
        .with_config(AmazonS3ConfigKey::ContainerCredentialsRelativeUri, "/")
        .with_http_connector(issuer))
}

/// The instance profile of EC2, by version 2 of the metadata service.
fn instance(source: &Source) -> Result<AmazonS3Builder, String> {
    let disabled = source.environment.get("AWS_EC2_METADATA_DISABLED");
    if disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(
            "role=instance needs the metadata service, but AWS_EC2_METADATA_DISABLED is true".to_owned()
        );
    }

    let endpoint = source.endpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT", INSTANCE_SERVICE)?;
    Ok(AmazonS3Builder::new()
        .with_metadata_endpoint(endpoint)
        .with_http_connector(Issuer::new(&source.metadata_http)))
}
