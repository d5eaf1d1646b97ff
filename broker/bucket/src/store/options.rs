//! The options in the query of a bucket's URL. `address` decides which of them a cloud accepts.

use hyper::HeaderMap;
use hyper::header::HeaderValue;
use url::Url;

/// The parameters that carry the signature of a presigned URL or of a shared access signature.
const SIGNATURES: [&str; 3] = ["sig", "x-amz-signature", "x-goog-signature"];
pub(super) const NO_KEYS: &str =
    "the URL must not contain keys: put them in a file, and specify that file with bucket-keys";

/// Where a broker without keys gets temporary credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// In exchange for the token of a Kubernetes service account.
    WebIdentity,
    /// From the agent of a container platform.
    Container,
    /// From the metadata service of a virtual machine.
    Instance,
}

/// Where the name of an S3 bucket is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Path,
    Virtual,
}

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) region: Option<String>,
    pub(super) style: Option<Style>,
    pub(super) role: Option<Role>,
    pub(super) endpoint: Option<String>,
    pub(super) account: Option<String>,
    encryption: Option<&'static str>,
    encryption_key: Option<HeaderValue>,
}

impl Options {
    /// Reads the query, which may contain only the options in `accepted`.
    pub(super) fn parse(url: &Url, accepted: &[&str]) -> Result<Self, String> {
        if url.query_pairs().any(|(key, _)| SIGNATURES.contains(&key.to_ascii_lowercase().as_str())) {
            return Err(NO_KEYS.to_owned());
        }

        let mut options = Self::default();
        for (key, value) in url.query_pairs() {
            let name = key.to_ascii_lowercase();
            if !accepted.contains(&name.as_str()) {
                return Err(format!(
                    "unknown option '{key}={value}': this URL accepts {}",
                    accepted.join(", ")
                ));
            }
            options
                .set(&name, &value)
                .map_err(|remedy| format!("invalid option '{key}={value}': {remedy}"))?;
        }

        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let lowercase = value.to_ascii_lowercase();
        match (name, lowercase.as_str()) {
            (_, "") => return Err("the value is missing"),
            ("region", _) => self.region = Some(lowercase),
            ("account", _) => self.account = Some(lowercase),
            ("endpoint", _) => self.endpoint = Some(value.to_owned()),
            ("style", "path") => self.style = Some(Style::Path),
            ("style", "virtual") => self.style = Some(Style::Virtual),
            ("style", _) => return Err("use style=path or style=virtual"),
            ("role", "web-identity") => self.role = Some(Role::WebIdentity),
            ("role", "container") => self.role = Some(Role::Container),
            ("role", "instance") => self.role = Some(Role::Instance),
            ("role", _) => return Err("use role=web-identity, role=container or role=instance"),
            ("encryption", "aes256") => self.encryption = Some("AES256"),
            ("encryption", "aws:kms") => self.encryption = Some("aws:kms"),
            ("encryption", "aws:kms:dsse") => self.encryption = Some("aws:kms:dsse"),
            ("encryption", _) => {
                return Err("use encryption=AES256, encryption=aws:kms or encryption=aws:kms:dsse");
            }
            ("encryption-key" | "encryption-scope", _) => {
                let key = HeaderValue::from_str(value).ok().filter(|key| key.to_str().is_ok());
                self.encryption_key = Some(key.ok_or("use only printable ASCII characters")?);
            }
            _ => return Err("this option is not supported"),
        }
        Ok(())
    }

    /// The headers that ask S3 to encrypt an object. A key alone implies `aws:kms`.
    pub(super) fn s3_encryption(&self) -> Result<HeaderMap, String> {
        let kind = match (self.encryption, &self.encryption_key) {
            (None, None) => return Ok(HeaderMap::new()),
            (None, Some(_)) => "aws:kms",
            (Some("AES256"), Some(_)) => {
                return Err(
                    "encryption=AES256 does not accept an encryption-key: use encryption=aws:kms".to_owned()
                );
            }
            (Some(kind), _) => kind,
        };

        let mut headers = self.encryption_key_as("x-amz-server-side-encryption-aws-kms-key-id");
        headers.insert("x-amz-server-side-encryption", HeaderValue::from_static(kind));
        Ok(headers)
    }

    /// The name of the encryption key or scope as a header, if the URL has one.
    pub(super) fn encryption_key_as(&self, header: &'static str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(key) = &self.encryption_key {
            headers.insert(header, key.clone());
        }
        headers
    }
}
