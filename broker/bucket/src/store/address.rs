//! The URL of a bucket.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use url::Url;

const FORMS: &str = "use https://HOST/NAME/PREFIX, or file:///PATH for a directory";

/// Names a bucket and a prefix in it, or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    text: String,
    pub(super) place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Directory(PathBuf),
    Server(Server),
}

/// A bucket of an S3-compatible server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// Without the bucket's name.
    pub(super) endpoint: Url,
    /// Whether that name stands before the host, and not in the path.
    pub(super) is_virtual_hosted: bool,
    pub(super) name: String,
    /// Empty, or ends with `/`.
    pub(super) prefix: String,
    /// `None` unless the URL tells.
    pub(super) region: Option<String>,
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
            "http" | "https" => Place::Server(Server::parse(text)?),
            "s3" => {
                return Err(
                    "name the server too, as in https://s3.eu-west-1.amazonaws.com/NAME/PREFIX".to_owned()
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

impl Server {
    fn parse(text: &str) -> Result<Self, String> {
        let mut url = Url::parse(text).map_err(|why| format!("{why}: {FORMS}"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err("the URL must have no keys: put them into the file of bucket-keys".to_owned());
        }
        let host = url.host_str().ok_or(FORMS)?.to_owned();
        let (mut name, mut region) = of_amazon(&host);
        for (key, value) in url.query_pairs() {
            match (key.to_ascii_lowercase().as_str(), value.to_ascii_lowercase().as_str()) {
                ("region", value) if !value.is_empty() => region = Some(value.to_owned()),
                ("style", "path") => name = None,
                ("style", "virtual") => {
                    let first = url.domain().and(host.split_once('.')).map(|(first, _)| first);
                    name = Some(name.or(first).ok_or("style=virtual needs a host such as NAME.example.com")?);
                }
                _ => return Err(format!("unknown option '{key}={value}': use region=NAME or style=virtual")),
            }
        }
        let path = decoded(url.path())?;
        let mut folders = path.split('/').filter(|folder| !folder.is_empty());
        let is_virtual_hosted = name.is_some();
        let name = name
            .or_else(|| folders.next())
            .ok_or("the URL lacks the bucket: use https://HOST/NAME/PREFIX")?;
        if is_virtual_hosted {
            url.set_host(host.get(name.len() + 1..)).map_err(|why| format!("{why}: {FORMS}"))?;
        }
        url.set_path("");
        url.set_query(None);
        url.set_fragment(None);
        let prefix = folders.map(|folder| format!("{folder}/")).collect();
        Ok(Self { endpoint: url, is_virtual_hosted, name: name.to_owned(), prefix, region })
    }
}

/// The bucket and the region in a host such as `NAME.s3.REGION.amazonaws.com`. Either may be missing.
fn of_amazon(host: &str) -> (Option<&str>, Option<String>) {
    let Some(host) = host.strip_suffix(".amazonaws.com").or(host.strip_suffix(".amazonaws.com.cn")) else {
        return (None, None);
    };
    let service = host.rfind(".s3").map_or(0, |dot| dot + 1);
    let last = host[service..].rsplit('.').next().unwrap_or_default();
    let region = Some(last.trim_start_matches("s3-")).filter(|region| region.contains('-'));
    (host.get(..service.wrapping_sub(1)), region.map(str::to_owned))
}

fn decoded(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "the path is not UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(text: &str) -> String {
        match text.parse::<BucketUrl>().map(|url| url.place) {
            Ok(Place::Server(Server { endpoint, is_virtual_hosted, name, prefix, region })) => {
                format!("{endpoint} {is_virtual_hosted} {name} {prefix} {}", region.unwrap_or_default())
            }
            Ok(Place::Directory(path)) => path.display().to_string(),
            Err(why) => why,
        }
    }

    #[test]
    fn both_styles_of_address_name_the_bucket_the_prefix_and_the_region() {
        for (text, expected) in [
            (
                "https://s3.us-west-2.amazonaws.com/logs/a/b",
                "https://s3.us-west-2.amazonaws.com/ false logs a/b/ us-west-2",
            ),
            (
                "https://my.logs.s3.us-west-2.amazonaws.com/a/",
                "https://s3.us-west-2.amazonaws.com/ true my.logs a/ us-west-2",
            ),
            (
                "https://s3logs.s3-eu-west-1.amazonaws.com",
                "https://s3-eu-west-1.amazonaws.com/ true s3logs  eu-west-1",
            ),
            (
                "https://logs.s3.dualstack.eu-west-1.amazonaws.com",
                "https://s3.dualstack.eu-west-1.amazonaws.com/ true logs  eu-west-1",
            ),
            ("https://logs.s3.amazonaws.com", "https://s3.amazonaws.com/ true logs  "),
            (" HTTP://Store:9000/logs//a%20b?Region=auto\r", "http://store:9000/ false logs a b/ auto"),
            ("https://logs.example.com/a?style=virtual", "https://example.com/ true logs a/ "),
            ("FILE:///mnt/my%20backup", "/mnt/my backup"),
        ] {
            assert_eq!(parts(text), expected);
        }
    }

    #[test]
    fn a_wrong_url_says_what_to_write() {
        for (text, expected) in [
            ("/mnt/backup", "file:///PATH"),
            ("file://", "file:///PATH"),
            ("s3://logs", "name the server"),
            ("https://store", "lacks the bucket"),
            ("https://key:secret@store/logs", "must have no keys"),
            ("https://store/logs?regoin=a", "unknown option 'regoin=a'"),
            ("http://127.0.0.1/logs?style=virtual", "needs a host"),
        ] {
            assert!(parts(text).contains(expected), "{text}: {}", parts(text));
        }
    }
}
