//! Users, the rules for them, and quotas.

use std::sync::Arc;

use raft_core::LogIndex;

use crate::state::access::{Access, AccessChange, MAX_QUOTAS, MAX_RULES, MAX_USERS, QuotaChange};
use crate::state::metadata::Metadata;
use crate::state::refused::AccessRefused;

impl Metadata {
    pub(super) fn change_access(&mut self, at: LogIndex, change: AccessChange) -> Result<(), AccessRefused> {
        let mut next = Access::clone(&self.access);
        next.change(change)?;
        if next.user_count() > MAX_USERS {
            return Err(AccessRefused::TooManyUsers);
        }
        if next.rules.len() > MAX_RULES {
            return Err(AccessRefused::TooManyRules);
        }
        if next.quotas.len() > MAX_QUOTAS {
            return Err(AccessRefused::TooManyQuotas);
        }
        if next.is_on && next.superusers.is_empty() {
            return Err(AccessRefused::NoSuperuser);
        }
        if next != *self.access {
            self.access = Arc::new(next);
            self.changed_at = at;
        }
        Ok(())
    }
}

impl Access {
    fn change(&mut self, change: AccessChange) -> Result<(), AccessRefused> {
        match change {
            AccessChange::Password { mechanism, credential: Some(credential), .. }
                if credential.check(mechanism).is_err() =>
            {
                return Err(AccessRefused::BadCredential);
            }
            AccessChange::Password { user, mechanism, credential: Some(credential) } => {
                self.credentials.insert((user, mechanism), credential);
            }
            AccessChange::Password { user, mechanism, credential: None } => {
                if self.credentials.remove(&(user.clone(), mechanism)).is_none() {
                    return Err(AccessRefused::NoCredential { user, mechanism });
                }
            }
            AccessChange::OrdinaryPassword { user, .. } if self.superusers.contains(&user) => {
                return Err(AccessRefused::Superuser);
            }
            AccessChange::OrdinaryPassword { user, mechanism, credential } => {
                self.change(AccessChange::Password { user, mechanism, credential })?;
            }
            AccessChange::Superuser { user, is_superuser: true } => drop(self.superusers.insert(user)),
            AccessChange::Superuser { user, is_superuser: false } => drop(self.superusers.remove(&user)),
            AccessChange::Rules { add, remove } => {
                for rule in &remove {
                    self.rules.remove(rule);
                }
                self.rules.extend(add);
            }
            AccessChange::Required(is_on) => self.is_on = is_on,
            AccessChange::Quotas(changes) => {
                for QuotaChange { entity, kind, rate } in changes {
                    match rate {
                        Some(rate) => self.quotas.insert((entity, kind), rate),
                        None => self.quotas.remove(&(entity, kind)),
                    };
                }
            }
        }
        Ok(())
    }
}
