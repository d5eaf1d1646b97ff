//! Users and ACLs.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::service::SecurityError;
use broker_gateway::REQUEST_TIMEOUT;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use broker_kafka::acl::operation_name;
use broker_kafka::session::Session;
use broker_kafka::set_password;
use flotilla_ops::identity::Identity;
use flotilla_ops::input::{check_user, user_of};
use manager_metadata::access::{
    Access, AccessChange, AclBinding, Effect, FIRST_CLUSTER_ACL, Operation, Pattern, Resource, UserName, Who,
    is_subject,
};
use manager_metadata::{AccessRefused, TopicName};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::admin::Admin;

/// The longest password, in bytes.
const MAX_PASSWORD_BYTES: usize = 1024;

/// An ACL in JSON.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Acl {
    /// `*` stands for everyone.
    user: String,
    effect: String,
    operation: String,
    resource: String,
    /// Null for the cluster, and for all names.
    name: Option<String>,
    #[serde(default)]
    is_prefix: bool,
    from: Option<String>,
}

impl From<&AclBinding> for Acl {
    fn from(acl: &AclBinding) -> Self {
        let (resource, pattern) = match &acl.resource {
            Resource::Cluster => ("cluster", &Pattern::Any),
            Resource::Topic(pattern) => ("topic", pattern),
            Resource::Group(pattern) => ("group", pattern),
            Resource::TransactionalId(pattern) => ("transactional-id", pattern),
        };
        Self {
            user: if let Who::User(user) = &acl.who { user.as_str() } else { "*" }.to_owned(),
            effect: if acl.effect == Effect::Allow { "allow" } else { "deny" }.to_owned(),
            operation: operation_name(acl.operation).to_owned(),
            resource: resource.to_owned(),
            name: if let Pattern::Exactly(name) | Pattern::Prefix(name) = pattern {
                Some(name.as_str().to_owned())
            } else {
                None
            },
            is_prefix: matches!(pattern, Pattern::Prefix(_)),
            from: acl.from.map(|address| address.to_string()),
        }
    }
}

impl Acl {
    fn binding(&self) -> Result<AclBinding, HttpError> {
        let pattern = match &self.name {
            None => Ok(Pattern::Any),
            Some(start) if self.is_prefix => Pattern::prefix(start),
            Some(name) => Pattern::exactly(name),
        };
        let pattern = pattern.map_err(HttpError::invalid)?;
        let operation = Operation::ALL
            .into_iter()
            .find(|known| operation_name(*known).eq_ignore_ascii_case(&self.operation));
        let operations = || Operation::ALL.map(operation_name).join(", ");
        Ok(AclBinding {
            who: match self.user.as_str() {
                "*" => Who::Everyone,
                name => Who::User(UserName::new(name).map_err(HttpError::invalid)?),
            },
            resource: match self.resource.as_str() {
                "cluster" => Resource::Cluster,
                "topic" => Resource::Topic(pattern),
                "group" => Resource::Group(pattern),
                "transactional-id" => Resource::TransactionalId(pattern),
                _ => {
                    return Err(HttpError::invalid(
                        "invalid resource: use topic, group, transactional-id or cluster",
                    ));
                }
            },
            operation: operation
                .ok_or_else(|| HttpError::invalid(format!("invalid operation: use {}", operations())))?,
            from: self.from.as_deref().map(client_address).transpose()?,
            effect: match self.effect.as_str() {
                "allow" => Effect::Allow,
                "deny" => Effect::Deny,
                _ => return Err(HttpError::invalid("invalid effect: use allow or deny")),
            },
        })
    }

    /// Like [`Acl::binding`], but refuses an ACL that would match nothing. One that denies would then seem to protect.
    fn new_binding(mut self, access: &Access) -> Result<AclBinding, HttpError> {
        self.user = user_of(&self.user).to_owned();
        if is_subject(&self.user) {
            let user = UserName::new(&self.user).map_err(HttpError::invalid)?;
            if let Some(why) = access.mismatch(&user) {
                return Err(HttpError::invalid(format!("no certificate has the user {user:?}: {why}")));
            }
        } else if self.user != "*" {
            single_user(&self.user)?;
        }
        match &self.name {
            Some(name) if self.resource == "topic" => {
                // A prefix such as `.` is no name, but the start of one.
                let name = if self.is_prefix && name.len() <= 2 { format!("{name}x") } else { name.clone() };
                TopicName::new(name)
                    .map_err(|why| HttpError::invalid(format!("no topic can match this ACL: {why}")))?;
            }
            Some(name) if name.contains(['*', ',']) || name.trim() != name => {
                return Err(HttpError::invalid(
                    "name must be a single resource name, a prefix (with is_prefix), or null for all resources",
                ));
            }
            _ => {}
        }
        self.binding()
    }
}

fn client_address(text: &str) -> Result<IpAddr, HttpError> {
    let address: IpAddr = text.parse().map_err(|_| {
        HttpError::invalid(format!(
            "invalid address '{text:.50}': an ACL applies to a single IP address, such as 10.0.0.7, and not to a \
             network or a host name"
        ))
    })?;
    Ok(address.to_canonical())
}

fn single_user(name: &str) -> Result<UserName, HttpError> {
    if check_user(name).is_err() || is_subject(name) {
        return Err(HttpError::invalid("specify a single user, as NAME or User:NAME"));
    }
    UserName::new(name).map_err(HttpError::invalid)
}

