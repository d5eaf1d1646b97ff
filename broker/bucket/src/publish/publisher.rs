//! The rounds of one broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::partition::TimelineId;

use super::cuts::Cuts;
use super::host::{Checkpoint, ClusterState, Identity, LedPartitions, StateHost};
use super::peers::Peers;
use super::session::Session;
use crate::folder::ClusterFolder;
use crate::moment::Moment;
use crate::state::{BrokerState, Head, JobFiles, Stamp, Writer};
use crate::store::StoreError;
use crate::upload::Tuning;

/// The most heads that one round deletes, so that a backlog does not hold up the state files.
const HEAD_DELETES_MAX: usize = 64;

/// How far the state files of a broker have come. All times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Why the last round has failed.
    pub failure: Option<String>,
    /// Why old heads cannot be deleted.
    pub delete_failure: Option<String>,
    /// When the broker last wrote a state file, possibly before its restart.
    pub written_ms: Option<i64>,
    /// Whether the broker writes the catalog.
    pub writes_catalog: bool,
    /// The time up to which the broker's files are complete, and were written to the bucket of all other brokers.
    pub complete_ms: Option<i64>,
    /// On the writer of the catalog, the time of the newest cut that the uploads have reached, or else of its first
    /// catalog.
    pub cut_ms: Option<i64>,
    /// Why the last cut has failed.
    pub cut_failure: Option<String>,
    /// A live broker whose head does not advance in this bucket.
    pub missing_peer: Option<u64>,
}

/// Writes the state files of one process. Call [`round`](Self::round) whenever [`is_due`](Self::is_due) says so.
#[derive(Debug)]
pub struct Publisher {
    folder: ClusterFolder,
    me: Identity,
    tuning: Tuning,
    checkpoint: Checkpoint,
    /// The tick on the disk when the process started.
    first_tick: u64,
    session: Option<Arc<Session>>,
    /// When the last round began, and what the metadata said then.
    last_round: Option<(Moment, ClusterState)>,
    /// When the content of the last state file and of the last catalog was read, within this session.
    state_read: Option<Moment>,
    catalog_read: Option<Moment>,
    cuts: Cuts,
    /// The job files of this session.
    job_files: JobFiles,
    failure: Option<String>,
    delete_failure: Option<String>,
}

impl Publisher {
    /// `folder` is that of any timeline of the cluster. `checkpoint` is from the broker's disk.
    pub fn new(folder: ClusterFolder, me: Identity, tuning: Tuning, checkpoint: Checkpoint) -> Self {
        Self {
            folder,
            me,
            tuning,
            checkpoint,
            first_tick: checkpoint.tick,
            session: None,
            last_round: None,
            state_read: None,
            catalog_read: None,
            cuts: Cuts::default(),
            job_files: JobFiles::default(),
            failure: None,
            delete_failure: None,
        }
    }

    /// The session in which uploaders may work.
    pub fn session(&self) -> Option<Arc<Session>> {
        self.session.clone().filter(|session| session.is_open())
    }

    /// Looks at the cluster, and says whether a round is due. Call it several times a second. `has_news` says that a partition has
    /// its first recovery point.
    pub fn is_due(&mut self, host: &impl StateHost, has_news: bool) -> bool {
        let now = host.now();
        self.note_peers(host);
        if !host.writes_catalog() {
            self.catalog_read = None;
            self.cuts = Cuts::default();
        }

        let Some((begun, cluster)) = self.last_round else { return true };
        let is_closed = self.session.as_ref().is_some_and(|session| session.has_met_other_history());
        let is_wanted = has_news
            || self.failure.is_some()
            || self.session.is_none()
            || self.ask_peers(|peers| peers.awaits_any(now))
            || host.writes_catalog() && self.catalog_read.is_none();
        let wait_ms =
            if is_wanted { self.tuning.retry_ms.min(self.tuning.period_ms) } else { self.tuning.period_ms };

        is_closed || cluster != host.cluster() || now.since(begun) >= wait_ms
    }

