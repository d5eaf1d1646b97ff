//! Authentication and authorization for the admin API.
//!
//! | | the token | a user | everyone |
//! |---|---|---|---|
//! | while clients need not log in | sees, changes | | sees |
//! | once they must | sees, changes | sees with `describe` on the cluster, changes with `alter` | |
//!
//! The console and its requests for data need only a login, because a broker applies the user's ACLs.
//!
//! While clients need not log in, a deny ACL on the cluster still applies. If the node's settings require a login, only
//! users see.
//!
//! For cluster configs, `describe-configs` and `alter-configs` are enough too, and an ACL that denies them counts, as it does in
//! Kafka's protocol.
//!
//! Who must log in, and who may do everything, is for superusers and the token only. Neither
//! `allow.everyone.if.no.acl.found` nor an ACL for `User:ANONYMOUS` admits a request here.
//!
//! A wrong login is answered late, and the audit log has a line about it, as it has about a user without the right. Nodes with
//! certificates may see everything. `/healthz`, `/readyz` and `/metrics` are open to all.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flotilla_ops::http::Peer;
use flotilla_ops::identity::{Identity, Subject};
use manager_metadata::access::{Access, NoUser, Operation, Resource, UserName};
use manager_metadata::auth::{
    Audit, Decoys, FAILED_LOGIN, LoginError, Passwords, PlainLogin, credentials_of,
};
use manager_metadata::configs::Author;
use manager_metadata::finding::Reader;
use manager_metadata::machine::MetadataView;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::token::{AdminToken, NAMES_FILE, TOKEN_FILE};
use crate::console;

const BASIC: &str = "Basic realm=\"Flotilla\", charset=\"UTF-8\"";
/// `logout:logout`. See [`log_out`].
const LOGGED_OUT: &str = "bG9nb3V0OmxvZ291dA==";
const WRONG_TOKEN: LoginError = LoginError::Invalid("the admin token is wrong");
const OAUTH_TOKEN: LoginError = LoginError::Invalid("managers accept no OAuth tokens");

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// To use the console, and the data that the user's ACLs allow.
    Login,
    /// To see the cluster.
    See,
    /// To change it.
    Change,
    /// To change who may do what.
    AclBinding,
}

impl Need {
    fn changes_cluster(self) -> bool {
        matches!(self, Self::Change | Self::AclBinding)
    }
}

/// Who has sent a request. Each request that passes has this and its [`Reader`] as extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Principal {
    /// It has the token, or the certificate of a node.
    Admin,
    User(UserName),
    /// Clients need not log in.
    Anyone,
}

impl Principal {
    /// Who sends a request from this address, for the record of a change.
    pub(super) fn author(self, from: SocketAddr) -> Author {
        match self {
            Self::Admin => Author::AdminToken(from.ip()),
            Self::User(user) => Author::User(user),
            Self::Anyone => Author::Anonymous(from.ip()),
        }
    }

    fn reader(&self, from: SocketAddr, access: Arc<Access>) -> Reader {
        let user = match self {
            Self::Admin => return Reader::Admin,
            Self::User(user) => user,
            Self::Anyone => UserName::anonymous(),
        };
        Reader::Client { user: user.clone(), from: from.ip(), access }
    }
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Denied {
    /// It has no valid credentials: status 401.
    Unauthenticated,
    /// Its user is known, but not authorized: status 403.
    Forbidden(UserName),
    /// An ACL denies its user this operation on the cluster: status 403.
    ByAcl(UserName, Operation),
}

/// Decides about each request.
#[derive(Clone)]
pub(crate) struct AdminAuth {
    token: AdminToken,
    view: MetadataView,
    passwords: Passwords,
    audit: Arc<Audit>,
    /// Whether this manager knows if clients must log in. One that has just started knows only what was true before.
    is_current: watch::Receiver<bool>,
    /// What all requests need, whatever their method.
    need: Option<Need>,
    /// Whether the requests are about cluster configs.
    is_for_configs: bool,
    /// Whether clients must log in even while access control is off.
    requires_login: bool,
}

impl AdminAuth {
    /// Until `is_current` holds true, strangers see nothing.
    pub(crate) fn new(token: AdminToken, view: MetadataView, is_current: watch::Receiver<bool>) -> Self {
        Self {
            token,
            view,
            passwords: Passwords::default(),
            audit: Arc::default(),
            is_current,
            need: None,
            is_for_configs: false,
            requires_login: false,
        }
    }

