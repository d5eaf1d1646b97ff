//! Parses one page of a list.
//!
//! The parser of `object_store` is not enough for a backup. It drops the storage class and `IsTruncated`, takes any XML for an
//! empty list, and fails on a foreign key such as `a//b`.

use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Listed;

/// The classes of S3 that need a restore. `GLACIER_IR` and Google's `ARCHIVE` can be read at once.
const ARCHIVE_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

#[derive(Clone, Debug)]
pub(super) struct Page {
    /// Objects and folders, named by their whole keys.
    pub(super) entries: Vec<Listed>,
    pub(super) next: Next,
}

/// How a list continues.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Next {
    End,
    /// With this continuation token, or this marker of Azure.
    Token(String),
    /// After this key, by the first version of ListObjects.
    Marker(String),
    /// The page is truncated, but gives no way to continue.
    Unknown,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct S3Page {
    #[serde(default)]
    contents: Vec<S3Object>,
    #[serde(default)]
    common_prefixes: Vec<S3Folder>,
    is_truncated: Option<String>,
    next_continuation_token: Option<String>,
    next_marker: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct S3Object {
    key: String,
    size: u64,
    storage_class: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct S3Folder {
    prefix: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzurePage {
    blobs: AzureEntries,
    next_marker: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzureEntries {
    #[serde(default)]
    blob: Vec<AzureBlob>,
    #[serde(default)]
    blob_prefix: Vec<AzureFolder>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzureBlob {
    name: String,
    properties: AzureProperties,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzureProperties {
    #[serde(rename = "Content-Length")]
    content_length: u64,
    access_tier: Option<String>,
    resource_type: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AzureFolder {
    name: String,
}

impl Page {
    /// Parses a page of S3 or of Google Cloud Storage, in any XML namespace.
    pub(super) fn of_s3(body: &[u8]) -> Option<Self> {
        let page: S3Page = parse(body, "ListBucketResult")?;

        let objects = page.contents.into_iter().map(|object| Listed {
            name: object.key,
            bytes: object.size,
            is_archived: object.storage_class.is_some_and(|class| ARCHIVE_CLASSES.contains(&class.trim())),
        });
        let folders = page.common_prefixes.into_iter().map(|it| folder(it.prefix));
        let entries: Vec<Listed> = objects.chain(folders).collect();

        let is_truncated = page
            .is_truncated
            .is_some_and(|text| !matches!(text.trim().to_ascii_lowercase().as_str(), "false" | "0" | ""));
        let next = match filled(page.next_continuation_token) {
            Some(token) => Next::Token(token),
            None if is_truncated => {
                let last_key = || entries.iter().map(|entry| &entry.name).max().cloned();
                filled(page.next_marker).or_else(last_key).map_or(Next::Unknown, Next::Marker)
            }
            None => Next::End,
        };

        Some(Self { entries, next })
    }

    pub(super) fn of_azure(body: &[u8]) -> Option<Self> {
        let page: AzurePage = parse(body, "EnumerationResults")?;

        // An account with a hierarchical namespace can list a directory as a blob too.
        let blobs = page.blobs.blob.into_iter();
        let files = blobs.filter(|blob| blob.properties.resource_type.as_deref() != Some("directory"));
        let objects = files.map(|blob| Listed {
            name: blob.name,
            bytes: blob.properties.content_length,
            is_archived: blob.properties.access_tier.as_deref() == Some("Archive"),
        });
        let folders = page.blobs.blob_prefix.into_iter().map(|it| folder(it.name));

        let next = filled(page.next_marker).map_or(Next::End, Next::Token);
        Some(Self { entries: objects.chain(folders).collect(), next })
    }
}

/// Parses a document whose root element is named `root`.
fn parse<T: DeserializeOwned>(body: &[u8], root: &str) -> Option<T> {
    let text = String::from_utf8_lossy(body);
    let text = text.trim_start_matches('\u{feff}');

    let mut reader = Reader::from_str(text);
    let first = loop {
        match reader.read_event().ok()? {
            Event::Start(element) | Event::Empty(element) => break element,
            Event::Eof => return None,
            _ => {}
        }
    };
    if first.local_name().as_ref() != root.as_bytes() {
        return None;
    }

    quick_xml::de::from_str(text).ok()
}

fn folder(name: String) -> Listed {
    Listed { name, bytes: 0, is_archived: false }
}

fn filled(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}
