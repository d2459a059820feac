//! The operator of the `space` script. It sends one request at a time, tracks the acknowledged
//! writes, and manipulates the disks.

use crate::faults::impatient::stores::{Store, is_acknowledgement};
use crate::hardware::disk::{Crash, Moment};
use crate::params::SpaceParams;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::{Violation, name};
use crate::workload::generate;
use crate::world::{Observed, World};
use base::prng::Prng;
use base::{GroupId, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use etcd::{Command, Compact, DeleteRange, KeyRange, OpResult, Query, RangeQuery};
use journal::disk::{Disk, DiskOp, DiskUsage};
use metadata::rebuild::DataSize;
use model::{RequestError, Unavailable};
use node::event::{Body, Request, Response, ServiceResponse, Status};
use node::lane::Lane;
use std::collections::BTreeMap;

/// The keyspaces that the script fills.
pub(super) const STORES: [Store; 2] = [Store::Default, Store::Sharded];

/// The number of election timeouts within which every step must complete.
pub(super) const TIMEOUT: u32 = 120;

/// The name of the file with which another program fills a disk.
const OTHER_FILE: &str = "other";

/// The result of a script step. The first violation ends the script.
pub(super) type Outcome<T = ()> = Result<T, Violation>;

/// The state of the script.
pub(super) struct Operator<'a> {
    pub(super) world: &'a mut World,
    pub(super) params: SpaceParams,
    pub(super) prng: Prng,
    /// The operator's actions and observations, one per line.
    pub(super) transcript: String,
    /// Whether the disks are at least as large as the sizing guide recommends.
    pub(super) has_guide_size: bool,
    /// Whether a disk was filled completely. Its log may then have missed the deletions, so no disk
    /// size guarantees that the node can catch up.
    pub(super) was_overfilled: bool,
    /// The last acknowledged version of each key that must exist, grouped by keyspace name.
    acknowledged: BTreeMap<&'static str, BTreeMap<u64, u64>>,
    /// The version of the last put. Every put gets a unique version.
    last_version: u64,
    /// The discarded replicas that have not caught up yet, each as its node, its group, and the
    /// group's commit index when it was discarded.
    discarded: Vec<(usize, GroupId, Index)>,
}

impl<'a> Operator<'a> {
    pub(super) const fn new(world: &'a mut World, params: SpaceParams, prng: Prng) -> Self {
        let transcript = String::new();
        Self {
            world,
            params,
            prng,
            transcript,
            has_guide_size: params.disk_percent >= 100,
            was_overfilled: false,
            acknowledged: BTreeMap::new(),
            last_version: 0,
            discarded: Vec::new(),
        }
    }

    /// Adds a line to the transcript, with each disk's free space, reserve and size in kB.
    pub(super) fn log(&mut self, what: &str) {
        self.transcript +=
            &format!("\n  {} {what}; disks (kB free+reserve/size):", self.world.now());
        for node in 0..self.world.size() {
            let DiskUsage { size, free, reserve } = self.usage(node);
            self.transcript += &format!(" {}+{}/{}", free / 1000, reserve / 1000, size / 1000);
            if self.reports_full(node) {
                self.transcript += " full";
            }
        }
    }

    pub(super) fn reports_full(&self, node: usize) -> bool {
        self.world.hosts.at(node).lane.as_ref().is_some_and(|it| it.is_disk_full())
    }

    /// Returns the data size of `keys` keys and their values.
    pub(super) fn size_of(&self, keys: u64) -> DataSize {
        // The state machine's accounting overhead per key.
        let overhead = keys * 150;
        let values = keys * self.params.value_bytes as u64;
        if self.params.value_bytes < self.world.params.large_value_bytes {
            DataSize { small: values + overhead, large: 0 }
        } else {
            DataSize { small: overhead, large: values }
        }
    }

    pub(super) fn usage(&mut self, node: usize) -> DiskUsage {
        self.world.hosts.at_mut(node).disk.memory().usage().expect("every disk is finite")
    }

    pub(super) fn resize(&mut self, node: usize, bytes: u64) {
        self.world.hosts.at_mut(node).disk.memory().limit(Some(bytes));
    }

    /// Enlarges a disk, which is the suggested fix when it is too small.
    pub(super) fn enlarge(&mut self, node: usize, bytes: u64) {
        let size = self.usage(node).size;
        self.resize(node, size + bytes);
        self.log(&format!("enlarge the disk of {}", name(node)));
    }

