//! Which job a dead letter stands for. Any writer of the dead-letter topic can forge one, so it never chooses a topic.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::str::FromStr;

use broker_core::record::builder::NewRecord;
use broker_core::record::named::{
    DeduplicationId, ORIGINAL_HEADER, id_of, identity, original_offset, set_identity,
};
use broker_core::record::{Content, MAX_BATCH_BYTES};
use broker_core::share::{Envelope, LETTER_HEADERS};
use uuid::Uuid;

use crate::id::JobId;

/// The header that counts how often a job was redriven.
const REDRIVES: &str = "__dlq.redrives";

/// A dead letter of the group and the topic that are redriven.
#[derive(Debug)]
pub(super) struct Letter {
    /// Where its job was.
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) content: Content,
}

/// Where the job of a dead letter can be found.
#[derive(Clone, Copy, Debug)]
pub(super) enum JobSource<'a> {
    /// In this record of its topic.
    Original(&'a Content),
    /// Only in the letter.
    Copy,
    /// This record is at the job's offset, but it may belong to another topic of the same name.
    Uncertain(&'a Content),
    /// Nowhere.
    Missing,
}

/// The last header whose name is wanted. A letter's own headers follow those of its job.
fn header(record: &Content, is_wanted: impl Fn(&[u8]) -> bool) -> Option<&str> {
    let (_, value) = record.headers().filter(|(name, _)| is_wanted(name)).last()?;
    std::str::from_utf8(value?).ok()
}

fn own_header<'a>(record: &'a Content, name: &str) -> Option<&'a str> {
    header(record, |found| found.strip_prefix(LETTER_HEADERS.as_bytes()) == Some(name.as_bytes()))
}

impl Letter {
    /// `None` unless the record is a letter of this group and topic.
    pub(super) fn of(content: Content, group: &str, topic: &str) -> Option<Self> {
        let Envelope { partition, offset, .. } =
            Envelope::of(&content).filter(|it| it.group == group && it.topic == topic)?;
        Some(Self { partition, offset, content })
    }

    /// The id that the job had in its queue.
    pub(super) fn job_id(&self) -> JobId {
        JobId { partition: self.partition, offset: self.offset }
    }

    /// The value of the header `__dlq.errors.NAME`.
    pub(super) fn field<T: FromStr>(&self, name: &str) -> Option<T> {
        own_header(&self.content, name)?.parse().ok()
    }

