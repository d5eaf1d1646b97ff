//! One setting of a listener, written as `NAME.KEY=VALUE`.

use std::fmt;
use std::str::FromStr;

use flotilla_ops::input::trim;

/// The settings of a listener.
const LISTENER_KEYS: [&str; 7] = ["address", "advertise", "tls", "cert", "key", "client-ca", "login"];
const MAX_NAME_BYTES: usize = 63;

/// The value of `--listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSetting {
    /// The name of the listener, in lower case and with dashes.
    pub name: String,
    /// The name of the setting, such as `address`.
    pub key: &'static str,
    /// The value, unchecked.
    pub value: String,
}

impl ListenerSetting {
    /// Reads `NAME.KEY`. Letter case does not matter, and `.`, `_` and `-` mean the same, so that a variable can name
    /// the same setting as a key of the config file.
    ///
    /// # Errors
    /// If the key is unknown, or the name is invalid.
    pub fn new(name_and_key: &str, value: &str) -> Result<Self, String> {
        let text = trim(name_and_key).to_ascii_lowercase().replace(['.', '_'], "-");
        let found =
            LISTENER_KEYS.into_iter().find_map(|key| Some((text.strip_suffix(key)?.strip_suffix('-')?, key)));
        let (name, key) = found.ok_or_else(|| {
            format!("use NAME.KEY=VALUE, with one of the keys {}", LISTENER_KEYS.join(", "))
        })?;

        let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_valid || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(format!(
                "the name of a listener must be 1 to {MAX_NAME_BYTES} letters, digits and dashes"
            ));
        }
        Ok(Self { name: name.to_owned(), key, value: trim(value).to_owned() })
    }

    /// Whether the value is the path of a file.
    pub fn is_file(&self) -> bool {
        matches!(self.key, "cert" | "key" | "client-ca")
    }

    /// The key in the config file.
    pub fn full_key(&self) -> String {
        format!("listener.{}.{}", self.name, self.key)
    }
}

impl FromStr for ListenerSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name_and_key, value) = text.split_once('=').ok_or("use NAME.KEY=VALUE")?;
        Self::new(name_and_key, value)
    }
}

impl fmt::Display for ListenerSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}={}", self.name, self.key, self.value)
    }
}
