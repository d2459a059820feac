//! The operator's console, which sends requests, stops and starts machines, and advances time while
//! the writers run.

use super::inventory::{Inventory, MemberState};
use super::signals::Probe;
use super::stores::Store;
use super::writers::Writer;
use crate::hardware::disk::{Crash, Moment};
use crate::params::{ImpatientParams, Theme};
use crate::record::describe;
use crate::record::{Violation, name};
use crate::world::{Observed, World};
use base::prng::Prng;
use base::{RequestId, Time};
use core::time::Duration;
use node::event::{Request, Response};
use std::collections::{BTreeMap, BTreeSet};

/// The number of election timeouts for which a store may be unavailable for writes. The slowest
/// copies take longer than this, so writes must not wait for them.
const PAUSE_ELECTIONS_MAX: u32 = 12;

/// The number of election timeouts within which every change must finish, including its data
/// copies.
const CHANGE_ELECTIONS_MAX: u32 = 200;

/// The result of a script step. The first violation ends the script.
pub(super) type Outcome<T = ()> = Result<T, Violation>;

/// The timer that drives the writers and probes.
struct Tick;

/// The timer that ends a wait.
struct Alarm;

/// A probe that is being retried.
struct Polling {
    probe: Probe,
    /// The request in flight, which was sent to `node`.
    requested: Option<RequestId>,
    node: usize,
    last: Option<Response>,
}

/// The state of the script.
pub(super) struct Console<'a> {
    pub(super) world: &'a mut World,
    pub(super) params: ImpatientParams,
    pub(super) prng: Prng,
    pub(super) inventory: Inventory,
    pub(super) writers: Vec<Writer>,
    /// The operator's actions and observations, one per line.
    pub(super) transcript: String,
    /// The node that most recently reported that it is the leader of `default`.
    pub(super) leader: usize,
    /// The time at which a random voter is restarted, regardless of what the operator is waiting
    /// for.
    pub(super) restart_at: Option<Time>,
    /// The nodes whose current process has reported that it is ready.
    ready: BTreeSet<usize>,
    polls: Vec<Polling>,
    /// The index of the poll that has received its expected response.
    accepted: Option<usize>,
    /// The requests sent by [`Self::query_all`], each with its response once it has arrived.
    requested: BTreeMap<RequestId, Option<Response>>,
}

impl<'a> Console<'a> {
    pub(super) fn new(world: &'a mut World, params: ImpatientParams, prng: Prng) -> Self {
        world.set_timer(Duration::ZERO, Tick);
        Self {
            world,
            params,
            prng,
            inventory: Inventory::default(),
            writers: Vec::new(),
            transcript: String::new(),
            leader: 0,
            restart_at: None,
            ready: BTreeSet::new(),
            polls: Vec::new(),
            accepted: None,
            requested: BTreeMap::new(),
        }
    }

    /// Adds a line about a machine to the transcript.
    pub(super) fn log(&mut self, node: usize, what: &str) {
        self.transcript += &format!("\n  {} {}: {what}", self.world.now(), name(node));
    }

    /// Returns the running voters that are not being removed.
    pub(super) fn voters(&self) -> Vec<usize> {
        let mut voters = self.inventory.with(&[MemberState::Voter]);
        voters.retain(|node| self.world.hosts.at(*node).lane.is_some());
        voters
    }

    /// Returns a random running voter, with a bias towards the leader.
    pub(super) fn any_voter(&mut self) -> usize {
        let voters = self.voters();
        if voters.contains(&self.leader) && self.prng.chance(1, 4) {
            return self.leader;
        }
        self.prng.pick(&voters).copied().unwrap_or_default()
    }

    pub(super) fn stop(&mut self, node: usize) {
        self.log(node, "stopping");
        let crash = if self.prng.chance(1, 2) { Crash::Kill } else { Crash::Power };
        self.world.faults().crash(node, crash, Moment::Now);
    }

    pub(super) fn start(&mut self, node: usize) {
        self.log(node, "starting");
        self.world.counts.restarts += 1;
        self.world.start(node, None);
    }

