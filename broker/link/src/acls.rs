//! Adds the ACLs of the source. It removes none, because it cannot tell them from those that were made here.

use std::collections::BTreeSet;

use broker_bucket::state::Acl;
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

pub(crate) fn is_supported(acl: &Acl) -> bool {
    RESOURCE_TYPES.contains(&acl.resource_type)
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

impl Link {
    /// Returns what has failed. It does nothing unless the link copies ACLs.
    pub(crate) async fn copy_acls(&self) -> Vec<String> {
        if !self.copies_acls {
            return Vec::new();
        }
        self.add_acls().await.unwrap_or_else(|error| vec![format!("cannot copy the ACLs: {error}")])
    }

    async fn add_acls(&self) -> Result<Vec<String>, Error> {
        let source = read(&self.source).await.map_err(Error::Source)?;
        add(&self.here, &source).await.map_err(Error::Here)
    }
}

/// Adds those of these ACLs that a cluster lacks. Returns what has failed.
pub(crate) async fn add(here: &Client, wanted: &BTreeSet<Acl>) -> Result<Vec<String>, broker_client::Error> {
    let (present, mut failures) = (read(here).await?, Vec::new());
    let missing: Vec<&Acl> = wanted.difference(&present).filter(|acl| is_supported(acl)).collect();
    for part in missing.chunks(ACLS_AT_ONCE) {
        let request =
            CreateAclsRequest::default().with_creations(part.iter().copied().map(creation).collect());
        for (acl, result) in part.iter().zip(here.call_any(&request).await?.results) {
            if let Err(error) =
                broker_client::Error::check(result.error_code, result.error_message.as_deref())
            {
                failures.push(format!(
                    "cannot add an ACL of {} for '{}': {error}",
                    acl.principal, acl.resource_name
                ));
            }
        }
    }
    Ok(failures)
}
