//! Matches the whole key of a record, in each form in which the console shows keys.

/// A key as a person types it.
pub(crate) struct ExactKey {
    text: String,
    /// The bytes that stand for the text. Kafka's serializers write an integer as four or eight bytes.
    encodings: Vec<Vec<u8>>,
}

impl ExactKey {
    pub(crate) fn new(text: &str) -> Self {
        let mut encodings = vec![text.as_bytes().to_vec()];
        encodings.extend(text.parse::<i32>().map(|number| number.to_be_bytes().to_vec()));
        encodings.extend(text.parse::<i64>().map(|number| number.to_be_bytes().to_vec()));

        Self { text: text.to_owned(), encodings }
    }

    /// `json` is the decoded key, if the key has a schema. A JSON string matches with and without its quotes.
    pub(crate) fn matches(&self, key: Option<&[u8]>, json: Option<&str>) -> bool {
        let is_decoded = |json: &str| {
            json == self.text || serde_json::from_str::<String>(json).is_ok_and(|text| text == self.text)
        };
        key.is_some_and(|key| self.encodings.iter().any(|encoding| encoding == key))
            || json.is_some_and(is_decoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_key_matches() {
        let key = ExactKey::new("42");

        for bytes in [&b"42"[..], &42_i32.to_be_bytes(), &42_i64.to_be_bytes()] {
            assert!(key.matches(Some(bytes), None), "{bytes:?}");
        }
        for bytes in [&b"420"[..], b"142", b"", &[42]] {
            assert!(!key.matches(Some(bytes), None), "{bytes:?}");
        }
        assert!(!key.matches(None, None));
        assert!(!ExactKey::new("ann").matches(Some(b"Ann"), None));
    }

    #[test]
    fn a_decoded_key_matches_as_json_or_as_its_string() {
        let framed = Some(&b"\0\0\0\0\x01\x06ann"[..]);

        assert!(ExactKey::new("ann").matches(framed, Some(r#""ann""#)));
        assert!(ExactKey::new(r#""ann""#).matches(framed, Some(r#""ann""#)));
        assert!(!ExactKey::new("an").matches(framed, Some(r#""ann""#)));
    }
}