    /// Decides whether `record`, which is now at the job's offset, is the job. `topic_ids` identify the topic of that record.
    pub(super) fn source<'a>(&self, record: Option<&'a Content>, topic_ids: &[Uuid]) -> JobSource<'a> {
        let without_record = if self.has_copy() { JobSource::Copy } else { JobSource::Missing };
        let Some(record) = record else { return without_record };
        let is_same_topic = self.field("topic.id").map(|id| topic_ids.contains(&id));

        if is_same_topic == Some(true) {
            return JobSource::Original(record);
        }
        if self.has_copy() {
            let is_equal = (&self.content.key, &self.content.value) == (&record.key, &record.value);
            return if is_equal { JobSource::Original(record) } else { JobSource::Copy };
        }

        // The records of a topic that was created again are newer than the letter, but so is a job whose producer's clock is
        // ahead. And a topic that was copied twice has the job under an id that it does not know.
        let is_newer = record.timestamp_ms > self.content.timestamp_ms;
        match (is_same_topic, is_newer) {
            (None, false) => JobSource::Original(record),
            (Some(_), true) => JobSource::Missing,
            _ => JobSource::Uncertain(record),
        }
    }

    /// The same for two letters of one job.
    pub(super) fn identity(&self, has_original: bool) -> u64 {
        // `None` stands for the present topic.
        let topic = (!has_original).then(|| own_header(&self.content, "topic.id"));
        let mut hasher = DefaultHasher::new();
        (self.partition, self.offset, topic, &self.content.key, &self.content.value).hash(&mut hasher);
        hasher.finish()
    }

    /// The job to send: its original, or else the copy in the letter, with the job's identity. `None` if it is larger
    /// than any batch.
    pub(super) fn job(&self, original: Option<&Content>) -> Option<NewRecord> {
        let source = original.unwrap_or(&self.content);
        let mut job = NewRecord::copy_of(source, MAX_BATCH_BYTES)?;
        job.headers.retain(|(name, _)| {
            name != REDRIVES
                && name != ORIGINAL_HEADER
                && (original.is_some() || !name.starts_with(LETTER_HEADERS))
        });

        let of_original = || Some(identity(own_header(&self.content, "topic")?, self.partition, original?));
        if id_of(source).is_none()
            && let Some(identity) = self.field("identity").or_else(of_original)
        {
            set_identity(&mut job, identity);
        }

        let before = header(source, |name| name == REDRIVES.as_bytes()).and_then(|it| it.parse::<u64>().ok());
        let redrives = before.unwrap_or(0).saturating_add(1);
        job.headers.push((REDRIVES.to_owned(), Some(redrives.to_string().into_bytes())));
        Some(job)
    }

    /// The deduplication id that the job was sent with. A redrive has given any other job only an identity, and a job
    /// that was itself a dead letter has the id of another queue.
    pub(super) fn deduplication_id(&self, original: Option<&Content>) -> Option<DeduplicationId> {
        let source = original.unwrap_or(&self.content);
        let is_redriven = header(source, |name| name == REDRIVES.as_bytes()).is_some();
        let was_letter = own_header(&self.content, "earlier.delivery.count").is_some();

        let is_own = !was_letter && (!is_redriven || original_offset(source).is_some());
        id_of(source).filter(|_| is_own)?.parse().ok()
    }

    pub(super) fn has_copy(&self) -> bool {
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

    /// What a letter of time 100 makes of the record "job" at its offset, in the topic with id 1.
    fn verdict(topic_id: Option<u128>, copy: Option<&'static str>, record_time: i64) -> &'static str {
        let id = topic_id.map(|id| Uuid::from_u128(id).to_string());
        let headers: Vec<_> = id.iter().map(|id| ("__dlq.errors.topic.id", id.as_str())).collect();
        let record = record(record_time, Some("job"), &[]);

        match letter(copy, &headers).source(Some(&record), &[Uuid::from_u128(1)]) {
            JobSource::Original(_) => "original",
            JobSource::Copy => "copy",
            JobSource::Uncertain(_) => "uncertain",
            JobSource::Missing => "missing",
        }
    }

    #[test]
    fn the_id_of_the_topic_identifies_the_job_whatever_the_clocks_say() {
        assert_eq!(verdict(Some(1), None, 10_100), "original");
        assert_eq!(verdict(Some(2), None, 101), "missing");
        assert_eq!(verdict(Some(2), None, 99), "uncertain", "the topic may be a copy of a copy");
    }

    #[test]
    fn without_an_id_a_newer_record_is_neither_sent_nor_given_up() {
        assert_eq!(verdict(None, None, 100), "original");
        assert_eq!(verdict(None, None, 101), "uncertain");
    }

    #[test]
    fn a_copy_decides_if_the_id_does_not() {
        for (id, time) in [(None, 99), (None, 101), (Some(2), 99), (Some(2), 101)] {
            assert_eq!(verdict(id, Some("job"), time), "original");
            assert_eq!(verdict(id, Some("other"), time), "copy");
        }
    }

    #[test]
    fn a_job_keeps_its_deduplication_id_and_its_revision_through_redrives() {
        let id = |headers: &[(&str, &str)]| letter(Some("job"), headers).deduplication_id(None).is_some();
        assert!(
            id(&[("__job.id", "a")]) && id(&[("__job.id", "a"), (REDRIVES, "1"), (ORIGINAL_HEADER, "0")])
        );
        assert!(!id(&[]) && !id(&[("__job.id", "t:1:0:5:fbd8e0f8"), (REDRIVES, "1")]));

        let revised = [("__job.id", "a"), ("__job.revision", "9"), ("__dlq.errors.identity", "a#9")];
        let expected = new_record(Some("job"), &[revised[0], revised[1], (REDRIVES, "1")]);
        assert_eq!(letter(Some("job"), &revised).job(None), Some(expected));
    }

    #[test]
    fn the_job_is_the_original_or_else_the_copy_and_counts_its_redrives() {
        let original = record(5, Some("job"), &[(REDRIVES, "2"), ("trace", "a")]);
        let copied = letter(Some("copy"), &[("trace", "b")]);
        assert_eq!(
            copied.job(Some(&original)),
            Some(new_record(
                Some("job"),
                &[("trace", "a"), ("__job.id", "t:1:0:5:fbd8e0f8"), (REDRIVES, "3")]
            ))
        );
        assert_eq!(copied.job(None), Some(new_record(Some("copy"), &[("trace", "b"), (REDRIVES, "1")])));
        assert!(matches!(letter(None, &[]).source(None, &[]), JobSource::Missing));

        let identified = letter(Some("copy"), &[("__dlq.errors.identity", "first")]);
        assert_eq!(
            identified.job(None),
            Some(new_record(Some("copy"), &[("__job.id", "first"), (REDRIVES, "1")]))
        );
    }
}