    /// Fills all free space on a disk with another program's file.
    pub(super) fn fill(&mut self, node: usize) {
        let bytes = self.usage(node).free as usize;
        let disk = self.world.hosts.at_mut(node).disk.memory();
        let before = disk.content(OTHER_FILE).map_or(0, <[u8]>::len);
        disk.put(OTHER_FILE, &vec![0; before + bytes]);
        self.world.counts.fills += 1;
        self.log(&format!("another program fills the disk of {}", name(node)));
    }

    pub(super) fn remove_other_files(&mut self) {
        for node in 0..self.world.size() {
            self.world.hosts.at_mut(node).disk.memory().perform(DiskOp::remove(OTHER_FILE));
        }
        self.log("remove the other program's files");
    }

    pub(super) fn stop(&mut self, node: usize) {
        self.log(&format!("stop {}", name(node)));
        let crash = if self.prng.chance(1, 2) { Crash::Kill } else { Crash::Power };
        self.world.faults().crash(node, crash, Moment::Now);
    }

    /// Starts a node. It must start even on a full disk, and must report the full disk immediately.
    pub(super) fn start(&mut self, node: usize) -> Outcome {
        self.log(&format!("start {}", name(node)));
        self.world.counts.restarts += 1;
        self.world.start(node, None);
        require(self.world.up().contains(&node), "start", "a node failed to start")?;
        if self.usage(node).free > 0 {
            return Ok(());
        }
        let is_full = self.status(node)?.disk_full;
        require(
            is_full || self.usage(node).free > 0,
            "reporting",
            "a node started on a full disk without reporting it",
        )
    }

    /// Sometimes restarts a random node after a short delay.
    pub(super) fn maybe_restart(&mut self) -> Outcome {
        if self.prng.chance(2, 3) {
            return Ok(());
        }
        let pause = self.prng.span(Default::default(), self.world.params.election * 3);
        self.run_until(self.world.now() + pause, None)?;
        let node = self.any_node();
        self.stop(node);
        self.start(node)
    }

    /// Waits up to `elections` election timeouts for a node to start a repair, and restarts that
    /// node shortly afterwards.
    pub(super) fn restart_during_repair(&mut self, elections: u32) -> Outcome {
        let step = self.world.params.heartbeat / 4;
        let end = self.after(elections);
        let mut until = self.world.now();
        while until < end {
            let is_under_repair = |at: &usize| {
                self.world.hosts.at(*at).lane.as_ref().is_some_and(Lane::is_under_repair)
            };
            if let Some(node) = self.world.up().into_iter().find(is_under_repair) {
                let pause = self.prng.span(Default::default(), self.world.params.heartbeat * 3);
                self.run_until(self.world.now() + pause, None)?;
                self.stop(node);
                return self.start(node);
            }
            until += step;
            self.run_until(until, None)?;
        }
        Ok(())
    }

    pub(super) fn any_node(&mut self) -> usize {
        self.prng.pick(&self.world.up()).copied().unwrap_or_default()
    }

    /// Returns the time `elections` election timeouts from now.
    pub(super) fn after(&self, elections: u32) -> Time {
        self.world.now() + self.world.params.election * elections
    }

    pub(super) fn wait(&mut self, elections: u32) -> Outcome {
        self.run_until(self.after(elections), None).map(drop)
    }

    /// Steps the world until `end`, or until the response to `awaited` arrives.
    fn run_until(&mut self, end: Time, awaited: Option<RequestId>) -> Outcome<Option<Response>> {
        while self.world.step(end) {
            if !self.world.violations.is_empty() {
                return Err(self.world.violations.remove(0));
            }
            let mut reply = None;
            for observed in core::mem::take(&mut self.world.observed) {
                match observed {
                    Observed::Response { id, response, .. } if Some(id) == awaited => {
                        reply = Some(response);
                    }
                    Observed::Discarded { node, group } => {
                        self.log(&format!("{} discards its replica of {group}", name(node)));
                        check_discard(self, node, group)?;
                        self.discarded.push((node, group, self.world.invariants.logs.last(group)));
                    }
                    _ => {}
                }
            }
            self.check_discarded_replicas()?;
            if reply.is_some() {
                return Ok(reply);
            }
        }
        Ok(None)
    }

    /// Checks that a discarded replica does not vote until it has all entries that were committed
    /// when it was discarded.
    fn check_discarded_replicas(&mut self) -> Outcome {
        for (node, group, committed) in core::mem::take(&mut self.discarded) {
            let lane = self.world.hosts.at(node).lane.as_ref();
            let status = lane.and_then(|it| it.protocol_status(group));
            if status.is_some_and(|it| it.last >= committed) {
                continue;
            }
            let what = format!(
                "{} votes in {group} before it has recovered the entries that it discarded",
                name(node)
            );
            require(status.is_none_or(|it| it.non_voting), "discard", &what)?;
            self.discarded.push((node, group, committed));
        }
        Ok(())
    }

