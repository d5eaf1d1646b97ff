//! The bucket, as one process reaches it. Requests take time and fail, and a PUT that has failed can still land.
//!
//! The store also checks what it is asked to do (X29): no PUT changes an object, and no DELETE removes an object of the table.

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use broker_bucket::store::{Listed, Store, StoreError};
use broker_bucket::testing::at_once;
use broker_core::partition::{ObjectName, TimelineId};
use bytes::Bytes;
use raft_core::GroupId;

use super::Cluster;
use super::executor::Io;
use super::tasks::Place;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant, Violation};

/// The longest time of a request, and that of a response.
const LATENCY: Micros = 2_000;
/// How late a PUT can land.
pub(super) const LATE: Micros = 1_000_000;

pub(super) struct BucketStore {
    pub(super) io: Io,
    pub(super) host: usize,
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the bucket of host {}", self.host)
    }
}

type Response<T> = Result<T, StoreError>;

fn failure<T>() -> Response<T> {
    Err(StoreError::Unavailable("the simulated store fails".to_owned()))
}

/// The partition and the name in the key of an object with records. The name lacks its timeline.
fn object_in(key: &str) -> Option<(GroupId, ObjectName)> {
    let (group, name) = key.split_once("/partitions/")?.1.split_once('/')?;
    Some((group.parse().ok()?, ObjectName::parse(name, TimelineId::FIRST)?))
}

impl BucketStore {
    /// A request that is on its way arrives even if its process dies. `serve` learns whether the request must fail.
    async fn request<T: Send + 'static>(
        &self,
        serve: impl FnOnce(&mut Cluster, bool) -> Checked<Response<T>> + Send + 'static,
    ) -> Response<T> {
        let host = self.host;
        let response = self.io.ask(move |it, respond| {
            let place = it.place(host);
            let [there, back] = [(); 2].map(|()| it.uploaders.rng.between(1, LATENCY));
            let fails = it.healing.is_none() && it.uploaders.rng.chance(it.uploaders.failures);

            it.after(Place::Client, there, move |it| {
                let response = serve(it, fails)?;
                it.after(place, back, move |it| respond(it, response));
                Ok(())
            });
            Ok(())
        });
        response.await
    }
}

#[async_trait]
impl Store for BucketStore {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Response<()> {
        let key = key.to_owned();
        let content = Bytes::from(parts.concat());
        let serve = move |it: &mut Cluster, fails: bool| {
            if !fails {
                return it.land(key, content).map(Ok);
            }

            let is_ignored =
                it.mutant == Some(Mutant::UploadProposedAfterFailedPut) && object_in(&key).is_some();
            if it.uploaders.rng.chance(500) {
                let delay = it.uploaders.rng.below(LATE);
                it.after(Place::Client, delay, move |it| it.land(key, content));
            }
            Ok(if is_ignored { Ok(()) } else { failure() })
        };
        self.request(serve).await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Response<Bytes> {
        let key = key.to_owned();
        let serve = move |it: &mut Cluster, fails: bool| {
            Ok(if fails { failure() } else { at_once(it.uploaders.store.get(&key, range)) })
        };
        self.request(serve).await
    }

    async fn list(&self, folder: &str) -> Response<Vec<Listed>> {
        let folder = folder.to_owned();
        let host = self.host;
        let serve = move |it: &mut Cluster, fails: bool| {
            let listed = if fails { failure() } else { at_once(it.uploaders.store.list(&folder)) };
            if let Ok(listed) = &listed
                && it.mutant == Some(Mutant::SweepByAge)
            {
                it.sweep_by_age(host, &folder, listed)?;
            }
            Ok(listed)
        };
        self.request(serve).await
    }

    async fn delete(&self, key: &str) -> Response<()> {
        let key = key.to_owned();
        self.request(move |it, fails| if fails { Ok(failure()) } else { it.delete_key(&key).map(Ok) }).await
    }
}

impl Cluster {
    fn land(&mut self, key: String, content: Bytes) -> Checked {
        let before = self.uploaders.store.objects().insert(key.clone(), content.clone());
        match object_in(&key) {
            Some((group, name)) if before.is_some_and(|before| before != content) => {
                Err(Violation::new(Invariant::X29, format!("a PUT overwrites the object {name}"))
                    .within(group))
            }
            // The objects are now ahead of the state files, and a rewrite may be half done.
            Some((group, _)) => self.sometimes_restore(group, 700),
            None => Ok(()),
        }
    }

    fn delete_key(&mut self, key: &str) -> Checked {
        self.uploaders.store.objects().remove(key);
        let Some((group, name)) = object_in(key) else { return Ok(()) };
        self.summary.marks.hit(Mark::ObjectSwept);

        // The table of an earlier leader may be out of date.
        let latest = self.uploaders.epochs.get(&group);
        let mut leaders =
            self.backed_up_leaders().filter(|(it, epoch)| it.group == group && Some(epoch) >= latest);
        let folder = self.uploaders.store.folder();
        let is_named = leaders.any(|(replica, _)| {
            replica
                .shared
                .state
                .tiers(|tiers| tiers.objects().any(|row| folder.object(group, row.name) == key))
        });

        if is_named {
            let seen = format!("a DELETE removes the object {name}, which is in the table");
            return Err(Violation::new(Invariant::X29, seen).within(group));
        }
        Ok(())
    }

    /// A mutant deletes each object that is newer than its table in two lists.
    fn sweep_by_age(&mut self, host: usize, folder: &str, listed: &[Listed]) -> Checked {
        let objects: Vec<_> =
            listed.iter().filter_map(|it| object_in(&format!("{folder}{}", it.name))).collect();
        let Some(task) = objects.first().and_then(|(group, _)| self.uploaders.tasks.get_mut(&(host, *group)))
        else {
            return Ok(());
        };

        let last = task.replica.shared.state.tiers(|tiers| tiers.last_id());
        let unnamed = objects.iter().map(|(_, name)| *name).filter(|name| Some(name.id) > last).collect();
        let mut old = std::mem::replace(&mut task.unnamed, unnamed);
        old.retain(|name| task.unnamed.contains(name));
        old.into_iter().try_for_each(|name| self.delete_key(&format!("{folder}{name}")))
    }
}