    /// The same gate, which admits no one without a login if `requires_login` is true.
    pub(crate) fn requiring_login(self, requires_login: bool) -> Self {
        Self { requires_login, ..self }
    }

    /// The audit log, for endpoints that refuse a request after this gate has admitted it.
    pub(super) fn audit(&self) -> Arc<Audit> {
        self.audit.clone()
    }

    /// The same gate, for requests that change who may do what.
    pub(super) fn for_rules(&self) -> Self {
        Self { need: Some(Need::AclBinding), ..self.clone() }
    }

    /// The same gate, for requests about cluster configs.
    pub(super) fn for_configs(&self) -> Self {
        Self { is_for_configs: true, ..self.clone() }
    }

    /// The same gate, for the console and for requests that a broker authorizes.
    pub(super) fn for_users(&self) -> Self {
        Self { need: Some(Need::Login), ..self.clone() }
    }

    async fn authorize(
        &self,
        need: Need,
        headers: &HeaderMap,
        from: SocketAddr,
        peer: Peer,
    ) -> Result<Principal, Denied> {
        // In this order: a manager that becomes current learns of the rules first.
        let is_current = *self.is_current.borrow();
        let access = self.view.current().access().clone();
        let is_open = is_current && !access.is_on();
        if self.token.is_in(headers) || !need.changes_cluster() && peer.owner == Some(Identity::Node) {
            return Ok(Principal::Admin);
        }
        if !need.changes_cluster() && is_open {
            return self.authorize_while_open(headers, from, peer, &access).await;
        }
        if !access.is_on() {
            if let Some(why) = token_fault(headers) {
                self.audit.no_login(from, why);
            }
            return Err(Denied::Unauthenticated);
        }
        let user = self.user(headers, from, peer, &access).await.ok_or(Denied::Unauthenticated)?;
        if self.is_for_configs {
            let operation =
                if need == Need::See { Operation::DescribeConfigs } else { Operation::AlterConfigs };
            if access.allows_explicitly(&user, from.ip(), operation, &Resource::Cluster) {
                return Ok(Principal::User(user));
            }
            if access.denies(&user, from.ip(), operation, &Resource::Cluster) {
                self.audit.denied(Some(&user), from, operation, &Resource::Cluster);
                return Err(Denied::ByAcl(user, operation));
            }
        }

        let operation = if need == Need::See { Operation::Describe } else { Operation::Alter };
        let is_allowed = match need {
            Need::Login => true,
            Need::AclBinding => access.is_superuser(user.as_str()),
            _ => access.allows_explicitly(&user, from.ip(), operation, &Resource::Cluster),
        };
        if !is_allowed {
            self.audit.denied(Some(&user), from, operation, &Resource::Cluster);
            return Err(Denied::Forbidden(user));
        }
        Ok(Principal::User(user))
    }

    /// Decides who may see a cluster whose access control is off.
    async fn authorize_while_open(
        &self,
        headers: &HeaderMap,
        from: SocketAddr,
        peer: Peer,
        access: &Arc<Access>,
    ) -> Result<Principal, Denied> {
        if !self.requires_login && !access.restricts() {
            return Ok(Principal::Anyone);
        }

        let user = self.user(headers, from, peer, access).await;
        let is_permitted = access.permits(user.as_ref(), from.ip(), Operation::Describe, &Resource::Cluster);
        match user {
            Some(user) if is_permitted => Ok(Principal::User(user)),
            Some(user) => {
                self.audit.denied(Some(&user), from, Operation::Describe, &Resource::Cluster);
                Err(Denied::ByAcl(user, Operation::Describe))
            }
            None if is_permitted && !self.requires_login => Ok(Principal::Anyone),
            None => Err(Denied::Unauthenticated),
        }
    }

