//! Adds the ACLs of the source. It removes none, because it cannot tell them from those that were made here.

use std::collections::BTreeSet;

use broker_client::{Client, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{CreateAclsRequest, DescribeAclsRequest};

use crate::link::{Error, Link};

/// The value of a filter that matches everything.
const ANY: i8 = 1;
/// Kafka's resource types from topics to transactional ids. Flotilla has none for delegation tokens and users.
const RESOURCE_TYPES: std::ops::RangeInclusive<i8> = 2..=5;
/// How many ACLs one request adds.
const ACLS_AT_ONCE: usize = 1_000;

/// An ACL, with the numbers of Kafka's protocol.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acl {
    resource_type: i8,
    resource: String,
    pattern_type: i8,
    principal: String,
    host: String,
    operation: i8,
    permission: i8,
}

impl Acl {
    pub(crate) fn is_supported(&self) -> bool {
        RESOURCE_TYPES.contains(&self.resource_type)
    }

    fn creation(&self) -> AclCreation {
        AclCreation::default()
            .with_resource_type(self.resource_type)
            .with_resource_name(text(&self.resource))
            .with_resource_pattern_type(self.pattern_type)
            .with_principal(text(&self.principal))
            .with_host(text(&self.host))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }
}

pub(crate) async fn read(client: &Client) -> Result<BTreeSet<Acl>, broker_client::Error> {
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let (response, mut acls) = (client.call_any(&all).await?, BTreeSet::new());
    broker_client::Error::check(response.error_code, response.error_message.as_deref())?;
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| Acl {
            resource_type: resource.resource_type,
            resource: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission: acl.permission_type,
        }));
    }
    Ok(acls)
}

impl Link {
    /// Returns what has failed. It does nothing unless the link copies ACLs.
    pub(crate) async fn copy_acls(&self) -> Vec<String> {
        if !self.copies_acls {
            return Vec::new();
        }
        self.add_acls().await.unwrap_or_else(|error| vec![format!("cannot copy the ACLs: {error}")])
    }

    async fn add_acls(&self) -> Result<Vec<String>, Error> {
        let (source, here) =
            (read(&self.source).await.map_err(Error::Source)?, read(&self.here).await.map_err(Error::Here)?);
        let missing: Vec<&Acl> = source.difference(&here).filter(|acl| acl.is_supported()).collect();
        let mut failures = Vec::new();
        for part in missing.chunks(ACLS_AT_ONCE) {
            let request =
                CreateAclsRequest::default().with_creations(part.iter().map(|acl| acl.creation()).collect());
            for (acl, result) in
                part.iter().zip(self.here.call_any(&request).await.map_err(Error::Here)?.results)
            {
                if let Err(error) =
                    broker_client::Error::check(result.error_code, result.error_message.as_deref())
                {
                    failures.push(format!(
                        "cannot add an ACL of {} for '{}': {error}",
                        acl.principal, acl.resource
                    ));
                }
            }
        }
        Ok(failures)
    }
}