impl Admin {
    /// A broker that is cut off must not take changes from a user who has lost that right meanwhile.
    pub(crate) async fn check_admin(&self, principal: &Principal) -> Result<(), HttpError> {
        self.check_account_change(principal)?;
        self.backend.catch_up(REQUEST_TIMEOUT).await?;
        self.check_account_change(principal)
    }

    /// The principal as a client of the Kafka port, whose rules for credentials apply.
    pub(crate) fn session_of(&self, principal: &Principal) -> Arc<Session> {
        match principal {
            Principal::Client(session) => session.clone(),
            Principal::Node => {
                let nowhere = (Ipv4Addr::UNSPECIFIED, 0).into();
                let session = Session::new(nowhere, nowhere);
                Arc::new(session.with_certificate(Some(Identity::Node), &self.backend.access()))
            }
        }
    }

    async fn set_password(
        &self,
        principal: &Principal,
        user: &UserName,
        password: Option<&str>,
    ) -> Result<Response, HttpError> {
        let session = self.session_of(principal);
        let changed = set_password(&*self.backend, &session, user, password).await;
        if let Err((_, Some(SecurityError::Refused(AccessRefused::Superuser)))) = &changed {
            self.audit().denied_password(session.user(), session.peer, user.as_str());
        }

        changed.map_err(|(why, error)| {
            error.map_or(HttpError::new(StatusCode::CONFLICT, why), HttpError::from)
        })?;
        Ok(json(StatusCode::OK, &json!({"name": user.as_str()})))
    }
}

pub(crate) async fn users(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Cluster)?;
    let access = gateway.backend.access();
    let with_password: BTreeSet<&UserName> = access.credentials().map(|(user, ..)| user).collect();
    let all: BTreeSet<&UserName> = access.superusers().chain(with_password.iter().copied()).collect();
    let users = all.iter().map(|user| {
        json!({"name": user.as_str(), "has_password": with_password.contains(user), "is_superuser": access.is_superuser(user.as_str())})
    });
    let me =
        if let Principal::Client(session) = &principal { session.user().map(UserName::as_str) } else { None };
    Ok(json(
        StatusCode::OK,
        &json!({"users": users.collect::<Value>(), "login_required": gateway.requires_login(), "me": me}),
    ))
}

pub(crate) async fn put_user(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct PutUserBody {
        password: String,
    }
    Query::parse(&uri, &[])?;
    let PutUserBody { password } =
        gateway.receive_json(&principal, request, r#"{"password": "..."}"#).await?;
    gateway.check_admin(&principal).await?;
    if !(1..=MAX_PASSWORD_BYTES).contains(&password.len()) || password.contains(char::is_control) {
        return Err(HttpError::invalid(format!(
            "a password must be 1 to {MAX_PASSWORD_BYTES} bytes long, without control characters"
        )));
    }
    gateway.set_password(&principal, &single_user(user_of(&name))?, Some(&password)).await
}

pub(crate) async fn delete_user(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check_admin(&principal).await?;
    let access = gateway.backend.access();
    let user = access.credentials().map(|(user, ..)| user).find(|user| user.as_str() == name).cloned();
    let user =
        user.ok_or_else(|| HttpError::new(StatusCode::NOT_FOUND, format!("user '{name}' has no password")))?;
    gateway.set_password(&principal, &user, None).await
}

pub(crate) async fn acls(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Cluster)?;
    let acls: Vec<Acl> = gateway.backend.access().rules().map(Acl::from).collect();
    Ok(json(StatusCode::OK, &json!({"acls": acls})))
}

pub(crate) async fn alter_acls(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct AlterAclsBody {
        add: Vec<Acl>,
        remove: Vec<Acl>,
    }
    Query::parse(&uri, &[])?;
    let example = r#"{"add": [{"user": "ann", "effect": "allow", "operation": "read", "resource": "topic", "name": "lines"}]}"#;
    let wanted: AlterAclsBody = gateway.receive_json(&principal, request, example).await?;
    gateway.check_admin(&principal).await?;
    let access = gateway.backend.access();
    let add = wanted.add.into_iter().map(|acl| acl.new_binding(&access)).collect::<Result<Vec<_>, _>>()?;
    let remove = wanted.remove.iter().map(Acl::binding).collect::<Result<Vec<_>, _>>()?;
    if let Principal::Client(session) = &principal
        && let Some(user) = session.user()
        && !add.iter().all(|acl| access.may_add(user, session.peer.ip(), acl))
    {
        gateway.audit().denied_change(Some(user), session.peer, FIRST_CLUSTER_ACL);
        return Err(HttpError::new(StatusCode::FORBIDDEN, FIRST_CLUSTER_ACL));
    }

    let existing = |acls: &[AclBinding]| acls.iter().filter(|acl| access.has_rule(acl)).count();
    if add.len() + remove.len() > 100 {
        return Err(HttpError::invalid("change at most 100 ACLs in one request"));
    }
    let counts = json!({"added": add.len() - existing(&add), "removed": existing(&remove)});
    gateway.backend.change_access(AccessChange::Rules { add, remove }, REQUEST_TIMEOUT).await?;
    Ok(json(StatusCode::OK, &counts))
}
