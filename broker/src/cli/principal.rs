//! Finds the user that a typed name stands for, for `flotilla acl`, `flotilla quota` and `flotilla user`.
//!
//! `User:ann` and `ann ` stand for `ann`, unless a user with exactly the typed name exists. Such a user stays manageable.

use flotilla_ops::input::{check_user, user_of};
use flotilla_ops::note;
use manager_metadata::access::{UserName, Who, is_subject};

use super::accounts::Accounts;
use super::failure::Failure;

/// The user without `User:` and surrounding spaces, or everyone for `User:*`.
pub(super) fn normalized(typed: &UserName) -> Result<Who, Failure> {
    match user_of(typed.as_str()) {
        "*" => Ok(Who::Everyone),
        name => UserName::new(name).map(Who::User).map_err(|why| Failure::new(why.to_string())),
    }
}

/// The same, unless a user has exactly the typed name.
pub(super) fn resolve(typed: &UserName, accounts: &dyn Accounts) -> Result<Who, Failure> {
    if user_of(typed.as_str()) != typed.as_str() && accounts.has_user(typed)? {
        return Ok(Who::User(typed.clone()));
    }
    normalized(typed)
}

/// Like [`resolve`], for a new ACL or quota. Unless such a user exists, refuses a name that looks like a list or a
/// pattern, and a subject that no certificate has as its user.
pub(super) fn resolve_checked(typed: &UserName, accounts: &dyn Accounts) -> Result<Who, Failure> {
    let who = resolve(typed, accounts)?;
    let Who::User(user) = &who else { return Ok(who) };

    if is_subject(user.as_str()) {
        let unmatched =
            accounts.unmatched("cannot check the subject against the mapping rules", &[user.as_str()])?;
        if let Some(why) = unmatched.into_values().next() {
            return Err(Failure::new(format!("no certificate has the user {user:?}: {why}"))
                .hint("if this is really the name, add --literal"));
        }
    } else if let Err(ambiguous) = check_user(user.as_str())
        && !accounts.has_user(user)?
    {
        return Err(ambiguous.into());
    }
    Ok(who)
}

/// Warns of the subjects among `users` that no certificate has as its user. `what` is stored for these users.
pub(super) fn warn_of_unmatched<'a>(
    what: &str,
    users: impl IntoIterator<Item = &'a str>,
    accounts: &dyn Accounts,
) {
    let check = format!("cannot check whether the {what} for certificate subjects have an effect");
    match accounts.unmatched(&check, &Vec::from_iter(users)) {
        Ok(unmatched) => {
            for (user, why) in unmatched {
                note!("Warning: the {what} for {user:?} have no effect, because {why}");
            }
        }
        Err(why) => note!("Warning: {why}"),
    }
}