    /// Joins the timeline if that is necessary, and writes the state files.
    pub async fn round(&mut self, host: &impl StateHost) {
        self.last_round = Some((host.now(), host.cluster()));
        let failure = self.try_round(host).await.err();

        match (&self.failure, &failure) {
            (None, Some(why)) => tracing::error!(why, "backup: cannot use the bucket"),
            (Some(_), None) => tracing::info!("backup: the bucket works again"),
            _ => {}
        }
        self.failure = failure;
        self.note_peers(host);
    }

    /// What the operator should see.
    pub fn report(&self, host: &impl StateHost) -> Report {
        let now = host.now();
        let writes_catalog = host.writes_catalog();
        let is_complete = self.session().is_some()
            && self.ask_peers(|peers| peers.are_sharing(now))
            && self.state_read.is_some()
            && (self.cuts.reached().is_some() || !writes_catalog);
        let moments = [self.state_read, self.cuts.reached(), self.ask_peers(Peers::last_shared)];

        Report {
            failure: self.failure.clone(),
            delete_failure: self.delete_failure.clone(),
            written_ms: self.checkpoint.written_ms,
            writes_catalog,
            complete_ms: moments
                .into_iter()
                .flatten()
                .map(|it| self.label(it, now))
                .min()
                .filter(|_| is_complete),
            cut_ms: self.cuts.reached_or_begun().map(|moment| self.label(moment, now)),
            cut_failure: self.cuts.failure.clone(),
            missing_peer: self.ask_peers(|peers| peers.first_missing(now)).filter(|_| self.failure.is_none()),
        }
    }

    /// The time of a moment on the slowest clock in the cluster.
    fn label(&self, moment: Moment, now: Moment) -> i64 {
        moment.label(now).saturating_sub_unsigned(self.ask_peers(|peers| peers.skew_ms(now)))
    }

    /// Without a session, nothing is known about the peers.
    fn ask_peers<T: Default>(&self, question: impl FnOnce(&Peers) -> T) -> T {
        self.session.as_ref().map(|session| question(&session.peers())).unwrap_or_default()
    }

    fn note_peers(&self, host: &impl StateHost) {
        let Some(session) = &self.session else { return };
        let live = host.peers();
        let now = host.now();
        session.peers().note_live(&live, now);
    }

    async fn try_round(&mut self, host: &impl StateHost) -> Result<(), String> {
        if let Some(session) = self.session.clone() {
            let cluster = host.cluster();
            let timeline = session.folder().timeline;
            if session.has_met_other_history() {
                self.note_other_history(timeline);
                self.leave();
            } else if cluster.timeline != timeline {
                self.leave();
                self.withdraw_heads(session.folder()).await;
            } else if cluster.marker != Some(session.marker) || cluster.is_recovered {
                self.leave();
            } else if !session.is_open() {
                self.reopen(&session).await?;
            }
        }

        if self.session.is_none() {
            self.join(host).await?;
        }
        match self.session.clone() {
            Some(session) => self.publish(host, &session).await,
            None => Ok(()),
        }
    }

    fn leave(&mut self) {
        self.session.take().inspect(|session| session.close());
        self.state_read = None;
        self.catalog_read = None;
        self.cuts = Cuts::default();
        self.job_files = JobFiles::default();
    }

    /// Opens a new session once the bucket that had gone away is back. Leaders then list their objects again.
    async fn reopen(&mut self, closed: &Session) -> Result<(), String> {
        let heads = self.list_heads(closed).await?;
        self.leave();
        self.session =
            Some(Arc::new(Session::new(closed.folder().clone(), closed.marker, closed.head(), &heads)));
        Ok(())
    }

