//! The subject of a certificate, as text.

use std::fmt::Write;

use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Name};

/// The attributes that RFC 2253 writes by name.
const NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject of a client's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The whole subject in the form of RFC 2253, exactly as Java's `X500Principal.getName` writes it.
    pub name: String,
    /// The most specific common name: `Ann` in `CN=Ann,CN=Users,DC=example`. `None` if there is no common name, if that
    /// name is not text, or if two names are equally specific, as in `CN=Ann+CN=Users`.
    pub common_name: Option<String>,
}

impl Subject {
    /// The subject of a certificate. `None` if the certificate cannot be read. This does not verify the certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let subject = parsed.subject();

        let mut parts = Vec::new();
        for part in subject.iter() {
            let attributes: Option<Vec<String>> = part.iter().map(attribute).collect();
            parts.push(attributes?.join("+"));
        }
        parts.reverse();

        Some(Self { name: parts.join(","), common_name: common_name(subject) })
    }
}

/// See [`Subject::common_name`]. A certificate stores the most specific part of its subject last.
pub(super) fn common_name(subject: &X509Name<'_>) -> Option<String> {
    let is_common_name =
        |attribute: &&AttributeTypeAndValue<'_>| *attribute.attr_type() == OID_X509_COMMON_NAME;
    let part = subject.iter().filter(|part| part.iter().any(|it| is_common_name(&it))).last()?;

    // The attributes of one part are a set, so their order does not say which name is the holder's own.
    let mut names = part.iter().filter(is_common_name).map(|name| text_of(name.attr_value()));
    let name = names.next()??;
    names.all(|other| other.as_ref() == Some(&name)).then_some(name)
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let number = attribute.attr_type().to_id_string();
    let name = NAMES.iter().find(|(known, _)| *known == number).map(|(_, name)| *name);
    if let Some((name, text)) = name.zip(text_of(attribute.attr_value())) {
        return Some(format!("{name}={}", escaped(&text)));
    }

    let mut written = format!("{}=#", name.unwrap_or(&number));
    for byte in attribute.attr_value().to_der_vec().ok()? {
        write!(written, "{byte:02x}").ok()?;
    }
    Some(written)
}

fn text_of(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::T61String | Tag::GeneralString => {
            // Tools put UTF-8 or Latin-1 into the older types.
            let as_latin_1 = |_| value.data.iter().copied().map(char::from).collect();
            Some(str::from_utf8(value.data).map_or_else(as_latin_1, str::to_owned))
        }
        Tag::BmpString => {
            let units = value.data.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    const SPACES: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(SPACES).len()..text.trim_end_matches(SPACES).len();

    let mut result = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => result.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => result.extend(['\\', character]),
            _ if !inner.contains(&at) => result.extend(['\\', character]),
            _ => result.push(character),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const CN: u8 = 3;
    const OU: u8 = 11;

    /// The last number of the attribute's type, and its value.
    type Attribute<'a> = (u8, Tag, &'a [u8]);

    fn der(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag, u8::try_from(content.len()).unwrap()], content].concat()
    }

    fn common_name_of(parts: &[&[Attribute<'_>]]) -> Option<String> {
        let attribute = |(kind, tag, value): &Attribute<'_>| {
            let value = der(u8::try_from(tag.0).unwrap(), value);
            der(0x30, &[der(0x06, &[0x55, 0x04, *kind]), value].concat())
        };
        let part = |part: &&[Attribute<'_>]| der(0x31, &part.iter().flat_map(attribute).collect::<Vec<_>>());
        let encoded = der(0x30, &parts.iter().flat_map(part).collect::<Vec<_>>());

        common_name(&X509Name::from_der(&encoded).unwrap().1)
    }

    #[test]
    fn the_most_specific_common_name_counts_in_any_string_type() {
        let users: Attribute<'_> = (CN, Tag::PrintableString, b"Users");
        let lab: Attribute<'_> = (OU, Tag::Utf8String, b"lab");

        for name in [
            (CN, Tag::Utf8String, "Jörg".as_bytes()),
            (CN, Tag::T61String, b"J\xf6rg"),
            (CN, Tag::BmpString, b"\0J\0\xf6\0r\0g"),
        ] {
            assert_eq!(common_name_of(&[&[name]]).as_deref(), Some("Jörg"));
            assert_eq!(common_name_of(&[&[users], &[name], &[lab]]).as_deref(), Some("Jörg"));
            assert_eq!(common_name_of(&[&[users], &[lab, name]]).as_deref(), Some("Jörg"));
            assert_eq!(common_name_of(&[&[users, lab], &[name, lab]]).as_deref(), Some("Jörg"));
        }
    }

    #[test]
    fn a_less_specific_name_never_replaces_an_unreadable_or_ambiguous_name() {
        let users: Attribute<'_> = (CN, Tag::PrintableString, b"Users");

        assert_eq!(common_name_of(&[&[users], &[(CN, Tag::BmpString, b"\xd8\0")]]), None);
        assert_eq!(common_name_of(&[&[users], &[(CN, Tag::OctetString, b"Ann")]]), None);
        assert_eq!(common_name_of(&[&[(CN, Tag::Utf8String, b"Ann"), users]]), None);
        assert_eq!(common_name_of(&[&[(OU, Tag::Utf8String, b"lab")]]), None);
    }

    #[test]
    fn a_value_cannot_pose_as_several_attributes() {
        assert_eq!(escaped("ann,O=lab"), r"ann\,O\=lab");
        assert_eq!(escaped(" Jörg #1\0 "), r"\ Jörg \#1\00\ ");
    }
}
