//! PLAIN (RFC 4616): the client sends its password. It is checked with what SCRAM stores, so a user needs only one.

use std::fmt;
use std::num::NonZeroU32;

use subtle::ConstantTimeEq;

use super::scram::{SaltedPassword, from_base64, stored_key};
use super::{LoginError, credentials_of, text};
use crate::state::access::{Mechanism, ScramCredential, UserName};

/// A user's name with a password that may be wrong. The password is never printed.
pub struct PlainLogin {
    user: UserName,
    password: String,
}

impl PlainLogin {
    /// Reads the message: `[acts as] NUL user NUL password`.
    ///
    /// # Errors
    /// [`LoginError::Invalid`]
    pub fn parse(message: &[u8]) -> Result<Self, LoginError> {
        let parts: Vec<&str> = text(message)?.splitn(4, '\0').collect();
        let [acts_as, name, password] = parts[..] else {
            return Err(LoginError::Invalid("the PLAIN message must contain a user name and a password"));
        };
        if !acts_as.is_empty() && acts_as != name {
            return Err(LoginError::Invalid("the authorization id must be empty or equal to the user name"));
        }
        let user = UserName::new(name).map_err(|_| LoginError::Invalid("the user name is malformed"))?;
        Ok(Self { user, password: password.to_owned() })
    }

    /// Reads the value of an `Authorization` header (RFC 7617). `None` if it has no user with a password.
    pub fn of_header(value: &str) -> Option<Self> {
        let text = String::from_utf8(from_base64(credentials_of(value, "Basic")?)?).ok()?;
        let (name, password) = text.split_once(':')?;
        Self::parse(format!("\0{name}\0{password}").as_bytes()).ok()
    }

    /// Who wants to log in.
    pub fn user(&self) -> &UserName {
        &self.user
    }

    /// Checks the password. Takes milliseconds.
    ///
    /// # Errors
    /// [`LoginError::Wrong`]
    pub fn check(self, mechanism: Mechanism, credential: &ScramCredential) -> Result<UserName, LoginError> {
        let iterations = NonZeroU32::new(credential.iterations()).ok_or(LoginError::Wrong)?;
        let salted = SaltedPassword::new(mechanism, &self.password, credential.salt(), iterations);
        let key = stored_key(mechanism, salted.client_key().as_ref());
        if key.as_ref().ct_eq(credential.stored_key()).into() {
            Ok(self.user)
        } else {
            Err(LoginError::Wrong)
        }
    }
}

impl fmt::Debug for PlainLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlainLogin").field("user", &self.user).finish_non_exhaustive()
    }
}