    /// Opens a session, unless the cluster first needs a marker or a new timeline.
    async fn join(&mut self, host: &impl StateHost) -> Result<(), String> {
        // The status already reports managers that do not answer.
        if !host.refresh().await {
            return Ok(());
        }
        let cluster = host.cluster();
        let Some(marker) = cluster.marker else {
            let id = (host.random() >> 12).max(1) as i64;
            self.folder.mark(id).await.map_err(failed("PUT"))?;
            host.set_marker(id).await;
            return Ok(());
        };

        let folder = self.folder.of(cluster.timeline);
        self.find_marker(marker).await?;
        let heads = folder.heads().await.map_err(failed("list"))?;
        if self.checkpoint.timeline.is_some_and(|left| left != cluster.timeline) {
            self.checkpoint.is_copy = false;
        }
        let is_shared = cluster.is_recovered
            || self.checkpoint.is_copy
            || heads.iter().any(|head| self.is_foreign(head))
            || self.has_later_file(&folder).await?
            // A prune writes its file before it deletes the evidence above, so this check comes last.
            || folder.is_pruned().await.map_err(failed("GET"))?;
        if cluster.is_recovered {
            folder.note_recovery().await.map_err(failed("request"))?;
        }
        if is_shared {
            return self.branch(host, cluster).await;
        }

        folder.describe(cluster.parent).await.map_err(failed("request"))?;
        if let Some(left) = self.checkpoint.timeline.filter(|left| *left != cluster.timeline) {
            folder
                .note_arrival(left, self.me.broker, self.checkpoint.tick)
                .await
                .map_err(failed("request"))?;
        }

        // Of two clones that claim the timeline at the same time, at least one sees the claim of the other.
        self.checkpoint.timeline = Some(cluster.timeline);
        let claim = self.next_head(host, &heads, false).await?;
        folder.write_head(&claim, &heads).await.map_err(failed("PUT"))?;
        let session = Session::new(folder, marker, claim, &heads);
        if self.list_heads(&session).await?.iter().any(|head| self.is_foreign(head)) {
            self.withdraw_heads(session.folder()).await;
            return self.branch(host, cluster).await;
        }

        self.probe(session.folder(), &claim).await?;
        self.session = Some(Arc::new(session));
        self.note_peers(host);
        Ok(())
    }

    async fn find_marker(&self, id: i64) -> Result<(), String> {
        let key = self.folder.marker(id);
        if self.folder.has(&key).await.map_err(failed("GET"))? {
            return Ok(());
        }
        Err(format!(
            "the bucket lacks {key}, so it is not the bucket that the other brokers use, or its directory is not \
             mounted. Give all brokers the same bucket. If the bucket is new, run \
             `flotilla cluster config reset bucket.id`"
        ))
    }

    /// Tries the two operations that a claim does not need, so that a missing permission shows at the start.
    async fn probe(&mut self, folder: &ClusterFolder, claim: &Head) -> Result<(), String> {
        if !folder.serves_range_of(claim).await.map_err(failed("range GET"))? {
            return Err("a range GET returned different bytes than the PUT wrote".to_owned());
        }

        // Only earlier releases wrote this file. A store checks the permission even if the file does not exist.
        let key = format!("{}probe-{}", folder.heads_folder(), self.me.broker);
        self.note_delete(folder.store.delete(&key).await);
        Ok(())
    }

    /// Whether another process has continued this broker beyond what its disk remembers. A disk without a checkpoint may be the
    /// replacement of the disk in the head.
    fn is_foreign(&self, head: &Head) -> bool {
        let is_this_broker =
            head.broker == self.me.broker && (head.disk == self.me.disk || self.first_tick > 0);
        is_this_broker && head.run != self.me.run && head.tick > self.first_tick
    }

    /// The same test on the state files. A process that has left the timeline has withdrawn its heads.
    async fn has_later_file(&self, folder: &ClusterFolder) -> Result<bool, String> {
        let files = folder.state_files().await.map_err(failed("list"))?;
        let last = files.iter().find(|file| file.writer == Writer::Broker(self.me.broker));
        Ok(self.first_tick > 0 && last.is_some_and(|file| file.stamp.tick > Some(self.checkpoint.tick)))
    }

    fn note_other_history(&mut self, timeline: TimelineId) {
        self.checkpoint.timeline = Some(timeline);
        self.checkpoint.is_copy = true;
    }

    /// Asks the managers for a new timeline. The checkpoint makes a restarted broker ask again.
    async fn branch(&mut self, host: &impl StateHost, cluster: ClusterState) -> Result<(), String> {
        self.note_other_history(cluster.timeline);
        host.save(self.checkpoint).await?;

        let id = TimelineId(host.random().max(1));
        tracing::warn!(parent = %cluster.timeline, "backup: the cluster may have been rolled back or cloned, so it begins a new timeline");
        host.begin_timeline(cluster.timeline, id).await;
        Ok(())
    }

