//! Finds the user that a typed name stands for, for `flotilla acl`, `flotilla quota` and `flotilla user`.
//!
//! `User:ann` and `ann ` stand for `ann`, unless a user with exactly the typed name exists. Such a user stays manageable.

use broker_client::Client;
use flotilla_ops::input::{check_user, user_of};
use manager_metadata::access::{UserName, Who};

use super::failure::Failure;
use super::user::exists;

/// The user without `User:` and surrounding spaces, or everyone for `User:*`.
pub(super) fn normalized(typed: &UserName) -> Result<Who, Failure> {
    match user_of(typed.as_str()) {
        "*" => Ok(Who::Everyone),
        name => UserName::new(name).map(Who::User).map_err(|why| Failure::new(why.to_string())),
    }
}

/// The same, unless a user has exactly the typed name.
pub(super) fn resolve(typed: &UserName, client: &Client) -> Result<Who, Failure> {
    if user_of(typed.as_str()) != typed.as_str() && exists(typed, client)? {
        return Ok(Who::User(typed.clone()));
    }
    normalized(typed)
}

/// Like [`resolve`], for a new ACL or quota. Refuses a name that looks like a list or a pattern, unless such a user exists.
pub(super) fn resolve_checked(typed: &UserName, client: &Client) -> Result<Who, Failure> {
    let who = resolve(typed, client)?;
    if let Who::User(user) = &who
        && let Err(ambiguous) = check_user(user.as_str())
        && !exists(user, client)?
    {
        return Err(ambiguous.into());
    }
    Ok(who)
}
