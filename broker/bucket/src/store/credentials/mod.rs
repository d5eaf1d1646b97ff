//! The credentials of a bucket: keys from a file or from variables, or the temporary credentials of a role.
//!
//! A metadata service is contacted only if the bucket's URL contains `role=`. `object_store` would fall back to one whenever it
//! finds no keys, so each cloud's module tells it exactly which kind of credentials to use.

mod aws;
mod aws_keys;
mod azure;
mod google;
mod issuer;
mod signer;
mod source;

use std::sync::Arc;

use parking_lot::Mutex;

pub(super) use self::signer::Signer;
pub(super) use self::source::Source;
use super::address::Cloud;

#[derive(Debug)]
pub(super) struct Credentials {
    source: Source,
    current: Mutex<Arc<Signer>>,
}

impl Credentials {
    /// Reads the keys or checks the settings of the role. Sends no request.
    pub(super) fn load(source: Source) -> Result<Self, String> {
        if source.bucket.role.is_some() && source.file.is_some() {
            return Err(
                "the bucket has both a role and keys: remove role= from its URL, or remove bucket-keys"
                    .to_owned(),
            );
        }

        let signer = signer_of(&source)?;
        Ok(Self { source, current: Mutex::new(Arc::new(signer)) })
    }

    pub(super) fn signer(&self) -> Arc<Signer> {
        self.current.lock().clone()
    }

    /// Reads the keys again after the store has refused `used`, and returns whether they have been rotated. The answer is the
    /// same for each request that used the old keys, whichever of them notices the change first.
    pub(super) fn has_newer_than(&self, used: &Signer) -> bool {
        // A role renews its credentials before they expire.
        if self.source.bucket.role.is_some() {
            return false;
        }

        let mut current = self.current.lock();
        if let Ok(read) = signer_of(&self.source)
            && !read.has_keys_of(&current)
        {
            *current = Arc::new(read);
        }

        !current.has_keys_of(used)
    }
}

fn signer_of(source: &Source) -> Result<Signer, String> {
    match source.bucket.cloud {
        Cloud::S3 => aws::signer(source),
        Cloud::Google => google::signer(source),
        Cloud::Azure => azure::signer(source),
    }
}
