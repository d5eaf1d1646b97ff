//! Lists and adds ACLs.

use broker_core::protocol::acl::{ANY, Acl};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{CreateAclsRequest, DescribeAclsRequest};

use super::{Outcomes, omitted};
use crate::api::text;
use crate::client::Client;
use crate::error::Error;

impl Client {
    /// The ACLs of one principal, or all ACLs.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn describe_acls(&self, principal: Option<&str>) -> Result<Vec<Acl>, Error> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(principal.map(text))
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.call_any(&request).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;

        let mut acls = Vec::new();
        for resource in &response.resources {
            acls.extend(resource.acls.iter().map(|acl| Acl {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.to_string(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
                permission_type: acl.permission_type,
            }));
        }
        Ok(acls)
    }

    /// Adds several ACLs with one request.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Outcomes<()>, Error> {
        let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
        let mut results = self.call_any(&request).await?.results.into_iter();

        let outcome = |acl: &Acl| {
            let result = results.next().ok_or_else(|| omitted(&acl.resource_name))?;
            Error::check(result.error_code, result.error_message.as_deref())
        };
        Ok(acls.iter().map(outcome).collect())
    }
}

fn creation(acl: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_resource_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}
