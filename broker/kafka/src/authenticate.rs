//! One step of SASL authentication, whether its message came in a SaslAuthenticate request or as a raw token.

use crate::context::Edge;
use crate::sasl::{ClientFirst, Decoys, Exchange, Login, LoginError, Method, PlainLogin, ServerNonce};
use crate::session::Session;

/// Returns the next message for the client. The last step authenticates the session.
///
/// # Errors
/// If authentication fails. The exchange cannot continue then.
pub(super) async fn step(edge: &Edge, session: &Session, message: &[u8]) -> Result<String, LoginError> {
    let backend = &*edge.backend;
    let decoys = || Decoys::new(&backend.cluster().cluster_id);
    match session.take_login() {
        Login::NotBegun => Err(LoginError::Unexpected),
        Login::Chosen(Method::Scram(mechanism)) => {
            let first = ClientFirst::parse(message)?;
            let credential = decoys().credential(&backend.access(), first.user(), mechanism);
            let (exchange, reply) = Exchange::begin(mechanism, first, credential, &ServerNonce::random()?);
            session.set_login(Login::Challenged(exchange));
            Ok(reply)
        }
        Login::Challenged(exchange) => {
            let (user, reply) = exchange.finish(message)?;
            session.log_in(user);
            Ok(reply)
        }
        Login::Chosen(Method::Plain) => {
            let login = PlainLogin::parse(message)?;
            let user = edge.logins.passwords.check(login, backend.access(), decoys()).await?;
            session.log_in(user);
            Ok(String::new())
        }
        Login::Chosen(Method::Token) => {
            let tokens = edge.logins.tokens.as_ref().ok_or(LoginError::Unexpected)?;
            let (user, end) = tokens.check(message).await?;
            session.log_in_until(user, end)?;
            Ok(String::new())
        }
    }
}
