//! How a client gets in: TLS, and a login with SASL.

mod login;
pub mod scram;
mod tls;

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::ClientConfig;

pub(crate) use self::login::CLIENT_ID;
pub use self::scram::{Credentials, LoginError};
pub use self::tls::{Tls, TlsError};

/// How a client gets in. By default it does not encrypt, and does not log in.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// How to encrypt: see [`Tls`].
    pub tls: Option<Arc<ClientConfig>>,
    /// How to log in. A client certificate needs no login.
    pub login: Option<Login>,
}

/// A SASL mechanism, with its secret.
#[derive(Clone)]
pub enum Login {
    /// SCRAM-SHA-512, or else SCRAM-SHA-256.
    Scram(Credentials),
    /// PLAIN. It sends the password itself, so use it with TLS.
    Plain(Credentials),
    /// OAUTHBEARER. Each new connection calls the function, which can so return a renewed token.
    Token(Arc<dyn Fn() -> io::Result<String> + Send + Sync>),
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scram(credentials) => f.debug_tuple("Scram").field(credentials).finish(),
            Self::Plain(credentials) => f.debug_tuple("Plain").field(credentials).finish(),
            Self::Token(_) => f.write_str("Token"),
        }
    }
}
