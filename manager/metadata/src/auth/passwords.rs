//! Checks passwords on other threads, because that takes milliseconds.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::{Decoys, LoginError, PlainLogin};
use crate::state::access::{Access, UserName};

/// Checks passwords, at most as many at a time as half of the machine's cores, so that strangers cannot keep it busy.
#[derive(Clone, Debug)]
pub struct Passwords(Arc<Semaphore>);

impl Default for Passwords {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Arc::new(Semaphore::new(cores.div_ceil(2))))
    }
}

impl Passwords {
    /// Returns the user if the password is right.
    ///
    /// # Errors
    /// [`LoginError::Wrong`], [`LoginError::Unavailable`].
    pub async fn check(
        &self,
        login: PlainLogin,
        access: Arc<Access>,
        decoys: Decoys,
    ) -> Result<UserName, LoginError> {
        let permit = self.0.clone().acquire_owned().await.map_err(|_| LoginError::Unavailable)?;
        let check = move || {
            // The permit is released when the work is done, also if the client has gone meanwhile.
            let _permit = permit;
            let (mechanism, credential) = decoys.any_credential(&access, login.user());
            login.check(mechanism, &credential)
        };
        tokio::task::spawn_blocking(check).await.unwrap_or(Err(LoginError::Unavailable))
    }
}