    /// Sends a request once.
    pub(super) fn call(&mut self, node: usize, request: Request) -> Outcome<Option<Response>> {
        let id = self.world.request(node, request);
        let response =
            self.run_until(self.world.now() + self.world.params.request_timeout * 2, id)?;
        let counts = &mut self.world.counts;
        match response {
            None | Some(Response::Error(RequestError::Unknown(_))) => counts.unknown += 1,
            Some(Response::Error(_)) => counts.failed += 1,
            Some(_) => counts.ok += 1,
        }
        Ok(response)
    }

    /// Retries a request at random nodes until `is_final` accepts the response.
    pub(super) fn repeat(
        &mut self,
        request: &Request,
        is_final: impl Fn(&Response) -> bool,
    ) -> Outcome<Response> {
        let end = self.after(TIMEOUT);
        loop {
            let node = self.any_node();
            match self.call(node, request.clone())? {
                Some(response) if is_final(&response) => return Ok(response),
                last if self.world.now() > end => {
                    let last = describe::optional(last.as_ref().map(describe::response));
                    let requested = describe::traffic::request(request);
                    let what = format!(
                        "a request did not succeed in time; last response from {}: {last}\n    \
                         request: {requested}",
                        name(node)
                    );
                    return Err(Violation::new("space/serves", what));
                }
                _ => self.wait(1)?,
            }
        }
    }

    pub(super) fn status(&mut self, node: usize) -> Outcome<Box<Status>> {
        let end = self.after(TIMEOUT);
        while self.world.now() < end {
            if let Some(Response::Status(status)) =
                self.call(node, generate::of_cluster(Body::Status))?
            {
                return Ok(status);
            }
            self.wait(1)?;
        }
        Err(Violation::new(
            "space/status",
            format!("{} did not respond to status requests", name(node)),
        ))
    }

    /// Checks that a node serves linearizable reads of `default` whenever any other node does.
    pub(super) fn require_read_at(&mut self, node: usize) -> Outcome {
        let query = Query::Range(RangeQuery::of(KeyRange::One(Bytes::from_static(b"none"))));
        let read = generate::request(Store::Default.keyspace(), Body::Read(query.into()));
        let is_served = self.within(TIMEOUT, |it| {
            let mut serving = Vec::new();
            for at in it.world.up() {
                if it.call(at, read.clone())?.as_ref().is_some_and(is_acknowledgement) {
                    serving.push(at);
                }
            }
            Ok(serving.is_empty() || serving.contains(&node))
        })?;
        require(
            is_served,
            "availability",
            &format!("{} does not serve reads, although other nodes do", name(node)),
        )
    }

    /// Returns true if `holds` becomes true within `elections` election timeouts.
    pub(super) fn within(
        &mut self,
        elections: u32,
        mut holds: impl FnMut(&mut Self) -> Outcome<bool>,
    ) -> Outcome<bool> {
        let end = self.after(elections);
        while !holds(self)? {
            if self.world.now() > end {
                return Ok(false);
            }
            self.wait(1)?;
        }
        Ok(true)
    }

    /// Writes a new value. Returns `false` if the write is rejected for lack of space.
    pub(super) fn put(&mut self, store: Store, key: u64) -> Outcome<bool> {
        self.last_version += 1;
        let version = self.last_version;
        let value = version.to_le_bytes().repeat(self.params.value_bytes / size_of::<u64>());
        let request = store.write(NodeId::ZERO, key, value.into());
        let is_full =
            |it: &Response| *it == Response::Error(RequestError::Unavailable(Unavailable::NoSpace));
        let response = self.repeat(&request, |it| is_acknowledgement(it) || is_full(it))?;
        if !is_full(&response) {
            self.acknowledged.entry(store.name()).or_default().insert(key, version);
        }
        Ok(!is_full(&response))
    }

    pub(super) fn keys_of(&self, store: Store) -> Vec<u64> {
        self.acknowledged.get(store.name()).into_iter().flatten().map(|(key, _)| *key).collect()
    }

    pub(super) fn delete(&mut self, store: Store, key: u64) -> Outcome {
        self.acknowledged.entry(store.name()).or_default().remove(&key);
        let range = KeyRange::One(key.to_string().into());
        let delete = Command::DeleteRange(DeleteRange { range, want_previous: false });
        self.repeat(
            &generate::request(store.keyspace(), Body::Write(delete.into())),
            is_acknowledgement,
        )
        .map(drop)
    }

