//! Credentials for users that do not exist.
//!
//! The first answer of SCRAM contains the user's salt. If only some names had one, or if one name had another salt at
//! each attempt or each broker, a stranger could find out who exists. So the salt of a decoy depends on the name and on
//! the cluster's id, and nothing else. Strangers don't know that id: a client gets it once it has logged in.

use ring::hmac;

use super::scram::{DEFAULT_ITERATIONS, salt};
use crate::state::access::{Access, Mechanism, ScramCredential, UserName};

/// Finds what a user is checked with, also for users that do not exist.
pub struct Decoys(hmac::Key);

impl Decoys {
    /// The decoys of a cluster: the same on every broker.
    pub fn new(cluster_id: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, cluster_id.as_bytes()))
    }

    /// What a user's proof is checked with. No key fits a decoy.
    pub fn credential(&self, access: &Access, user: &UserName, mechanism: Mechanism) -> ScramCredential {
        // Both are always computed, so that both cases take the same time.
        let decoy = self.decoy(user, mechanism);
        access.credential(user, mechanism).cloned().unwrap_or(decoy)
    }

    /// What a user's password is checked with, and how.
    pub fn any_credential(&self, access: &Access, user: &UserName) -> (Mechanism, ScramCredential) {
        let known =
            Mechanism::ALL.into_iter().find(|mechanism| access.credential(user, *mechanism).is_some());
        let mechanism = known.unwrap_or(Mechanism::ScramSha256);
        (mechanism, self.credential(access, user, mechanism))
    }

    fn decoy(&self, user: &UserName, mechanism: Mechanism) -> ScramCredential {
        let part = |what: &str| {
            let name = format!("{what}\0{}\0{user}", mechanism.name());
            hmac::sign(&self.0, name.as_bytes()).as_ref().to_vec()
        };
        let key = |what| part(what)[..mechanism.key_bytes()].to_vec();
        let mut random = [0; 17];
        random.copy_from_slice(&part("salt")[..17]);
        ScramCredential::new(mechanism, salt(random), DEFAULT_ITERATIONS.get(), key("stored"), key("server"))
            .expect("130 bits make a long salt, and the keys have the length of the mechanism")
    }
}
