//! Watches the sharded keyspace, mostly from nodes that do not hold the watched shard, and writes
//! keys to trigger events.
//!
//! Each watcher's events are checked against its shard's log. After the faults end, every open
//! watch must catch up without being reopened, no matter how often its shard has moved.

use super::{ELECTIONS_MAX, NAME, id, write};
use crate::check::etcd::replay::Replay;
use crate::check::etcd::watch;
use crate::record::describe::traffic;
use crate::record::history::WatchHistory;
use crate::record::{Violation, name};
use crate::workload::pending::Pending;
use crate::workload::{Driver, Workload};
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{GroupId, Revision, WatchKey};
use core::time::Duration;
use etcd::{Command, DeleteRange, KeyRange, Put, WatchFilter};
use metadata::keyspace::Keyspace;
use model::{RequestError, Unavailable, UnknownOutcome};
use node::event::{Event, Events, Response, WatchEvent, WatchOpen};

const WATCHERS: usize = 6;
const WRITERS: usize = 2;

/// The number of tenants. Keys have the form `#TENANT/KEY`, so they sort before the other actors'
/// keys, and each tenant is in a single shard.
const TENANTS: u64 = 3;
const KEYS: u64 = 3;

/// An effectively unlimited flow-control credit, in batches.
const UNLIMITED_CREDIT: u32 = 1 << 20;

/// The timer for the next round, in which every watcher and writer may act.
struct RoundDue;

#[derive(Debug)]
struct Watcher {
    group: GroupId,
    history: WatchHistory,
    /// The node and key of the open watch, if any.
    open: Option<(usize, WatchKey)>,
    /// The granted credit that is still unused.
    credit: u32,
    /// The number of received batches whose credit has not been returned yet.
    owed: u32,
}

/// The watchers of the sharded keyspace.
#[derive(Debug)]
pub(crate) struct ShardWatchWorkload {
    prng: Prng,
    watchers: Vec<Watcher>,
    /// The histories of the watches that were cancelled by a compaction.
    ended: Vec<(GroupId, WatchHistory)>,
    writes: Pending<()>,
    is_stopped: bool,
}

impl Workload for ShardWatchWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if message.get::<RoundDue>().is_some() && !self.is_stopped {
            world.set_timer(self.prng.span(Duration::ZERO, world.params.election / 4), RoundDue);
            self.write(world);
            self.watchers.iter_mut().for_each(|it| it.act(&mut self.prng, world));
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { response: Response::Keyspaces(all), .. }
                if self.watchers.is_empty() =>
            {
                let Some(keyspace) = all.iter().find(|it| it.name == NAME) else { return };
                let new = |number| Watcher::new(number, keyspace, &mut self.prng);
                self.watchers = (0..WATCHERS).filter_map(new).collect();
            }
            Observed::Response { id, .. } => drop(self.writes.take(*id)),
            Observed::Watch { key, event } => {
                let has_key = |it: &&mut Watcher| it.open.is_some_and(|(_, own)| own == *key);
                let watcher = self.watchers.iter_mut().find(has_key);
                self.ended.extend(watcher.and_then(|it| it.on_event(event, world)));
            }
            Observed::Down { node } => {
                self.writes.take_lost(*node);
                for watcher in &mut self.watchers {
                    watcher.open.take_if(|(at, _)| at == node);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, world: &mut World) {
        self.is_stopped = true;
        self.watchers.iter_mut().for_each(|it| it.grant(UNLIMITED_CREDIT, world));
    }

    fn check_history(&mut self, driver: &mut Driver) {
        let pause = driver.world.params.election_budget();
        let mut late = None;
        for _ in 0..ELECTIONS_MAX {
            let open = self.watchers.iter().filter(|it| it.open.is_some());
            late = check(open.map(|it| (it.group, &it.history)), watch::whole, &driver.world);
            if late.is_none() {
                break;
            }
            // Grant the credit again, because a node drops credit for a watch that it has not
            // opened yet.
            self.stop(&mut driver.world);
            let end = driver.world.now() + pause;
            while driver.step(self, end) {}
        }
        let ended = self.ended.iter().map(|(group, history)| (*group, history));
        let all = self.watchers.iter().map(|it| (it.group, &it.history)).chain(ended);
        let wrong = check(all, watch::check, &driver.world);
        driver.world.violations.extend(wrong.or(late));
    }
}

impl ShardWatchWorkload {
    /// Creates the workload. Its watchers start once another workload has created the keyspace.
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        world.set_timer(world.params.election, RoundDue);
        Self {
            prng,
            watchers: Default::default(),
            ended: Default::default(),
            writes: Default::default(),
            is_stopped: false,
        }
    }

    fn write(&mut self, world: &mut World) {
        let Self { prng, writes, .. } = self;
        let idle = (0..WRITERS).find(|it| !writes.has(*it) && !self.watchers.is_empty());
        let Some((writer, node)) = idle.zip(prng.pick(&world.up()).copied()) else { return };
        let command = match some_keys(prng) {
            KeyRange::One(key) => {
                let value = Some(world.number().to_string().into());
                Command::Put(Put { key, value, lease: Some(0), want_previous: false })
            }
            range => Command::DeleteRange(DeleteRange { range, want_previous: false }),
        };
        writes.send(writer, node, (), write(command), world);
    }
}

