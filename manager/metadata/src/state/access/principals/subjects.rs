//! Finds the user names that have the form of a certificate's subject, although no certificate can get that name.

use super::PrincipalRules;

/// The attributes that RFC 2253 writes by name. It writes all others by number.
const NAMED: [&str; 9] = ["C", "CN", "DC", "L", "O", "OU", "ST", "STREET", "UID"];
/// Other names that people copy from the output of `openssl` and `keytool`.
const UNNAMED: [&str; 7] = ["E", "EMAILADDRESS", "GIVENNAME", "SERIALNUMBER", "SN", "SURNAME", "TITLE"];

/// Why no certificate gets a subject as its user name. The text ends with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// There are no rules.
    #[error(
        "the user of a certificate is only its common name. To use the whole subject, as Kafka does: flotilla cluster \
         config set ssl.principal.mapping.rules=DEFAULT"
    )]
    CommonName,
    /// A rule shortens the subject.
    #[error(
        "ssl.principal.mapping.rules maps this subject to the user {0:?}. Use that name, or change the rules"
    )]
    MappedTo(String),
    /// No rule matches the subject.
    #[error(
        "no rule of ssl.principal.mapping.rules matches this subject. Append the rule DEFAULT to that cluster config"
    )]
    NoRule,
    /// The subject is not spelled as the broker spells subjects.
    #[error(
        "a subject has the form of RFC 2253, as in CN=ann,OU=lab,O=example: without spaces around commas and equals \
         signs, and with an attribute such as the email address as NUMBER=#HEX"
    )]
    Spelling,
}

/// Whether a user name begins like a subject, as `CN=ann` does.
pub fn is_subject(name: &str) -> bool {
    let Some((key, _)) = name.split_once('=') else { return false };
    let key = key.trim().trim_start_matches('/');

    is_number(key) || NAMED.iter().chain(&UNNAMED).any(|known| known.eq_ignore_ascii_case(key))
}

fn is_number(key: &str) -> bool {
    key.contains('.') && key.split('.').all(|part| part.parse::<u64>().is_ok())
}

/// Whether the broker would spell a subject like this.
fn is_canonical(name: &str) -> bool {
    // Escaped characters are a part of a value.
    let mut characters = name.chars();
    let masked = std::iter::from_fn(|| match characters.next()? {
        '\\' => Some(characters.next().map_or('\\', |_| '_')),
        other => Some(other),
    });

    masked.collect::<String>().split([',', '+']).all(|attribute| {
        let Some((key, value)) = attribute.split_once('=') else { return false };
        let is_text = NAMED.contains(&key) && value.trim_matches(' ') == value && !value.contains(['=', '"']);
        is_text || is_number(key) && value.starts_with('#')
    })
}

impl PrincipalRules {
    /// Why no certificate can get this user name. `None` if one may, or if the name is no subject.
    pub fn mismatch(&self, name: &str) -> Option<Mismatch> {
        if !is_subject(name) || self.rules.iter().any(|rule| rule.may_produce(name)) {
            return None;
        }

        match self.first_match(name) {
            _ if self.is_common_name() => Some(Mismatch::CommonName),
            Some(mapped) if mapped == name => None,
            Some(mapped) => Some(Mismatch::MappedTo(mapped)),
            None if !is_canonical(name) => Some(Mismatch::Spelling),
            None => (!self.has_default).then_some(Mismatch::NoRule),
        }
    }
}