    /// The user of the certificate or, without one, of the login. A wrong login is answered late.
    async fn user(
        &self,
        headers: &HeaderMap,
        from: SocketAddr,
        peer: Peer,
        access: &Arc<Access>,
    ) -> Option<UserName> {
        if let Some(Identity::Client(subject)) = peer.owner {
            return user_of(&subject, access)
                .inspect_err(|why| self.audit.no_user(from, &subject.name, why))
                .ok();
        }
        let header = headers.get(AUTHORIZATION).filter(|_| peer.is_encrypted && !is_logged_out(headers))?;
        let begun = Instant::now();
        let checked = match header.to_str().ok().and_then(PlainLogin::of_header) {
            Some(login) => self.passwords.check(login, access.clone(), Decoys::new("")).await,
            None => Err(token_fault(headers).unwrap_or(LoginError::Wrong)),
        };
        if let Err(why) = checked {
            self.audit.no_login(from, why);
            sleep_until(begun + FAILED_LOGIN).await;
        }
        checked.ok()
    }

    /// Says what is wrong with the credentials in `sent`, and how to get in.
    fn refusal(&self, need: Need, sent: &HeaderMap, from: SocketAddr, peer: &Peer) -> Response {
        let mut refused = HeaderMap::from_iter([(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))]);
        // A browser would answer this challenge with a prompt for each request of the console's scripts.
        if peer.is_encrypted && !console::is_script(sent) {
            refused.append(WWW_AUTHENTICATE, HeaderValue::from_static(BASIC));
        }
        let mut file = format!(
            "the manager's token file (its token-file setting, by default {TOKEN_FILE} in its data directory)"
        );
        // Others need not know where this manager keeps its files.
        if from.ip().to_canonical().is_loopback() {
            file = self.token.file.display().to_string();
            if let Ok(named) = HeaderValue::from_str(&file) {
                refused.insert(NAMES_FILE, named);
            }
        }

        let access = self.view.current().access().clone();
        let accepts_users =
            peer.is_encrypted && (access.is_on() || !need.changes_cluster() && self.requires_login);
        if accepts_users
            && let Some(Identity::Client(subject)) = &peer.owner
            && let Err(why) = user_of(subject, &access)
        {
            let why = format!("the certificate has no user name: {why}\n");
            return (StatusCode::UNAUTHORIZED, refused, why).into_response();
        }

        let fault = match token_fault(sent) {
            Some(OAUTH_TOKEN) if accepts_users => {
                "managers accept no OAuth tokens, so log in with --user or --client-cert. The manager's token works too"
            }
            Some(OAUTH_TOKEN) => {
                "managers accept no OAuth tokens, and this request requires the manager's token"
            }
            Some(_) => "the token is wrong for this manager",
            None if !accepts_users => "this request requires the manager's token",
            None if credentials(sent, "Basic").is_some() => {
                "the user or the password is wrong. The manager's token works too"
            }
            None => {
                "this request requires authentication with --user or --client-cert. The manager's token works too"
            }
        };
        let why = format!("{fault}: use --token-file with a copy of {file}\n");
        (StatusCode::UNAUTHORIZED, refused, why).into_response()
    }
}

/// The credentials of a request, if its `Authorization` header has this scheme.
pub(super) fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    credentials_of(headers.get(AUTHORIZATION)?.to_str().ok()?, scheme)
}

fn user_of(subject: &Subject, access: &Access) -> Result<UserName, NoUser> {
    access.principal_rules().user(&subject.name, subject.common_name.as_deref())
}

/// Why a bearer token other than the admin token is refused. A JWT has three parts, and begins with `{"` in Base64.
fn token_fault(headers: &HeaderMap) -> Option<LoginError> {
    let token = credentials(headers, "Bearer")?;
    let is_jwt = token.starts_with("ey") && token.split('.').count() == 3;

    Some(if is_jwt { OAUTH_TOKEN } else { WRONG_TOKEN })
}

