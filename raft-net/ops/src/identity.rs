//! Who has shown a verified certificate.

use std::fmt::Write;

use raft_net::Owner;
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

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

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A node of the cluster.
    Node,
    /// Anyone else.
    Client(Subject),
}

/// The subject of a client's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The whole subject, exactly as Java's `X500Principal.getName` writes it, because Kafka's ACLs contain that text.
    pub name: String,
    /// The first common name.
    pub common_name: Option<String>,
}

impl Identity {
    /// The holder of a certificate from the cluster's own authority. Only that authority vouches for nodes.
    pub fn in_cluster(certificate: &CertificateDer<'_>) -> Option<Self> {
        match Owner::of(certificate) {
            Some(Owner::Node) => Some(Self::Node),
            _ => Self::of_client(certificate),
        }
    }

    /// The holder of a certificate from an authority for clients. `None` if the subject cannot be read.
    pub fn of_client(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let subject = parsed.subject();

        let mut parts = Vec::new();
        for part in subject.iter() {
            let attributes: Option<Vec<String>> = part.iter().map(attribute).collect();
            parts.push(attributes?.join("+"));
        }
        parts.reverse();

        let common_name = subject.iter_common_name().next().and_then(|name| name.as_str().ok());
        Some(Self::Client(Subject { name: parts.join(","), common_name: common_name.map(str::to_owned) }))
    }

    /// A client whose subject has only this common name, which needs no escapes.
    pub fn named(common_name: &str) -> Self {
        Self::Client(Subject { name: format!("CN={common_name}"), common_name: Some(common_name.to_owned()) })
    }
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

    #[test]
    fn a_value_cannot_pose_as_several_attributes() {
        assert_eq!(escaped("ann,O=lab"), r"ann\,O\=lab");
        assert_eq!(escaped(" Jörg #1\0 "), r"\ Jörg \#1\00\ ");
    }
}
