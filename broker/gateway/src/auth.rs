//! Authentication and authorization of HTTP requests. Principals and ACLs are those of Kafka clients.
//!
//! The queue asks the brokers as a node, which may do everything. So each page must check here what its user may do.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker_core::service::{ACCOUNTS_NEED_LOGIN, SecurityError};
use broker_kafka::acl::operation_name;
use broker_kafka::dead_letters::source_topics;
use broker_kafka::sasl::Authenticator;
use broker_kafka::session::Session;
use flotilla_ops::http::Peer;
use flotilla_ops::http::relay::Caller;
use flotilla_ops::identity::Identity;
use manager_metadata::access::{Operation, Resource, UserName};
use manager_metadata::auth::{Audit, Decoys, FAILED_LOGIN, LoginError, PlainLogin, credentials_of};
use manager_metadata::configs::Author;
use tokio::time::{Instant, sleep, sleep_until};

use crate::error::HttpError;
use crate::gateway::Gateway;
use crate::permits::ClientKey;
use crate::verified_logins::VerifiedLogins;

/// Checks logins, and logs denials.
pub(crate) struct HttpAuth {
    authenticator: Authenticator,
    audit: Audit,
    verified: VerifiedLogins,
}

impl HttpAuth {
    pub(crate) fn new(authenticator: Authenticator) -> Self {
        Self { authenticator, audit: Audit::default(), verified: VerifiedLogins::new() }
    }
}

/// Who sends a request. It holds no rules, because they can change while the request arrives or waits.
#[derive(Clone, Debug)]
pub enum Principal {
    /// Another node, which may do everything.
    Node,
    /// A client. It has no user if it did not have to log in.
    Client(Arc<Session>),
}

impl Principal {
    /// The client for which a manager asks. The manager has authenticated it.
    fn relayed(Caller { user, from }: Caller) -> Self {
        let session = Session::of_http((from, 0).into());
        if let Some(user) = user.and_then(|user| UserName::new(&user).ok()) {
            session.log_in(user);
        }
        Self::Client(Arc::new(session))
    }

    /// Who sends the request, for the record of a change.
    pub fn author(&self) -> Author {
        match self {
            Self::Node => Author::Node,
            Self::Client(session) => session.author(),
        }
    }

    /// Whose share of the limits the request uses.
    pub fn client(&self) -> ClientKey {
        let Self::Client(session) = self else { return ClientKey::Node };
        session.user().cloned().map_or_else(|| ClientKey::of_address(session.peer.ip()), ClientKey::User)
    }
}

impl Gateway {
    /// Whether the user may do this now. Leaves no trace, so it suits lists that show only what the user may see.
    pub fn may(&self, principal: &Principal, operation: Operation, resource: &Resource<&str>) -> bool {
        let Principal::Client(session) = principal else { return true };
        session.is_permitted(&self.backend.access(), operation, resource)
    }

    /// Whether HTTP and SQS clients must log in now.
    pub fn requires_login(&self) -> bool {
        self.auth.authenticator.requires_http_login || self.backend.access().is_on()
    }

    /// Checks the right to change users, access keys and ACLs.
    ///
    /// # Errors
    /// As in [`Gateway::check`].
    pub fn check_account_change(&self, principal: &Principal) -> Result<(), HttpError> {
        if let Principal::Client(session) = principal
            && self.auth.authenticator.guards_accounts
            && session.is_remote_anonymous()
        {
            self.auth.audit.denied_change(None, session.peer, ACCOUNTS_NEED_LOGIN);
            return Err(SecurityError::NoLogin.into());
        }

        self.check(principal, Operation::Alter, Resource::Cluster)
    }

    /// Checks a right.
    ///
    /// # Errors
    /// With status 403. The audit log has a line about it.
    pub fn check(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<&str>,
    ) -> Result<(), HttpError> {
        if self.may(principal, operation, &resource) {
            return Ok(());
        }
        if let Principal::Client(session) = principal {
            self.auth.audit.denied(session.user(), session.peer, operation, &resource);
        }
        let kind = match resource {
            Resource::Cluster => "cluster",
            Resource::Topic(_) => "topic",
            Resource::Group(_) => "group",
            Resource::TransactionalId(_) => "transactional id",
        };
        Err(HttpError::new(
            StatusCode::FORBIDDEN,
            format!(
                "not authorized: this request needs an ACL that allows {} on the {kind}",
                operation_name(operation)
            ),
        ))
    }

