//! Simulates an operator who repeatedly reshards keyspaces, changes their protocols, restores one
//! from backups, and cancels some of these rebuilds.
//!
//! Faults are targeted at the individual steps. After the faults end, the last rebuild must finish,
//! and no rebuild may have found a mismatch between old and new shards. Pages of an online copy are
//! also sent again later, as if a former coordinator's messages had been delayed.
//!
//! Every key in a backup has that backup's number as its value. A read of the restored keyspace
//! must therefore return exactly one complete backup.

use super::ELECTIONS_MAX;
use super::rebuilt::NAME;
use crate::hardware::disk::{Crash, Moment};
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::{Violation, name};
use crate::workload::pending::{Pending, Sent};
use crate::workload::{Driver, Signal, Workload, generate, permissions};
use crate::world::{Message, Observed, World};
use any_model::State;
use base::prng::Prng;
use base::{GroupId, Index, KeyspaceId};
use consensus::kind::ProtocolKind;
use core::fmt;
use core::time::Duration;
use etcd::{Command, OpResult, Put, Query, RangeQuery};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::rebuild::{
    CancelReason, Rebuild, RebuildKind, RebuildPlan, RebuildStage, RebuildUpdate,
};
use metadata::state::Metadata;
use model::Envelope;
use model::machine::entry::{Payload, decode};
use model::machine::rebuild::{RebuildAction, RebuildStep};
use model::transfer::{Fingerprint, TransferCursor, TransferPage};
use node::event::{Body, Caller, Request, Response};
use node::request::export::Upload;
use std::collections::{BTreeMap, VecDeque};

const RESTORED: &str = "restored";
const BACKUP_KEYS: u64 = 6;
const REMEMBERED_PAGES: usize = 16;
const OPERATOR: usize = 0;
const READER: usize = 1;

#[derive(Clone, Copy, Debug)]
enum OperatorRequest {
    Change,
    /// An upload for the given rebuild, of the page with the given number.
    Upload(Index, usize),
    /// A read of the restored keyspace, which must return this backup or a newer one.
    Read(u64),
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The operator of the `rebuilds` theme.
#[derive(Debug)]
pub(crate) struct RebuildOperator {
    prng: Prng,
    pending: Pending<OperatorRequest>,
    last_backup: u64,
    /// The newest backup that any read has returned.
    seen_backup: u64,
    /// The rebuild whose upload is in progress, and the number of its next page.
    upload: (Index, usize),
    /// The number of entries in each group's log that have been scanned for rebuild steps.
    searched: BTreeMap<GroupId, usize>,
    /// The last few pages that a new shard has imported.
    pages: VecDeque<(GroupId, Box<RebuildStep>)>,
    is_stopped: bool,
}

impl Workload for RebuildOperator {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActorDue(actor)) = message.get() {
            self.on_timer(*actor, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => {
                let Some(Sent { node, kind, .. }) = self.pending.take(*id) else { return };
                let found = self.on_response(kind, response);
                world.violations.extend(found.map(|what| {
                    Violation::new(
                        "rebuild",
                        format!("{}, responding to {kind}: {what}", name(node)),
                    )
                }));
            }
            Observed::Down { node } => drop(self.pending.take_lost(*node)),
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.is_stopped = true;
    }

    /// Waits for the running rebuild to finish, because it keeps changing the metadata until then.
    fn drain(&mut self, driver: &mut Driver) {
        let has_ended = |it: &Self, world: &World| {
            !it.pending.has(OPERATOR)
                && world
                    .hosts
                    .metadata()
                    .is_some_and(|it| !it.rebuilds().newest().is_some_and(Rebuild::is_running))
        };
        // A copy can take arbitrarily long on a slow cluster, so only a lack of progress is a bug.
        // Catch-up rounds do not count as progress, since their number must be bounded.
        let copied = |world: &World| {
            let rebuild = world.hosts.metadata()?.rebuilds().newest()?;
            Some((rebuild.id, rebuild.progress.items))
        };
        loop {
            let before = copied(&driver.world);
            let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
            if driver.run_until(self, end, has_ended) {
                return;
            }
            if copied(&driver.world) <= before {
                break;
            }
        }
        let hosts = &driver.world.hosts;
        let stage = hosts.metadata().and_then(|it| it.rebuilds().newest()).map(|it| it.stage);
        let what = format!(
            "a rebuild did not finish after the faults ended (the keyspace {}){}",
            describe::optional(stage),
            hosts.shards()
        );
        driver.world.violations.push(Violation::new("rebuild", what));
    }

    fn verify(&mut self, driver: &mut Driver) {
        self.drain(driver);
    }
}

impl RebuildOperator {
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        [OPERATOR, READER]
            .into_iter()
            .for_each(|actor| world.set_timer(world.params.election, ActorDue(actor)));
        Self {
            prng,
            pending: Pending::default(),
            last_backup: 0,
            seen_backup: 0,
            upload: Default::default(),
            searched: BTreeMap::new(),
            pages: VecDeque::new(),
            is_stopped: false,
        }
    }

