//! The schemas that were fetched, and the failures that are not worth another request yet.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::Error;
use crate::frame::SchemaId;
use crate::source::{Format, Source};
use crate::{avro, protobuf};

/// How long a failure is remembered.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(5);
/// An id keeps its schema, unless the registry was set up anew.
const REFRESH_AFTER: Duration = Duration::from_secs(300);
/// Of the schemas' texts. The oldest make room.
const MAX_BYTES: usize = 8 << 20;
/// What an entry counts as at least.
const MIN_BYTES: usize = 8 << 10;

/// A schema that can decode.
pub(crate) enum Schema {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json,
}

impl Schema {
    pub(super) fn compile(source: &Source) -> Result<Self, Error> {
        match source.format {
            Format::Avro => avro::Schema::compile(source).map(Self::Avro),
            Format::Protobuf => protobuf::Schema::compile(source).map(Self::Protobuf),
            Format::JsonSchema => Ok(Self::Json),
        }
    }
}

type Lookup = Result<Arc<Schema>, Error>;

#[derive(Default)]
pub(super) struct Cache {
    entries: HashMap<SchemaId, Entry>,
    /// Until when the registry counts as unavailable, and why. Otherwise each id would wait for its own timeout.
    outage: Option<(Instant, Error)>,
}

struct Entry {
    lookup: Lookup,
    bytes: usize,
    fresh_until: Instant,
}

impl Cache {
    /// `None` if it takes a request. During an outage, a schema of any age will do.
    pub(super) fn get(&self, id: SchemaId, now: Instant) -> Option<Lookup> {
        let outage = self.outage.as_ref().filter(|(until, _)| now < *until);
        match self.entries.get(&id) {
            Some(entry) if now < entry.fresh_until || outage.is_some() && entry.lookup.is_ok() => {
                Some(entry.lookup.clone())
            }
            _ => outage.map(|(_, why)| Err(why.clone())),
        }
    }

    /// Takes a schema with the size of its text, or a failure. Returns what holds for the id now.
    pub(super) fn insert(
        &mut self,
        id: SchemaId,
        fetched: Result<(Schema, usize), Error>,
        now: Instant,
    ) -> Lookup {
        let (lookup, bytes, lifetime) = match fetched {
            Ok((schema, bytes)) => (Ok(Arc::new(schema)), bytes.max(MIN_BYTES), REFRESH_AFTER),
            Err(why @ Error::Unavailable(_)) => {
                self.outage = Some((now + RETRY_AFTER, why.clone()));
                return self.get(id, now).unwrap_or(Err(why));
            }
            Err(why) => (Err(why), MIN_BYTES, RETRY_AFTER),
        };
        self.entries.remove(&id);
        // Failures go first, so that unknown ids do not push schemas out.
        while self.entries.values().map(|entry| entry.bytes).sum::<usize>() + bytes > MAX_BYTES
            && let Some((&oldest, _)) =
                self.entries.iter().min_by_key(|(_, it)| (it.lookup.is_ok(), it.fresh_until))
        {
            self.entries.remove(&oldest);
        }
        self.entries.insert(id, Entry { lookup: lookup.clone(), bytes, fresh_until: now + lifetime });
        lookup
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::SchemaId::Number;

    fn state(cache: &Cache, id: u32, at: Instant) -> Option<Result<(), Error>> {
        cache.get(Number(id), at).map(|lookup| lookup.map(drop))
    }

    #[test]
    fn a_schema_is_fetched_again_in_time_but_outlasts_an_outage() {
        let (mut cache, start) = (Cache::default(), Instant::now());
        let (later, away) = (start + REFRESH_AFTER, Error::Unavailable("away".into()));
        assert!(cache.insert(Number(1), Ok((Schema::Json, 10)), start).is_ok());
        assert_eq!([start, later].map(|at| state(&cache, 1, at)), [Some(Ok(())), None]);
        assert!(cache.insert(Number(1), Err(away.clone()), later).is_ok());
        assert_eq!([1, 2].map(|id| state(&cache, id, later)), [Some(Ok(())), Some(Err(away))]);
        assert_eq!([1, 2].map(|id| state(&cache, id, later + RETRY_AFTER)), [None, None]);
    }

    #[test]
    fn unknown_ids_are_soon_forgotten_and_push_no_schema_out() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        let unknown = Error::NotFound("such schema".into());
        assert!(cache.insert(Number(1), Ok((Schema::Json, MAX_BYTES / 2)), now).is_ok());
        for id in 2..1_000 {
            assert!(cache.insert(Number(id), Err(unknown.clone()), now).is_err());
        }
        assert_eq!(cache.entries.len(), 1 + MAX_BYTES / 2 / MIN_BYTES);
        assert_eq!([1, 999].map(|id| state(&cache, id, now)), [Some(Ok(())), Some(Err(unknown))]);
        assert_eq!(state(&cache, 999, now + RETRY_AFTER), None);
    }

    #[test]
    fn the_oldest_schema_makes_room() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        for id in 1..=3 {
            let at = now + Duration::from_secs(id.into());
            assert!(cache.insert(Number(id), Ok((Schema::Json, MAX_BYTES / 2)), at).is_ok());
        }
        assert_eq!([1, 2, 3].map(|id| state(&cache, id, now).is_some()), [false, true, true]);
    }
}
