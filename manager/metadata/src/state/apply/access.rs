//! Users, the rules for them, and quotas.

use std::sync::Arc;

use raft_core::LogIndex;

use crate::state::access::{Access, AccessChange, MAX_KEYS_PER_USER, QuotaChange, UserName};
use crate::state::entries::Entries;
use crate::state::level::FeatureLevel;
use crate::state::metadata::Metadata;
use crate::state::refused::AccessRefused;

impl Metadata {
    /// Whether the cluster has never had a broker, and so no client, and no one has decided on its access control.
    pub fn is_new(&self) -> bool {
        self.brokers.is_empty() && self.retired.is_empty() && !self.access.is_on && !self.access.is_chosen
    }

    pub(super) fn change_access(&mut self, at: LogIndex, change: AccessChange) -> Result<(), AccessRefused> {
        if change == AccessChange::CloseNewCluster && !self.is_new() {
            return Ok(());
        }

        let (before, mut next) = (&self.access, Access::clone(&self.access));
        let has_changed = next.change(change, self.level)?;
        if !self.has_room(Entries::Users, before.user_count(), next.user_count()) {
            return Err(AccessRefused::TooManyUsers);
        }
        if !self.has_room(Entries::Acls, before.rules.len(), next.rules.len())
            || !self.has_room(Entries::Acls, before.copies.len(), next.copies.len())
        {
            return Err(AccessRefused::TooManyRules);
        }
        if !self.has_room(Entries::Quotas, before.quotas.size(), next.quotas.size()) {
            return Err(AccessRefused::TooManyQuotas);
        }
        // The operator of a cluster that has started closed works with the admin token, and needs no superuser.
        let needs_superuser = !next.is_chosen || !before.superusers.is_empty();
        if next.is_on && next.superusers.is_empty() && needs_superuser {
            return Err(AccessRefused::NoSuperuser);
        }
        if has_changed {
            self.access = Arc::new(next);
            self.changed_at = at;
        }
        Ok(())
    }
}

impl Access {
    /// Returns whether anything is different afterwards. It compares only what the change names.
    fn change(&mut self, change: AccessChange, level: FeatureLevel) -> Result<bool, AccessRefused> {
        let before = self.clone();
        Ok(match change {
            AccessChange::Password { mechanism, credential: Some(credential), .. }
                if credential.check(mechanism).is_err() || credential.level() > level =>
            {
                return Err(AccessRefused::BadCredential);
            }
            AccessChange::Password { user, mechanism, credential: Some(credential) } => {
                let is_new = before.credential(&user, mechanism) != Some(&credential);
                self.credentials.insert_mut((user, mechanism), credential);
                is_new
            }
            AccessChange::Password { user, mechanism, credential: None } => {
                if !self.credentials.remove_mut(&(user.clone(), mechanism)) {
                    return Err(AccessRefused::NoCredential { user, mechanism });
                }
                if !self.has_password(&user) {
                    self.keys.ids_of(&user).into_iter().for_each(|id| self.keys.remove(id));
                }
                true
            }
            AccessChange::OrdinaryPassword { user, .. } if self.superusers.contains(&user) => {
                return Err(AccessRefused::Superuser);
            }
            AccessChange::OrdinaryPassword { user, mechanism, credential } => {
                self.change(AccessChange::Password { user, mechanism, credential }, level)?
            }
            AccessChange::Superuser { user, is_superuser: true } => {
                self.superusers.insert_mut(user);
                self.superusers.size() != before.superusers.size()
            }
            AccessChange::Superuser { user, is_superuser: false } => self.superusers.remove_mut(&user),
            AccessChange::Rules { add, remove } => {
                remove.iter().for_each(|rule| self.rules.remove(rule));
                add.iter().for_each(|rule| self.rules.insert(rule.clone()));
                for rule in &remove {
                    if !self.has_rule(rule) {
                        self.copies.remove(rule);
                    }
                }
                add.iter().chain(&remove).any(|rule| self.has_rule(rule) != before.has_rule(rule))
            }
            AccessChange::CopyRules { source, add } => {
                for rule in add {
                    self.rules.insert(rule.clone());
                    self.copies.insert(rule, source.clone());
                }
                self.copies.len() != before.copies.len()
            }
            AccessChange::Required(is_on) => {
                self.is_on = is_on;
                self.is_chosen |= !is_on && level >= FeatureLevel::CLOSED_START;
                self.is_on != before.is_on || self.is_chosen != before.is_chosen
            }
            AccessChange::CloseNewCluster => {
                self.is_on = true;
                self.is_chosen = true;
                true
            }
            AccessChange::Quotas(changes) => {
                let mut named = Vec::new();
                for QuotaChange { entity, kind, rate } in changes {
                    let key = (entity, kind);
                    match rate {
                        Some(rate) => self.quotas.insert_mut(key.clone(), rate),
                        None => drop(self.quotas.remove_mut(&key)),
                    }
                    named.push(key);
                }
                named.iter().any(|key| self.quotas.get(key) != before.quotas.get(key))
            }
            AccessChange::AddKey { key, .. } if self.keys.get(key.id) == Some(&key) => false,
            AccessChange::AddKey { key, is_by_superuser } => {
                self.check_key_owner(&key.user, is_by_superuser)?;
                if self.keys.get(key.id).is_some() {
                    return Err(AccessRefused::KeyExists);
                }
                if self.keys.ids_of(&key.user).len() >= MAX_KEYS_PER_USER {
                    return Err(AccessRefused::TooManyKeys { user: key.user });
                }

                self.keys.insert(key);
                true
            }
            AccessChange::RemoveKey { id, is_by_superuser } => {
                let key = before.keys.get(id).ok_or(AccessRefused::NoKey { id })?;
                self.check_key_owner(&key.user, is_by_superuser)?;

                self.keys.remove(id);
                true
            }
        })
    }

    fn check_key_owner(&self, user: &UserName, is_by_superuser: bool) -> Result<(), AccessRefused> {
        if self.superusers.contains(user) && !is_by_superuser {
            return Err(AccessRefused::SuperuserKey);
        }
        if !self.has_password(user) {
            return Err(AccessRefused::NoUser { user: user.clone() });
        }
        Ok(())
    }
}
