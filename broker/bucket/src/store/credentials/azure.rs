//! The credentials for Azure Blob Storage: an account key, a shared access signature, a service principal, or a managed identity.

use std::collections::BTreeMap;
use std::path::PathBuf;

use flotilla_ops::input::trim;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder, authority_hosts};
use percent_encoding::percent_decode_str;

use super::issuer::{Issuer, Token, no_retries};
use super::signer::{Provider, Signer};
use super::source::{Source, TOKEN_BYTES_MAX, read_keys, read_token};
use crate::store::options::Role;

const INSTANCE_SERVICE: &str = "http://169.254.169.254";
const KEY_NAMES: [&str; 3] = ["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "ACCOUNTKEY"];
const SAS_NAMES: [&str; 2] = ["AZURE_STORAGE_SAS_TOKEN", "SHAREDACCESSSIGNATURE"];
const PRINCIPAL_NAMES: [&str; 3] = ["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET"];
const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
const KINDS: &str = "AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, a connection string, or AZURE_TENANT_ID with \
                     AZURE_CLIENT_ID and AZURE_CLIENT_SECRET";

/// Values by their names in upper case.
type Values = BTreeMap<String, String>;

pub(super) fn signer(source: &Source) -> Result<Signer, String> {
    let Some(role) = source.bucket.role else { return of_keys(source) };

    let mut token_file = None;
    let builder = match role {
        Role::WebIdentity => {
            let file = source.required("AZURE_FEDERATED_TOKEN_FILE")?;
            read_token(token_file.insert(PathBuf::from(&file)))?;

            let tenant = source.required("AZURE_TENANT_ID")?;
            let client = source.required("AZURE_CLIENT_ID")?;
            login(source, &tenant, &client)?
                .with_credential_type("workload_identity")
                .with_federated_token_file(file)
        }
        Role::Container => {
            let endpoint = source.endpoint("IDENTITY_ENDPOINT", &source.required("IDENTITY_ENDPOINT")?)?;
            managed_identity(source, endpoint)?
        }
        Role::Instance => {
            let service = source.endpoint("AZURE_POD_IDENTITY_AUTHORITY_HOST", INSTANCE_SERVICE)?;
            managed_identity(source, format!("{service}/metadata/identity/oauth2/token"))?
        }
    };

    let provider = provider(source, builder).map_err(|why| format!("cannot use the role: {why}"))?;
    Ok(Signer::of_role(provider, token_file))
}

fn of_keys(source: &Source) -> Result<Signer, String> {
    let values = match &source.file {
        Some(file) => values_of(&read_keys(file)?),
        None => values_of_variables(source),
    };
    let first = |names: &[&str]| names.iter().find_map(|name| values.get(*name));

    let builder = MicrosoftAzureBuilder::new().with_http_connector(Issuer::new(&source.http));
    let builder = if let Some(key) = first(&KEY_NAMES) {
        builder.with_credential_type("access_key").with_access_key(key)
    } else if let Some(signature) = first(&SAS_NAMES) {
        builder.with_credential_type("sas_token").with_sas_authorization(parameters_of(signature)?)
    } else if let [Some(tenant), Some(client), Some(secret)] = PRINCIPAL_NAMES.map(|name| values.get(name)) {
        login(source, tenant, client)?.with_credential_type("client_secret").with_client_secret(secret)
    } else if let Some(file) = &source.file {
        return Err(format!("{} must contain {KINDS}", file.display()));
    } else {
        return Err(format!(
            "the bucket needs keys: specify a key file with bucket-keys, or set {KINDS}. To use a managed identity \
             instead, add role=web-identity, role=container or role=instance to the query of its URL"
        ));
    };

    // Only an account key can fail here, and the crate's error would quote a byte of it.
    let provider =
        provider(source, builder).map_err(|_| "the key of the storage account is not valid Base64")?;
    Ok(Signer::of_keys(provider, format!("{values:?}")))
}

/// The crate hands out its providers only as a part of a client.
fn provider(source: &Source, builder: MicrosoftAzureBuilder) -> object_store::Result<Provider> {
    let bucket = &source.bucket;
    let client = builder
        .with_account(&bucket.account)
        .with_container_name(&bucket.name)
        .with_endpoint(bucket.url.to_string())
        .with_retry(no_retries())
        .build()?;

    Ok(Provider::Azure { credentials: client.credentials().clone(), account: bucket.account.clone() })
}

/// Prepares a login at Microsoft Entra ID.
fn login(source: &Source, tenant: &str, client: &str) -> Result<MicrosoftAzureBuilder, String> {
    // The tenant becomes a part of a URL.
    if tenant.len() > 255 || !tenant.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
    {
        return Err("AZURE_TENANT_ID must be the id or the domain of a tenant".to_owned());
    }

    Ok(MicrosoftAzureBuilder::new()
        .with_authority_host(source.endpoint("AZURE_AUTHORITY_HOST", authority_hosts::AZURE_PUBLIC_CLOUD)?)
        .with_tenant_id(tenant)
        .with_client_id(client)
        .with_http_connector(Issuer::new(&source.http)))
}

fn managed_identity(source: &Source, endpoint: String) -> Result<MicrosoftAzureBuilder, String> {
    // The crate reads this variable too, without trimming it, and panics if it does not fit into a header.
    let token = (source.environment.0)("IDENTITY_HEADER").map(Token::Text);
    token.as_ref().map(Token::read).transpose().map_err(|_| "IDENTITY_HEADER contains invalid characters")?;

    let builder = MicrosoftAzureBuilder::new()
        .with_credential_type("managed_identity")
        .with_msi_endpoint(endpoint)
        .with_http_connector(Issuer::new(&source.metadata_http).with_token("x-identity-header", token));

    Ok(match source.optional("AZURE_CLIENT_ID")? {
        Some(client) => builder.with_config(AzureConfigKey::ClientId, client),
        None => builder,
    })
}

fn values_of_variables(source: &Source) -> Values {
    let mut values = values_of(&source.environment.get(CONNECTION_STRING).unwrap_or_default());
    for name in [KEY_NAMES[0], KEY_NAMES[1], SAS_NAMES[0]].into_iter().chain(PRINCIPAL_NAMES) {
        values.extend(source.environment.get(name).map(|value| (name.to_owned(), value)));
    }
    values
}

/// Parses lines of `NAME=VALUE`, and connection strings, which separate such pairs by semicolons.
fn values_of(text: &str) -> Values {
    let mut values = Values::new();

    for line in text.lines().map(trim).filter(|line| !line.starts_with('#')) {
        let line = line.trim_start_matches("export ");
        let line =
            line.strip_prefix(CONNECTION_STRING).map_or(line, |rest| rest.trim_start_matches([' ', '=']));

        for (name, value) in line.split(';').filter_map(|pair| pair.split_once('=')) {
            let value = unquoted(value);
            if !value.is_empty() {
                values.insert(unquoted(name).to_ascii_uppercase(), value.to_owned());
            }
        }
    }

    values
}

fn unquoted(text: &str) -> &str {
    trim(text).trim_matches(['"', '\''])
}

/// The parameters of a shared access signature, which may be given with its URL.
fn parameters_of(signature: &str) -> Result<Vec<(String, String)>, String> {
    let query = signature.rsplit('?').next().unwrap_or_default();
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();

    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let parameters: Vec<_> = pairs.map(|(name, value)| (decoded(name), decoded(value))).collect();

    if query.len() > TOKEN_BYTES_MAX || !parameters.iter().any(|(name, _)| name == "sig") {
        return Err(
            "the shared access signature is invalid: it must be a query such as sv=...&sig=...".to_owned()
        );
    }
    Ok(parameters)
}