    fn on_timer(&mut self, actor: usize, world: &mut World) {
        let is_running = world
            .hosts
            .metadata()
            .and_then(|it| it.rebuilds().newest())
            .is_some_and(Rebuild::is_running);
        // Poll frequently during a rebuild, because its steps follow each other quickly.
        let pause = world.params.election / if is_running && actor == OPERATOR { 100 } else { 2 };
        world.set_timer(self.prng.span(Duration::ZERO, pause), ActorDue(actor));
        if actor == OPERATOR
            && !self.is_stopped
            && self.has_new_step(world)
            && self.prng.chance(1, 6)
        {
            self.strike(world);
        }
        let Some(metadata) = world.hosts.metadata().filter(|_| !self.pending.has(actor)) else {
            return;
        };
        if metadata
            .rebuilds()
            .newest()
            .is_some_and(|it| it.stage == RebuildStage::Cancelled(CancelReason::Mismatch))
        {
            let what = "a rebuild was cancelled because the new shards differ from their sources"
                .to_owned();
            return world.violations.push(Violation::new("rebuild", what));
        }
        let next = if actor == OPERATOR {
            self.next_step(metadata, world)
        } else {
            self.next_read(metadata)
        };
        if let Some(((kind, request), node)) = next.zip(self.prng.pick(&world.up()).copied()) {
            self.pending.send(actor, node, kind, request, world);
        }
    }

    /// Returns true if a shard has applied a rebuild step since the last call. Most pages are not
    /// counted, because there are so many of them.
    fn has_new_step(&mut self, world: &mut World) -> bool {
        let mut steps = Vec::new();
        for shard in world.hosts.keyspaces().filter_map(|it| it.shards.first()) {
            let log = world.invariants.logs.of(shard.group);
            let searched = self.searched.insert(shard.group, log.len()).unwrap_or(0);
            for line in log.iter().skip(searched) {
                if let Ok((_, Payload::Rebuild(step))) =
                    decode::<etcd::Data>(line.entry.body.clone())
                {
                    steps.push((shard.group, step));
                }
            }
        }
        let mut is_counted = false;
        for (group, step) in steps {
            if let RebuildAction::Update { .. } = step.action {
                self.resend_page(group, world);
            }
            if let RebuildAction::Fill(_) | RebuildAction::Update { .. } = step.action {
                is_counted |= self.prng.chance(1, 8);
                self.pages.push_front((group, step));
                self.pages.truncate(REMEMBERED_PAGES);
            } else {
                is_counted = true;
            }
        }
        is_counted
    }

    /// Sometimes sends a new shard a page that it has imported before.
    fn resend_page(&mut self, group: GroupId, world: &mut World) {
        let pages: Vec<_> = self.pages.iter().filter(|it| it.0 == group).map(|it| &it.1).collect();
        let leads =
            |node: &usize| world.hosts.at(*node).lane.as_ref().is_some_and(|it| it.leads(group));
        if self.prng.chance(1, 2)
            && let Some(step) = self.prng.pick(&pages)
            && let Some(node) = world.up().into_iter().find(leads)
        {
            let body = Body::Rebuild((*step).clone());
            world.request(node, Request::new(Caller::Node, KeyspaceId(group.0), body));
        }
    }

    fn strike(&mut self, world: &mut World) {
        let leads = |node: &usize| {
            world.hosts.at(*node).lane.as_ref().is_some_and(|it| it.leads(GroupId::METADATA))
        };
        let up = world.up();
        match (self.prng.below(3), up.iter().copied().find(leads)) {
            (0, Some(node)) if up.len() == world.size() => {
                world.faults().crash(node, Crash::Power, Moment::Now)
            }
            (1, Some(node)) => {
                let span = world.params.election * 3;
                world.faults().pause(node, span);
            }
            _ => world.signal(Signal::InjectFault),
        }
    }

