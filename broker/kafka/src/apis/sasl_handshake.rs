//! SaslHandshake: the client chooses how it will log in (KIP-43).
//!
//! After version 1, the messages of the mechanism come in SaslAuthenticate requests. After version 0, they come as raw tokens,
//! each with only its length in front, which the connection reads itself.
//!
//! If a login ends soon, the client chooses the same mechanism again, and logs in on the same connection (KIP-368).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use kafka_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;

use super::call::{Call, CallError};
use crate::response_budget::Response;
use crate::sasl::{Method, SaslState};
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::SaslHandshake,
    versions: 0..=1,
    needs: &[],
    fields: &[Field::new("mechanism", Shape::Text)],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: SaslHandshakeRequest = call.decode().await?;
    let session = call.session;
    let configs = call.backend().cluster_configs();
    let offered = || Method::offered(session.is_encrypted(), &call.context.authenticator, &configs);
    let chosen = offered()
        .find(|method| method.name() == request.mechanism.as_str())
        .ok_or(ResponseError::UnsupportedSaslMechanism);
    let chosen = match chosen {
        Ok(method) if session.login_ends().is_some() && session.method() == Some(method) => chosen,
        _ if session.has_logged_in() => Err(ResponseError::IllegalSaslState),
        chosen => chosen,
    };
    session.set_login(chosen.map_or(SaslState::NotBegun, SaslState::Chosen));
    let offered = offered().map(|method| text(method.name()));
    let response = SaslHandshakeResponse::default()
        .with_error_code(chosen.err().map_or(0, |error| error.code()))
        .with_mechanisms(offered.collect());
    call.answer(&response)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text("SCRAM-SHA-256"))
}