    /// Retries the probes until one gets its expected response, or until `span` has passed.
    pub(super) fn poll_for(
        &mut self,
        span: Duration,
        probes: Vec<Probe>,
    ) -> Outcome<Option<Reply>> {
        self.observe()?;
        self.polls = probes
            .into_iter()
            .map(|probe| Polling { probe, requested: None, node: 0, last: None })
            .collect();
        self.send_probes();
        self.run_until(span, |it| it.accepted.is_some())?;
        let mut polls = core::mem::take(&mut self.polls);
        let Some(position) = self.accepted.take() else {
            for Polling { probe, node, last, .. } in polls {
                self.log(
                    node,
                    &format!(
                        "probe timed out while waiting until {}; last response: {}",
                        probe.meaning,
                        describe::optional(last.as_ref().map(describe::response))
                    ),
                );
            }
            return Ok(None);
        };
        let Polling { probe, last, .. } = polls.swap_remove(position);
        Ok(last.map(|response| Reply { meaning: probe.meaning, response }))
    }

    /// Retries the probes until one gets its expected response. A timeout is a violation.
    pub(super) fn poll(&mut self, probes: Vec<Probe>) -> Outcome<Reply> {
        self.poll_for(self.change_time_max(), probes)?.ok_or_else(unfinished)
    }

    /// Like [`Self::poll`], but also logs the meaning of the response for this machine.
    pub(super) fn await_signal(&mut self, node: usize, probes: Vec<Probe>) -> Outcome {
        let response = self.poll(probes)?;
        self.log(node, response.meaning);
        Ok(())
    }

    /// Waits until the node reports that it is ready, as `systemctl start` does.
    pub(super) fn await_ready(&mut self, node: usize) -> Outcome {
        if !self.run_until(self.change_time_max(), |it| it.ready.contains(&node))? {
            return Err(unfinished());
        }
        self.log(node, "the node reported that it is ready");
        Ok(())
    }

    /// Waits until every store that must be available has acknowledged a new write.
    pub(super) fn await_writes(&mut self) -> Outcome {
        let now = self.world.now();
        self.writers.iter_mut().for_each(|it| it.begin_proof(now));
        let up = self.world.up();
        let is_done = |console: &Self| {
            !console
                .writers
                .iter()
                .any(|it| it.is_awaited() && console.inventory.must_serve(it.store, &up))
        };
        if self.run_until(self.change_time_max(), is_done)? { Ok(()) } else { Err(unfinished()) }
    }

    /// Waits for every store to acknowledge a new write, regardless of which nodes are down.
    /// Returns a store that fails to do so, if any.
    pub(super) fn find_stuck_store(&mut self) -> Outcome<Option<Store>> {
        let now = self.world.now();
        self.writers.iter_mut().for_each(|it| it.begin_proof(now));
        let stuck =
            |console: &Self| console.writers.iter().find(|it| it.is_awaited()).map(|it| it.store);
        self.run_until(self.change_time_max(), |it| stuck(it).is_none())?;
        Ok(stuck(self))
    }

    /// Sends each request to its node once, and waits up to one heartbeat interval for the
    /// responses.
    pub(super) fn query_all(
        &mut self,
        requests: Vec<(usize, Request)>,
    ) -> Outcome<Vec<Option<Response>>> {
        let ids: Vec<_> = requests.into_iter().map(|it| self.world.request(it.0, it.1)).collect();
        self.requested = ids.iter().flatten().map(|id| (*id, None)).collect();
        self.run_until(self.world.params.heartbeat, |it| {
            it.requested.values().all(Option::is_some)
        })?;
        Ok(ids.into_iter().map(|id| self.requested.remove(&id?)?).collect())
    }

    /// Advances time by `span`.
    pub(super) fn wait(&mut self, span: Duration) -> Outcome {
        // The clock only advances from one event to the next, so schedule an event at the end.
        let end = self.world.now() + span;
        self.world.set_timer(span, Alarm);
        self.run_until(span + self.world.params.heartbeat, |it| it.world.now() >= end).map(drop)
    }

    fn change_time_max(&self) -> Duration {
        self.world.params.election * CHANGE_ELECTIONS_MAX
    }

