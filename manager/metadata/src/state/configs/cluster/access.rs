//! The cluster configs of access control. They need feature level 13.
//! [`Access`](crate::access::Access) has their values.

use crate::state::configs::table::{config, long};
use crate::state::configs::{ConfigDef, Syntax};

pub(super) const CONFIGS: &[ConfigDef] = &[ALLOW_EVERYONE, MAX_REAUTH_MS, PRINCIPAL_MAPPING_RULES];

/// `allow.everyone.if.no.acl.found`
pub const ALLOW_EVERYONE: ConfigDef = config(
    "allow.everyone.if.no.acl.found",
    None,
    Syntax::Boolean,
    "Whether every user may use a resource that no ACL matches. The managers' admin API always requires an ACL.",
);

/// `connections.max.reauth.ms`
pub const MAX_REAUTH_MS: ConfigDef = config(
    "connections.max.reauth.ms",
    None,
    long(0, 0),
    "How long a new SASL login lasts before the client must log in again on its connection. 0 means no limit.",
);

/// `ssl.principal.mapping.rules`
pub const PRINCIPAL_MAPPING_RULES: ConfigDef = config(
    "ssl.principal.mapping.rules",
    None,
    Syntax::PrincipalRules,
    "Maps the subject of a client certificate to a user. `DEFAULT` uses the whole subject, as Kafka does. Without \
     rules, the user is the common name.",
);