    /// Checks the right to a producer id, as InitProducerId does: the right to write to some topic is enough.
    ///
    /// # Errors
    /// As in [`Gateway::check`].
    pub(crate) fn check_producer(&self, principal: &Principal) -> Result<(), HttpError> {
        let Principal::Client(session) = principal else { return Ok(()) };
        let access = self.backend.access();
        let writes = !access.is_on()
            || session
                .user()
                .is_some_and(|user| access.allows_any(user, session.peer.ip(), Operation::Write));
        if writes { Ok(()) } else { self.check(principal, Operation::IdempotentWrite, Resource::Cluster) }
    }

    /// Checks Read on a share group's topics, if the user needs that right to set these configs of the group: see
    /// [`manager_metadata::access::Access::needs_read_to_set`].
    ///
    /// # Errors
    /// As in [`Gateway::check`].
    pub fn check_dead_letter_configs<'a>(
        &self,
        principal: &Principal,
        group: &str,
        values: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), HttpError> {
        let Principal::Client(session) = principal else { return Ok(()) };
        let known = self.backend.group_settings(group);
        let user = session.user().unwrap_or(UserName::anonymous());
        let needs_read =
            self.backend.access().needs_read_to_set(user, session.peer.ip(), group, &known, values);

        if needs_read {
            for topic in source_topics(&*self.backend, group) {
                self.check(principal, Operation::Read, Resource::Topic(&topic))?;
            }
        }
        Ok(())
    }

    /// The audit log, for refusals that no ACL decides. [`Gateway::check`] logs the others.
    pub fn audit(&self) -> &Audit {
        &self.auth.audit
    }

    /// Checks that clients can authenticate at this broker.
    ///
    /// # Errors
    /// With status 403, if the broker runs without TLS.
    pub fn check_encrypted(&self) -> Result<(), HttpError> {
        let why = "clients must authenticate, which requires TLS: start the brokers with --certs, and without \
            --plain-kafka or listener.kafka.tls=false";
        if self.is_encrypted { Ok(()) } else { Err(HttpError::new(StatusCode::FORBIDDEN, why)) }
    }

    /// Logs a failed login whose check started at `begun`, and delays the response, so that guessing takes long.
    pub async fn refuse_login(&self, from: SocketAddr, why: LoginError, begun: Instant) {
        self.auth.audit.no_login(from, why);
        sleep_until(begun + FAILED_LOGIN).await;
    }

    /// Counts bytes against the user's write quota, and waits for as long as that quota is overdrawn.
    pub async fn pace_write(&self, principal: &Principal, bytes: usize) {
        // Without encryption, the leader takes this broker for an anonymous client, and counts the bytes itself.
        if let Principal::Client(session) = principal
            && self.is_encrypted
        {
            let debt = self.port.count_write(session, bytes as u64);
            if !debt.is_zero() {
                sleep(debt).await;
            }
        }
    }

    /// The principal whose ACLs apply to a request. If a manager relays the request, that is the manager's client, and
    /// the parameter that names the client is removed from the request.
    ///
    /// # Errors
    /// If the sender must log in and has not, or if this broker is not ready.
    pub async fn principal(&self, request: &mut Request) -> Result<Principal, HttpError> {
        let from = request.extensions().get::<SocketAddr>().copied();
        let peer = request.extensions().get::<Peer>().cloned();
        let (from, peer) = from.zip(peer).ok_or_else(|| {
            HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, "the sender of this request is unknown")
        })?;

        Ok(match self.authenticate(request.headers(), from, peer).await? {
            Principal::Node => match Caller::take_from(request.uri_mut()) {
                // The manager may not know that this broker's settings require a login.
                Some(Caller { user: None, .. }) if self.auth.authenticator.requires_http_login => {
                    return Err(HttpError::new(StatusCode::FORBIDDEN, "this broker requires a login"));
                }
                caller => caller.map_or(Principal::Node, Principal::relayed),
            },
            client => client,
        })
    }

    /// Authenticates the other end of the connection, which may be a manager that relays the request.
    async fn authenticate(
        &self,
        headers: &HeaderMap,
        from: SocketAddr,
        peer: Peer,
    ) -> Result<Principal, HttpError> {
        // Before that, this broker does not know whether clients must log in.
        self.ready().await?;
        let access = self.backend.access();
        if peer.owner == Some(Identity::Node) {
            return Ok(Principal::Node);
        }

        let mut session = Session::of_http(from).with_certificate(peer.owner, &access);
        if let Some(Caller { user, from }) = Caller::claimed_in(headers) {
            session = session.claiming(user.and_then(|user| UserName::new(&user).ok()), from);
        }

        let value = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let login = PlainLogin::of_header(value);
        // An unknown user may be meant for a proxy. To ignore only such users reveals which users exist, so that needs
        // the right to list the users.
        let is_for_proxy = |login: &PlainLogin| {
            !access.has_password(login.user())
                && session.is_permitted(&access, Operation::Describe, &Resource::Cluster)
        };
        if self.requires_login() {
            self.check_encrypted()?;
        } else if login.as_ref().is_none_or(is_for_proxy) {
            return Ok(Principal::Client(Arc::new(session)));
        }
        if session.user().is_some() {
            return Ok(Principal::Client(Arc::new(session)));
        }
        if let Some((subject, why)) = session.subject_without_user() {
            self.auth.audit.no_user(from, subject, why);
        }

        let begun = Instant::now();
        let Authenticator { passwords, tokens, .. } = &self.auth.authenticator;
        let checked = match (tokens, credentials_of(value, "Bearer"), login) {
            (Some(tokens), Some(token), _) => tokens.check_token(token).await.map(|(user, _)| user),
            (_, _, Some(login)) => {
                let verified = &self.auth.verified;
                let fingerprint = verified.fingerprint(from, value, login.user(), &access);
                if verified.contains(fingerprint) {
                    Ok(login.user().clone())
                } else {
                    let decoys = Decoys::new(&self.backend.cluster().cluster_id);
                    passwords
                        .check(login, access.clone(), decoys)
                        .await
                        .inspect(|_| verified.insert(fingerprint))
                }
            }
            _ => {
                let why = match session.subject_without_user() {
                    Some((_, why)) => format!("the certificate has no user name: {why}"),
                    None => "authenticate with a user name and password, for example: curl -u NAME:PASSWORD"
                        .to_owned(),
                };
                return Err(HttpError::new(StatusCode::UNAUTHORIZED, why));
            }
        };
        if let Err(why) = checked {
            self.refuse_login(from, why, begun).await;
        }
        let user = checked.map_err(|why| {
            let status = if why == LoginError::Unavailable {
                StatusCode::SERVICE_UNAVAILABLE
            } else {
                StatusCode::UNAUTHORIZED
            };
            HttpError::new(status, why)
        })?;
        session.log_in(user);
        Ok(Principal::Client(Arc::new(session)))
    }
}

/// Finds out who sends a request, before any page sees it.
pub(crate) async fn identify(gateway: &Gateway, mut request: Request, next: Next) -> Response {
    let accepts_tokens = gateway.auth.authenticator.tokens.is_some();
    match gateway.principal(&mut request).await {
        Ok(principal) => {
            let _permit = match gateway.admit(&principal) {
                Ok(permit) => permit,
                Err(error) => return error.into_response(),
            };
            request.extensions_mut().insert(principal);
            flotilla_ops::http::allow_slow_transfer(&request);
            next.run(request).await
        }
        Err(error) => {
            let is_unknown = error.status == StatusCode::UNAUTHORIZED;
            let mut response = error.into_response();
            if is_unknown {
                let asks = HeaderValue::from_static("Basic realm=\"Flotilla\", charset=\"UTF-8\"");
                response.headers_mut().insert(WWW_AUTHENTICATE, asks);
                if accepts_tokens {
                    response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
                }
            }
            response
        }
    }
}
