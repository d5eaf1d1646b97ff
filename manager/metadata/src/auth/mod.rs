//! Authentication. Managers and brokers check users against the credentials in the metadata.
//!
//! - `plain`: the user sends the password. Only over encrypted connections.
//! - `passwords`: checks it on another thread.
//! - `decoy`: what a user is checked with that does not exist, so that a login doesn't tell who does.
//! - `header`: reads the credentials of an HTTP request.
//! - `audit`: logs who was denied what.
//! - [`scram`]: what both ends of a login compute if the password does not travel.

use std::time::Duration;

mod audit;
mod decoy;
mod header;
mod passwords;
mod plain;
pub mod scram;

pub use audit::Audit;
pub use decoy::Decoys;
pub use header::credentials_of;
pub use passwords::Passwords;
pub use plain::PlainLogin;

/// The time from a wrong login to its answer, so that guessing takes long.
pub const FAILED_LOGIN: Duration = Duration::from_millis(100);

/// The longest message of a login. A user's name, a password and a nonce fit well.
pub const MAX_MESSAGE_BYTES: usize = 4096;

/// Why a client is not logged in. The client gets this text. It does not tell whether a user exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// There is no such user, or it has another password.
    #[error("the user name or the password is wrong")]
    Wrong,
    /// The message is not one of this method.
    #[error("authentication failed: {0}")]
    Invalid(&'static str),
    /// The client has not chosen a method, or is logged in already.
    #[error("choose a mechanism with SaslHandshake first, and authenticate only once")]
    Unexpected,
    /// This machine does not work.
    #[error("the broker cannot authenticate clients at the moment")]
    Unavailable,
}

/// Checks the length of a message of a login, and that it is text.
///
/// # Errors
/// [`LoginError::Invalid`]
pub fn text(message: &[u8]) -> Result<&str, LoginError> {
    if message.len() > MAX_MESSAGE_BYTES {
        return Err(LoginError::Invalid("the message is too long"));
    }
    std::str::from_utf8(message).map_err(|_| LoginError::Invalid("the message is not UTF-8"))
}
