//! SaslAuthenticate: carries the messages of a login (KIP-152). [`sasl`](crate::sasl) reads and writes them.
//!
//! All refusals are sent at the same time after the request, so that the time does not tell what was wrong. Then the
//! connection is closed.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use kafka_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use tokio::time::{Instant, sleep_until};

use super::call::{Call, CallError};
use crate::authenticate;
use crate::response_budget::Response;
use crate::sasl::LoginError;
use crate::wire::{Api, ClosedAfter, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::SaslAuthenticate,
    versions: 0..=2,
    needs: &[],
    fields: &[Field::new("auth bytes", Shape::Bytes)],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let begun = Instant::now();
    let request: SaslAuthenticateRequest = call.decode().await?;
    let error = match authenticate::step(call.context, call.session, &request.auth_bytes).await {
        Ok(reply) => {
            let response = SaslAuthenticateResponse::default().with_auth_bytes(reply.into());
            let left = call.session.login_ends().map_or(0, |end| (end - Instant::now()).as_millis());
            // Version 0 cannot tell the client that its login ends.
            let left = if call.request.version == 0 { 0 } else { i64::try_from(left).unwrap_or(i64::MAX) };
            return call.answer(&response.with_session_lifetime_ms(left));
        }
        Err(error) => error,
    };
    let code = match error {
        LoginError::Unexpected => ResponseError::IllegalSaslState,
        _ => ResponseError::SaslAuthenticationFailed,
    };
    let response = SaslAuthenticateResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(text(error)));
    sleep_until(begun + call.context.limits.failed_login).await;
    let answer = call.answer(&response)?;
    Ok(Response { reply: answer.reply.closing(ClosedAfter::FailedLogin), ..answer })
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(bytes::Bytes::from_static(b"n,,n=ann,r=nonce"))
}