    fn next_step(
        &mut self,
        metadata: &Metadata,
        world: &World,
    ) -> Option<(OperatorRequest, Request)> {
        let change = |change| {
            Some((OperatorRequest::Change, generate::of_cluster(Body::ChangeKeyspaces(change))))
        };
        let update = |id, update| change(KeyspaceChange::UpdateRebuild(id, update));
        match metadata.rebuilds().newest().filter(|it| it.is_running()) {
            Some(it) if !self.is_stopped && self.prng.chance(1, 400) => {
                update(it.id, RebuildUpdate::Cancel(CancelReason::Operator))
            }
            Some(Rebuild { id, stage: RebuildStage::Uploading, plan, .. }) => {
                let (pages, fingerprint) = backup(plan.upload?);
                let number = if self.upload.0 == *id { self.upload.1 } else { 0 };
                let Some(page) = pages.into_iter().nth(number) else {
                    return update(*id, RebuildUpdate::Uploaded(fingerprint));
                };
                Some((
                    OperatorRequest::Upload(*id, number),
                    generate::of_cluster(Body::Upload(
                        Upload { rebuild: *id, round: 0, page }.into(),
                    )),
                ))
            }
            Some(_) => None,
            None if self.is_stopped => None,
            None if metadata.keyspaces().get(KeyspaceId::named(NAME)).is_none() => {
                change(KeyspaceChange::Create(shape(NAME, &mut self.prng, world)))
            }
            None => {
                let name =
                    *self.prng.pick(&[NAME, NAME, NAME, NAME, RESTORED, permissions::NAME])?;
                let replaces =
                    metadata.keyspaces().get(KeyspaceId::named(name)).and_then(|it| it.group(0));
                let mut plan = RebuildPlan::new(RebuildKind::Reshape, replaces);
                if name == RESTORED {
                    self.last_backup += 1;
                    plan = RebuildPlan {
                        kind: RebuildKind::Restore,
                        upload: Some(self.last_backup),
                        lock_delay_ms: Some(0),
                        ..plan
                    };
                }
                change(KeyspaceChange::BeginRebuild(
                    shape(name, &mut self.prng, world),
                    plan.into(),
                    Default::default(),
                ))
            }
        }
    }

    fn next_read(&self, metadata: &Metadata) -> Option<(OperatorRequest, Request)> {
        let keyspace =
            metadata.keyspaces().get(KeyspaceId::named(RESTORED)).filter(|_| !self.is_stopped)?;
        let read = Body::Read(Query::Range(RangeQuery::of(generate::everything())).into());
        Some((OperatorRequest::Read(self.seen_backup), generate::request(keyspace.id, read)))
    }

    /// Handles a response. Returns a description of the violation, if there is one.
    fn on_response(&mut self, requested: OperatorRequest, response: &Response) -> Option<String> {
        match (requested, response) {
            (OperatorRequest::Upload(id, number), Response::Done) => self.upload = (id, number + 1),
            (OperatorRequest::Read(earlier), etcd_result!(Ok(_))) => {
                let Some(number) = whole_backup(response).filter(|it| *it >= earlier) else {
                    return Some(describe::unexpected(response));
                };
                self.seen_backup = number;
            }
            (_, Response::Error(_) | Response::Keyspaces(_) | Response::KeyspaceUnchanged(_)) => {}
            (_, other) => return Some(describe::unexpected(other)),
        }
        None
    }
}

/// Returns a random layout for a keyspace.
pub(super) fn shape(name: &str, prng: &mut Prng, world: &World) -> NewKeyspace {
    // The clients of this keyspace use transactions within a prefix.
    let by_prefix = Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: true };
    NewKeyspace {
        name: name.into(),
        service: ServiceKind::Etcd,
        shards: prng.between(1, 3) as usize,
        // If members can leave, the remaining nodes must be able to hold all replicas.
        replicas: Some((world.size() - usize::from(world.params.changes_members())).min(3)),
        partition: if name == NAME { by_prefix } else { Partition::default() },
        protocol: prng.pick(ProtocolKind::ALL).copied(),
    }
}

/// Returns the pages of the backup with this number, and their fingerprint.
fn backup(number: u64) -> (Vec<TransferPage>, Fingerprint) {
    let mut state = State::new(ServiceKind::Etcd, KeyspaceId::DEFAULT);
    for key in 1..=BACKUP_KEYS {
        let put = Put {
            key: key.to_string().into(),
            value: Some(number.to_string().into()),
            lease: Some(0),
            want_previous: false,
        };
        let body = any_model::Command::from(Command::Put(put))
            .encode(&Envelope { keyspace: KeyspaceId::DEFAULT, ..Envelope::default() });
        drop(state.apply(Index(key), 0, &body, &|| false));
    }
    let page = |from: &TransferCursor| state.export(from, 100).ok();
    let pages =
        core::iter::successors(page(&TransferCursor::DATA), |last| page(last.next.as_ref()?));
    (pages.collect(), state.report().fingerprint)
}

/// Returns the backup's number if a read returned all keys of one backup and no others.
fn whole_backup(response: &Response) -> Option<u64> {
    let etcd_result!(Ok(OpResult::Range(found))) = response else { return None };
    let value = &found.kvs.first()?.value;
    let is_whole =
        found.kvs.len() as u64 == BACKUP_KEYS && found.kvs.iter().all(|it| it.value == value);
    core::str::from_utf8(value).ok().filter(|_| is_whole)?.parse().ok()
}

impl fmt::Display for OperatorRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change => f.write_str("a rebuild request"),
            Self::Upload(_, page) => write!(f, "the upload of page {page}"),
            Self::Read(number) => write!(f, "a read that must return backup {number} or later"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::rebuilt::tests::found;
    use super::*;

    #[test]
    fn partial_or_mixed_backup_is_detected() {
        assert_eq!(whole_backup(&found(&[4; 6])), Some(4));
        for wrong in [&[][..], &[4; 5], &[4; 7], &[4, 4, 4, 5, 5, 5]] {
            assert_eq!(whole_backup(&found(wrong)), None);
        }
    }
}
