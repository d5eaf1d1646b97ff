//! Normalizes what people type or save, for the commands of `manager` and `broker`.
//!
//! Nothing here applies to stored names or to requests of Kafka clients, which are always taken as they are.

use raft_net::{AddressError, HostPort};

/// The byte order mark (BOM), which Windows tools put at the start of text files.
const BOM: char = '\u{feff}';

/// The bytes are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8")]
pub struct EncodingError;

/// Whether the bytes start with the BOM of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Decodes UTF-8, or UTF-16 that starts with a BOM. The result has no BOM.
///
/// # Errors
/// See [`EncodingError`].
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = if is_utf16(bytes) {
        let (units, []) = bytes.as_chunks::<2>() else { return Err(EncodingError) };
        let unit = if bytes[0] == 0xff { u16::from_le_bytes } else { u16::from_be_bytes };
        char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>().ok()
    } else {
        String::from_utf8(bytes.to_vec()).ok()
    };
    // NUL characters are a sign of UTF-32, or of UTF-16 without a BOM.
    let text = text.filter(|text| !text.contains('\0')).ok_or(EncodingError)?;
    Ok(text.trim_start_matches(BOM).to_owned())
}

/// Removes surrounding white space, and a BOM that came along from a file.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == BOM)
}

/// The user that a principal names: `ann` for `User:ann` and for ` ann `.
pub fn user_of(principal: &str) -> &str {
    let principal = trim(principal);
    match principal.split_once(':') {
        Some((kind, name)) if trim(kind).eq_ignore_ascii_case("User") => trim(name),
        _ => principal,
    }
}

/// A name is valid, but was probably meant as something else, so an ACL or a quota for it would match nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{name}' {problem}. If this is really the name, add --literal")]
pub struct AmbiguousName {
    name: String,
    problem: &'static str,
}

/// Checks that a name is neither a list nor a pattern.
///
/// # Errors
/// See [`AmbiguousName`].
pub fn check_single(name: &str) -> Result<(), AmbiguousName> {
    let problem = if name.contains(',') {
        "looks like a list, but would count as one name: give each name separately"
    } else if name.contains(['*', '?']) {
        "looks like a pattern, but '*' and '?' would match only themselves there"
    } else {
        return Ok(());
    };
    Err(AmbiguousName { name: name.to_owned(), problem })
}

/// Checks that the result of [`user_of`] names one user.
///
/// # Errors
/// See [`AmbiguousName`].
pub fn check_user(name: &str) -> Result<(), AmbiguousName> {
    let lower = name.to_ascii_lowercase();
    let problem = if lower.starts_with("cn=") {
        "looks like the subject of a certificate, whose user is only the common name: use ann for CN=ann"
    } else if ["user:", "group:", "role:", "redpandarole:"].iter().any(|kind| lower.starts_with(kind)) {
        "is not a supported principal: use NAME or User:NAME"
    } else {
        return check_single(name);
    };
    Err(AmbiguousName { name: name.to_owned(), problem })
}

/// Parses the address of an HTTP server: `HOST:PORT`, or a URL as `broker dev` prints it.
///
/// # Errors
/// See [`AddressError`].
pub fn http_address(text: &str) -> Result<HostPort, AddressError> {
    let text = trim(text);
    let is_http = |scheme: &str| ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
    let address = text.split_once("://").filter(|(scheme, _)| is_http(scheme)).map_or(text, |(_, rest)| rest);
    address.trim_end_matches('/').parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_with_and_without_a_bom() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}größe🔑".encode_utf16().flat_map(unit).collect();
        let (little, big): (Vec<u8>, Vec<u8>) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        for bytes in ["größe🔑".as_bytes(), "\u{feff}größe🔑".as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok("größe🔑"));
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        for bytes in [&b"gr\xf6\xdfe"[..], b"a\0b\0", b"\xff\xfea", b"\xff\xfe\0\0a\0\0\0", b"\xff\xfe\0\xd8"]
        {
            assert_eq!(decode(bytes), Err(EncodingError), "{bytes:?}");
        }
    }

    #[test]
    fn a_principal_names_its_user() {
        for principal in ["ann", "User:ann", "user: ann", " ann\r", "\u{feff}USER:ann\u{a0}"] {
            assert_eq!(user_of(principal), "ann", "{principal:?}");
        }
        assert_eq!(user_of("system:serviceaccount:shop"), "system:serviceaccount:shop");
    }

    #[test]
    fn lists_patterns_and_other_principals_are_not_users() {
        for name in ["ann,bob", "ann*", "CN=ann", "Group:devs", "User:ann"] {
            assert!(check_user(name).is_err(), "{name}");
        }
        for name in ["ann", "Ann Smith", "ann@example.com", "system:serviceaccount:shop"] {
            assert_eq!(check_user(name), Ok(()));
        }
    }

    #[test]
    fn an_http_address_may_be_a_url() {
        for text in ["[::1]:8101", " [::1]:8101", "http://[::1]:8101", "HTTPS://[::1]:8101/"] {
            assert_eq!(http_address(text), HostPort::new("::1", 8101));
        }
        assert!(http_address("ftp://a:1").is_err());
    }
}