    /// Deletes the heads of this process in a timeline that it has left. They would look like a history that continues there. If
    /// that fails, a restore only asks which timeline is meant.
    async fn withdraw_heads(&self, folder: &ClusterFolder) {
        for head in folder.heads().await.unwrap_or_default() {
            if (head.broker, head.run) == (self.me.broker, self.me.run) {
                let _ = folder.store.delete(&folder.head_key(&head)).await;
            }
        }
    }

    /// Lists the heads. Closes the session if this is no longer the bucket that has taken the last head.
    async fn list_heads(&self, session: &Session) -> Result<Vec<Head>, String> {
        let folder = session.folder();
        let heads = folder.heads().await.map_err(failed("list"))?;
        let key = folder.head_key(&session.head());
        // A clone deletes the heads of this broker, because it takes them for its own earlier heads.
        if heads.iter().any(|head| folder.head_key(head) == key || self.is_foreign(head)) {
            return Ok(heads);
        }
        if folder.has(&key).await.map_err(failed("GET"))? {
            return Err(format!("the listing of {} omits a file that exists", folder.heads_folder()));
        }

        session.close();
        self.find_marker(session.marker).await?;
        Err(format!(
            "the bucket lacks {key}, which this broker wrote. The bucket may have been replaced by an older copy. Put \
             the right bucket back, or restart this broker to continue with the older copy"
        ))
    }

    /// For each peer that has yet to answer, the greatest tick of this process that the peer has listed.
    async fn read_answers(&self, session: &Session, heads: &[Head]) -> BTreeMap<u64, u64> {
        let possible = session.peers().possible_answers(heads);
        let mut repeated = BTreeMap::new();

        for head in possible {
            // A head that cannot be read is no answer, and the next round tries again.
            let listed = session.folder().listed_by(&head).await.unwrap_or_default();
            let own = listed.iter().filter(|it| (it.broker, it.run) == (self.me.broker, self.me.run));
            repeated.extend(own.map(|it| it.tick).max().map(|tick| (head.broker, tick)));
        }
        repeated
    }

    /// Takes the next tick, and stores it on the disk.
    async fn next_head(
        &mut self,
        host: &impl StateHost,
        heads: &[Head],
        has_file: bool,
    ) -> Result<Head, String> {
        let tick = heads.iter().map(|head| head.tick).fold(self.checkpoint.tick, u64::max) + 1;
        self.checkpoint.tick = tick;
        host.save(self.checkpoint).await?;

        let Identity { broker, disk, run } = self.me;
        Ok(Head {
            broker,
            disk,
            run,
            tick,
            time_ms: host.now().wall_ms,
            period_ms: self.tuning.period_ms,
            has_file,
        })
    }

    /// All content is read before the list, which gives the ticks their meaning.
    async fn publish(&mut self, host: &impl StateHost, session: &Arc<Session>) -> Result<(), String> {
        let folder = session.folder();
        let catalog_read = host.now();
        let seen = session.seen();
        let catalog = if host.writes_catalog() { host.catalog().await } else { None };
        let state_read = host.now();
        let mut led = host.led();
        led.uploaders.retain(|uploader| Arc::ptr_eq(uploader.session(), session));
        let mut state = self.state(&mut led, state_read);

        let heads = self.list_heads(session).await?;
        let repeated = self.read_answers(session, &heads).await;
        session.peers().note_heads(&heads, &repeated, self.checkpoint.tick, state_read);

        if heads.iter().any(|head| self.is_foreign(head)) {
            // One more head makes the other history leave too, so that neither deletes the objects that both refer to.
            session.meet_other_history();
            let last = self.next_head(host, &heads, false).await?;
            return folder.write_head(&last, &heads).await.map_err(failed("PUT"));
        }

        let head = self.next_head(host, &heads, true).await?;
        let stamp = Stamp { tick: Some(head.tick), time_ms: head.time_ms };
        self.add_queues(folder, stamp, &mut led, &mut state).await?;
        folder.write_state(Writer::Broker(self.me.broker), stamp, 0, &state).await.map_err(failed("PUT"))?;
        let mut stored_catalog = None;
        if let Some((index, mut catalog)) = catalog {
            catalog.complete_ms = Some(self.label(catalog_read, host.now()));
            catalog.complete_tick = Some(seen.tick);
            catalog.seen_ticks = Some(seen.ticks.clone());
            folder.write_state(Writer::Catalog, stamp, index, &catalog).await.map_err(failed("PUT"))?;
            stored_catalog = Some(catalog);
        }
        let head = Head { time_ms: host.now().wall_ms, ..head };
        folder.write_head(&head, &heads).await.map_err(failed("PUT"))?;

        // If the bucket was swapped since the list, the new head would make an older copy pass for the right bucket, also
        // to the other brokers.
        if let Err(why) = session.check().await {
            let _ = folder.store.delete(&folder.head_key(&head)).await;
            return Err(failed("GET")(why));
        }
        let previous = session.head();
        session.advance(head, &heads);
        self.checkpoint.written_ms = Some(head.time_ms);
        self.state_read = Some(state_read);
        if let Some(catalog) = stored_catalog {
            self.catalog_read = Some(catalog_read);
            self.cuts.note(catalog_read, catalog.cut);
        }
        for uploader in &led.uploaders {
            uploader.published(state_read, state.partitions.get(&uploader.group()));
        }

        self.delete_heads(folder, &heads, previous.tick).await;
        Ok(())
    }