fn is_logged_out(headers: &HeaderMap) -> bool {
    credentials(headers, "Basic") == Some(LOGGED_OUT)
}

/// A browser forgets a login only when another one works in its place. So this refuses all but one, which is no user's.
pub(crate) async fn log_out(headers: HeaderMap) -> Response {
    if is_logged_out(&headers) {
        return "logged out\n".into_response();
    }
    (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, BASIC)], "log in as logout:logout\n").into_response()
}

/// Serves `GET /v1/me`. With the answer, the console avoids requests that would each be a denial in the audit log.
pub(super) async fn me(
    State(auth): State<AdminAuth>,
    Extension(principal): Extension<Principal>,
    Extension(from): Extension<SocketAddr>,
) -> Response {
    let user = if let Principal::User(user) = &principal { Some(user) } else { None };
    let access = auth.view.current().access().clone();
    let may_describe =
        |user| access.allows_explicitly(user, from.ip(), Operation::Describe, &Resource::Cluster);
    let sees_cluster = !access.is_on() || user.is_none_or(may_describe);

    super::json(&serde_json::json!({"user": user.map(UserName::as_str), "sees_cluster": sees_cluster}))
}

/// Lets a request pass, or refuses it.
pub(crate) async fn check(
    State(auth): State<AdminAuth>,
    Extension(from): Extension<SocketAddr>,
    Extension(peer): Extension<Peer>,
    mut request: Request,
    next: Next,
) -> Response {
    let is_reading = matches!(*request.method(), Method::GET | Method::HEAD);
    let need = auth.need.unwrap_or(if is_reading { Need::See } else { Need::Change });
    let is_current = *auth.is_current.borrow();
    match auth.authorize(need, request.headers(), from, peer.clone()).await {
        Ok(principal) => {
            request.extensions_mut().insert(principal.reader(from, auth.view.current().access().clone()));
            request.extensions_mut().insert(principal);
            flotilla_ops::http::allow_slow_transfer(&request);
            next.run(request).await
        }
        // The console takes status 401 for the end of its login.
        Err(Denied::Unauthenticated) if !is_current && console::is_script(request.headers()) => {
            let why = "this manager cannot check logins until it has reached the other managers\n";
            (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
        }
        Err(Denied::Unauthenticated) => auth.refusal(need, request.headers(), from, &peer),
        Err(Denied::ByAcl(user, operation)) => {
            let denied =
                if operation == Operation::AlterConfigs { "alter-configs" } else { "describe-configs" };
            let why = format!("user {user} is not authorized: an ACL denies {denied} on the cluster\n");
            (StatusCode::FORBIDDEN, why).into_response()
        }
        Err(Denied::Forbidden(user)) => {
            let needed = match need {
                Need::Login | Need::See => "an ACL that allows describe on the cluster",
                Need::Change => "an ACL that allows alter on the cluster",
                Need::AclBinding => "a superuser",
            };
            let why = format!(
                "user {user} is not authorized: this request requires {needed}, or the manager's token\n"
            );
            (StatusCode::FORBIDDEN, why).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use manager_metadata::access::{AccessChange, AclBinding, Effect, Mechanism, Who};
    use manager_metadata::auth::scram::{DEFAULT_ITERATIONS, SaltedPassword, to_base64};
    use manager_metadata::machine::MetadataMachine;
    use manager_metadata::{Command, FeatureLevel};
    use raft_core::{LogId, LogIndex, NodeId, Term};
    use raft_net::LogMachine;
    use raft_net::log_machine::Body;

    use super::*;

    const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    /// Gates before and after clients must log in. `root` may do everything, `bob` alter the cluster, and `ann` nothing.
    /// `bob` is denied to alter configs, and `cy` may only alter configs.
    fn gates() -> [AdminAuth; 2] {
        let dir = tempfile::tempdir().unwrap();
        let token = AdminToken::open(&dir.path().join(TOKEN_FILE)).unwrap();
        let auth = |closed: bool| {
            let (mut machine, view) = MetadataMachine::new();
            let (manager, knows) = (NodeId::new(101), FeatureLevel::ACCESS);
            let salted = SaltedPassword::new(Mechanism::ScramSha256, "secret", &[7; 16], DEFAULT_ITERATIONS);
            let credential = salted.credential(vec![7; 16], DEFAULT_ITERATIONS.get()).ok();
            let password = |name| AccessChange::Password {
                user: UserName::new(name).unwrap(),
                mechanism: Mechanism::ScramSha256,
                credential: credential.clone(),
            };
            let root = UserName::new("root").unwrap();
            let bob_alters = AclBinding {
                who: Who::User(UserName::new("bob").unwrap()),
                resource: Resource::Cluster,
                operation: Operation::Alter,
                from: None,
                effect: Effect::Allow,
            };
            let bob_keeps_configs =
                AclBinding { operation: Operation::AlterConfigs, effect: Effect::Deny, ..bob_alters.clone() };
            let cy_configures = AclBinding {
                who: Who::User(UserName::new("cy").unwrap()),
                operation: Operation::AlterConfigs,
                ..bob_alters.clone()
            };
            let changes = [
                password("root"),
                password("ann"),
                password("bob"),
                AccessChange::Rules {
                    add: vec![bob_alters, bob_keeps_configs, cy_configures],
                    remove: Vec::new(),
                },
                AccessChange::Superuser { user: root, is_superuser: true },
                AccessChange::Required(closed),
            ];
            let level = [
                Command::RegisterManager { manager, knows },
                Command::RaiseLevel { to: knows, managers: vec![manager] },
            ];
            for (index, command) in (1..).zip(level.into_iter().chain(changes.map(Command::ChangeAccess))) {
                let id = LogId::new(Term::new(1), LogIndex::new(index));
                machine.apply(id, &Body::Command(command.encode())).unwrap();
            }
            // The view stays when its machine is gone.
            AdminAuth::new(token.clone(), view, watch::channel(true).1)
        };
        [auth(false), auth(true)]
    }

    #[tokio::test]
    async fn once_clients_must_log_in_the_pages_are_for_those_with_a_right() {
        let [open, closed] = gates();
        let header = |value: String| HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]);
        let empty = HeaderMap::new();
        let token = header(format!("Bearer {}", open.token.secret()));
        let login = |name| header(format!("Basic {}", to_base64(format!("{name}:secret"))));
        let encrypted = |owner| Peer { is_encrypted: true, owner };
        let (sees, changes, rules) = (Need::See, Need::Change, Need::AclBinding);
        for (auth, need, headers, peer, is_allowed) in [
            (&open, sees, &empty, Peer::default(), true),
            (&open, changes, &empty, Peer::default(), false),
            (&open, changes, &login("root"), encrypted(None), false),
            (&open, changes, &token, Peer::default(), true),
            (&closed, sees, &empty, encrypted(None), false),
            (&closed, sees, &token, Peer::default(), true),
            (&closed, sees, &empty, encrypted(Some(Identity::Node)), true),
            (&closed, changes, &empty, encrypted(Some(Identity::Node)), false),
            (&closed, sees, &empty, encrypted(Some(Identity::named("root"))), true),
            (&closed, changes, &login("root"), encrypted(None), true),
            (&closed, changes, &login("root"), Peer::default(), false),
            (&closed, changes, &login("bob"), encrypted(None), true),
            (&closed, rules, &login("bob"), encrypted(None), false),
            (&closed, rules, &login("root"), encrypted(None), true),
            (&closed, rules, &token, Peer::default(), true),
            (&closed, sees, &login("ann"), encrypted(None), false),
            (&closed, Need::Login, &login("ann"), encrypted(None), true),
            (&closed, Need::Login, &login("eve"), encrypted(None), false),
            (&closed, Need::Login, &empty, encrypted(None), false),
        ] {
            let seen = auth.authorize(need, headers, HERE, peer.clone()).await.is_ok();
            assert_eq!(seen, is_allowed, "{need:?} with {headers:?} and {peer:?}");
        }
    }

    #[tokio::test]
    async fn the_acls_for_configs_count_as_in_the_protocol_of_kafka() {
        let [_, closed] = gates();
        let may = async |auth: &AdminAuth, need, user: &str| {
            let peer = Peer { is_encrypted: true, owner: Some(Identity::named(user)) };
            auth.authorize(need, &HeaderMap::new(), HERE, peer).await.is_ok()
        };
        let configs = closed.for_configs();

        for (user, changes_configs, drains) in
            [("root", true, true), ("bob", false, true), ("cy", true, false)]
        {
            assert_eq!(may(&configs, Need::Change, user).await, changes_configs, "{user}");
            assert_eq!(may(&closed, Need::Change, user).await, drains, "{user}");
            assert!(may(&configs, Need::See, user).await, "{user}");
        }
        assert!(!may(&configs, Need::See, "ann").await);
    }

    #[tokio::test]
    async fn a_required_login_closes_the_pages_of_an_open_cluster_to_anonymous_clients() {
        let [open, _] = gates();
        let auth = open.requiring_login(true);
        let sees = async |owner| {
            auth.authorize(Need::See, &HeaderMap::new(), HERE, Peer { is_encrypted: true, owner })
                .await
                .is_ok()
        };

        assert!(!sees(None).await);
        assert!(sees(Some(Identity::named("ann"))).await);
    }

    /// Strangers could read its pages until it had found the other managers.
    #[tokio::test]
    async fn a_manager_that_has_just_started_shows_strangers_nothing() {
        let [open, _] = gates();
        let (current, is_current) = watch::channel(false);
        let auth = AdminAuth { is_current, ..open };
        let sees = async |headers: &HeaderMap| {
            auth.authorize(Need::See, headers, HERE, Peer::default()).await.is_ok()
        };
        let token = format!("Bearer {}", auth.token.secret()).parse().unwrap();
        assert!(
            !sees(&HeaderMap::new()).await && sees(&HeaderMap::from_iter([(AUTHORIZATION, token)])).await
        );
        current.send(true).unwrap();
        assert!(sees(&HeaderMap::new()).await);
    }

    #[tokio::test]
    async fn a_refusal_tells_wrong_credentials_from_missing_ones() {
        let [_, closed] = gates();
        for (sent, expected) in [
            (None, "this request requires authentication with --user or --client-cert."),
            (Some("Bearer another-token"), "the token is wrong for this manager: "),
            (
                Some("Bearer eyJhbGciOiJFUzI1NiJ9.e30.c2ln"),
                "managers accept no OAuth tokens, so log in with --user",
            ),
            (Some("Basic YW5uOng="), "the user or the password is wrong."),
        ] {
            let sent =
                HeaderMap::from_iter(sent.map(|value| (AUTHORIZATION, HeaderValue::from_static(value))));
            let refusal = closed.refusal(Need::See, &sent, HERE, &Peer { is_encrypted: true, owner: None });
            let text = axum::body::to_bytes(refusal.into_body(), 1000).await.unwrap();
            assert!(text.starts_with(expected.as_bytes()), "{text:?}");
        }
    }

    #[tokio::test]
    async fn only_an_authenticated_user_is_forbidden() {
        let [_, closed] = gates();
        let denied = async |login: &str| {
            let value = format!("Basic {}", to_base64(login)).parse().unwrap();
            let peer = Peer { is_encrypted: true, owner: None };
            closed.authorize(Need::See, &HeaderMap::from_iter([(AUTHORIZATION, value)]), HERE, peer).await
        };
        assert_eq!(denied("ann:secret").await, Err(Denied::Forbidden(UserName::new("ann").unwrap())));
        assert_eq!(denied("ann:wrong").await, Err(Denied::Unauthenticated));
    }
}
