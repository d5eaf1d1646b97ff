//! Which job a dead letter stands for. Any writer of the dead-letter topic can forge one, so it never chooses a topic.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::str::FromStr;

use broker_core::record::builder::NewRecord;
use broker_core::record::{Content, MAX_BATCH_BYTES};
use broker_core::share::LETTER_HEADERS;

/// The header that counts how often a job was redriven.
const REDRIVES: &str = "__dlq.redrives";

/// A dead letter of the group and the topic that are redriven.
#[derive(Debug)]
pub(super) struct Letter {
    /// Where its job was.
    pub(super) partition: i32,
    pub(super) offset: i64,
    content: Content,
}

fn header<T: FromStr>(record: &Content, name: &str) -> Option<T> {
    let (_, value) = record.headers().filter(|(found, _)| *found == name.as_bytes()).last()?;
    std::str::from_utf8(value?).ok()?.parse().ok()
}

impl Letter {
    /// `None` unless the record is a letter of this group and topic.
    pub(super) fn of(content: Content, group: &str, topic: &str) -> Option<Self> {
        let own = |name| header::<String>(&content, &format!("{LETTER_HEADERS}{name}"));
        let is_wanted = own("group")? == group && own("topic")? == topic;
        let (partition, offset) = (own("partition")?.parse().ok()?, own("offset")?.parse().ok()?);
        (is_wanted && partition >= 0).then_some(Self { partition, offset, content })
    }

    /// Whether the record at its offset is its job. If the topic was created again, that one is newer than the letter. So is a job
    /// whose producer's clock is ahead, which only a copy can prove.
    pub(super) fn is_of(&self, record: &Content) -> bool {
        let Content { timestamp_ms, key, value, .. } = &self.content;
        record.timestamp_ms <= *timestamp_ms
            || self.has_copy() && (key, value) == (&record.key, &record.value)
    }

    /// The same for two letters of one job.
    pub(super) fn identity(&self, has_original: bool) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.partition, self.offset, has_original, &self.content.key, &self.content.value).hash(&mut hasher);
        hasher.finish()
    }

    /// The job to send: its original, or else the copy in the letter. `None` if there is neither.
    pub(super) fn job(&self, original: Option<&Content>) -> Option<NewRecord> {
        let source = original.or(self.has_copy().then_some(&self.content))?;
        let mut job = NewRecord::copy_of(source, MAX_BATCH_BYTES)?;
        job.headers.retain(|(name, _)| {
            name != REDRIVES && (original.is_some() || !name.starts_with(LETTER_HEADERS))
        });
        let redrives = header::<u64>(source, REDRIVES).unwrap_or(0).saturating_add(1);
        job.headers.push((REDRIVES.to_owned(), Some(redrives.to_string().into_bytes())));
        Some(job)
    }

    fn has_copy(&self) -> bool {
        self.content.key.is_some() || self.content.value.is_some()
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::builder::{Sequence, encode};
    use broker_core::record::{Batches, contents};
    use bytes::Bytes;

    use super::*;

    const OWN: [(&str, &str); 4] = [
        ("__dlq.errors.group", "g"),
        ("__dlq.errors.topic", "t"),
        ("__dlq.errors.partition", "1"),
        ("__dlq.errors.offset", "7"),
    ];

    fn new_record(value: Option<&'static str>, headers: &[(&str, &str)]) -> NewRecord {
        let headers = headers.iter().map(|(name, value)| (name.to_string(), Some(value.as_bytes().to_vec())));
        NewRecord { value: value.map(Bytes::from), headers: headers.collect(), ..NewRecord::default() }
    }

    fn record(timestamp_ms: i64, value: Option<&'static str>, headers: &[(&str, &str)]) -> Content {
        let record = NewRecord { timestamp_ms: Some(timestamp_ms), ..new_record(value, headers) };
        let batch = encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[record]);
        contents(&Batches::new(batch).next().unwrap().unwrap(), 0).unwrap().next().unwrap().unwrap()
    }

    fn letter(value: Option<&'static str>, headers: &[(&str, &str)]) -> Letter {
        Letter::of(record(100, value, &[headers, &OWN].concat()), "g", "t").unwrap()
    }

    #[test]
    fn only_letters_of_the_group_and_the_topic_count() {
        let of = |headers: &[(&str, &str)], group, topic| Letter::of(record(0, None, headers), group, topic);
        assert_eq!(of(&OWN, "g", "t").map(|it| (it.partition, it.offset)), Some((1, 7)));
        let negative = [&OWN[..], &[("__dlq.errors.partition", "-1")]].concat();
        assert!(
            [of(&OWN, "h", "t"), of(&OWN, "g", "u"), of(&OWN[..3], "g", "t"), of(&negative, "g", "t")]
                .iter()
                .all(Option::is_none)
        );
    }

    #[test]
    fn a_record_that_is_newer_than_the_letter_is_its_job_only_if_the_copy_proves_that() {
        let (older, newer) = (record(100, Some("job"), &[]), record(101, Some("job"), &[]));
        assert!(letter(None, &[]).is_of(&older) && letter(Some("job"), &[]).is_of(&newer));
        assert!(!letter(None, &[]).is_of(&newer) && !letter(Some("other"), &[]).is_of(&newer));
    }

    #[test]
    fn the_job_is_the_original_or_else_the_copy_and_counts_its_redrives() {
        let original = record(5, Some("job"), &[(REDRIVES, "2"), ("trace", "a")]);
        let copied = letter(Some("copy"), &[("trace", "b")]);
        assert_eq!(
            copied.job(Some(&original)),
            Some(new_record(Some("job"), &[("trace", "a"), (REDRIVES, "3")]))
        );
        assert_eq!(copied.job(None), Some(new_record(Some("copy"), &[("trace", "b"), (REDRIVES, "1")])));
        assert_eq!(letter(None, &[]).job(None), None);
    }
}
