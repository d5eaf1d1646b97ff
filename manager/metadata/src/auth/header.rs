//! The value of HTTP's `Authorization` header.

/// The credentials in the value of an `Authorization` header, if the value has this scheme. The letter case of a scheme
/// does not matter, and several spaces may follow the scheme (RFC 9110, sections 11.1 and 11.4).
pub fn credentials_of<'a>(value: &'a str, scheme: &str) -> Option<&'a str> {
    let (sent, credentials) = value.split_once(' ')?;
    sent.eq_ignore_ascii_case(scheme).then(|| credentials.trim_start_matches(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheme_matches_in_any_letter_case_and_the_credentials_keep_theirs() {
        for value in ["Bearer aB", "bearer aB", "BEARER   aB"] {
            assert_eq!(credentials_of(value, "Bearer"), Some("aB"), "{value}");
        }
        for value in ["", "Bearer", "BeareraB", "Bearers aB", "Basic aB"] {
            assert_eq!(credentials_of(value, "Bearer"), None, "{value}");
        }
    }
}
