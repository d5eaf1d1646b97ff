//! Authorization: checks the principal of a connection against the ACLs.
//!
//! Each API lists the rights that it asks for in [`Api::needs`], and asks for them through [`Authorizer`], which denies any
//! other. So an API cannot be added without a decision about its rights.

use std::sync::Arc;

use broker_core::service::Denied;
use manager_metadata::access::{Access, AclBinding, Operation, Resource, UserName};
use manager_metadata::auth::Audit;
use manager_metadata::configs::Author;
use manager_metadata::groups::GroupSettings;

use crate::acl;
use crate::need::Need;
use crate::session::Session;
use crate::wire::Api;

/// The operations that Kafka reports for each kind of resource (KIP-430).
const TOPIC_OPERATIONS: &[Operation] = {
    use Operation::*;
    &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
};
const GROUP_OPERATIONS: &[Operation] = {
    use Operation::*;
    &[Read, Delete, Describe, DescribeConfigs, AlterConfigs]
};
const CLUSTER_OPERATIONS: &[Operation] = {
    use Operation::*;
    &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
};

/// What a client may do with one request. The rules are those of the moment when the request was taken.
#[derive(Debug)]
pub(crate) struct Authorizer<'a> {
    /// `None` if everyone may do everything.
    access: Option<Arc<Access>>,
    api: &'static Api,
    session: &'a Session,
    audit: &'a Audit,
}

impl<'a> Authorizer<'a> {
    pub(crate) fn new(
        access: Arc<Access>,
        api: &'static Api,
        session: &'a Session,
        audit: &'a Audit,
    ) -> Self {
        Self {
            access: Some(access).filter(|access| access.restricts() && !session.is_node()),
            api,
            session,
            audit,
        }
    }

    /// Who the client is, for the record of a change.
    pub(crate) fn author(&self) -> Author {
        self.session.author()
    }

    /// Whether everyone may do everything.
    pub(crate) fn are_unlimited(&self) -> bool {
        self.access.is_none()
    }

    /// Whether the client may do this. Leaves no trace, so it suits lists that show only what the client may see.
    pub(crate) fn may(&self, operation: Operation, resource: Resource<&str>) -> bool {
        self.are_unlimited()
            || self.api.needs.contains(&Need::of(operation, &resource))
                && self.acls_allow(operation, &resource)
    }

    /// The operations that the client may perform on a topic, as the bit field of Kafka's responses.
    pub(crate) fn authorized_on_topic(&self, name: &str) -> i32 {
        self.authorized(TOPIC_OPERATIONS, &Resource::Topic(name))
    }

    /// The operations that the client may perform on a group, as the bit field of Kafka's responses.
    pub(crate) fn authorized_on_group(&self, name: &str) -> i32 {
        self.authorized(GROUP_OPERATIONS, &Resource::Group(name))
    }

    /// The operations that the client may perform on the cluster, as the bit field of Kafka's responses. As in Kafka, a
    /// client that may not describe the cluster sees none.
    pub(crate) fn authorized_on_cluster(&self) -> i32 {
        if !self.acls_allow(Operation::Describe, &Resource::Cluster) {
            return 0;
        }
        self.authorized(CLUSTER_OPERATIONS, &Resource::Cluster)
    }

    fn authorized(&self, operations: &[Operation], resource: &Resource<&str>) -> i32 {
        let allowed = operations.iter().filter(|operation| self.acls_allow(**operation, resource));
        allowed.fold(0, |bits, operation| bits | 1 << acl::number(*operation))
    }

    /// What the ACLs say, whichever API asks.
    fn acls_allow(&self, operation: Operation, resource: &Resource<&str>) -> bool {
        let Some(access) = &self.access else { return true };
        access.permits(self.session.user_for_acls(), self.session.peer.ip(), operation, resource)
    }

    /// The ACLs with the user that they apply to. `None` if everyone may do everything, or the client must log in
    /// first.
    fn acls(&self) -> Option<(&Access, &UserName)> {
        let access = self.access.as_deref()?;
        let anonymous = || (!access.is_on()).then(UserName::anonymous);
        Some((access, self.session.user_for_acls().or_else(anonymous)?))
    }

