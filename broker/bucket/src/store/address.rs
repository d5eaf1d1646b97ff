//! The URL of a bucket.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use hyper::{HeaderMap, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::Url;

use super::options::{NO_KEYS, Options, Role, Style};

const FORMS: &str = "use https://HOST/NAME/PREFIX for S3 or Azure, gs://NAME/PREFIX for Google, \
                     or file:///PATH for a directory";
const URL_BYTES_MAX: usize = 4096;
const GOOGLE_ENDPOINT: &str = "https://storage.googleapis.com";
/// The ends of the hosts of Azure Blob Storage, in the public cloud and in the sovereign clouds.
const AZURE_HOSTS: [&str; 4] = [
    ".blob.core.windows.net",
    ".blob.storage.azure.net",
    ".blob.core.usgovcloudapi.net",
    ".blob.core.chinacloudapi.cn",
];
/// The characters that a signature of S3 expects to be escaped.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Names a bucket and a prefix in it, or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    text: String,
    pub(super) place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

/// The API of a store. Google's S3-compatible API counts as S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cloud {
    S3,
    Google,
    Azure,
}

/// A bucket, or a container of Azure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bucket {
    pub(super) cloud: Cloud,
    /// For S3, the bucket itself. For the other clouds, the service: the name of the bucket must be appended.
    pub(super) url: Url,
    pub(super) name: String,
    /// Empty, or ends with `/`.
    pub(super) prefix: String,
    /// The region of an S3 bucket, if the URL contains it.
    pub(super) region: Option<String>,
    /// The storage account of Azure. Empty for the other clouds.
    pub(super) account: String,
    pub(super) role: Option<Role>,
    /// The headers of each PUT that ask for server-side encryption.
    pub(super) encryption: HeaderMap,
    /// Whether the name was taken from the path, although the first label of the host could be the name too.
    pub(super) may_be_virtual: bool,
}