    /// Steps the world until `is_done` returns true or `span` has passed. Returns false on timeout.
    fn run_until(&mut self, span: Duration, is_done: impl Fn(&Self) -> bool) -> Outcome<bool> {
        let end = self.world.now() + span;
        loop {
            self.observe()?;
            if is_done(self) {
                return Ok(true);
            }
            if !self.world.step(end) {
                return Ok(false);
            }
            if self.world.signals.pop_front().is_some_and(|it| it.get::<Tick>().is_some()) {
                self.on_tick()?;
            }
        }
    }

    fn observe(&mut self) -> Outcome {
        for observed in core::mem::take(&mut self.world.observed) {
            match observed {
                Observed::Response { id, response, .. } => self.on_response(id, response),
                Observed::Leads { node } => self.leader = node,
                Observed::Ready { node } => _ = self.ready.insert(node),
                Observed::Down { node } => self.on_down(node),
                Observed::Removed { node }
                    if self.inventory.members.get(&node) == Some(&MemberState::Voter) =>
                {
                    let what = format!(
                        "{} stopped as if it had been removed, but its removal was not requested",
                        name(node)
                    );
                    return Err(Violation::new("impatient/removed", what));
                }
                _ => {}
            }
        }
        if self.world.violations.is_empty() { Ok(()) } else { Err(self.world.violations.remove(0)) }
    }

    fn on_down(&mut self, node: usize) {
        self.ready.remove(&node);
        for poll in self.polls.iter_mut().filter(|it| it.node == node) {
            poll.requested = None;
        }
        // Each stopped node may cause an election, so restart the writers' deadlines.
        for writer in &mut self.writers {
            writer.waiting_since = self.world.now();
        }
    }

    fn on_response(&mut self, id: RequestId, response: Response) {
        if let Some(slot) = self.requested.get_mut(&id) {
            *slot = Some(response);
            return;
        }
        for writer in &mut self.writers {
            writer.on_response(id, &response, self.world);
        }
        if let Some((position, poll)) =
            self.polls.iter_mut().enumerate().find(|it| it.1.requested == Some(id))
        {
            if (poll.probe.accepts)(&response) {
                self.accepted = Some(position);
            }
            poll.requested = None;
            poll.last = Some(response);
        }
    }

    fn on_tick(&mut self) -> Outcome {
        let now = self.world.now();
        let pause = self.prng.span(Duration::ZERO, self.world.params.heartbeat);
        self.world.set_timer(pause, Tick);
        let node = self.any_voter();
        if self.restart_at.take_if(|at| *at <= now).is_some() {
            self.stop(node);
            self.start(node);
            return Ok(());
        }
        self.send_probes();
        let up = self.world.up();
        // The inventory does not track the partitions and disk faults of the `health` theme.
        let is_judged = self.world.params.theme != Theme::Health;
        for writer in &mut self.writers {
            let is_active = writer.is_awaited() || !self.params.is_idle;
            if is_active {
                writer.on_tick(node, self.world);
            }
            if !is_active || !is_judged || !self.inventory.must_serve(writer.store, &up) {
                writer.waiting_since = now;
            }
            if now.since(writer.waiting_since) > self.world.params.election * PAUSE_ELECTIONS_MAX {
                let what = format!(
                    "at {now}, {} had accepted no writes for {PAUSE_ELECTIONS_MAX} election \
                     timeouts, although a majority of the known voters was running",
                    writer.store.name()
                );
                return Err(Violation::new("impatient/writes", what));
            }
        }
        Ok(())
    }

    fn send_probes(&mut self) {
        let voter = self.any_voter();
        for poll in self.polls.iter_mut().filter(|it| it.requested.is_none()) {
            poll.node =
                poll.probe.node.filter(|it| !self.world.hosts.at(*it).wiped).unwrap_or(voter);
            poll.requested = self.world.request(poll.node, poll.probe.request.clone());
        }
    }
}

/// The response that satisfied a probe.
pub(super) struct Reply {
    pub(super) meaning: &'static str,
    pub(super) response: Response,
}

fn unfinished() -> Violation {
    let what =
        format!("the last step did not finish within {CHANGE_ELECTIONS_MAX} election timeouts");
    Violation::new("impatient/change", what)
}
