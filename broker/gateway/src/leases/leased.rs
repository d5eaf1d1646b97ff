//! The body of a response with leased messages.

use broker_core::record::named::write_identity;

use super::acknowledgements::{Outcome, Outcomes};
use super::acquired::Job;
use super::receipt::ReceiptWriter;
use crate::consuming::FETCH_BYTES;
use crate::json_text::JsonText;

/// About the most that these parts of a response take, without the names of queues and the contents of messages.
const FRAME_BYTES: usize = 64;
const RESULT_BYTES: usize = 80;
const JOB_BYTES: usize = 320;

pub(super) struct Leased<'a> {
    pub(super) topic: &'a str,
    /// Set if the worker has named several queues.
    pub(super) names_queue: bool,
    /// Those of the acknowledgements in the same request.
    pub(super) results: Option<&'a Outcomes>,
    pub(super) jobs: &'a [Job],
    pub(super) lock_ms: Option<i32>,
}

impl Leased<'_> {
    /// Nearly every body fits into this many bytes. The turn of the request covers that much memory.
    pub(super) fn usual_length(&self) -> usize {
        let contents: usize = self.jobs.iter().map(|job| job.message.size()).sum();
        let results = self.results.map_or(0, Outcomes::len) * RESULT_BYTES;
        let jobs = self.jobs.len() * (JOB_BYTES + self.topic.len());

        // Base64 adds a third, and the escapes in a JSON document add less.
        (FRAME_BYTES + self.topic.len() + results + jobs + contents + contents / 3).min(2 * FETCH_BYTES)
    }

    /// The body, or only its length if that exceeds `limit`.
    pub(super) fn within(&self, limit: usize) -> JsonText {
        let mut json = JsonText::within(limit);
        let mut scratch = String::with_capacity(JOB_BYTES);
        let mut receipts = ReceiptWriter::default();

        json.raw("{");
        if self.names_queue {
            json.raw(r#""queue":"#).string(self.topic).raw(",");
        }
        if let Some(results) = self.results {
            json.raw(r#""results":{"#).each(results, |json, (receipt, outcome)| {
                json.raw("\"").raw(receipts.text_of(receipt));
                match outcome {
                    Outcome::Done => json.raw(r#"":"done""#),
                    rare => json.raw("\":").value(rare),
                };
            });
            json.raw("},");
        }

        json.raw(r#""messages":["#)
            .each(self.jobs, |json, job| {
                self.write_job(json, job, receipts.text_of(&job.receipt), &mut scratch)
            })
            .raw("]");
        if let Some(lock_ms) = self.lock_ms {
            json.raw(r#","lock_ms":"#).number(lock_ms);
        }
        json.raw("}\n");
        json
    }

    /// The bytes of a result of [`Leased::within`]. A body that has not fitted is written again.
    pub(super) fn complete(&self, draft: JsonText) -> Vec<u8> {
        let length = draft.length();
        draft.into_bytes().unwrap_or_else(|| self.complete(self.within(length)))
    }

    fn write_job(&self, json: &mut JsonText, job: &Job, receipt: &str, scratch: &mut String) {
        let partition = job.message.partition;
        let content = &job.message.content;
        job.message.write_fields(json.raw("{"));

        json.raw(r#","receipt":""#).raw(receipt);
        json.raw(r#"","deliveries":"#).number(job.deliveries);
        json.raw(r#","id":""#).number(partition).raw(":").number(content.offset.as_i64());

        scratch.clear();
        write_identity(scratch, self.topic, partition, content);
        json.raw(r#"","identity":"#).string(scratch).raw("}");
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::{Content, Offset};
    use bytes::Bytes;

    use super::super::receipt::Receipt;
    use super::*;
    use crate::message::Message;

    const RECEIPT: &str = "1f0c77ab.2.7.1.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0";

    fn text(leased: &Leased<'_>) -> String {
        let bytes = leased.within(leased.usual_length()).into_bytes().expect("a usual body");
        assert_eq!(leased.complete(leased.within(3)), bytes);
        String::from_utf8(bytes).expect("UTF-8")
    }

    #[test]
    fn a_response_has_only_the_fields_that_apply() {
        let receipt = Receipt::parse(RECEIPT).expect("a receipt");
        let job = || {
            let content = Content {
                offset: Offset::new(7),
                timestamp_ms: 1000,
                key: Some(Bytes::from_static(b"1234")),
                value: Some(Bytes::from_static(b"56789")),
                headers: Bytes::new(),
            };
            Job {
                message: Message { partition: 2, content },
                receipt,
                deliveries: 3,
                first_delivery_ms: None,
            }
        };
        let empty = Leased { topic: "mail", names_queue: false, results: None, jobs: &[], lock_ms: None };
        assert_eq!(text(&empty), "{\"messages\":[]}\n");

        let results = Outcomes::from([(receipt, Outcome::Done)]);
        let jobs = [job(), job()];
        let full =
            Leased { names_queue: true, results: Some(&results), jobs: &jobs, lock_ms: Some(5), ..empty };
        let message = serde_json::json!({
            "partition": 2, "offset": 7, "timestamp_ms": 1000, "key": "1234", "value": "56789",
            "receipt": RECEIPT, "deliveries": 3, "id": "2:7", "identity": "mail:2:7:1000:cbf43926",
        });
        let expected = serde_json::json!({
            "queue": "mail", "results": {RECEIPT: "done"}, "messages": [message, message], "lock_ms": 5,
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text(&full)).expect("JSON"), expected);
    }
}