    fn state(&self, led: &mut LedPartitions, now: Moment) -> BrokerState {
        let skew_ms = self.ask_peers(|peers| peers.skew_ms(now));
        let mut seen_ticks = BTreeMap::new();
        let partitions = led.uploaders.iter().filter_map(|uploader| {
            let states = led.share_states.get(&uploader.group())?;
            let (mut entry, seen) = uploader.entry(now);
            if let Some(seen) = seen {
                seen_ticks.entry(seen.tick).or_insert_with(|| seen.ticks.clone());
            }

            entry.share_starts = states.iter().map(|(group, state)| (group.clone(), state.start())).collect();
            entry.complete_ms = entry.complete_ms.map(|ms| ms.saturating_sub_unsigned(skew_ms));
            Some((uploader.group(), entry))
        });

        BrokerState {
            partitions: partitions.collect(),
            coordinators: std::mem::take(&mut led.coordinators),
            read_ms: Some(self.label(now, now)),
            missing_peer: self.ask_peers(|peers| peers.first_missing(now)),
            seen_ticks,
        }
    }

    /// Encodes the states of the share groups, and adds them to the content of the state file with this stamp.
    async fn add_queues(
        &mut self,
        folder: &ClusterFolder,
        stamp: Stamp,
        led: &mut LedPartitions,
        state: &mut BrokerState,
    ) -> Result<(), String> {
        self.job_files.retain(|group| state.partitions.contains_key(group));

        for (group, entry) in &mut state.partitions {
            let mut states = BTreeMap::new();
            for (name, captured) in led.share_states.remove(group).unwrap_or_default() {
                states.insert(name, captured.encode().await.map_err(|why| why.to_string())?);
            }

            let storing = self.job_files.store(folder, (self.me.broker, stamp), *group, states);
            entry.share_states = storing.await.map_err(failed("PUT"))?;
        }
        Ok(())
    }

    /// Two heads of this broker remain, so that a list that overlaps with a round finds at least one.
    async fn delete_heads(&mut self, folder: &ClusterFolder, heads: &[Head], before_tick: u64) {
        let mut old = heads.to_vec();
        old.retain(|head| head.broker == self.me.broker && head.tick < before_tick);
        // A retention policy releases the oldest files first.
        old.sort_by_key(|head| head.tick);
        old.truncate(HEAD_DELETES_MAX);

        for head in old {
            self.note_delete(folder.store.delete(&folder.head_key(&head)).await);
            if self.delete_failure.is_some() {
                return;
            }
        }
    }

    fn note_delete(&mut self, outcome: Result<(), StoreError>) {
        let failure = outcome.err().map(|why| why.to_string());
        if let (None, Some(why)) = (&self.delete_failure, &failure) {
            tracing::error!(why, "backup: cannot delete from the bucket");
        }
        self.delete_failure = failure;
    }
}

/// Names the operation in the text of an error.
fn failed(operation: &'static str) -> impl Fn(StoreError) -> String {
    move |why| format!("a {operation} failed: {why}")
}