impl FromStr for BucketUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = flotilla_ops::input::trim(text);
        let (scheme, rest) = text.split_once("://").ok_or(FORMS)?;

        let place = match scheme.to_ascii_lowercase().as_str() {
            "file" if !rest.is_empty() => {
                Place::Directory(std::path::absolute(decoded(rest)?).map_err(|why| why.to_string())?)
            }
            "http" | "https" | "gs" | "az" => Place::Bucket(Box::new(Bucket::parse(text)?)),
            "s3" => {
                return Err(
                    "specify the server too, as in https://s3.eu-west-1.amazonaws.com/NAME/PREFIX".to_owned()
                );
            }
            _ => return Err(FORMS.to_owned()),
        };

        Ok(Self { text: text.to_owned(), place })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Bucket {
    fn parse(text: &str) -> Result<Self, String> {
        if text.len() > URL_BYTES_MAX {
            return Err(format!("the URL is longer than {URL_BYTES_MAX} bytes"));
        }
        let url = Url::parse(text).map_err(|why| format!("{why}: {FORMS}"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(NO_KEYS.to_owned());
        }

        let host = url.host_str().ok_or(FORMS)?;
        let path = decoded(url.path())?;
        let folders: Vec<&str> = path.split('/').filter(|folder| !folder.is_empty()).collect();
        if path.contains(|c: char| c.is_ascii_control()) || folders.iter().any(|it| matches!(*it, "." | ".."))
        {
            return Err(
                "the path must contain no control characters, and no folder named '.' or '..'".to_owned()
            );
        }

        let bucket = match url.scheme() {
            "gs" => Self::google(&url, host, &folders)?,
            "az" => Self::azure(&url, host, &folders)?,
            _ if AZURE_HOSTS.iter().any(|end| host.ends_with(end)) => {
                Self::azure_by_host(&url, host, &folders)?
            }
            _ => Self::s3(&url, host, &folders)?,
        };

        // `object_store` panics on a URL that hyper rejects.
        bucket.url.as_str().parse::<Uri>().map_err(|why| format!("the host is invalid: {why}"))?;
        Ok(bucket)
    }

    fn new(cloud: Cloud, url: Url, name: &str, folders: &[&str], options: Options) -> Self {
        Self {
            cloud,
            url,
            name: name.to_owned(),
            prefix: folders.iter().map(|folder| format!("{folder}/")).collect(),
            region: options.region,
            account: options.account.unwrap_or_default(),
            role: options.role,
            encryption: HeaderMap::new(),
            may_be_virtual: false,
        }
    }

    fn s3(url: &Url, host: &str, folders: &[&str]) -> Result<Self, String> {
        let mut options = Options::parse(url, &["region", "style", "role", "encryption", "encryption-key"])?;
        let encryption = options.s3_encryption()?;
        let (amazon_name, amazon_region) = of_amazon(host);
        options.region = options.region.or(amazon_region);

        let first_label = url.domain().and(host.split_once('.')).map(|(first, _)| first);
        let name_in_host = match options.style {
            None => amazon_name,
            Some(Style::Path) => None,
            Some(Style::Virtual) => Some(
                amazon_name.or(first_label).ok_or("style=virtual needs a host such as NAME.example.com")?,
            ),
        };

        let mut root = root_of(url);
        if let Some(name) = name_in_host {
            return Ok(Self { encryption, ..Self::new(Cloud::S3, root, name, folders, options) });
        }

        let (name, folders) = folders.split_first().ok_or(
            "the URL lacks the bucket: use https://HOST/NAME/PREFIX. If the host begins with the name of the \
             bucket, add ?style=virtual",
        )?;
        root.set_path(&utf8_percent_encode(name, RESERVED).to_string());
        let may_be_virtual = first_label.is_some() && !host.contains(".amazonaws.com");
        Ok(Self { encryption, may_be_virtual, ..Self::new(Cloud::S3, root, name, folders, options) })
    }

    /// `gs://NAME/PREFIX`.
    fn google(url: &Url, name: &str, folders: &[&str]) -> Result<Self, String> {
        let options = Options::parse(url, &["role", "encryption-key", "endpoint"])?;
        check_name(url, name)?;

        let service = endpoint(options.endpoint.as_deref().unwrap_or(GOOGLE_ENDPOINT))?;
        let encryption = options.encryption_key_as("x-goog-encryption-kms-key-name");
        Ok(Self { encryption, ..Self::new(Cloud::Google, service, name, folders, options) })
    }

    /// `az://CONTAINER/PREFIX?account=ACCOUNT`.
    fn azure(url: &Url, name: &str, folders: &[&str]) -> Result<Self, String> {
        let options = Options::parse(url, &["account", "role", "encryption-scope", "endpoint"])?;
        check_name(url, name)?;

        let account = options.account.as_deref();
        let account =
            account.ok_or("the URL lacks the storage account: use az://CONTAINER/PREFIX?account=NAME")?;
        if !account.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err("the name of a storage account must contain only letters and digits".to_owned());
        }

        let public = format!("https://{account}{}", AZURE_HOSTS[0]);
        let service = endpoint(options.endpoint.as_deref().unwrap_or(&public))?;
        let encryption = options.encryption_key_as("x-ms-encryption-scope");
        Ok(Self { encryption, ..Self::new(Cloud::Azure, service, name, folders, options) })
    }

    /// `https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX`.
    fn azure_by_host(url: &Url, host: &str, folders: &[&str]) -> Result<Self, String> {
        let mut options = Options::parse(url, &["role", "encryption-scope"])?;
        let first_label = host.split('.').next().unwrap_or_default();
        // The read-only replica in another region is signed for with the name of the account itself.
        options.account = Some(first_label.trim_end_matches("-secondary").to_owned());

        let (name, folders) = folders.split_first().ok_or(
            "the URL lacks the container: use https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX",
        )?;
        let encryption = options.encryption_key_as("x-ms-encryption-scope");
        Ok(Self { encryption, ..Self::new(Cloud::Azure, root_of(url), name, folders, options) })
    }
}

/// The bucket and the region in a host such as `NAME.s3.REGION.amazonaws.com`. Either may be missing.
fn of_amazon(host: &str) -> (Option<&str>, Option<String>) {
    let Some(host) = host.strip_suffix(".amazonaws.com").or(host.strip_suffix(".amazonaws.com.cn")) else {
        return (None, None);
    };
    let private_link = host.strip_suffix(".vpce");
    let host = private_link.unwrap_or(host);

    let service = host.rfind(".s3").map_or(0, |dot| dot + 1);
    let last = host[service..].rsplit('.').next().unwrap_or_default();
    let region = Some(last.trim_start_matches("s3-")).filter(|region| region.contains('-'));

    // In a host of PrivateLink, two labels such as `bucket.vpce-ID` come between the name and the service.
    let mut name = host.get(..service.wrapping_sub(1));
    if private_link.is_some() {
        name = name.and_then(|labels| labels.rsplitn(3, '.').nth(2));
    }

    (name, region.map(str::to_owned))
}

/// Rejects a server's address in the place of the bucket's name.
fn check_name(url: &Url, name: &str) -> Result<(), String> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_plain && url.port().is_none() && name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Ok(());
    }
    Err(format!(
        "the name of the bucket must follow {}://. For another server, add ?endpoint=URL",
        url.scheme()
    ))
}

fn endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or("the endpoint must be a URL such as https://HOST")?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
        return Err(NO_KEYS.to_owned());
    }

    let path = url.path().trim_end_matches('/').to_owned();
    url.set_path(&path);
    url.set_fragment(None);
    Ok(url)
}

fn root_of(url: &Url) -> Url {
    let mut root = url.clone();
    root.set_path("");
    root.set_query(None);
    root.set_fragment(None);
    root
}

fn decoded(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "the path is not UTF-8".to_owned())
}