impl Watcher {
    fn new(number: usize, keyspace: &Keyspace, prng: &mut Prng) -> Option<Self> {
        let range = some_keys(prng);
        let group = keyspace.group(keyspace.spread().of_range(&range)?)?;
        let history = WatchHistory {
            no_put: prng.chance(1, 8),
            no_delete: prng.chance(1, 8),
            want_previous: prng.chance(1, 2),
            ..WatchHistory::new(number, range, prng.chance(1, 2).then_some(Revision(2)))
        };
        Some(Self { group, history, open: None, credit: 0, owed: 0 })
    }

    /// Opens or closes the watch, requests a progress notification, or returns credit.
    fn act(&mut self, prng: &mut Prng, world: &mut World) {
        match self.open {
            // Stay disconnected for a while, so that the next watch needs history.
            None if prng.chance(1, 8) => self.open(prng, world),
            Some((node, key)) if prng.chance(1, 100) => {
                self.open = None;
                world.deliver(node, Event::Unwatch { key });
            }
            Some((node, key)) if prng.chance(1, 16) => {
                world.deliver(node, Event::Progress { all: vec![key] });
            }
            Some(_) if self.owed > 0 && prng.chance(1, 4) => self.grant(self.owed, world),
            _ => {}
        }
    }

    fn open(&mut self, prng: &mut Prng, world: &mut World) {
        let mut nodes = world.up();
        if prng.chance(3, 4) && nodes.iter().any(|node| !self.is_held_by(*node, world)) {
            nodes.retain(|node| !self.is_held_by(*node, world));
        }
        let Some(node) = prng.pick(&nodes).copied() else { return };
        let WatchHistory { no_put, no_delete, want_previous, .. } = self.history;
        let filter =
            WatchFilter { range: self.history.range.clone(), no_put, no_delete, want_previous };
        let key = WatchKey(world.number());
        let credit = prng.between(1, 4) as u32;
        let caller = world.default_caller();
        let from = self.history.resume();
        let open =
            WatchOpen { caller, keyspace: id(), shard: None, filter: filter.into(), from, credit };
        world.deliver(node, Event::Watch { key, open });
        self.open = Some((node, key));
        self.credit = credit;
        self.owed = 0;
    }

    fn is_held_by(&self, node: usize, world: &World) -> bool {
        world.hosts.at(node).lane.as_ref().is_some_and(|lane| lane.applied(self.group).is_some())
    }

    fn grant(&mut self, batches: u32, world: &mut World) {
        if let Some((node, key)) = self.open {
            world.deliver(node, Event::Credit { keys: vec![key], batches });
            self.credit += batches;
            self.owed = 0;
        }
    }

    /// Records an event. If the event reports a compaction, returns the history that it ends.
    fn on_event(
        &mut self,
        event: &WatchEvent,
        world: &mut World,
    ) -> Option<(GroupId, WatchHistory)> {
        let (node, _) = self.open?;
        let history = &mut self.history;
        match event {
            WatchEvent::Opened { revision } => {
                history.from = history.from.or(Some(revision.next()))
            }
            WatchEvent::Changes { changes: Events::Etcd(batches), .. } if self.credit > 0 => {
                history.batches.extend(batches.iter().map(|it| (it.revision, it.changes.to_vec())));
                self.credit -= 1;
                self.owed += 1;
                world.counts.relayed += u64::from(!self.is_held_by(node, world));
            }
            WatchEvent::Progress { revision, .. } | WatchEvent::Moved { revision } => {
                history.progress.push((*revision, history.batches.len()));
            }
            WatchEvent::NotRetained { oldest } => {
                history.compacted = Some((*oldest, world.invariants.logs.of(self.group).len()));
                let next = history.after(*oldest);
                self.open = None;
                return Some((self.group, core::mem::replace(history, next)));
            }
            // Only a watch that starts at the current revision needs a reachable replica to open.
            WatchEvent::Error(RequestError::Unavailable(Unavailable::Elsewhere))
                if history.from.is_none() =>
            {
                self.open = None;
            }
            // The node has stopped, or failed to read the metadata or a value.
            WatchEvent::Error(
                RequestError::Unavailable(
                    Unavailable::NoLeader
                    | Unavailable::RightsUnconfirmed
                    | Unavailable::ValueUnreadable,
                )
                | RequestError::Unknown(UnknownOutcome::Stopped | UnknownOutcome::TimedOut),
            ) => self.open = None,
            other => {
                let what = format!(
                    "{} sent an unexpected event to watcher {}\n    event: {}",
                    name(node),
                    history.watcher,
                    traffic::watch_event(other)
                );
                world.violations.push(Violation::new("watch", what));
            }
        }
        None
    }
}

/// Returns a single key, or all keys of one tenant.
fn some_keys(prng: &mut Prng) -> KeyRange {
    let tenant = prng.below(TENANTS);
    if prng.chance(1, 3) {
        KeyRange::Span { start: format!("#{tenant}/").into(), end: format!("#{tenant}0").into() }
    } else {
        KeyRange::One(format!("#{tenant}/{}", prng.below(KEYS)).into())
    }
}

/// Returns the first violation that `checker` finds when it compares each history with its shard's
/// log.
fn check<'a>(
    mut histories: impl Iterator<Item = (GroupId, &'a WatchHistory)>,
    checker: fn(&WatchHistory, &Replay) -> Option<Violation>,
    world: &World,
) -> Option<Violation> {
    let mut replays = std::collections::BTreeMap::new();
    histories.find_map(|(group, history)| {
        let log = world.invariants.logs.of(group);
        let what = match replays.entry(group).or_insert_with(|| Replay::new(log)) {
            Ok(replay) => checker(history, replay)?.what,
            Err(why) => why.clone(),
        };
        Some(Violation::new("watch", format!("{group}: {what}")))
    })
}