    /// Checks `operation` on the cluster, for which `substitute` is enough unless an ACL denies `operation` itself.
    ///
    /// # Errors
    /// [`Denied::Cluster`]. The audit log has a line about it.
    pub(crate) fn cluster_or(&self, operation: Operation, substitute: Operation) -> Result<(), Denied> {
        let is_denied = self.acls().is_some_and(|(access, user)| {
            access.denies(user, self.session.peer.ip(), operation, &Resource::Cluster)
        });
        if !is_denied && self.may(substitute, Resource::Cluster) { Ok(()) } else { self.cluster(operation) }
    }

    /// Whether the client may add this ACL, provided that it may change ACLs: see [`Access::may_add`].
    pub(crate) fn may_add(&self, acl: &AclBinding) -> bool {
        self.are_unlimited()
            || self.acls().is_some_and(|(access, user)| access.may_add(user, self.session.peer.ip(), acl))
    }

    /// Whether the client needs Read on a group's topics to set these configs: see [`Access::needs_read_to_set`].
    pub(crate) fn needs_read_to_set(
        &self,
        group: &str,
        known: &GroupSettings,
        values: &[(&str, &str)],
    ) -> bool {
        self.acls().is_some_and(|(access, user)| {
            access.needs_read_to_set(user, self.session.peer.ip(), group, known, values.iter().copied())
        })
    }

    /// Writes a line to the audit log about a refused change that only a superuser may make.
    pub(crate) fn audit_change(&self, why: &'static str) {
        self.audit.denied_change(self.session.user_for_acls(), self.session.peer, why);
    }

    /// Checks a right for the cluster.
    ///
    /// # Errors
    /// [`Denied::Cluster`]. The audit log has a line about it.
    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), Denied> {
        self.check(operation, Resource::Cluster, Denied::Cluster)
    }

    /// Checks a right for a topic.
    ///
    /// # Errors
    /// [`Denied::Topic`]. The audit log has a line about it.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), Denied> {
        self.check(operation, Resource::Topic(name), Denied::Topic)
    }

    /// Checks a right for a group.
    ///
    /// # Errors
    /// [`Denied::Group`]. The audit log has a line about it.
    pub(crate) fn group(&self, operation: Operation, name: &str) -> Result<(), Denied> {
        self.check(operation, Resource::Group(name), Denied::Group)
    }

    /// Checks a right for a transactional id.
    ///
    /// # Errors
    /// [`Denied::TransactionalId`]. The audit log has a line about it.
    pub(crate) fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), Denied> {
        self.check(operation, Resource::TransactionalId(id), Denied::TransactionalId)
    }

    /// Checks whether the client may create this topic: who may create topics in the cluster, may create any.
    ///
    /// # Errors
    /// [`Denied::Topic`]. The audit log has a line about it.
    pub(crate) fn create_topic(&self, name: &str) -> Result<(), Denied> {
        if self.may(Operation::Create, Resource::Cluster) {
            return Ok(());
        }
        self.topic(Operation::Create, name)
    }

    /// Checks whether the client may have an idempotent producer. Who may write to any topic may (KIP-679).
    ///
    /// # Errors
    /// [`Denied::Cluster`]. The audit log has a line about it.
    pub(crate) fn idempotent_producer(&self) -> Result<(), Denied> {
        let writes = self.acls().is_some_and(|(access, user)| {
            !access.is_on() || access.allows_any(user, self.session.peer.ip(), Operation::Write)
        });
        if writes { Ok(()) } else { self.cluster(Operation::IdempotentWrite) }
    }

    fn check(&self, operation: Operation, resource: Resource<&str>, denied: Denied) -> Result<(), Denied> {
        if self.may(operation, resource.clone()) {
            return Ok(());
        }
        self.audit.denied(self.session.user_for_acls(), self.session.peer, operation, &resource);
        Err(denied)
    }
}
