//! One step of SASL authentication, whether its message came in a SaslAuthenticate request or as a raw token.

use tokio::time::Instant;

use crate::context::ServerContext;
use crate::sasl::{ClientFirst, Decoys, Exchange, LoginError, Method, PlainLogin, SaslState, ServerNonce};
use crate::session::Session;

/// Returns the next message for the client. The last step authenticates the session.
///
/// # Errors
/// If authentication fails. The exchange cannot continue then.
pub(super) async fn step(
    context: &ServerContext,
    session: &Session,
    message: &[u8],
) -> Result<String, LoginError> {
    let backend = &*context.backend;
    let decoys = || Decoys::new(&backend.cluster().cluster_id);
    let latest_end = || Instant::now().checked_add(backend.access().max_login()?);

    match session.take_login() {
        SaslState::NotBegun => Err(LoginError::Unexpected),
        SaslState::Chosen(Method::Scram(mechanism)) => {
            let first = ClientFirst::parse(message)?;
            let credential = decoys().credential(&backend.access(), first.user(), mechanism);
            let (exchange, reply) = Exchange::begin(mechanism, first, credential, &ServerNonce::random()?);
            session.set_login(SaslState::Challenged(mechanism, exchange));
            Ok(reply)
        }
        SaslState::Challenged(mechanism, exchange) => {
            let (user, reply) = exchange.finish(message)?;
            session.log_in_until(user, Method::Scram(mechanism), latest_end())?;
            Ok(reply)
        }
        SaslState::Chosen(Method::Plain) => {
            let login = PlainLogin::parse(message)?;
            let user = context.authenticator.passwords.check(login, backend.access(), decoys()).await?;
            session.log_in_until(user, Method::Plain, latest_end())?;
            Ok(String::new())
        }
        SaslState::Chosen(Method::Token) => {
            let tokens = context.authenticator.tokens.as_ref().ok_or(LoginError::Unexpected)?;
            let (user, end) = tokens.check(message).await?;
            session.log_in_until(user, Method::Token, latest_end().into_iter().chain([end]).min())?;
            Ok(String::new())
        }
    }
}