    /// Returns true if a client may compact the keyspace. A keyspace with several shards can only
    /// be compacted by the cluster.
    pub(super) fn can_compact(&self, store: Store) -> bool {
        !self.world.hosts.keyspaces().any(|it| it.name == store.name() && it.shards.len() > 1)
    }

    /// Deletes a range in each shard, and compacts the keyspace if possible.
    pub(super) fn delete_and_compact(&mut self, store: Store, range: &KeyRange) -> Outcome {
        let keys = self.acknowledged.entry(store.name()).or_default();
        keys.retain(|key, _| !range.contains(key.to_string().as_bytes()));
        let keyspace = self.world.hosts.keyspaces().find(|it| it.name == store.name());
        let shards = keyspace.map(|it| it.shards.iter().map(|shard| Some(shard.group)).collect());
        for shard in shards.unwrap_or(vec![None::<GroupId>]) {
            let write = |command: Command| Request {
                shard,
                ..generate::request(store.keyspace(), Body::Write(command.into()))
            };
            let delete = DeleteRange { range: range.clone(), want_previous: false };
            let response = self.repeat(&write(Command::DeleteRange(delete)), is_acknowledgement)?;
            let Response::Service(ServiceResponse::Etcd(deleted)) = response else { continue };
            if !self.can_compact(store) {
                // The history is kept until a disk is full, and the sizing guide counts history as
                // data.
                self.has_guide_size = false;
                continue;
            }
            let compact = Compact { revision: deleted.revision, physical: false };
            // A retried compaction returns an error, so accept any response from the state machine.
            self.repeat(&write(Command::Compact(compact)), |it| {
                matches!(it, Response::Service(_))
            })?;
        }
        Ok(())
    }

    pub(super) fn compact(&mut self, store: Store) -> Outcome {
        self.delete_and_compact(store, &KeyRange::One(Bytes::from_static(b"none")))
    }

    /// Checks that each key has its last acknowledged value, or a later value whose outcome was
    /// unknown.
    pub(super) fn read_back(&mut self) -> Outcome {
        for store in STORES {
            let query = Query::Range(RangeQuery::of(generate::everything()));
            let request = generate::request(store.keyspace(), Body::Read(query.into()));
            let response = self.repeat(&request, is_acknowledgement)?;
            let etcd_result!(Ok(OpResult::Range(found))) = &response else { continue };
            for (key, version) in self.acknowledged.get(store.name()).into_iter().flatten() {
                let pair = found.kvs.iter().find(|it| it.key == key.to_string());
                let found =
                    pair.and_then(|it| it.value.first_chunk()).map(|it| u64::from_le_bytes(*it));
                let what = format!(
                    "key {key} in keyspace {} has version {}, but version {version} was \
                         acknowledged",
                    store.name(),
                    describe::optional(found)
                );
                require(found >= Some(*version), "lost", &what)?;
            }
        }
        Ok(())
    }
}

/// Checks that it was safe for a node to discard its replica of `group`.
///
/// Every entry that the node has acknowledged must still be on a majority. Its replica must also be
/// the only one under repair, and must not count towards any quorum.
fn check_discard(operator: &Operator<'_>, node: usize, group: GroupId) -> Outcome {
    let hosts = &operator.world.hosts;
    let status_of = |at: usize| hosts.at(at).lane.as_ref()?.protocol_status(group);
    let others = operator.world.up().into_iter().filter(|it| *it != node);
    let Some(members) = others.clone().find_map(|at| {
        let lane = hosts.at(at).lane.as_ref().filter(|it| it.leads(group))?;
        lane.members(group)
    }) else {
        return Ok(());
    };
    for voter in members.voters().into_iter().filter(|it| *it != hosts.at(node).id) {
        let status = others.clone().find(|at| hosts.at(*at).id == voter).and_then(status_of);
        let what = format!(
            "{} discarded its replica of {group} while {voter} was down or under repair",
            name(node)
        );
        require(status.is_some_and(|it| !it.non_voting), "discard", &what)?;
        // After a restart, a node under repair does not vote in any group, regardless of which
        // replica it discarded.
        let lane = others
            .clone()
            .find(|at| hosts.at(*at).id == voter)
            .and_then(|at| hosts.at(at).lane.as_ref());
        require(lane.is_some_and(|it| !it.is_under_repair()), "discard", &what)?;
    }
    Ok(())
}

/// Returns a violation of the `space` checker unless `holds` is true.
pub(super) fn require(holds: bool, rule: &str, what: &str) -> Outcome {
    if holds { Ok(()) } else { Err(Violation::new("space", format!("{rule}: {what}"))) }
}
