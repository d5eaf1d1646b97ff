//! Fetches schemas by Confluent's API, which Karapace, Apicurio and Redpanda also have.

pub(crate) mod cache;
pub(crate) mod http;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use self::cache::{Cache, Schema};
use crate::error::{Error, brief};
use crate::frame::SchemaId;
use crate::limits::{MAX_REFERENCES, MAX_SCHEMA_BYTES, check_schema_depth};
use crate::source::{Format, Source};

/// Of the thread that parses a schema. Unoptimised parsers take tens of kilobytes for each level.
const STACK_BYTES: usize = 64 << 20;
const GUID_PATH: &str = "/schemas/guids/";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Returns the body for a path by a deadline, or `None` if there is no such thing.
type Get = dyn Fn(&str, Instant) -> Result<Option<String>, Error> + Send + Sync;

/// A schema registry, and the schemas that were fetched from it.
pub struct Registry {
    get: Box<Get>,
    /// For a schema with all its references.
    timeout: Duration,
    cache: Mutex<Cache>,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    /// Only a subject's versions have it.
    id: Option<u32>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Registry {
    pub(crate) fn new(get: Box<Get>, timeout: Duration) -> Self {
        Self { get, timeout, cache: Mutex::default() }
    }

    /// The schema, or why there is none, if that is known without a request.
    pub(crate) fn cached(&self, id: SchemaId, now: Instant) -> Option<Result<Arc<Schema>, Error>> {
        self.cache.lock().get(id, now)
    }

    pub(crate) fn fetch(&self, id: SchemaId) -> Result<Arc<Schema>, Error> {
        let path = match id {
            SchemaId::Number(number) => format!("/schemas/ids/{number}"),
            SchemaId::Guid(guid) => format!("{GUID_PATH}{guid}"),
        };

        let compile = |source: Source| Ok((Schema::compile(&source)?, source.texts().map(str::len).sum()));
        let fetched = self.with_source(&path, &format!("schema {id}"), compile);
        if let Err(why @ Error::Unavailable(_)) = &fetched {
            tracing::warn!(schema = %id, "schemas: {why}");
        }
        self.cache.lock().insert(id, fetched, Instant::now())
    }

    pub(crate) fn with_latest<T: Send>(
        &self,
        subject: &str,
        compile: impl FnOnce(Source) -> Result<T, Error> + Send,
    ) -> Result<T, Error> {
        let what = format!("subject '{}'", brief(subject));
        self.with_source(&version_path(subject, "latest"), &what, compile)
    }

    /// Works on a thread of its own, whose stack is large enough for the parsers.
    fn with_source<T: Send>(
        &self,
        path: &str,
        what: &str,
        compile: impl FnOnce(Source) -> Result<T, Error> + Send,
    ) -> Result<T, Error> {
        let work = || {
            let deadline = Instant::now() + self.timeout;
            let fetch =
                Fetch { get: &self.get, deadline, bytes: 0, seen: BTreeSet::new(), references: Vec::new() };
            compile(fetch.source(path, what)?)
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
            let thread = thread.map_err(|why| Error::Unavailable(why.to_string()))?;
            thread.join().unwrap_or_else(|_| Err(Error::schema("its parser has failed")))
        })
    }
}

fn version_path(subject: &str, version: impl std::fmt::Display) -> String {
    format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, ESCAPED))
}

/// Old records must stay readable after the subjects of their schema were deleted softly. Version -1 is the latest one, which
/// is never a deleted version.
fn reference_path(subject: &str, version: i32) -> String {
    let query = if version > 0 { "?deleted=true" } else { "" };
    version_path(subject, version) + query
}

/// The requests for one schema and its references.
struct Fetch<'a> {
    get: &'a Get,
    deadline: Instant,
    bytes: usize,
    /// The names of the references that it has begun to fetch.
    seen: BTreeSet<String>,
    references: Vec<(String, String)>,
}

impl Fetch<'_> {
    fn source(mut self, path: &str, what: &str) -> Result<Source, Error> {
        let response = self.schema(path)?.ok_or_else(|| Error::NotFound(what.to_owned()))?;
        let format = match response.schema_type.as_deref() {
            None | Some("AVRO") => Format::Avro,
            Some("PROTOBUF") => Format::Protobuf,
            Some("JSON") => Format::JsonSchema,
            Some(other) => return Err(Error::schema(format!("its type is {other}"))),
        };
        Ok(Source { id: response.id, format, text: response.schema, references: self.references })
    }

    /// Fetches a schema, and adds what it refers to to `references`.
    fn schema(&mut self, path: &str) -> Result<Option<Response>, Error> {
        let Some(body) = (self.get)(path, self.deadline)? else { return Ok(None) };
        let mut response: Response = serde_json::from_str(&body)
            .map_err(|why| Error::Unavailable(brief(format!("its response is not a schema: {why}"))))?;
        self.bytes += response.schema.len();
        if self.bytes > MAX_SCHEMA_BYTES {
            return Err(http::too_large());
        }
        response.schema = response.schema.trim_start_matches('\u{feff}').to_owned();
        check_schema_depth(&response.schema)?;
        for Reference { name, subject, version } in response.references.take().unwrap_or_default() {
            if !self.seen.insert(name.clone()) {
                continue;
            }
            if self.seen.len() > MAX_REFERENCES {
                return Err(Error::schema(format!("it has more than {MAX_REFERENCES} references")));
            }
            let missing =
                || Error::schema(format!("it refers to version {version} of '{subject}', which is missing"));
            let referred = self.schema(&reference_path(&subject, version))?.ok_or_else(missing)?;
            self.references.push((name, referred.schema));
        }
        Ok(Some(response))
    }
}
