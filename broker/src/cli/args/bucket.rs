//! The flags that give a broker its bucket.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_bucket::store::{BucketUrl, Store};
use broker_client::security::Tls;
use broker_server::{BackupConfig, DEFAULT_BACKUP_INTERVAL};
use clap::Args;
use flotilla_ops::input::units;

/// Where brokers keep their backups.
#[derive(Clone, Debug, Args)]
pub struct BucketArgs {
    /// Back up all topics to this bucket: https://HOST/NAME/PREFIX for S3 or Azure, gs://NAME/PREFIX for Google, or
    /// file:///PATH for a directory that all brokers share. Give every broker the same URL. For cloud roles and encryption,
    /// see docs/reference/object-stores.md.
    #[arg(long, value_name = "URL")]
    pub bucket: Option<BucketUrl>,
    /// The file with the credentials for the bucket: a file like ~/.aws/credentials, the JSON key of a Google service
    /// account, or an Azure connection string. Default: the cloud provider's environment variables, such as
    /// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE", requires = "bucket")]
    pub bucket_keys: Option<PathBuf>,
    /// How long a new record may wait before it is backed up, in seconds or with a unit, such as 5m. A shorter interval
    /// loses fewer records in a disaster, but sends more requests to the bucket.
    #[arg(long, value_name = "SECONDS", value_parser = interval,
          default_value = DEFAULT_BACKUP_INTERVAL.as_secs().to_string())]
    pub backup_interval: Duration,
}

impl BucketArgs {
    /// Reads the keys, if there is a bucket. Blocks on the disk.
    ///
    /// # Errors
    /// If the keys or the settings of the role are missing or invalid.
    pub fn load(&self) -> Result<Option<BackupConfig>, String> {
        let store = self.bucket.as_ref().map(|url| open(url, self.bucket_keys.as_deref())).transpose()?;
        Ok(store.map(|store| BackupConfig { store, interval: self.backup_interval }))
    }

    /// The flags that mean the same.
    pub(super) fn to_flags(&self) -> Vec<OsString> {
        let mut flags = vec![format!("--backup-interval={}ms", self.backup_interval.as_millis()).into()];
        flags.extend(self.bucket.iter().map(|url| format!("--bucket={url}").into()));
        flags.extend(self.bucket_keys.iter().flat_map(|file| ["--bucket-keys".into(), file.into()]));
        flags
    }
}

pub(super) fn open(url: &BucketUrl, keys: Option<&Path>) -> Result<Arc<dyn Store>, String> {
    let tls = |authorities: Option<String>| {
        Tls { authorities: authorities.map(PathBuf::from), identity: None }.load()
    };
    url.open(
        keys,
        |name| std::env::var(name).ok(),
        |authorities| tls(authorities).map_err(|why| why.to_string()),
    )
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = units::seconds(text).map_err(|why| why.to_string())?;
    if (1..=86_400).contains(&interval.as_secs()) {
        Ok(interval)
    } else {
        Err("use a duration from 1s to 24h".to_owned())
    }
}
