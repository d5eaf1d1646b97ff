//! The environment variables, behind a function that tests can replace.

use flotilla_ops::input::trim;

/// Reads a variable of the environment.
pub type Variables = fn(&str) -> Option<String>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Environment(pub(super) Variables);

impl Environment {
    /// The value without surrounding white space. An empty variable counts as unset.
    pub(super) fn get(self, name: &str) -> Option<String> {
        let value = (self.0)(name)?;
        Some(trim(&value).to_owned()).filter(|value| !value.is_empty())
    }

    /// The value of the first of these variables that is set.
    pub(super) fn first(self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.get(name))
    }
}
